//! Finds a value in text from the engine or a program, where it may be escaped or cut.

use super::REDACTED;
use super::decrypted::{DISTINCT_LENGTH, PART_LENGTH};
use std::collections::BTreeSet;
use std::ops::Range;

/// The length from which a text may have been cut. A node keeps the first 400 bytes of a probe's
/// response, less their white space, and the last 512 bytes of a command's output.
const CUT_LENGTH: usize = 384;

/// Returns the ways in which a message may write `value`. Older versions of runc quote twice.
pub(super) fn spellings(value: &str) -> [String; 4] {
    let escaped = escape_like_go(value);
    [value.to_owned(), value.replace(char::is_control, " "), escape_like_go(&escaped), escaped]
}

/// Returns the text between the quotes of Go's `%q`.
fn escape_like_go(value: &str) -> String {
    let escape = |character: char| match character {
        '"' | '\\' | '\n' | '\r' | '\t' => character.escape_default().to_string(),
        '\x07' => "\\a".to_owned(),
        '\x08' => "\\b".to_owned(),
        '\x0b' => "\\v".to_owned(),
        '\x0c' => "\\f".to_owned(),
        _ if character.is_ascii_control() => format!("\\x{:02x}", u32::from(character)),
        '\u{80}'..='\u{a0}' | '\u{ad}' | '\u{2000}'..='\u{200f}' | '\u{feff}' => {
            format!("\\u{:04x}", u32::from(character))
        }
        _ => character.to_string(),
    };
    value.chars().map(escape).collect()
}

/// Hides the values in `text`. All are found before any is replaced, because they may overlap.
pub(super) fn hide(text: &str, values: &BTreeSet<String>) -> String {
    let mut is_hidden = vec![false; text.len()];
    for value in values {
        let mut found = whole(text, value);
        if text.len() >= CUT_LENGTH {
            found.extend(without_start(text, value));
            found.extend(without_end(text, value));
        }
        for range in found {
            is_hidden[range].fill(true);
        }
    }
    let mut shown = String::new();
    for (at, character) in text.char_indices() {
        if !is_hidden[at] {
            shown.push(character);
        } else if !shown.ends_with(REDACTED) {
            shown.push_str(REDACTED);
        }
    }
    shown
}

/// Finds the whole value. A short one must end a word, so that `root` leaves `rootfs` alone. It
/// need not start one, as in `-proot`.
fn whole(text: &str, value: &str) -> Vec<Range<usize>> {
    let found = text.match_indices(value).map(|(at, _)| at..at + value.len());
    let ends_word = |end: usize| !text[end..].starts_with(char::is_alphanumeric);
    found.filter(|range| value.len() >= DISTINCT_LENGTH || ends_word(range.end)).collect()
}

/// Finds the rest of a value whose start was cut off. A message has a space before such output.
fn without_start(text: &str, value: &str) -> Vec<Range<usize>> {
    let ending = &value[value.floor_char_boundary(value.len().saturating_sub(PART_LENGTH))..];
    let bytes = text.as_bytes();
    let mut found = Vec::new();
    for (at, _) in text.rmatch_indices(ending) {
        let end = at + ending.len();
        let pairs = text[..end].bytes().rev().zip(value.bytes().rev());
        let start = end - pairs.take_while(|(left, right)| left == right).count();
        if start == 0 || bytes[start - 1] == b' ' || bytes[start] == b' ' {
            found.push(start..end);
        }
    }
    found
}

/// Finds the start of a value at the end of the text. Docker marks its own cut with dots.
fn without_end(text: &str, value: &str) -> Option<Range<usize>> {
    let text = text.trim_end_matches(['.', char::REPLACEMENT_CHARACTER]);
    let beginning = &value[..value.ceil_char_boundary(PART_LENGTH.min(value.len()))];
    let (start, _) =
        text.match_indices(beginning).find(|(at, _)| value.starts_with(&text[*at..]))?;
    Some(start..text.len())
}
