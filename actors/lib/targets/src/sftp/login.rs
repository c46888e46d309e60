//! Opens an SSH connection: checks the server's key, logs in and starts SFTP.

use super::files::Files;
use super::host_key::{self, Pin, Verifier};
use super::identity::Identity;
use crate::SftpLocation;
use crate::trouble::{Kind, Trouble};
use russh::client::{self, Config, Handle};
use russh::keys::{Algorithm, PublicKey};
use russh::{AlgorithmKind, ChannelMsg, kex};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A connection ends after three of these intervals without a sign of the server.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// russh's defaults omit ECDH, which servers without Curve25519 need.
const KEY_EXCHANGES: &[kex::Name] = &[
    kex::CURVE25519,
    kex::CURVE25519_PRE_RFC_8731,
    kex::ECDH_SHA2_NISTP256,
    kex::ECDH_SHA2_NISTP384,
    kex::ECDH_SHA2_NISTP521,
    kex::EXTENSION_SUPPORT_AS_CLIENT,
    kex::EXTENSION_OPENSSH_STRICT_KEX_AS_CLIENT,
];

/// The end of a key exchange.
enum Handshake {
    Accepted(Handle<Verifier>, PublicKey),
    /// The server has shown this key instead of the pinned one.
    OtherKey(PublicKey),
}

/// Returns the files, and the server's key as `known_hosts` has it after the host.
pub(super) async fn log_in(
    location: &SftpLocation,
    identity: &Identity,
    pin: Option<&Pin>,
) -> Result<(Files, String), Trouble> {
    let steps = async {
        let (mut connection, key) = connect(location, pin).await?;
        let key = key.to_openssh().map_err(|error| Kind::HostKey.because(error))?;
        identity.prove(&mut connection, &location.user).await?;
        Ok((start_sftp(connection, &location.path).await?, key))
    };
    let outcome = tokio::time::timeout(TIMEOUT, steps).await;
    outcome.unwrap_or_else(|_| Err(Kind::Away.because("the server does not answer")))
}

/// A fingerprint does not tell the type of its key, so the server is asked for each type in turn.
async fn connect(
    location: &SftpLocation,
    pin: Option<&Pin>,
) -> Result<(Handle<Verifier>, PublicKey), Trouble> {
    let mut algorithms = host_key::algorithms(pin);
    let mut shown = Vec::new();
    while !algorithms.is_empty() {
        let key = match shake_hands(location, pin, algorithms.clone()).await {
            Ok(Handshake::Accepted(connection, key)) => return Ok((connection, key)),
            Ok(Handshake::OtherKey(key)) => key,
            Err(trouble) if shown.is_empty() || trouble.kind.is_transient() => return Err(trouble),
            // The server has no further key.
            Err(_) => break,
        };
        shown.push(Pin::of(&key).to_string());
        if pin.is_some_and(|pin| pin.algorithm.is_some()) {
            break;
        }
        algorithms.retain(|algorithm| !host_key::is_same_type(algorithm, &key.algorithm()));
    }
    Err(other_host_key(&shown, pin))
}

async fn shake_hands(
    location: &SftpLocation,
    pin: Option<&Pin>,
    algorithms: Vec<Algorithm>,
) -> Result<Handshake, Trouble> {
    let address = (location.host.trim_matches(['[', ']']), location.port);
    let socket = TcpStream::connect(address).await;
    let socket = socket.map_err(|error| Kind::Unreachable.because(error))?;
    socket.set_nodelay(true).map_err(|error| Kind::Away.because(error))?;
    let mut config = Config::default();
    config.keepalive_interval = Some(KEEPALIVE);
    config.preferred.kex = KEY_EXCHANGES.into();
    config.preferred.key = algorithms.into();
    let seen = Arc::default();
    let verifier = Verifier { pin: pin.cloned(), seen: Arc::clone(&seen) };
    let connection = client::connect_stream(Arc::new(config), socket, verifier).await;
    let Some(key) = seen.get().cloned() else {
        connection?;
        return Err(Kind::HostKey.because("the server has shown no key"));
    };
    if pin.is_some_and(|pin| !pin.matches(&key)) {
        return Ok(Handshake::OtherKey(key));
    }
    Ok(Handshake::Accepted(connection?, key))
}

fn other_host_key(shown: &[String], pin: Option<&Pin>) -> Trouble {
    let shown = shown.join(" or ");
    let pinned = pin.map(Pin::to_string).unwrap_or_default();
    Kind::HostKey.because(format!("the server's key is {shown}, and not the pinned {pinned}"))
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

impl From<russh::Error> for Trouble {
    fn from(error: russh::Error) -> Trouble {
        match error {
            russh::Error::NoCommonAlgo { kind: AlgorithmKind::Key, .. } => Kind::Other
                .because("the server has no host key of the type Ed25519, ECDSA or RSA with SHA-2"),
            russh::Error::NoCommonAlgo { ours, .. } => {
                Kind::Other.because(format!("the server supports none of {}", ours.join(", ")))
            }
            error => Kind::Away.because(error),
        }
    }
}
