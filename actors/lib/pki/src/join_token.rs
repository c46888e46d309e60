//! Join tokens: a pin of the cluster CA and a single-use secret.

use std::fmt;
use std::str::FromStr;

use jaco_kit::Entropy;

use crate::base32;
use crate::encoding::sha256;
use crate::error::Error;

const PREFIX: &str = "JACO1";

/// `JACO1-<digest>-<secret>`, both in lowercase base32 of 52 and 26 characters.
///
/// `Display` prints the whole token and must never be logged. `Debug` omits the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// SHA-256 of the SubjectPublicKeyInfo of the cluster's root.
    pub digest: [u8; 32],
    /// Proves the right to join; the cluster keeps only its hash.
    pub secret: [u8; 16],
}

impl JoinToken {
    /// Creates a token with a random secret for the cluster CA with this `digest`.
    pub fn create(digest: [u8; 32]) -> Result<JoinToken, Error> {
        Ok(JoinToken { digest, secret: Entropy.bytes().map_err(Error::Random)? })
    }

    /// Returns the hex SHA-256 of the secret, which is the form that the cluster stores.
    pub fn secret_hash(&self) -> String {
        hex::encode(sha256(&self.secret))
    }

    /// Like [`JoinToken::secret_hash`], for a secret in base32.
    ///
    /// # Errors
    /// [`BadToken::Secret`] if the text is malformed.
    pub fn hash_of_secret(text: &str) -> Result<String, BadToken> {
        let secret: [u8; 16] = base32::decode(text).ok_or(BadToken::Secret)?;
        Ok(hex::encode(sha256(&secret)))
    }

    /// Returns the secret in base32. Send it only to a verified member.
    pub fn secret_text(&self) -> String {
        base32::encode(&self.secret)
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}-{}-{}", base32::encode(&self.digest), self.secret_text())
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digest = hex::encode(self.digest);
        f.debug_struct("JoinToken").field("digest", &digest).finish_non_exhaustive()
    }
}

/// Error from parsing a join token. It never includes the input, which may hold a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadToken {
    #[error("a join token looks like JACO1-<52 characters>-<26 characters>")]
    Shape,
    #[error("a join token starts with JACO1; this one has a different version")]
    Version,
    #[error("the digest of a join token has 52 characters of a-z and 2-7; this one is damaged")]
    Digest,
    #[error("the secret of a join token has 26 characters of a-z and 2-7; this one is damaged")]
    Secret,
}

impl FromStr for JoinToken {
    type Err = BadToken;

    fn from_str(text: &str) -> Result<JoinToken, BadToken> {
        let mut parts = text.split('-');
        let (Some(prefix), Some(digest), Some(secret), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(BadToken::Shape);
        };
        if prefix != PREFIX {
            let is_newer = prefix.strip_prefix("JACO").is_some_and(|n| n.parse::<u32>().is_ok());
            return Err(if is_newer { BadToken::Version } else { BadToken::Shape });
        }
        Ok(JoinToken {
            digest: base32::decode(digest).ok_or(BadToken::Digest)?,
            secret: base32::decode(secret).ok_or(BadToken::Secret)?,
        })
    }
}
