//! Finds passwords in command lines and lists of options, by the name of the option.

use super::REDACTED;

/// Parts of the name of an option, label or header that holds a credential. `KEY` and `PASS` alone
/// would also match `--key-file` and `passhostheader`.
const CREDENTIAL_WORDS: [&str; 10] = [
    "PASSWORD",
    "PASSWD",
    "PASSPHRASE",
    "REQUIREPASS",
    "MASTERAUTH",
    "SECRET",
    "TOKEN",
    "APIKEY",
    "AUTHORIZATION",
    "BASICAUTH",
];

/// Clients that take a password after a one-letter option.
const SHORT_OPTIONS: [(&str, &str); 5] = [
    ("mysql", "-p"),
    ("mariadb", "-p"),
    ("mongo", "-p"),
    ("redis-cli", "-a"),
    ("valkey-cli", "-a"),
];

/// Returns true for a name such as `--db-password`, but not for `--password-file`.
pub(super) fn names_credential(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let last = name.rsplit(['-', '_', '.']).next().unwrap_or_default();
    let joined = name.replace(['-', '_'], "");
    !matches!(last, "FILE" | "PATH" | "STDIN")
        && (last == "PASS" || CREDENTIAL_WORDS.iter().any(|word| joined.contains(word)))
}

/// Redacts the passwords in a command line or a list of options, word by word.
#[derive(Default)]
pub(super) struct Arguments {
    /// The previous word was an option that takes a password.
    expects_password: bool,
    /// The program's entry in [`SHORT_OPTIONS`].
    short_option: Option<&'static str>,
}

impl Arguments {
    /// Redacts one item of a list, which is a whole argument.
    pub(super) fn redact_item(&mut self, item: &str) -> String {
        if item.contains(char::is_whitespace) && !self.expects_password {
            return item.to_owned();
        }
        self.redact_word(item)
    }

    pub(super) fn redact(&mut self, mut text: &str) -> String {
        let mut shown = String::new();
        while let Some(start) = text.find(|character: char| !character.is_whitespace()) {
            let end = start + self.word_length(&text[start..]);
            shown += &text[..start];
            shown += &self.redact_word(&text[start..end]);
            text = &text[end..];
        }
        shown + text
    }

    /// A word ends at white space, unless that is in a quoted value.
    fn word_length(&self, text: &str) -> usize {
        let end = |from: usize| {
            text[from..].find(char::is_whitespace).map_or(text.len(), |offset| from + offset)
        };
        let value = match text[..end(0)].split_once('=') {
            Some((name, _)) if !self.expects_password && names_credential(name) => name.len() + 1,
            _ if self.expects_password => 0,
            _ => return end(0),
        };
        let quote = text[value..].chars().next().filter(|first| matches!(first, '"' | '\''));
        let closed = quote.and_then(|quote| text[value + 1..].find(quote));
        end(closed.map_or(0, |offset| value + 1 + offset))
    }

    fn redact_word(&mut self, word: &str) -> String {
        if std::mem::take(&mut self.expects_password) && !word.starts_with('-') {
            return REDACTED.to_owned();
        }
        let program = word.rsplit('/').next().unwrap_or_default();
        let client = SHORT_OPTIONS.iter().find(|(name, _)| program.starts_with(name));
        self.short_option = client.map(|(_, option)| *option).or(self.short_option);
        // Mount options, queries and connection strings have several assignments in a word.
        let mut names = word.match_indices('=').map(|(at, _)| &word[..at]);
        let is_credential = |before: &&str| {
            names_credential(before.rsplit([',', ';', '&', '?', '=']).next().unwrap_or_default())
        };
        if let Some(before) = names.find(is_credential) {
            return format!("{before}={REDACTED}");
        }
        match self.short_option.filter(|option| word.starts_with(option)) {
            Some(option) if word != option => return format!("{option}{REDACTED}"),
            Some(_) => self.expects_password = true,
            None => {
                self.expects_password =
                    word.starts_with('-') && !word.contains('=') && names_credential(word);
            }
        }
        word.to_owned()
    }
}
