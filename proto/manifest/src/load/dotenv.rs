//! Parser for the `.env` format of environment and label files.

use super::interpolate::{Variables, expand};
use crate::node::{FileId, Position};
use crate::problem::{Problem, Problems};
use crate::yaml::syntax;
use std::collections::BTreeSet;

/// Maximum total size of a file's values after variable expansion, in bytes.
const MAX_VALUE_BYTES: usize = 4 << 20;

/// Maximum key length in bytes. Matches the limit on YAML keys, which these keys become.
const MAX_KEY: usize = 256;

/// Whitespace within a line. Includes the no-break space, which is common in text copied from web
/// pages.
const BLANKS: [char; 3] = [' ', '\t', '\u{a0}'];

/// The syntax variant of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EnvFormat {
    /// Supports quotes, comments and variable references.
    Standard,
    /// Everything after `=` up to the end of the line is the value.
    Raw,
    /// Like [`EnvFormat::Standard`], but keys may be label names.
    Labels,
}

/// One `KEY=value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EnvEntry {
    pub(crate) key: String,
    pub(crate) value: String,
    /// Position of the key.
    pub(crate) at: Position,
}

/// Parses all entries in order. Referenced variables are added to `used` and errors to `problems`.
pub(crate) fn parse_env(
    text: &str,
    file: FileId,
    format: EnvFormat,
    outer: &Variables,
    used: &mut BTreeSet<String>,
    problems: &mut Problems,
) -> Vec<EnvEntry> {
    // Normalise CRLF, or lone CR if the file has no LF at all.
    let text = text.replace(if text.contains('\n') { "\r\n" } else { "\r" }, "\n");
    let mut reader = Reader {
        rest: &text,
        line: 1,
        column: 1,
        file,
        format,
        outer,
        seen: outer.clone(),
        used,
        bytes_left: MAX_VALUE_BYTES,
    };
    let mut entries = Vec::new();
    while !reader.rest.is_empty() {
        match reader.entry(problems) {
            Ok(Some(entry)) => entries.push(entry),
            Ok(None) => {}
            Err(problem) => problems.errors.push(*problem),
        }
        reader.skip_line();
        if problems.errors.len() > Problems::MAX_REPORTED {
            break;
        }
    }
    entries
}

struct Reader<'a> {
    rest: &'a str,
    line: u32,
    column: u32,
    file: FileId,
    format: EnvFormat,
    outer: &'a Variables,
    /// Variables visible to references: earlier entries of this file, overridden by `outer`.
    seen: Variables,
    used: &'a mut BTreeSet<String>,
    bytes_left: usize,
}

impl<'a> Reader<'a> {
    /// Parses the entry on the current line, if any. Does not consume the rest of its last line.
    fn entry(&mut self, problems: &mut Problems) -> Result<Option<EnvEntry>, Box<Problem>> {
        self.skip_blanks();
        if self.at_end_or_comment() {
            return Ok(None);
        }
        if let Some(tail) = self.rest.strip_prefix("export")
            && tail.starts_with([' ', '\t'])
        {
            self.advance("export".len());
            self.skip_blanks();
        }
        let at = self.position();
        let separators: &[char] =
            if self.format == EnvFormat::Standard { &['=', ':'] } else { &['='] };
        let ends_key = |c: char| c.is_whitespace() || separators.contains(&c);
        let key_len = self.rest.find(ends_key).unwrap_or(self.rest.len());
        let key = self.advance(key_len);
        self.skip_blanks();
        if !self.is_key(key) {
            let message = format!("`{}` is not a variable name", key.escape_debug());
            return Err(Box::new(syntax(at, message)));
        }
        if !self.rest.starts_with(separators) {
            if !self.at_end_or_comment() {
                return Err(Box::new(syntax(at, format!("expected `=` after {key}"))));
            }
            // A bare `KEY` takes its value from the outer variables.
            self.used.insert(key.to_owned());
            return Ok(self.outer.get(key).map(|value| EnvEntry {
                key: key.to_owned(),
                value: value.clone(),
                at,
            }));
        }
        self.advance(1);
        let value = self.value(problems)?;
        self.bytes_left = self.bytes_left.saturating_sub(value.len());
        if !self.outer.contains_key(key) {
            self.seen.insert(key.to_owned(), value.clone());
        }
        Ok(Some(EnvEntry { key: key.to_owned(), value, at }))
    }

