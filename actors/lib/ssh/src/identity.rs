//! [`Identity`]: reads the user's key or password, and proves it to a server.

use crate::Error;
use crate::host_key::Verifier;
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use russh::client::Handle;
use russh::keys::{self, Algorithm, HashAlg, PrivateKey, PrivateKeyWithHashAlg};
use std::fmt;
use std::sync::Arc;

const NEW_KEY: &str = "make a key with: ssh-keygen -t ed25519 -N '' -f jaco.key";

/// The proof of the user's identity.
pub enum Identity {
    Key(Arc<PrivateKey>),
    Password(SecretText),
}

impl Identity {
    /// Reads a private key without a passphrase.
    pub fn of_key(text: &SecretText) -> Result<Identity, Fault> {
        Ok(Identity::Key(Arc::new(read_key(text.reveal())?)))
    }

    pub(crate) async fn prove(
        &self,
        connection: &mut Handle<Verifier>,
        user: &str,
    ) -> Result<(), Error> {
        let (is_accepted, proof) = match self {
            Identity::Key(key) => (prove_key(connection, user, key).await?, "key"),
            Identity::Password(password) => {
                let outcome = connection.authenticate_password(user, password.reveal()).await?;
                (outcome.success(), "password")
            }
        };
        if is_accepted {
            return Ok(());
        }
        Err(Error::LoginRefused { proof })
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Identity").finish_non_exhaustive()
    }
}

async fn prove_key(
    connection: &mut Handle<Verifier>,
    user: &str,
    key: &Arc<PrivateKey>,
) -> Result<bool, Error> {
    // Servers announce hashes that their configuration refuses, so both of RFC 8332 are tried.
    let rsa_hashes = [Some(HashAlg::Sha512), Some(HashAlg::Sha256)];
    let hashes = if key.algorithm().is_rsa() { &rsa_hashes[..] } else { &[None] };
    for hash in hashes {
        let key = PrivateKeyWithHashAlg::new(key.clone(), *hash);
        if connection.authenticate_publickey(user, key).await?.success() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reads a private key in the form of OpenSSH, PKCS #1, SEC 1 or PKCS #8.
fn read_key(saved: &str) -> Result<PrivateKey, Fault> {
    let text = String::from_iter(jaco_text::lines(saved).flat_map(|(_, line)| [line, "\n"]));
    if text.starts_with("PuTTY-User-Key-File") {
        return Err(putty_key());
    }
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(key_with_passphrase());
    }
    if text.contains("BEGIN DSA PRIVATE KEY") {
        return Err(unsupported_key("ssh-dss"));
    }
    match keys::decode_secret_key(&text, None) {
        Ok(key) => match key.algorithm() {
            Algorithm::Ed25519 | Algorithm::Ecdsa { .. } | Algorithm::Rsa { .. } => Ok(key),
            other => Err(unsupported_key(other.as_str())),
        },
        Err(keys::Error::KeyIsEncrypted) => Err(key_with_passphrase()),
        Err(_) if is_public_key(&text) => Err(public_key()),
        // The parser's error could quote the key.
        Err(_) => Err(unreadable_key()),
    }
}

fn is_public_key(text: &str) -> bool {
    text.contains("PUBLIC KEY")
        || text.split_whitespace().any(|word| keys::parse_public_key_base64(word).is_ok())
}

fn putty_key() -> Fault {
    let hint = "convert it with: puttygen KEY.ppk -O private-openssh -o jaco.key";
    refusal("the SSH key is in the form of PuTTY", hint)
}

fn key_with_passphrase() -> Fault {
    let hint = "remove it from a copy of the key with: ssh-keygen -p -N '' -f COPY";
    refusal("the SSH key must have no passphrase, because the cluster logs in unattended", hint)
}

fn unsupported_key(kind: &str) -> Fault {
    refusal(&format!("the SSH key has the type {kind}, and not Ed25519, ECDSA or RSA"), NEW_KEY)
}

fn public_key() -> Fault {
    let hint = "the private key usually has the same name without `.pub`";
    refusal("the SSH key is a public key, and the login needs the private key", hint)
}

fn unreadable_key() -> Fault {
    refusal(
        "the SSH key is damaged, or is no private key of the type Ed25519, ECDSA or RSA",
        NEW_KEY,
    )
}

fn refusal(message: &str, hint: &str) -> Fault {
    Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint)
}
