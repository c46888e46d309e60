//! Splits values into the parts that a message may quote, and keeps those that are to be hidden.

use crate::redact::arguments::{Arguments, names_credential};
use crate::redact::decrypted::{DISTINCT_LENGTH, PART_LENGTH};
use crate::redact::{REDACTED, looks_secret, quotations, without_passwords};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// The length from which a whole value is hidden. Ports, `true` and `false` are shorter.
const VALUE_LENGTH: usize = 6;

/// The most letters of a word that counts as language, such as `healthcheck`.
const PLAIN_WORD_MAX: usize = 14;

#[derive(Default)]
pub(super) struct Collector {
    credentials: BTreeSet<String>,
    others: BTreeSet<String>,
    shown_names: Vec<String>,
}

impl Collector {
    /// Keeps a name without which an error would be useless, unless it is also a credential.
    pub(super) fn show(&mut self, name: &str) {
        self.shown_names.push(name.to_owned());
    }

    pub(super) fn add_command(&mut self, command: &[String]) {
        self.credentials.extend(passwords_in(&command.join(" ")));
        let has_script =
            matches!(command, [shell, flag, ..] if shell.ends_with("sh") && flag == "-c");
        for (index, item) in command.iter().enumerate() {
            if index == 0 || (has_script && index == 2) {
                self.add_line(item);
            } else {
                self.add_value(item);
            }
        }
    }

    /// Adds a text that starts with a program, unless it starts with an option or an assignment.
    pub(super) fn add_line(&mut self, line: &str) {
        let line = line.trim();
        let (first, arguments) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        if first.starts_with('-') || (first.contains('=') && !first.starts_with('/')) {
            self.add_value(line);
            return;
        }
        self.credentials.extend(passwords_in(line));
        self.show(first);
        self.add_value(arguments);
    }

    pub(super) fn add_map(&mut self, map: &BTreeMap<String, String>) {
        for (name, value) in map {
            if looks_secret(name) || names_credential(name) {
                self.credentials.insert(value.trim().to_owned());
            }
            self.add_value(value);
        }
    }

    /// Adds a value such as `user:group`, of which the engine quotes the part that it rejects.
    pub(super) fn add_with_colons(&mut self, value: &str) {
        self.add_value(value);
        value.split(':').for_each(|part| self.add_whole(part));
    }

    /// Adds the content of a secret. A line may be a value, or a name with a value.
    pub(super) fn add_secret(&mut self, content: &str) {
        for line in content.lines() {
            self.credentials.insert(line.trim().to_owned());
            self.add_words(line);
            line.split(|character| is_separator(character) || character == ':')
                .for_each(|word| self.add_whole(word));
        }
    }

    /// Also adds the words of the value, because a program may quote only one.
    pub(super) fn add_value(&mut self, value: &str) {
        self.add_whole(value);
        self.add_words(value);
    }

    /// Adds the passwords, the assigned values and the distinct words of a text.
    pub(super) fn add_words(&mut self, text: &str) {
        self.credentials.extend(passwords_in(text));
        for assigned in text.split('=').skip(1) {
            let mut words = assigned.split(is_separator);
            self.add_whole(words.find(|word| !word.is_empty()).unwrap_or_default());
        }
        for word in text.split(is_separator) {
            let parts = word.split([':', '/', '@', '?']).chain([word]);
            self.others.extend(parts.filter(|part| is_distinct(part)).map(str::to_owned));
        }
    }

    fn add_whole(&mut self, value: &str) {
        let value = value.trim();
        if value.len() >= VALUE_LENGTH {
            self.others.insert(value.to_owned());
        }
    }

    /// Returns the values to hide, in each of their spellings.
    pub(super) fn finish(self) -> BTreeSet<String> {
        let is_shown = |value: &str| {
            is_own_address(value) || self.shown_names.iter().any(|name| name.contains(value))
        };
        let others = self.others.iter().filter(|value| !is_shown(value.as_str()));
        let credentials = self.credentials.iter().filter(|value| value.len() >= PART_LENGTH);
        credentials.chain(others).map(String::as_str).flat_map(quotations::spellings).collect()
    }
}

fn is_separator(character: char) -> bool {
    character.is_whitespace() || "=,;&\"'{}".contains(character)
}

/// Most checks that fail name such an address, and it says nothing about the service.
fn is_own_address(value: &str) -> bool {
    let is_own = |address: Ipv4Addr| address.is_loopback() || address.is_unspecified();
    value == "localhost" || value.parse::<Ipv4Addr>().is_ok_and(is_own)
}

fn is_distinct(value: &str) -> bool {
    let mut after_initial = value.trim_start_matches("--").chars().skip(1);
    let is_plain_word = value.len() <= PLAIN_WORD_MAX && after_initial.all(char::is_lowercase);
    value.len() >= DISTINCT_LENGTH && !is_plain_word
}

/// Returns the parts of `text` that the redaction of a document replaces.
fn passwords_in(text: &str) -> Vec<String> {
    let shown = Arguments::default().redact(&without_passwords(text));
    let mut kept_parts = shown.split(REDACTED);
    let mut rest = text.strip_prefix(kept_parts.next().unwrap_or_default()).unwrap_or_default();
    let mut passwords = Vec::new();
    for kept in kept_parts {
        let parts = if kept.is_empty() { None } else { rest.split_once(kept) };
        let (replaced, after) = parts.unwrap_or((rest, ""));
        let password = replaced.trim_matches(['"', '\'']);
        passwords.push(password.to_owned());
        // In a list of options, the redaction also covers those after the password.
        passwords.extend(password.split_once([',', ';', '&']).map(|(first, _)| first.to_owned()));
        rest = after;
    }
    passwords
}
