//! Parses one YAML document into a tree, with limits on size and depth.
//!
//! Anchors, aliases and merge keys are resolved here. Compose's merge tags (`!reset`, `!override`)
//! are stored separately, by position. Limits are checked before anything is copied, so a small
//! file cannot exhaust memory ("billion laughs"). Fields are not interpreted here.

mod builder;
mod explain;
mod repair;

use crate::node::{FileId, Node, Position};
use crate::problem::{Problem, Problems};
use jaco_model::ErrorCode;
use saphyr_parser::{Event, Input, Parser};
use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;

/// Maximum size of a document in bytes.
pub const MAX_BYTES: usize = jaco_text::MAX_BYTES;
/// Maximum number of keys and values in a document, after alias expansion.
pub const MAX_NODES: usize = 100_000;
/// Maximum nesting depth of maps and lists.
pub const MAX_DEPTH: usize = 64;
/// Maximum number of indicators (`,`, `:`, quotes, brackets and so on) between two parser events. A
/// JSON document with [`MAX_NODES`] has about 300,000, and an inline config is too small to reach
/// the limit.
const MAX_INDICATORS: usize = 6 * MAX_NODES;
/// Documents up to this size in bytes are too small to need [`Metered`].
const MAX_UNMETERED: usize = 256 << 10;
/// Maximum number of times that a document is repaired and parsed again.
const MAX_REPAIRS: usize = 256;
const TOO_DENSE: &str = "more than 600 000 brackets, commas, colons and quotes in one value";
const TOO_MANY_NODES: &str = "more than 100 000 keys and values after alias expansion";
/// Maximum key length in characters: enough for any label, and within YAML's limit for simple keys.
const MAX_KEY_CHARS: usize = 256;

/// A compose tag that controls how a value merges with an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MergeTag {
    /// `!reset`: resets the field to its default.
    Reset,
    /// `!override`: replaces the earlier value entirely.
    Override,
}

/// Merge tags by the position of the value that has them.
pub(crate) type MergeTags = BTreeMap<Position, MergeTag>;

/// A parsed document.
#[derive(Debug)]
pub(crate) struct Parsed {
    /// Null for an empty document.
    pub(crate) root: Node,
    pub(crate) merge_tags: MergeTags,
}

/// Parses a self-contained document, such as one that the server received or stored. `file_name` is
/// used in errors. Merge tags are rejected.
pub fn parse_document(text: &str, file_name: &str) -> Result<Node, Problems> {
    parse_document_of(text, &[file_name], FileId(0))
}

/// Like [`parse_document`], for one of several related documents. `file` is its index in
/// `file_names`.
pub fn parse_document_of(text: &str, file_names: &[&str], file: FileId) -> Result<Node, Problems> {
    let failed = |problem| Problems {
        files: file_names.iter().map(|name| (*name).to_owned()).collect(),
        errors: vec![problem],
        warnings: Vec::new(),
    };
    let parsed = parse(text.as_bytes(), file).map_err(failed)?;
    match parsed.merge_tags.first_key_value() {
        Some((at, _)) => Err(failed(syntax(
            *at,
            "`!reset` and `!override` are allowed only when merging compose files",
        ))),
        None => Ok(parsed.root),
    }
}

/// Parses the bytes of one file.
pub(crate) fn parse(bytes: &[u8], file: FileId) -> Result<Parsed, Problem> {
    let mut text = decode(bytes, file)?;
    let mut result = parse_strictly(&text, file);
    for round in 1..=MAX_REPAIRS {
        let Err(problem) = &result else { break };
        // Each round parses the whole text again, so bound the total work.
        if round * text.len() > MAX_BYTES {
            break;
        }
        let Some((repaired, last_line)) = repair::repair(&text, problem) else { break };
        let next = parse_strictly(&repaired, file);
        // If the repair did not help, keep the original error, which points at the unclosed quote
        // or bracket.
        let is_futile =
            |next: &Problem| next.at.line <= last_line && repair::repair(&repaired, next).is_none();
        if next.as_ref().is_err_and(is_futile) {
            break;
        }
        (text, result) = (repaired.into(), next);
    }
    result.map_err(|problem| explain::explain(&text, problem))
}

