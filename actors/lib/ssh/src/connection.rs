//! [`Connection`]: checks a server's key and logs in.

use crate::host_key::{self, Pin, Verifier};
use crate::{Error, Identity};
use russh::client::{self, Config, GexParams, Handle, Msg};
use russh::keys::{Algorithm, PublicKey};
use russh::{Channel, kex};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

/// A connection ends after three of these intervals without a sign of the server.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// russh's defaults omit ECDH, which servers without Curve25519 need. The group exchange
/// (RFC 4419) is for those without any curve, such as Azure DevOps.
const KEY_EXCHANGES: &[kex::Name] = &[
    kex::CURVE25519,
    kex::CURVE25519_PRE_RFC_8731,
    kex::ECDH_SHA2_NISTP256,
    kex::ECDH_SHA2_NISTP384,
    kex::ECDH_SHA2_NISTP521,
    kex::DH_GEX_SHA256,
    kex::EXTENSION_SUPPORT_AS_CLIENT,
    kex::EXTENSION_OPENSSH_STRICT_KEX_AS_CLIENT,
];

/// The sizes of an exchanged group (RFC 8270). russh's defaults refuse 2048 bits, and ask for the
/// slowest size.
const GROUP_BITS_MIN: usize = 2048;
const GROUP_BITS_PREFERRED: usize = 3072;
const GROUP_BITS_MAX: usize = 8192;

/// A connection after the login. It ends when it and its channels are dropped.
pub struct Connection {
    handle: Handle<Verifier>,
    host_key: String,
}

/// A user of a server.
#[derive(Clone, Copy, Debug)]
pub struct Account<'a> {
    pub user: &'a str,
    /// An IPv6 address may have brackets.
    pub host: &'a str,
    pub port: u16,
}

/// The end of a key exchange.
enum Handshake {
    Accepted(Handle<Verifier>, PublicKey),
    /// The server has shown this key instead of the pinned one.
    OtherKey(PublicKey),
}

impl Connection {
    /// Logs in. Without a pin, any key of the server is accepted.
    pub async fn open(
        account: Account<'_>,
        identity: &Identity,
        pin: Option<&Pin>,
    ) -> Result<Connection, Error> {
        let (mut handle, key) = connect(account, pin).await?;
        let host_key = key.to_openssh().map_err(|error| Error::HostKey(error.to_string()))?;
        identity.prove(&mut handle, account.user).await?;
        Ok(Connection { handle, host_key })
    }

    /// Returns the server's key as `known_hosts` has it after the host.
    pub fn host_key(&self) -> &str {
        &self.host_key
    }

    /// Opens a channel for one command or subsystem.
    pub async fn channel(&self) -> Result<Channel<Msg>, Error> {
        Ok(self.handle.channel_open_session().await?)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Connection").finish_non_exhaustive()
    }
}

/// A fingerprint does not tell the type of its key, so the server is asked for each type in turn.
async fn connect(
    account: Account<'_>,
    pin: Option<&Pin>,
) -> Result<(Handle<Verifier>, PublicKey), Error> {
    let mut algorithms = host_key::algorithms(pin);
    let mut shown = Vec::new();
    while !algorithms.is_empty() {
        let key = match shake_hands(account, pin, algorithms.clone()).await {
            Ok(Handshake::Accepted(connection, key)) => return Ok((connection, key)),
            Ok(Handshake::OtherKey(key)) => key,
            Err(error) if shown.is_empty() || error.is_transient() => return Err(error),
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
    account: Account<'_>,
    pin: Option<&Pin>,
    algorithms: Vec<Algorithm>,
) -> Result<Handshake, Error> {
    let address = (account.host.trim_matches(['[', ']']), account.port);
    let socket = TcpStream::connect(address).await;
    let socket = socket.map_err(Error::Unreachable)?;
    socket.set_nodelay(true).map_err(|error| Error::Lost(error.to_string()))?;
    let mut config = Config::default();
    config.keepalive_interval = Some(KEEPALIVE);
    config.preferred.kex = KEY_EXCHANGES.into();
    config.gex = GexParams::new(GROUP_BITS_MIN, GROUP_BITS_PREFERRED, GROUP_BITS_MAX)?;
    config.preferred.key = algorithms.into();
    let seen = Arc::default();
    let verifier = Verifier { pin: pin.cloned(), seen: Arc::clone(&seen) };
    let connection = client::connect_stream(Arc::new(config), socket, verifier).await;
    let Some(key) = seen.get().cloned() else {
        connection?;
        return Err(Error::HostKey("the server has shown no key".to_owned()));
    };
    if pin.is_some_and(|pin| !pin.matches(&key)) {
        return Ok(Handshake::OtherKey(key));
    }
    Ok(Handshake::Accepted(connection?, key))
}

fn other_host_key(shown: &[String], pin: Option<&Pin>) -> Error {
    let shown = shown.join(" or ");
    let pinned = pin.map(Pin::to_string).unwrap_or_default();
    Error::HostKey(format!("the server's key is {shown}, and not the pinned {pinned}"))
}
