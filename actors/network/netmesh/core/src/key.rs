//! WireGuard public keys and their base64 form.
//!
//! The core only compares and formats keys. All cryptography is in the tunnel.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;

/// The public key of a node's tunnel. Its text is base64 (RFC 4648 §4), 44 characters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKey(pub [u8; 32]);

/// The text is not the canonical base64 encoding of 32 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a key of 32 bytes in base64")]
pub struct InvalidKey;

impl FromStr for PublicKey {
    type Err = InvalidKey;

    fn from_str(text: &str) -> Result<PublicKey, InvalidKey> {
        // The decoder rejects spare bits that are not zero, so each key has one encoding.
        let bytes = BASE64_STANDARD.decode(text).map_err(|_| InvalidKey)?;
        bytes.try_into().map(PublicKey).map_err(|_| InvalidKey)
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE64_STANDARD.encode(self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl Serialize for PublicKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for PublicKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PublicKey, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_bytes_are_the_same_key() {
        let text = "DD5yKRfzExcV5+kDnTroDgCU15latdMjiQ59j1hEuk8=";
        let key: PublicKey = text.parse().unwrap();
        assert_eq!(key.0[..3], [0x0c, 0x3e, 0x72]);
        assert_eq!(key.to_string(), text);
        assert_eq!(PublicKey([0xff; 32]).to_string().parse(), Ok(PublicKey([0xff; 32])));
    }

    #[test]
    fn other_texts_are_refused() {
        let key = PublicKey([7; 32]).to_string();
        let cut = key[1..].to_owned();
        let not_canonical = key.replace("Bwc=", "Bwd=");
        for text in ["", "=", "ä", &cut, &not_canonical, &key.replace('=', "A")] {
            assert!(text.parse::<PublicKey>().is_err() || text == key, "{text}");
        }
    }
}