fn parse_strictly(text: &str, file: FileId) -> Result<Parsed, Problem> {
    let meter = Meter::default();
    if text.len() <= MAX_UNMETERED {
        return drive(Parser::new_from_str(text), file, &meter);
    }
    let metered = Metered { chars: text.chars(), meter: &meter };
    drive(Parser::new_from_iter(metered), file, &meter)
}

fn drive<'t, T: Input>(
    mut parser: Parser<'t, T>,
    file: FileId,
    meter: &Meter,
) -> Result<Parsed, Problem> {
    let mut builder = builder::Builder::new(file);
    while let Some(event) = parser.next_event() {
        let mark = match &event {
            Ok((_, span)) => span.start,
            Err(error) => *error.marker(),
        };
        let at = position(file, mark.line(), mark.col());
        if meter.is_truncated.get() {
            return Err(syntax(at, TOO_DENSE));
        }
        let (event, _) = event.map_err(|error| syntax(at, error.info()))?;
        meter.indicators.set(0);
        match event {
            Event::Nothing | Event::StreamStart | Event::DocumentEnd => {}
            Event::StreamEnd => break,
            Event::DocumentStart(_) => builder.document(at)?,
            Event::Alias(anchor) => builder.alias(anchor, at)?,
            Event::Scalar(text, style, anchor, tag) => {
                builder.scalar(&text, style, anchor, tag.as_deref(), at)?;
            }
            Event::SequenceStart(anchor, tag) => builder.list(anchor, tag.as_deref(), at)?,
            Event::MappingStart(anchor, tag) => builder.map(anchor, tag.as_deref(), at)?,
            Event::SequenceEnd | Event::MappingEnd => builder.end()?,
        }
    }
    Ok(builder.finish())
}

/// Iterates over a large document and stops early if too many characters could be tokens.
///
/// The parser buffers all tokens of a `[…]` or `{…}` before it emits the first event, so the node
/// limit alone would apply too late. Each such token needs at least one indicator.
struct Metered<'t> {
    chars: std::str::Chars<'t>,
    meter: &'t Meter,
}

#[derive(Default)]
struct Meter {
    /// Indicators since the last event.
    indicators: Cell<usize>,
    /// True if the input was ended early.
    is_truncated: Cell<bool>,
}

impl Iterator for Metered<'_> {
    type Item = char;

    fn next(&mut self) -> Option<char> {
        let Meter { indicators, is_truncated } = self.meter;
        if indicators.get() > MAX_INDICATORS {
            is_truncated.set(true);
        }
        if is_truncated.get() {
            return None;
        }
        let c = self.chars.next()?;
        if matches!(c, ',' | ':' | '?' | '[' | ']' | '{' | '}' | '&' | '*' | '!' | '"' | '\'') {
            indicators.set(indicators.get() + 1);
        }
        Some(c)
    }
}

/// Decodes a file as UTF-8 or UTF-16 and strips the byte order mark. Rejects oversized and binary
/// files.
pub(crate) fn decode(bytes: &[u8], file: FileId) -> Result<Cow<'_, str>, Problem> {
    if bytes.len() > MAX_BYTES {
        // Only the start of such a file was read, so its size is unknown.
        return Err(syntax(position(file, 1, 0), "the file is larger than 4 MiB"));
    }
    jaco_text::decode(bytes).map_err(|error| {
        syntax(position(file, error.line, error.column - 1), error.cause.to_string())
    })
}

/// Parses a boolean of YAML 1.1, in any case.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Some(true),
        "false" | "no" | "n" | "off" => Some(false),
        _ => None,
    }
}

/// Converts a parser position, whose lines count from 1 and whose columns count from 0.
fn position(file: FileId, line: usize, column: usize) -> Position {
    let clamp = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    Position { file, line: clamp(line.max(1)), column: clamp(column.saturating_add(1)) }
}

/// Creates a `parse_failed` problem.
pub(crate) fn syntax(at: Position, message: impl Into<String>) -> Problem {
    Problem::new(ErrorCode::ParseFailed, at, "", message)
}

#[cfg(test)]
mod tests;
