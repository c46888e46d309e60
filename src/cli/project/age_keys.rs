//! Finds the user's age keys where SOPS looks for them, and decrypts a project's files with them.

use crate::user_file;
use jaco_decrypt::{Encrypted, Error, Keys};
use jaco_manifest::node::Position;
use jaco_manifest::{Decryptor, MAX_BYTES, Problem, Variables};
use jaco_model::ErrorCode;
use jaco_model::spec::SecretText;
use jaco_text::Form;
use std::io::ErrorKind;
use std::sync::OnceLock;

/// The start of a private key.
const KEY_START: &str = "AGE-SECRET-KEY-";

/// The user's choice of keys.
#[derive(Clone, Debug, Default)]
pub enum AgeKeys {
    /// All that the variables of SOPS and its `keys.txt` have.
    #[default]
    Usual,
    /// Only those in the file of `--age-key-file`.
    File(String),
    /// Only those in this text, which a follow has stored.
    Text(SecretText),
}

impl AgeKeys {
    pub fn of_flag(file: Option<&String>) -> AgeKeys {
        file.cloned().map_or(AgeKeys::Usual, AgeKeys::File)
    }

    pub(crate) fn has_stored_key(&self) -> bool {
        matches!(self, AgeKeys::Text(text) if !text.reveal().is_empty())
    }
}

/// Decrypts with the chosen keys. It reads them once, when a file first needs them.
#[derive(Debug)]
pub(crate) struct KeyRing {
    is_of_follow: bool,
    sources: Vec<Source>,
    found: OnceLock<Found>,
}

#[derive(Debug)]
enum Source {
    File(String),
    Text { name: &'static str, text: SecretText },
}

#[derive(Debug, Default)]
struct Found {
    keys: Keys,
    /// One clause for each source, which says what it has.
    findings: Vec<String>,
}

impl KeyRing {
    pub(crate) fn new(choice: &AgeKeys, environment: &Variables) -> KeyRing {
        let sources = match choice {
            AgeKeys::Usual => usual_sources(environment),
            AgeKeys::File(path) => vec![Source::File(path.clone())],
            AgeKeys::Text(text) if text.reveal().is_empty() => Vec::new(),
            AgeKeys::Text(text) => {
                vec![Source::Text { name: "the key of `jaco follow add`", text: text.clone() }]
            }
        };
        let is_of_follow = matches!(choice, AgeKeys::Text(_));
        KeyRing { is_of_follow, sources, found: OnceLock::new() }
    }
}

impl Decryptor for KeyRing {
    fn requires_setting(&self) -> bool {
        self.is_of_follow
    }

    fn is_encrypted(&self, bytes: &[u8]) -> bool {
        Encrypted::recognise(bytes).is_some()
    }

    fn decrypt(&self, bytes: &[u8], at: Position) -> Result<Vec<u8>, Problem> {
        let Some(encrypted) = Encrypted::recognise(bytes) else { return Ok(bytes.to_vec()) };
        // Only the start of such a file was read, so it would seem damaged.
        if bytes.len() > MAX_BYTES {
            let message = "it is larger than 4 MiB, which is the limit for an encrypted file";
            return Err(Problem::new(ErrorCode::DecryptFailed, at, "", message));
        }
        let found = self.found.get_or_init(|| Found::read(&self.sources));
        encrypted.decrypt(&found.keys).map_err(|error| found.explain(&error, at))
    }
}

fn usual_sources(environment: &Variables) -> Vec<Source> {
    let variable = |name: &str| environment.get(name).filter(|value| !value.is_empty()).cloned();
    let mut sources = Vec::new();
    if let Some(text) = variable("SOPS_AGE_KEY") {
        sources.push(Source::Text { name: "SOPS_AGE_KEY", text: SecretText::new(text) });
    }
    sources.extend(variable("SOPS_AGE_KEY_FILE").map(Source::File));

    let in_home = |path: &str| variable("HOME").map(|home| format!("{home}/{path}"));
    let key_file = |directory: String| Source::File(format!("{directory}/sops/age/keys.txt"));
    sources.extend(variable("XDG_CONFIG_HOME").or_else(|| in_home(".config")).map(key_file));
    if cfg!(target_os = "macos") {
        sources.extend(in_home("Library/Application Support").map(key_file));
    }
    sources
}

impl Source {
    /// Returns the name of the source and its text, or the reason why it has none.
    fn read(&self) -> Result<(&str, String), String> {
        let path = match self {
            Source::Text { name, text } => return Ok((*name, text.reveal().to_owned())),
            Source::File(path) => path.as_str(),
        };
        if path.contains(KEY_START) {
            return Err("a key was given in the place of a file's name".to_owned());
        }
        let name = if path == "-" { "standard input" } else { path };
        match user_file::read(path, Form::Lines) {
            Ok(text) => Ok((name, text)),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(format!("{name} does not exist"))
            }
            Err(error) => Err(format!("{name} cannot be read: {error}")),
        }
    }
}

