//! Hides the values of decrypted variables in documents and messages, whatever their names are.
//!
//! Loading records the position of each scalar that gets such a value. A search alone would not do:
//! a value such as `1` is everywhere, and a message may quote only a part of a value.

use super::REDACTED;
use crate::node::{Node, Position, Value};
use crate::problem::{Problem, Problems};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The length from which a value is hidden in any message, wherever that message points.
pub(super) const DISTINCT_LENGTH: usize = 8;

/// The length from which a value or a word of it is also hidden within longer words.
pub(super) const PART_LENGTH: usize = 4;

/// The decrypted values of a project, and the places that have them. `Debug` shows no value.
#[derive(Clone, Default)]
pub struct DecryptedValues {
    by_variable: BTreeMap<String, BTreeSet<String>>,
    by_position: BTreeMap<Position, BTreeSet<String>>,
}

impl DecryptedValues {
    /// Records that the variable which is defined at `at` contains a decrypted value.
    pub(crate) fn add(&mut self, variable: &str, value: &str, at: Position) {
        if !value.is_empty() {
            self.by_variable.entry(variable.to_owned()).or_default().insert(value.to_owned());
            self.by_position.entry(at).or_default().insert(value.to_owned());
        }
    }

    /// Records that the scalar at `at` has become `text` by a look-up of `variables`.
    pub(crate) fn add_use(&mut self, variables: &[String], text: &str, at: Position) {
        for value in self.of_variables(variables) {
            if text.contains(&value) {
                self.by_position.entry(at).or_default().insert(value);
            }
        }
    }

    pub(crate) fn of_variables<'a>(
        &self,
        variables: impl IntoIterator<Item = &'a String>,
    ) -> BTreeSet<String> {
        let known = variables.into_iter().filter_map(|name| self.by_variable.get(name));
        known.flatten().cloned().collect()
    }

    /// Hides the values in a loaded document, which must still have its positions.
    pub fn hide_in_document(&self, node: &mut Node) {
        if let Some(text) = self.hidden_scalar(node) {
            node.value = Value::Scalar { text, plain: false };
        }
        match &mut node.value {
            Value::Null | Value::Scalar { .. } => {}
            Value::List(items) => items.iter_mut().for_each(|item| self.hide_in_document(item)),
            Value::Map(entries) => {
                entries.iter_mut().for_each(|entry| self.hide_in_document(&mut entry.value));
            }
        }
    }

    /// Returns the text to show, if `node` is a scalar with a decrypted value.
    pub(super) fn hidden_scalar(&self, node: &Node) -> Option<String> {
        let values = longest_first([self.by_position.get(&node.at)?]).into_iter();
        Some(values.fold(node.text()?.to_owned(), |text, value| without_value(&text, value)))
    }

    /// Hides the longer values in a text that has no position.
    pub fn hide_in_text(&self, text: &str) -> String {
        let values = longest_first(self.by_variable.values()).into_iter();
        let distinct = values.filter(|value| value.len() >= DISTINCT_LENGTH);
        distinct.fold(text.to_owned(), |text, value| text.replace(value, REDACTED))
    }

    /// Also hides every part of the values in the line of `at`. The column does not count, because
    /// a message about a value may point at its key.
    pub fn hide_in_message(&self, message: &str, at: Position) -> String {
        let line = Position { column: 0, ..at }..=Position { column: u32::MAX, ..at };
        let mut message = self.hide_in_text(message);
        for value in longest_first(self.by_position.range(line).map(|(_, values)| values)) {
            message = without_parts(&message, value);
        }
        message
    }

    pub fn hide_in_problems(&self, problems: &mut Problems) {
        for problem in problems.errors.iter_mut().chain(&mut problems.warnings) {
            self.hide_in_problem(problem);
        }
    }

    pub fn hide_in_problem(&self, problem: &mut Problem) {
        let message = self.hide_in_message(&problem.message, problem.at);
        if message != problem.message {
            // A suggestion resembles the value.
            problem.suggestion = None;
            problem.message = message;
        }
        problem.path = self.hide_in_text(&problem.path);
        for (_, detail) in &mut problem.details {
            *detail = self.hide_in_message(detail, problem.at);
        }
    }
}

impl fmt::Debug for DecryptedValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_variable.keys()).finish()
    }
}

/// A value that is hidden first would leave the rest of a longer one that contains it.
fn longest_first<'a>(sets: impl IntoIterator<Item = &'a BTreeSet<String>>) -> Vec<&'a str> {
    let mut values = Vec::from_iter(sets.into_iter().flatten().map(String::as_str));
    values.sort_by_key(|value| Reverse(value.len()));
    values
}

/// Hides a value in a scalar. Loading may have rewritten it, as it does with paths.
fn without_value(text: &str, value: &str) -> String {
    // In `S3_RETRIES=3`, a gap in the name would give the value away.
    if let Some((name, assigned)) = text.split_once('=')
        && assigned == value
        && value.len() < PART_LENGTH
    {
        return format!("{name}={REDACTED}");
    }
    if text.contains(value) { text.replace(value, REDACTED) } else { without_parts(text, value) }
}

/// Hides a value, and each of its words in any case, together with its punctuation around them.
fn without_parts(text: &str, value: &str) -> String {
    let is_separator = |character: char| !character.is_alphanumeric();
    let lower_case = value.to_lowercase();
    let is_secret = |word: &str| {
        let is_within = |part: &str, whole: &str| part.len() >= PART_LENGTH && whole.contains(part);
        let mut own_words = lower_case.split(is_separator);
        own_words.any(|own| own == word || is_within(own, word) || is_within(word, own))
    };
    let text =
        if value.len() >= PART_LENGTH { text.replace(value, REDACTED) } else { text.to_owned() };
    let ends_part = |character: char| {
        character.is_whitespace() || (is_separator(character) && !value.contains(character))
    };
    let mut shown = String::new();
    for piece in text.split_inclusive(ends_part) {
        let part = piece.trim_end_matches(ends_part);
        let mut words = part.split(is_separator).filter(|word| !word.is_empty());
        let is_hidden = words.any(|word| is_secret(&word.to_lowercase()));
        shown.push_str(if is_hidden { REDACTED } else { part });
        shown.push_str(&piece[part.len()..]);
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_hidden_however_a_message_quotes_it() {
        for (value, message, shown) in [
            ("1", "got 1, expected 10 to 15", "got ***, expected 10 to 15"),
            ("Ab:cd", "\"ab\" is no port", "\"***\" is no port"),
            ("top\nsecret", "`top\\nsecret` is no name", "`***\\***` is no name"),
            ("12größen", "unknown unit größen", "unknown unit ***"),
            ("x:%b$c!", "`%b$c!` is no port", "`***` is no port"),
            ("!?%&", "got !?%&", "got ***"),
        ] {
            assert_eq!(without_parts(message, value), shown);
        }
    }
}
