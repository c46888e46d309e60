//! The setting `decrypt`, and the reading of environment files that may be encrypted.
//!
//! The caller supplies the cryptography and the keys, as a [`Decryptor`].

use super::dotenv::{EnvEntry, EnvFormat, parse_env};
use super::interpolate::Variables;
use super::paths::take;
use super::session::Session;
use crate::node::{Node, Position};
use crate::problem::{Problem, Problems, Reason};
use crate::redact::DecryptedValues;
use crate::yaml::{self, syntax};
use jaco_model::ErrorCode;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const KEY: &str = "decrypt";

const HOW_TO_ENABLE: &str =
    "to decrypt it, write `x-jaco: {decrypt: true}` at the top of the compose file";

/// Recognises and decrypts encrypted files.
pub trait Decryptor: Debug + Send + Sync {
    fn is_encrypted(&self, bytes: &[u8]) -> bool;
    /// Returns the original of an encrypted file, and any other as it is. `at` names the file.
    fn decrypt(&self, bytes: &[u8], at: Position) -> Result<Vec<u8>, Problem>;
    /// Returns true if a project with an encrypted file must say whether to decrypt it.
    fn requires_setting(&self) -> bool;
}

/// The decryption of one project's files.
#[derive(Clone, Debug, Default)]
pub struct Decryption {
    pub(super) decryptor: Option<Arc<dyn Decryptor>>,
    /// The project has `decrypt: true`.
    pub is_enabled: bool,
    /// The project has `decrypt`, with either value.
    pub(super) has_setting: bool,
    pub values: DecryptedValues,
    /// The encrypted files of variables that were read as they are.
    pub skipped_env_files: BTreeSet<String>,
}

impl Decryption {
    pub fn is_encrypted(&self, bytes: &[u8]) -> bool {
        self.decryptor.as_ref().is_some_and(|decryptor| decryptor.is_encrypted(bytes))
    }

    /// Decrypts the file at `at`, if it is encrypted and the project asks for that.
    pub fn open(&self, bytes: &[u8], at: Position) -> Result<Vec<u8>, Problem> {
        match &self.decryptor {
            Some(decryptor) if self.is_enabled => decryptor.decrypt(bytes, at),
            Some(_) | None => Ok(bytes.to_vec()),
        }
    }

    /// Returns true if an encrypted file is an error, because the project lacks the setting.
    pub fn refuses_ciphertext(&self) -> bool {
        !self.has_setting
            && self.decryptor.as_ref().is_some_and(|decryptor| decryptor.requires_setting())
    }

    /// Returns the error for the encrypted file at `at`, if [`Self::refuses_ciphertext`].
    pub fn refusal(at: Position) -> Problem {
        let message = "it is encrypted, but the project does not decrypt; add `x-jaco: {decrypt: \
                       true}` and pass the key to `jaco follow add --age-key-file`, or write \
                       `decrypt: false` if your program decrypts the file";
        Problem::new(ErrorCode::DecryptFailed, at, "", message)
    }

    /// Returns the notice for an encrypted file of a project without the setting.
    pub fn notice(file: &str) -> String {
        format!("{file} is encrypted, and is used as it is; {HOW_TO_ENABLE}")
    }
}

/// Reads the setting from the overlay, or else from the last compose file that has it. The
/// variables depend on it, so the documents are neither interpolated nor merged yet.
pub(super) fn read_setting(
    session: &mut Session<'_>,
    overlay: Option<&Node>,
    roots: &[Node],
) -> Option<bool> {
    let of_overlay = overlay.and_then(|root| root.get(KEY));
    let of_compose = roots.iter().rev().find_map(|root| root.get("x-jaco")?.get(KEY));
    let Some(node) = of_overlay.or(of_compose).filter(|node| !node.is_null()) else {
        return Some(false);
    };
    session.decryption.has_setting = true;
    let setting = node.text().and_then(yaml::boolean);
    if setting.is_none() {
        let field = if of_overlay.is_some() { KEY } else { "x-jaco.decrypt" };
        let message = "expected true or false, without a variable";
        session.error(Problem::invalid(node.at, field, Reason::Type, message));
    }
    setting
}

