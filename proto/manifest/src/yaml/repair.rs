//! Repairs syntax that YAML 1.2 forbids but docker compose accepts.
//!
//! A repair preserves line numbers and values. Columns in a repaired line may shift.

use crate::problem::Problem;

/// Indentation added by one repair.
const PAD: &str = "        ";

/// Rewrites the text at the error. Returns the new document and the last line changed, or `None` if
/// the error cannot be repaired.
pub(super) fn repair(text: &str, problem: &Problem) -> Option<(String, u32)> {
    let line = problem.at.line as usize;
    let column = problem.at.column as usize;
    let start: usize = text.split_inclusive('\n').take(line - 1).map(str::len).sum();
    let (offset, _) = text.get(start..)?.char_indices().nth(column - 1)?;
    let (before, rest) = text.split_at(start + offset);
    let is_in_brackets =
        before.trim_end().ends_with(['[', '{', ',']) || rest.starts_with([']', '}']);
    // saphyr-parser identifies its errors only by message.
    let (old, new) = match problem.message.as_str() {
        "invalid indentation"
        | "invalid indentation in flow construct"
        | "tab cannot be used as indentation" => ("", PAD.to_owned()),
        "tabs disallowed within this context (block indentation)" if is_in_brackets => {
            return Some((format!("{}{PAD}{rest}", text.get(..start)?), problem.at.line));
        }
        "comments must be separated from other tokens by whitespace"
        | "':' must be followed by a valid YAML whitespace" => ("", " ".to_owned()),
        "plain scalar cannot start with '-' followed by ,[]{}" => ("-", "'-'".to_owned()),
        "invalid indentation in quoted scalar" => {
            let old = quoted(rest)?;
            (old, old.replace('\n', &format!("\n{PAD}")))
        }
        "while parsing a quoted scalar, found unknown escape character" => {
            let old = quoted(rest)?;
            let parts: Vec<_> = old.split(r"\\").map(|part| part.replace(r"\'", "'")).collect();
            (old, parts.join(r"\\"))
        }
        _ => return None,
    };
    if old == new {
        return None;
    }
    let after = rest.strip_prefix(old)?;
    let last_line = u32::try_from(line + old.matches('\n').count()).ok()?;
    Some((format!("{before}{new}{after}"), last_line))
}

/// The quoted scalar at the start of `text`, without its closing quote.
fn quoted(text: &str) -> Option<&str> {
    let mut chars = text.char_indices().peekable();
    let (_, quote) = chars.next()?;
    while let Some((at, c)) = chars.next() {
        match (quote, c) {
            ('"', '\\') => _ = chars.next(),
            ('\'', '\'') if chars.next_if(|(_, next)| *next == '\'').is_some() => {}
            _ if c == quote => return text.get(..at),
            _ => {}
        }
    }
    None
}
