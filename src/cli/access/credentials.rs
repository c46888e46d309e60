//! The two things that a client needs for TLS: a token, and the digest of the cluster's CA.

use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use std::fmt;
use std::str::FromStr;

const PREFIX: &str = "JACOT-";

/// A well-formed API token.
#[derive(Clone, Debug)]
pub(crate) struct Token {
    text: SecretText,
    ca: Option<CaDigest>,
}

impl Token {
    /// Ignores surrounding white space. `origin` names the source in the error; the text is left out.
    pub(crate) fn parse(text: &str, origin: &str) -> Result<Token, Fault> {
        let text = text.trim();
        let malformed = || {
            Fault::new(ErrorCode::TokenInvalid, format!("{origin} holds no token"))
                .with("hint", "a token is JACOT-<52 characters>-<64 hex digits>; copy it again")
        };
        let (ca, secret) = match text.strip_prefix(PREFIX).and_then(|it| it.split_once('-')) {
            Some((digest, secret)) => {
                (Some(CaDigest(jaco_pki::base32::decode(digest).ok_or_else(malformed)?)), secret)
            }
            None => (None, text),
        };
        hex::decode_to_slice(secret, &mut [0; 32]).map_err(|_| malformed())?;
        Ok(Token { text: SecretText::new(text), ca })
    }

    /// Returns true if `text` starts like a token.
    pub(crate) fn resembles(text: &str) -> bool {
        text.trim_start().starts_with(PREFIX)
    }

    /// Returns the CA that the token names. The bare secret names none.
    pub(crate) fn ca(&self) -> Option<CaDigest> {
        self.ca
    }

    pub(crate) fn text(&self) -> &SecretText {
        &self.text
    }
}

/// The SHA-256 of a CA's public key, written as `sha256:<hex>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CaDigest(pub(crate) [u8; 32]);

impl CaDigest {
    /// Returns the digest of the first certificate. `origin` names the source in the error.
    pub(crate) fn of_pem(pem: &str, origin: &str) -> Result<CaDigest, Fault> {
        jaco_pki::spki_digest(pem).map(CaDigest).map_err(|_| {
            Fault::new(ErrorCode::CertInvalid, format!("{origin} holds no certificate in PEM form"))
                .with("hint", "`jaco ca show --pem` prints the cluster's CA")
        })
    }

    pub(crate) fn of_file(path: &str) -> Result<CaDigest, Fault> {
        CaDigest::of_pem(&super::read(path)?, path)
    }
}

impl FromStr for CaDigest {
    type Err = Fault;

    fn from_str(text: &str) -> Result<CaDigest, Fault> {
        let mut digest = [0; 32];
        let digits = text.strip_prefix("sha256:").unwrap_or(text);
        hex::decode_to_slice(digits, &mut digest).map_err(|_| {
            super::usage("the digest of a CA is sha256: and 64 hex digits", "jaco ca show")
        })?;
        Ok(CaDigest(digest))
    }
}

impl fmt::Display for CaDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{}", hex::encode(self.0))
    }
}
