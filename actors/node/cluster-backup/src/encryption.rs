//! The outer layer of a backup: age v1 with X25519 keys.

use crate::invalid;
use age::x25519::Identity;
use age::{DecryptError, Decryptor, EncryptError, Encryptor};
use age_core::format::{FileKey, Stanza};
use jaco_model::{ErrorCode, Fault};
use std::cell::RefCell;
use std::collections::HashSet;
use std::io::{self, Cursor, Read, Write};

/// A public key.
#[expect(deprecated, reason = "users' recovery keys and earlier releases know only X25519")]
pub(crate) type Recipient = age::x25519::Recipient;

/// The first bytes of an age file.
const MAGIC: &[u8] = b"age-encryption.org/";

/// The tag of a stanza that lists the public keys, which age itself does not reveal. Other readers
/// skip it.
const KEYS_TAG: &str = "jaco-recipients";

/// The largest age header that is read, in bytes.
const HEADER_MAX: u64 = 64 << 10;

/// The most public keys of one backup.
pub(crate) const RECIPIENTS_MAX: usize = 32;

/// Checks a public key. The error does not repeat the text, which may be a private key.
pub fn check_recipient(field: &str, text: &str) -> Result<(), Fault> {
    parse_recipient(field, text).map(drop)
}

pub(crate) fn parse_recipient(field: &str, text: &str) -> Result<Recipient, Fault> {
    text.parse().map_err(|_| {
        let message = format!("{field}: expected a public age key, which begins with age1");
        let fault = Fault::new(ErrorCode::ValidationFailed, message).with("field", field);
        fault.with("reason", "format").with("hint", "`age-keygen -y KEY_FILE` prints it")
    })
}

/// The private keys of a key file.
#[derive(Clone, Default)]
pub struct Identities(pub(crate) Vec<Identity>);

impl Identities {
    /// Parses the text of a key file as `age-keygen` writes it. Returns `None` if it has no key.
    pub fn parse(text: &str) -> Option<Identities> {
        let lines = jaco_text::lines(text).map(|(_, line)| line);
        let keys: Vec<Identity> = lines.filter_map(|line| line.parse().ok()).collect();
        (!keys.is_empty()).then_some(Identities(keys))
    }
}

impl std::fmt::Debug for Identities {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list()
            .entries(self.0.iter().map(|identity| identity.to_public().to_string()))
            .finish()
    }
}

/// Runs `write` on a writer that encrypts to `recipients`, or on `output` itself if there are none.
/// `unlisted` can also decrypt, but is not named in the header.
pub(crate) fn encrypt(
    output: &mut dyn Write,
    (recipients, unlisted): (&[Recipient], Option<&Recipient>),
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    if recipients.is_empty() {
        return write(output);
    }
    let list = KeyList(RefCell::new(recipients.iter().map(ToString::to_string).collect()));
    let all = recipients.iter().chain(unlisted).map(|recipient| recipient as &dyn age::Recipient);
    let encryptor = Encryptor::with_recipients(all.chain([&list as _]));
    let mut writer = encryptor.map_err(|_| io::Error::other("no key"))?.wrap_output(output)?;
    write(&mut writer)?;
    writer.finish().map(drop)
}

/// Returns the decrypted content of an age file, and any other file as it is.
pub(crate) fn decrypt<'a>(
    mut input: impl Read + 'a,
    identities: &Identities,
) -> Result<Box<dyn Read + 'a>, Fault> {
    let mut head = Vec::new();
    let read = input.by_ref().take(HEADER_MAX).read_to_end(&mut head);
    read.map_err(|error| invalid("unreadable", format!("cannot read the backup: {error}")))?;
    if !head.starts_with(MAGIC) {
        return Ok(Box::new(Cursor::new(head).chain(input)));
    }
    let damaged = || invalid("damaged", "the age header of the backup is cut or altered");
    // The parser has no limit of its own.
    Decryptor::new_buffered(head.as_slice()).map_err(|_| damaged())?;
    let decryptor = Decryptor::new(Cursor::new(head).chain(input)).map_err(|_| damaged())?;
    let list = KeyList(RefCell::default());
    let all =
        identities.0.iter().map(|identity| identity as &dyn age::Identity).chain([&list as _]);
    match decryptor.decrypt(all) {
        Ok(reader) => Ok(Box::new(reader)),
        Err(DecryptError::NoMatchingKeys) => Err(wrong_key(&list.0.take(), identities)),
        Err(_) => Err(damaged()),
    }
}

fn wrong_key(listed: &[String], given: &Identities) -> Fault {
    let keys: Vec<_> =
        listed.iter().filter(|key| key.parse::<Recipient>().is_ok()).cloned().collect();
    let keys = if keys.is_empty() { "another key".to_owned() } else { keys.join(" and ") };
    let given: Vec<_> = given.0.iter().map(|identity| identity.to_public().to_string()).collect();
    let message = if given.is_empty() {
        format!("the backup is encrypted to {keys}")
    } else {
        format!("the backup is encrypted to {keys}, not to {}", given.join(" or "))
    };
    let hint = "pass the file with the private key as --key-file; without one, only a running \
                cluster can make another backup: `jaco cluster recovery-key rotate`, `jaco backup`";
    invalid("key", message).with("hint", hint)
}

/// Writes and reads the stanza with the public keys.
struct KeyList(RefCell<Vec<String>>);

impl age::Recipient for KeyList {
    fn wrap_file_key(&self, _: &FileKey) -> Result<(Vec<Stanza>, HashSet<String>), EncryptError> {
        let stanza = Stanza { tag: KEYS_TAG.to_owned(), args: self.0.take(), body: Vec::new() };
        Ok((vec![stanza], HashSet::new()))
    }
}

impl age::Identity for KeyList {
    fn unwrap_stanza(&self, stanza: &Stanza) -> Option<Result<FileKey, DecryptError>> {
        if stanza.tag == KEYS_TAG {
            self.0.replace(stanza.args.clone());
        }
        None
    }
}