    fn is_key(&self, key: &str) -> bool {
        let inner = |c: char| c.is_alphanumeric() || "_.-[]".contains(c);
        if key.len() > MAX_KEY {
            return false;
        }
        match self.format {
            EnvFormat::Labels => {
                !key.is_empty() && key.bytes().all(|b| b.is_ascii_graphic() && b != b'#')
            }
            EnvFormat::Standard | EnvFormat::Raw => !key.is_empty() && key.chars().all(inner),
        }
    }

    fn value(&mut self, problems: &mut Problems) -> Result<String, Box<Problem>> {
        if self.format == EnvFormat::Raw {
            let end = self.line_end();
            return Ok(self.advance(end).to_owned());
        }
        self.skip_blanks();
        let at = self.position();
        let value = match self.rest.chars().next() {
            Some('\'') => {
                self.advance(1);
                let end = single_quoted_len(self.rest).ok_or_else(|| unterminated(at))?;
                self.advance(end).replace("\\'", "'")
            }
            Some('"') => {
                self.advance(1);
                let (template, end) = double_quoted(self.rest).ok_or_else(|| unterminated(at))?;
                self.advance(end);
                self.expand(&template, at, problems)?
            }
            _ => {
                let end = unquoted_len(self.rest, self.line_end());
                let raw = self.advance(end).trim_end_matches(BLANKS);
                return self.expand(raw, at, problems);
            }
        };
        self.advance(1);
        self.skip_blanks();
        if !self.at_end_or_comment() {
            return Err(Box::new(syntax(
                self.position(),
                "text after the closing quote; quote the whole value",
            )));
        }
        Ok(value)
    }

    fn expand(
        &mut self,
        template: &str,
        at: Position,
        problems: &mut Problems,
    ) -> Result<String, Box<Problem>> {
        let expanded = expand(template, &self.seen, self.bytes_left)
            .map_err(|failure| Box::new(syntax(at, failure.message)))?;
        self.used.extend(expanded.used);
        if !expanded.unset.is_empty() {
            // Omit the variable name: it may be part of a password that contains `$`.
            let message =
                "a variable in this value is not set and becomes empty; single quotes keep a `$`";
            problems.warnings.push(syntax(at, message).with("variable", ""));
        }
        Ok(expanded.text)
    }

    fn at_end_or_comment(&self) -> bool {
        self.rest.is_empty() || self.rest.starts_with(['\n', '#'])
    }

    fn line_end(&self) -> usize {
        self.rest.find('\n').unwrap_or(self.rest.len())
    }

    fn skip_blanks(&mut self) {
        let blanks = self.rest.len() - self.rest.trim_start_matches(BLANKS).len();
        self.advance(blanks);
    }

    fn skip_line(&mut self) {
        let end = self.line_end();
        self.advance((end + 1).min(self.rest.len()));
    }

    fn position(&self) -> Position {
        Position { file: self.file, line: self.line, column: self.column }
    }

    /// Consumes `len` bytes, which must end on a character boundary.
    fn advance(&mut self, len: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(len);
        for c in taken.chars() {
            if c == '\n' {
                self.line += 1;
                self.column = 1;
            } else {
                self.column += 1;
            }
        }
        self.rest = rest;
        taken
    }
}

fn unterminated(at: Position) -> Box<Problem> {
    Box::new(syntax(at, "missing closing quote"))
}

/// Returns the length of an unquoted value, which ends at the line end or at a `#` after
/// whitespace.
fn unquoted_len(text: &str, line_end: usize) -> usize {
    let bytes = text.as_bytes();
    let is_comment =
        |at: &usize| bytes[*at] == b'#' && *at > 0 && matches!(bytes[at - 1], b' ' | b'\t');
    (0..line_end).find(is_comment).unwrap_or(line_end)
}

