//! Opens an SSH connection: checks the server's key, logs in and starts SFTP.

use super::files::Files;
use crate::trouble::{Kind, Trouble};
use crate::{Login, SftpLocation};
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use russh::client::{self, Config, Handle};
use russh::keys::{self, Algorithm, HashAlg, PrivateKey, PublicKey};
use russh::keys::{PrivateKeyWithHashAlg, PublicKeyOrCertificate};
use russh::{AlgorithmKind, ChannelMsg};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A connection ends after three of these intervals without a sign of the server.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The proof of the user's identity.
pub(super) enum Identity {
    Key(Arc<PrivateKey>),
    Password(SecretText),
}

/// The SHA-256 fingerprint of the key that the server must have.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Pin(String);

/// Accepts the server's key if it is the pinned one, or if none is pinned.
pub(super) struct Verifier {
    pin: Option<Pin>,
    seen: Arc<OnceLock<PublicKey>>,
}

/// Returns the files, and the server's key as `known_hosts` has it after the host.
pub(super) async fn log_in(
    location: &SftpLocation,
    identity: &Identity,
    pin: Option<&Pin>,
) -> Result<(Files, String), Trouble> {
    let steps = async {
        let (mut connection, key) = connect(location, pin).await?;
        identity.prove(&mut connection, &location.user).await?;
        Ok((start_sftp(connection, &location.path).await?, key))
    };
    let outcome = tokio::time::timeout(TIMEOUT, steps).await;
    outcome.unwrap_or_else(|_| Err(Kind::Away.because("the server does not answer")))
}

async fn connect(
    location: &SftpLocation,
    pin: Option<&Pin>,
) -> Result<(Handle<Verifier>, String), Trouble> {
    let mut config = Config::default();
    config.keepalive_interval = Some(KEEPALIVE);
    config.nodelay = true;
    let address = (location.host.trim_matches(['[', ']']), location.port);
    let seen = Arc::default();
    let verifier = Verifier { pin: pin.cloned(), seen: Arc::clone(&seen) };
    let connection = client::connect(Arc::new(config), address, verifier).await;
    if let Some(pinned) = pin
        && let Some(actual) = seen.get().map(Pin::of)
        && actual != *pinned
    {
        return Err(other_host_key(&actual, pinned));
    }
    let connection = connection?;
    let Some(key) = seen.get().and_then(|key| key.to_openssh().ok()) else {
        return Err(Kind::HostKey.because("the server has shown no key"));
    };
    Ok((connection, key))
}

fn other_host_key(Pin(actual): &Pin, Pin(pinned): &Pin) -> Trouble {
    Kind::HostKey.because(format!("the server's key is {actual}, and not the pinned {pinned}"))
}

async fn start_sftp(connection: Handle<Verifier>, root: &str) -> Result<Files, Trouble> {
    let mut channel = connection.channel_open_session().await?;
    channel.request_subsystem(true, "sftp").await?;
    loop {
        match channel.wait().await.ok_or(russh::Error::Disconnect)? {
            ChannelMsg::Success => return Files::start(connection, channel, root).await,
            ChannelMsg::Failure => return Err(Kind::Other.because("the server offers no SFTP")),
            _ => {}
        }
    }
}

impl Identity {
    pub(super) fn of(login: &Login) -> Result<Identity, Fault> {
        let problem = match login {
            Login::SshPassword(password) => return Ok(Identity::Password(password.clone())),
            Login::SshKey(text) => match keys::decode_secret_key(text.reveal(), None) {
                Ok(key) if key.algorithm() == Algorithm::Ed25519 => {
                    return Ok(Identity::Key(Arc::new(key)));
                }
                Err(keys::Error::KeyIsEncrypted) => "the SSH key must have no passphrase",
                _ => "the SSH key must be a private key of the type Ed25519",
            },
            Login::None | Login::S3 { .. } => {
                "an sftp:// target needs --identity or --ssh-password-file"
            }
        };
        let hint = "make a key for the target with: ssh-keygen -t ed25519 -N '' -f backup.key";
        Err(Fault::new(ErrorCode::ValidationFailed, problem).with("hint", hint))
    }

    async fn prove(&self, connection: &mut Handle<Verifier>, user: &str) -> Result<(), Trouble> {
        let (outcome, proof) = match self {
            Identity::Key(key) => {
                let key = PrivateKeyWithHashAlg::new(key.clone(), None);
                (connection.authenticate_publickey(user, key).await?, "key")
            }
            Identity::Password(password) => {
                (connection.authenticate_password(user, password.reveal()).await?, "password")
            }
        };
        if !outcome.success() {
            let cause = format!("the server refuses the user or the {proof}");
            return Err(Kind::LoginRefused.because(cause));
        }
        Ok(())
    }
}

impl Pin {
    /// Reads a fingerprint, or a line of `known_hosts`, of `ssh-keyscan` or of a `.pub` file.
    pub(super) fn parse(text: &str) -> Result<Pin, Fault> {
        text.split_whitespace().find_map(Pin::parse_word).ok_or_else(invalid_host_key)
    }

    fn parse_word(word: &str) -> Option<Pin> {
        if let Ok(fingerprint) = word.parse::<keys::ssh_key::Fingerprint>() {
            return if fingerprint.is_sha256() { Some(Pin(fingerprint.to_string())) } else { None };
        }
        let key = keys::parse_public_key_base64(word).ok()?;
        if key.algorithm() == Algorithm::Ed25519 { Some(Pin::of(&key)) } else { None }
    }

    fn of(key: &PublicKey) -> Pin {
        Pin(key.fingerprint(HashAlg::Sha256).to_string())
    }
}

fn invalid_host_key() -> Fault {
    let message = "the host key must be `ssh-ed25519 AAAA…`, or its fingerprint `SHA256:…`";
    Fault::new(ErrorCode::ValidationFailed, message)
        .with("hint", "the server has it in /etc/ssh/ssh_host_ed25519_key.pub")
}

impl client::Handler for Verifier {
    type Error = russh::Error;

    async fn check_server_key(
        &mut self,
        key: &PublicKeyOrCertificate,
    ) -> Result<bool, Self::Error> {
        let key = key.public_key();
        let is_accepted = self.pin.as_ref().is_none_or(|pin| *pin == Pin::of(&key));
        self.seen.get_or_init(|| key);
        Ok(is_accepted)
    }
}

impl From<russh::Error> for Trouble {
    fn from(error: russh::Error) -> Trouble {
        match error {
            russh::Error::NoCommonAlgo { kind: AlgorithmKind::Key, .. } => {
                Kind::Other.because("the server has no host key of the type Ed25519")
            }
            russh::Error::NoCommonAlgo { ours, .. } => {
                Kind::Other.because(format!("the server supports none of {}", ours.join(", ")))
            }
            error => Kind::Away.because(error),
        }
    }
}
