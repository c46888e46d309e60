//! [`Pin`]: the key that a server must have, and the types of key to ask it for.

use jaco_model::{ErrorCode, Fault};
use russh::client;
use russh::keys::ssh_key::Fingerprint;
use russh::keys::{self, Algorithm, EcdsaCurve, HashAlg, PublicKey, PublicKeyOrCertificate};
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The algorithms of host keys, the best first. RSA with SHA-1 is none of them.
const ALGORITHMS: [Algorithm; 6] = [
    Algorithm::Ed25519,
    Algorithm::Ecdsa { curve: EcdsaCurve::NistP256 },
    Algorithm::Ecdsa { curve: EcdsaCurve::NistP384 },
    Algorithm::Ecdsa { curve: EcdsaCurve::NistP521 },
    Algorithm::Rsa { hash: Some(HashAlg::Sha512) },
    Algorithm::Rsa { hash: Some(HashAlg::Sha256) },
];

/// The key that the server must have.
#[derive(Clone, Debug)]
pub struct Pin {
    /// Made with SHA-256.
    fingerprint: Fingerprint,
    /// `None` if the user has given only the fingerprint.
    pub(crate) algorithm: Option<Algorithm>,
}

/// Accepts the server's key if it is the pinned one, or if none is pinned.
pub(crate) struct Verifier {
    pub(crate) pin: Option<Pin>,
    pub(crate) seen: Arc<OnceLock<PublicKey>>,
}

impl Pin {
    /// Reads a fingerprint, or lines of `known_hosts`, of `ssh-keyscan` or of a `.pub` file. Of
    /// several keys it takes the one with the best algorithm.
    pub fn parse(text: &str) -> Result<Pin, Fault> {
        let rank = |pin: &Pin| {
            let own = pin.algorithm.as_ref()?;
            ALGORITHMS.iter().position(|known| is_same_type(known, own))
        };
        let pins = text.split_whitespace().filter_map(Pin::parse_word);
        pins.min_by_key(rank).ok_or_else(invalid_host_key)
    }

    fn parse_word(word: &str) -> Option<Pin> {
        if let Ok(fingerprint) = word.parse::<Fingerprint>() {
            return fingerprint.is_sha256().then_some(Pin { fingerprint, algorithm: None });
        }
        let key = keys::parse_public_key_base64(word).ok()?;
        let is_known = ALGORITHMS.iter().any(|known| is_same_type(known, &key.algorithm()));
        is_known.then(|| Pin::of(&key))
    }

    pub(crate) fn of(key: &PublicKey) -> Pin {
        Pin { fingerprint: key.fingerprint(HashAlg::Sha256), algorithm: Some(key.algorithm()) }
    }

    pub(crate) fn matches(&self, key: &PublicKey) -> bool {
        self.fingerprint == key.fingerprint(HashAlg::Sha256)
    }
}

impl fmt::Display for Pin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.fingerprint)
    }
}

/// Returns the algorithms to offer. Those of the pinned key come first, because a server with
/// several keys shows the first one that it has.
pub(crate) fn algorithms(pin: Option<&Pin>) -> Vec<Algorithm> {
    let mut algorithms = ALGORITHMS.to_vec();
    if let Some(pinned) = pin.and_then(|pin| pin.algorithm.as_ref()) {
        algorithms.sort_by_key(|algorithm| !is_same_type(algorithm, pinned));
    }
    algorithms
}

/// Returns true if both algorithms use the same key. An RSA key signs with any hash.
pub(crate) fn is_same_type(one: &Algorithm, other: &Algorithm) -> bool {
    one == other || matches!((one, other), (Algorithm::Rsa { .. }, Algorithm::Rsa { .. }))
}

fn invalid_host_key() -> Fault {
    let message = "the host key must be a public key of the type Ed25519, ECDSA or RSA, such as \
                   `ssh-ed25519 AAAA…`, or its fingerprint `SHA256:…`";
    Fault::new(ErrorCode::ValidationFailed, message)
        .with("hint", "the server has its keys in /etc/ssh/ssh_host_*_key.pub")
}

impl client::Handler for Verifier {
    type Error = russh::Error;

    async fn check_server_key(
        &mut self,
        key: &PublicKeyOrCertificate,
    ) -> Result<bool, Self::Error> {
        let key = key.public_key();
        let is_accepted = self.pin.as_ref().is_none_or(|pin| pin.matches(&key));
        self.seen.get_or_init(|| key);
        Ok(is_accepted)
    }
}
