//! Adds the likely cause to a syntax error. No message quotes a value, which may be a password.

use crate::problem::Problem;

pub(super) fn explain(text: &str, mut problem: Problem) -> Problem {
    let line = problem.at.line as usize;
    if let Some(index) = text.lines().take(line).position(has_no_break_space) {
        problem.message = format!(
            "line {} has a no-break space (U+00A0); type a plain space there ({})",
            index + 1,
            problem.message
        );
    } else if let Some(message) = missing_quotes(text, &problem) {
        problem.message = message;
    }
    problem
}

/// Returns true if an invisible no-break space replaces the space before a key or a value.
fn has_no_break_space(line: &str) -> bool {
    let line = line.trim_start_matches([' ', '-']);
    let value = line.split_once(':').map_or("", |(_, value)| value);
    !line.starts_with('#') && [line, value].iter().any(|part| part.starts_with('\u{a0}'))
}

/// Returns the message for an error that comes from text with a character of YAML's own syntax.
fn missing_quotes(text: &str, problem: &Problem) -> Option<String> {
    let line = text.lines().nth(problem.at.line as usize - 1)?;
    let (offset, found) = line.char_indices().nth(problem.at.column as usize - 1)?;
    let (before, rest) = line.split_at(offset);
    let message = problem.message.as_str();
    let quote = |start: &str| format!("a value that begins with {start} must be in quotes");
    // saphyr-parser identifies its errors only by message.
    let is_about = |words: &str| message.contains(words);
    Some(match found {
        '*' if is_about("unknown anchor") && rest[1..].starts_with(char::is_alphanumeric) => {
            format!("no anchor of this name comes before the alias; {}", quote("*"))
        }
        '*' if is_about("anchor") => format!("{}, as in \"*/5 * * * *\"", quote("*")),
        '@' if is_about("unexpected character") => format!("{}, as in \"@daily\"", quote("@")),
        '`' if line.starts_with("```") => "a code fence of Markdown; remove this line".to_owned(),
        '%' | '`' if is_about("unexpected character") => quote(&found.to_string()),
        '|' | '>' if is_about("expected comment or line break") => quote(&found.to_string()),
        '!' if is_about("tag") => format!("{message}; {}", quote("!")),
        '{' if before.ends_with('{') && is_about("a key must be text") => quote("{{"),
        ':' if before.ends_with(']') && is_about("did not find expected") => {
            format!("{}, as in \"[::]:80\"", quote("["))
        }
        ':' if before.contains(": ") && is_about("mapping values are not allowed") => {
            "a value that contains \": \" or ends with \":\" must be in quotes".to_owned()
        }
        _ => return None,
    })
}