/// Removes the setting, which only the client reads.
pub(super) fn remove_setting(compose: &mut Node, overlay: Option<&mut Node>) {
    if let Some(overlay) = overlay {
        overlay.remove(KEY);
    }
    if let Some(extension) = compose.get_mut("x-jaco")
        && take(extension, KEY).is_some()
        && extension.entries().is_empty()
    {
        compose.remove("x-jaco");
    }
}

/// Reads an environment or label file. References resolve to `outer` before the file's own entries.
pub(super) fn read_env_file(
    session: &mut Session<'_>,
    file: &(PathBuf, Position),
    field: &str,
    format: EnvFormat,
    outer: &Variables,
) -> Option<Vec<EnvEntry>> {
    let (path, at) = file;
    let bytes = session.bytes(path, *at, field)?;
    if format == EnvFormat::Labels || !session.decryption.is_encrypted(&bytes) {
        let (file, text) = session.text(path, *at, field)?;
        let mut used = BTreeSet::new();
        let entries = parse_env(&text, file, format, outer, &mut used, &mut session.problems);
        record_references(session, &entries, used);
        return Some(entries);
    }
    read_encrypted(session, path, &bytes, format, outer)
        .map_err(|problem| session.error(problem))
        .ok()
}

fn read_encrypted(
    session: &mut Session<'_>,
    path: &Path,
    bytes: &[u8],
    format: EnvFormat,
    outer: &Variables,
) -> Result<Vec<EnvEntry>, Problem> {
    let at = session.file_position(path);
    let is_enabled = session.decryption.is_enabled;
    let opened = session.decryption.open(bytes, at)?;
    let text = yaml::decode(&opened, at.file)
        .map_err(|error| malformed(at, error.at.line, &session.decryption))?;
    let mut used = BTreeSet::new();
    let mut problems = Problems::default();
    let entries = parse_env(&text, at.file, format, outer, &mut used, &mut problems);
    if let Some(error) = problems.errors.first() {
        return Err(malformed(at, error.at.line, &session.decryption));
    }
    session.problems.warnings.append(&mut problems.warnings);
    if is_enabled {
        record_decrypted(session, &entries, bytes, &text);
    } else {
        let file = session.display(path);
        session.notice_once(Decryption::notice(&file));
        session.decryption.skipped_env_files.insert(file);
    }
    record_references(session, &entries, used);
    Ok(entries)
}

/// Replaces an error of the parser, which may quote the line.
fn malformed(file: Position, line: u32, decryption: &Decryption) -> Problem {
    if decryption.refuses_ciphertext() {
        return Decryption::refusal(file);
    }
    if !decryption.is_enabled {
        return syntax(file, format!("it is encrypted; {HOW_TO_ENABLE}"));
    }
    let message = format!(
        "line {line} of the decrypted text is malformed; write NAME=value in UTF-8, and put a value \
         with `$` or `\"` in single quotes"
    );
    syntax(file, message)
}

/// Records the values as secret, except those whose lines SOPS has left unencrypted in `stored`.
fn record_decrypted(session: &mut Session<'_>, entries: &[EnvEntry], stored: &[u8], text: &str) {
    let stored = jaco_text::decode(stored).unwrap_or_default();
    let stored_lines = BTreeSet::from_iter(stored.lines());
    let readable = (1..).zip(text.lines()).filter(|(_, line)| stored_lines.contains(line));
    let readable: BTreeSet<u32> = readable.map(|(number, _)| number).collect();
    for entry in entries.iter().filter(|entry| !readable.contains(&entry.at.line)) {
        session.decryption.values.add(&entry.key, &entry.value, entry.at);
    }
}

/// Records that a file refers to the variables `used`. An entry with a secret in it is secret too.
fn record_references(session: &mut Session<'_>, entries: &[EnvEntry], used: BTreeSet<String>) {
    let values = &mut session.decryption.values;
    let referenced = values.of_variables(&used);
    for entry in entries {
        for value in referenced.iter().filter(|value| entry.value.contains(value.as_str())) {
            values.add(&entry.key, value, entry.at);
        }
    }
    session.used.extend(used);
}