impl Found {
    /// A source that fails is no error yet, because another may have the key.
    fn read(sources: &[Source]) -> Found {
        let mut found = Found::default();
        for source in sources {
            match source.read() {
                Ok((name, text)) => found.add(name, Keys::parse(&text)),
                Err(reason) => found.findings.push(reason),
            }
        }
        if sources.is_empty() {
            found.findings.push("none was given".to_owned());
        }
        found
    }

    fn add(&mut self, source: &str, keys: Keys) {
        self.findings.push(if keys.is_empty() {
            format!("{source} has no valid key of the form {KEY_START}1…")
        } else {
            format!("{source} is for {}", keys.public().join(" and "))
        });
        self.keys.append(keys);
    }

    fn explain(&self, error: &Error, at: Position) -> Problem {
        let code =
            if error.is_unsupported() { ErrorCode::Unsupported } else { ErrorCode::DecryptFailed };
        let hint = error.hint();
        let message = if matches!(error, Error::NoKey { .. }) {
            format!("{error}, and no key fits ({}); {hint}", self.findings.join(", "))
        } else {
            format!("{error}; {hint}")
        };
        let problem = Problem::new(code, at, "", message).with("hint", hint);
        match error.recipients() {
            [] => problem,
            recipients => problem.with("recipients", recipients.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::encrypted_files::tests::{fixture, fixture_text};
    use std::fs;

    fn decrypt(choice: &AgeKeys, variables: &[(&str, &str)]) -> Result<Vec<u8>, String> {
        let environment = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        let ring = KeyRing::new(choice, &environment.collect());
        let result = ring.decrypt(fixture_text("token.sops").as_bytes(), Position::default());
        result.map_err(|problem| problem.message)
    }

    #[test]
    fn each_usual_source_is_tried_unless_a_key_is_chosen() {
        let home = tempfile::tempdir().unwrap();
        let home = home.path().to_str().unwrap();
        let config = format!("{home}/.config");
        fs::create_dir_all(format!("{config}/sops/age")).unwrap();
        fs::copy(fixture("key.txt"), format!("{config}/sops/age/keys.txt")).unwrap();
        let other = fixture_text("other-key.txt");
        for source in [
            ("SOPS_AGE_KEY", fixture_text("key.txt").as_str()),
            ("SOPS_AGE_KEY_FILE", fixture("key.txt").as_str()),
            ("XDG_CONFIG_HOME", config.as_str()),
            ("HOME", home),
        ] {
            let variables = [("SOPS_AGE_KEY", &*other), ("SOPS_AGE_KEY_FILE", "absent"), source];
            assert_eq!(decrypt(&AgeKeys::Usual, &variables).unwrap(), b"token-marker\n");
            assert!(decrypt(&AgeKeys::File(fixture("other-key.txt")), &variables).is_err());
            assert!(decrypt(&AgeKeys::Text(SecretText::new("")), &variables).is_err());
        }
    }

    #[test]
    fn a_key_file_may_be_saved_in_any_form() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let choice = AgeKeys::File(file.path().display().to_string());
        for (form, bytes) in jaco_text::samples::commented(&fixture_text("key.txt")) {
            fs::write(file.path(), bytes).unwrap();
            assert!(decrypt(&choice, &[]).is_ok(), "{form}");
        }
    }

    #[test]
    fn swapped_variables_are_explained_without_the_key() {
        let text = fixture_text("key.txt");
        let key = text.lines().last().unwrap();
        let variables = [("SOPS_AGE_KEY", "key.txt"), ("SOPS_AGE_KEY_FILE", key), ("HOME", "/no")];
        let message = decrypt(&AgeKeys::Usual, &variables).unwrap_err();
        for finding in ["SOPS_AGE_KEY has no valid key", "in the place of", "keys.txt does not"] {
            assert!(message.contains(finding) && !message.contains(key), "{message}");
        }
    }
}
