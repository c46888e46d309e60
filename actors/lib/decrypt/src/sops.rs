//! The cryptography that the forms of SOPS share.
//!
//! A file has one data key, which age encrypts to each recipient. That key encrypts each value with
//! AES-256-GCM, with the value's name as associated data. The MAC is the SHA-512 of the original
//! values, and is encrypted in the same way with the time of the last change.

pub(crate) mod binary;
pub(crate) mod dotenv;

use crate::{Error, Keys, age_file};
use aes_gcm::aead::consts::U32;
use aes_gcm::aead::{Aead, Payload};
use aes_gcm::aes::Aes256;
use aes_gcm::{AesGcm, KeyInit};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256, Sha512};

/// The start of `ENC[AES256_GCM,data:…,iv:…,tag:…,type:…]`.
pub(crate) const VALUE_START: &str = "ENC[AES256_GCM,data:";

/// The most recipients that an error names, and the most characters of each.
const RECIPIENTS_SHOWN: usize = 16;
const RECIPIENT_LENGTH_SHOWN: usize = 100;

/// SOPS uses nonces of 32 bytes instead of the usual 12.
type Cipher = AesGcm<Aes256, U32>;

/// The fields that SOPS adds to a file.
struct Metadata<'a> {
    recipients: Vec<&'a str>,
    /// The data key as an armored age file, once for each recipient.
    encrypted_keys: Vec<&'a str>,
    has_key_groups: bool,
    last_modified: Option<&'a str>,
    mac: Option<&'a str>,
    mac_only_encrypted: bool,
}

impl Metadata<'_> {
    fn cipher(&self, keys: &Keys) -> Result<Cipher, Error> {
        if self.has_key_groups {
            return Err(Error::OtherKey("to several key groups"));
        }
        if self.encrypted_keys.is_empty() {
            return Err(Error::OtherKey("only with PGP or a key service"));
        }
        let mut failure = Error::NoKey { recipients: self.shown_recipients() };
        for encrypted_key in &self.encrypted_keys {
            match age_file::decrypt_armored(encrypted_key, keys) {
                Ok(key) => {
                    return Cipher::new_from_slice(&key)
                        .map_err(|_| Error::damaged("its data key has a wrong length"));
                }
                Err(Error::NoKey { .. }) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// No MAC covers the recipients, so they may be any text.
    fn shown_recipients(&self) -> Vec<String> {
        let recipients = self.recipients.iter().take(RECIPIENTS_SHOWN);
        recipients.map(|text| text.escape_debug().take(RECIPIENT_LENGTH_SHOWN).collect()).collect()
    }

    fn wrong_mac(&self) -> Error {
        Error::WrongMac { recipients: self.shown_recipients() }
    }
}

/// Decrypts the values of one file in their order. None counts before [`Reader::finish`].
struct Reader<'a> {
    metadata: Metadata<'a>,
    cipher: Cipher,
    expected_mac: Vec<u8>,
    digest: Sha512,
}

impl<'a> Reader<'a> {
    fn new(metadata: Metadata<'a>, keys: &Keys) -> Result<Reader<'a>, Error> {
        let Some((mac, last_modified)) = metadata.mac.zip(metadata.last_modified) else {
            return Err(Error::damaged("lacks the fields that SOPS writes at its end"));
        };
        let cipher = metadata.cipher(keys)?;
        let expected_mac = open(&cipher, mac, last_modified).ok_or_else(|| metadata.wrong_mac())?;
        let mut digest = Sha512::new();
        if metadata.mac_only_encrypted {
            // With this start, the MAC is wrong if somebody adds the setting later.
            digest.update(Sha256::digest("sops"));
        }
        Ok(Reader { metadata, cipher, expected_mac, digest })
    }

    /// Returns the original of a value, which the file may also have unencrypted.
    fn value(&mut self, name: &str, text: &str) -> Result<Vec<u8>, Error> {
        if !text.starts_with(VALUE_START) {
            if !self.metadata.mac_only_encrypted {
                self.digest.update(text);
            }
            return Ok(text.into());
        }
        let opened = open(&self.cipher, text, &format!("{name}:"));
        let mut original = opened.ok_or_else(|| self.metadata.wrong_mac())?;
        self.digest.update(&original);
        // SOPS stores a boolean from YAML or JSON with a capital letter, and prints it without.
        if text.contains(",type:bool]") && matches!(original.as_slice(), b"True" | b"False") {
            original.make_ascii_lowercase();
        }
        Ok(original)
    }

    /// Returns the original of a comment. The MAC covers no comment.
    fn comment(&self, text: &str) -> Vec<u8> {
        open(&self.cipher, text, ":").unwrap_or_else(|| text.into())
    }

    fn finish(self) -> Result<(), Error> {
        let mac = hex::encode_upper(self.digest.finalize());
        if mac.as_bytes() == self.expected_mac { Ok(()) } else { Err(self.metadata.wrong_mac()) }
    }
}

/// Decrypts one `ENC[…]`. Returns `None` if it is malformed or not authentic.
fn open(cipher: &Cipher, text: &str, associated: &str) -> Option<Vec<u8>> {
    let fields = text.trim_end().strip_prefix(VALUE_START)?.strip_suffix(']')?;
    let (data, rest) = fields.split_once(",iv:")?;
    let (nonce, rest) = rest.split_once(",tag:")?;
    let (tag, _) = rest.split_once(",type:")?;
    let nonce: [u8; 32] = STANDARD.decode(nonce).ok()?.try_into().ok()?;
    let message = [STANDARD.decode(data).ok()?, STANDARD.decode(tag).ok()?].concat();
    cipher.decrypt(&nonce.into(), Payload { msg: &message, aad: associated.as_bytes() }).ok()
}
