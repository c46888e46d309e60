//! The frames on one connection of an agent.

use bytes::Bytes;
use jaco_wire::agent::{Lengths, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// One connection. It must not be used after an error or a cancelled call.
#[derive(Debug)]
pub(crate) struct Connection<S = UnixStream>(pub(super) S);

impl Connection {
    #[cfg(test)]
    pub(crate) fn pair() -> (Connection, Connection) {
        let (one, other) = UnixStream::pair().unwrap();
        (Connection(one), Connection(other))
    }

    /// Ends the frames. Nothing has been read beyond the last one.
    pub(crate) fn into_stream(self) -> UnixStream {
        self.0
    }

    pub(crate) async fn send(
        &mut self,
        message: &(impl Serialize + Sync),
        payload: &[u8],
    ) -> io::Result<()> {
        self.0.write_all(&encode(message, payload.len())?).await?;
        self.0.write_all(payload).await
    }
}

impl<S: AsyncRead + Unpin> Connection<S> {
    /// Goes on with the frames of one half of a stream.
    pub(crate) fn over(half: S) -> Connection<S> {
        Connection(half)
    }

    pub(crate) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<(T, Bytes)> {
        let (message, length) = self.receive_message().await?;
        Ok((message, self.receive_payload(length).await?))
    }

    /// Returns the next message, and the length of the payload that must be received after it.
    pub(crate) async fn receive_message<T: DeserializeOwned>(&mut self) -> io::Result<(T, usize)> {
        let mut start = [0; 8];
        self.0.read_exact(&mut start).await?;
        let lengths = Lengths::decode(start)?;
        let message = self.receive_payload(lengths.message).await?;
        Ok((serde_json::from_slice(&message)?, lengths.payload))
    }

    pub(super) async fn receive_payload(&mut self, length: usize) -> io::Result<Bytes> {
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes).await?;
        Ok(bytes.into())
    }

    /// Receives a payload into a buffer that the caller has used before.
    pub(crate) async fn receive_into(
        &mut self,
        mut buffer: Vec<u8>,
        length: usize,
    ) -> io::Result<Vec<u8>> {
        buffer.resize(length, 0);
        self.0.read_exact(&mut buffer).await?;
        Ok(buffer)
    }
}
