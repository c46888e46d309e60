//! [`CaDigest`]: the pin by which the client recognises a cluster over TLS.

use jaco_model::{ErrorCode, Fault};
use std::fmt;
use std::str::FromStr;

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
        CaDigest::of_pem(&super::read(path, jaco_text::Form::Lines)?, path)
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
