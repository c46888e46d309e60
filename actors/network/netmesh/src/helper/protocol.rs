//! Defines the protocol between the daemon and the helper: one JSON line per request and response.
//!
//! A connection starts with `Hello`. There is no version negotiation, because the daemon replaces a
//! helper of a different version.

use crate::Error;
use jaco_netmesh_core::{InstalledPeer, PeerChange, PublicKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Must be incremented whenever the encoding or the meaning of these types changes, and for a change
/// of the tunnel that running helpers must get.
pub const VERSION: u32 = 2;

/// Maximum line length in bytes. 50 peers with 1,000 prefixes each need about a tenth of it.
const MAX_LINE: u64 = 16 << 20;

/// A request from the daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    /// Identify the helper.
    Hello { version: u32 },
    /// Set the UDP listen port.
    Listen { port: u16 },
    /// Apply peer changes atomically.
    Change { changes: Vec<PeerChange> },
    /// List the peers with their statistics.
    Peers,
    /// Exit, which also deletes the interface.
    Stop,
}

/// A response from the helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Response {
    Hello(Hello),
    Done,
    Peers { port: u16, peers: BTreeMap<PublicKey, InstalledPeer> },
    Failed { reason: String },
}

/// The identity of a helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// Version of this protocol.
    pub(crate) version: u32,
    pub(crate) pid: u32,
    pub(crate) public_key: PublicKey,
    pub(crate) interface: String,
}

/// Reads one line; `None` at the end of the stream.
pub(crate) async fn receive<T: DeserializeOwned>(
    from: &mut (impl AsyncBufRead + Unpin),
) -> Result<Option<T>, Error> {
    let mut line = Vec::new();
    from.take(MAX_LINE).read_until(b'\n', &mut line).await.map_err(Error::io("read a line"))?;
    if line.is_empty() {
        return Ok(None);
    }
    serde_json::from_slice(&line).map(Some).map_err(|error| Error::Helper(error.to_string()))
}

/// Writes one line.
pub(crate) async fn send<T: Serialize>(
    to: &mut (impl AsyncWrite + Unpin),
    message: &T,
) -> Result<(), Error> {
    let mut line = serde_json::to_vec(message).map_err(|error| Error::Helper(error.to_string()))?;
    line.push(b'\n');
    to.write_all(&line).await.map_err(Error::io("write a line"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_come_back_and_damage_is_an_error() {
        let key = PublicKey([7; 32]);
        let allowed = ["10.80.0.2/32".parse().unwrap()].into();
        let change = PeerChange::Add { key, endpoint: None, allowed, keepalive_seconds: 25 };
        let sent = Request::Change { changes: vec![change] };
        let mut bytes = Vec::new();
        send(&mut bytes, &sent).await.unwrap();
        let got: Request = receive(&mut bytes.as_slice()).await.unwrap().unwrap();
        assert_eq!(got, sent);
        for end in 1..bytes.len() - 1 {
            assert!(receive::<Request>(&mut &bytes[..end]).await.is_err(), "{end}");
        }
        assert!(receive::<Request>(&mut [].as_slice()).await.unwrap().is_none());
    }
}