/// Returns the offset of the first unescaped `'`.
fn single_quoted_len(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    text.bytes().position(|byte| {
        let ends = byte == b'\'' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    })
}

/// Unescapes a double-quoted value. Also returns the offset of the closing quote.
fn double_quoted(text: &str) -> Option<(String, usize)> {
    let mut out = String::new();
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        let next = chars.peek().map(|(_, next)| *next);
        match (c, next) {
            ('"', _) => return Some((out, at)),
            ('\\', Some(escaped @ ('n' | 'r' | 't' | '"' | '\\' | '$'))) => {
                chars.next();
                out.push_str(match escaped {
                    'n' => "\n",
                    'r' => "\r",
                    't' => "\t",
                    '"' => "\"",
                    '\\' => "\\",
                    // Interpolation turns `$$` into a literal `$`.
                    _ => "$$",
                });
            }
            (c, _) => out.push(c),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, format: EnvFormat) -> (String, Vec<String>) {
        let mut problems = Problems::default();
        let entries = parse_env(
            text,
            FileId(0),
            format,
            &Variables::new(),
            &mut BTreeSet::new(),
            &mut problems,
        );
        let entries: Vec<_> =
            entries.iter().map(|entry| format!("{}={:?}", entry.key, entry.value)).collect();
        let errors =
            problems.errors.iter().chain(&problems.warnings).map(|p| p.text("f")).collect();
        (entries.join(" "), errors)
    }

    #[test]
    fn parses_every_syntax_variant() {
        for (text, entries) in [
            ("A=1\nB = two words \n", r#"A="1" B="two words""#),
            ("export A=1\r\n# no\r\n\r\n  C=3 # yes\r\n", r#"A="1" C="3""#),
            ("A=a#b\nB=#x", r##"A="a#b" B="#x""##),
            ("A='lit $B ${C}\n2'\nB=1", r#"A="lit $B ${C}\n2" B="1""#),
            (r#"A="a\n\t\"\$x\\" # c"#, r#"A="a\n\t\"$x\\""#),
            ("A=1\nB=${A}${A}\nC=\"${A:-x}${NO:-y}\"\nD='${A}'", r#"A="1" B="11" C="1y" D="${A}""#),
            ("A=1\nH=$2a$10$A$$d", r#"A="1" H="$2a$101$d""#),
            ("A=\nB=''", r#"A="" B="""#),
            ("exports=1", r#"exports="1""#),
            ("# old Mac\rA=1\rB=2\r", r#"A="1" B="2""#),
            ("A=x=y", r#"A="x=y""#),
        ] {
            assert_eq!(read(text, EnvFormat::Standard), (entries.to_owned(), vec![]), "{text}");
        }
        let raw = read("A='x' # ${B}\n", EnvFormat::Raw);
        assert_eq!(raw, (r##"A="'x' # ${B}""##.to_owned(), vec![]));
        let labels = read("a.b/c-d=1", EnvFormat::Labels);
        assert_eq!(labels.0, r#"a.b/c-d="1""#);
    }

    #[test]
    fn errors_have_positions_and_parsing_continues() {
        let (entries, errors) =
            read("A/=x\nBARE\nA=\"x\" y\nC=${NO}\nD=${\n E F=1\nG='x", EnvFormat::Standard);
        assert_eq!(entries, r#"C="""#);
        assert_eq!(
            errors,
            [
                "f:1:1: `A/` is not a variable name",
                "f:3:7: text after the closing quote; quote the whole value",
                "f:5:3: `${` has no closing brace",
                "f:6:2: expected `=` after E",
                "f:7:3: missing closing quote",
                "f:4:3: a variable in this value is not set and becomes empty; single quotes keep a `$`",
            ]
        );
    }

    #[test]
    fn references_cannot_grow_without_bound() {
        let mut text = format!("A0={}\n", "x".repeat(1000));
        for n in 1..40 {
            text.push_str(&format!("A{n}=${{A{0}}}${{A{0}}}\n", n - 1));
        }
        let (_, errors) = read(&text, EnvFormat::Standard);
        assert!(errors.iter().any(|error| error.contains("too large")), "{errors:?}");
    }
}
