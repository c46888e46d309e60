//! Decrypts age v1, in binary and in ASCII armor.

use crate::{Error, Keys};
use age::armor::ArmoredReader;
use age::{DecryptError, Decryptor};
use std::io::Read;

pub(crate) const MAGIC: &str = "age-encryption.org/v1";
pub(crate) const ARMOR_START: &str = "-----BEGIN AGE ENCRYPTED FILE-----";

/// The start of the last line of a header.
const HEADER_END: &[u8] = b"\n--- ";
/// The largest header, in bytes. The parser has no limit, and starts again after each line.
const HEADER_MAX: usize = 64 << 10;

pub(crate) fn decrypt_armored(text: &str, keys: &Keys) -> Result<Vec<u8>, Error> {
    let armor: String = jaco_text::lines(text).flat_map(|(_, line)| [line, "\n"]).collect();
    let mut bytes = Vec::new();
    ArmoredReader::new(armor.as_bytes()).read_to_end(&mut bytes).map_err(|_| altered())?;
    decrypt(&bytes, keys)
}

pub(crate) fn decrypt(bytes: &[u8], keys: &Keys) -> Result<Vec<u8>, Error> {
    if !bytes.windows(HEADER_END.len()).take(HEADER_MAX).any(|window| window == HEADER_END) {
        return Err(altered());
    }
    let decryptor = Decryptor::new_buffered(bytes).map_err(|_| altered())?;
    if decryptor.is_scrypt() {
        return Err(Error::OtherKey("with a passphrase"));
    }
    let mut reader = match decryptor.decrypt(keys.0.iter().map(|key| key as &dyn age::Identity)) {
        Ok(reader) => reader,
        Err(DecryptError::NoMatchingKeys) => return Err(Error::NoKey { recipients: Vec::new() }),
        Err(_) => return Err(altered()),
    };
    let mut original = Vec::new();
    reader.read_to_end(&mut original).map_err(|_| altered())?;
    Ok(original)
}

fn altered() -> Error {
    Error::damaged("was cut or changed afterwards")
}
