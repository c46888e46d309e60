//! The traits that declare a call or a stream, and the encodings of their payloads.

use std::time::Duration;

use futures_util::stream::BoxStream;
use jaco_model::Fault;
use jaco_wire::peer::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A request that gets one reply.
pub trait Call: Payload {
    const METHOD: Method;
    /// The time for which the caller waits for another node.
    const TIMEOUT: Duration;
    type Reply: Payload;
}

/// A request that opens a stream in both directions. Either direction may end first.
pub trait StreamCall: Payload {
    const METHOD: Method;
    /// The caller's items: [`Empty`] if it sends none, [`Raw`] for a pipe of bytes.
    type Input: Payload;
    /// The handler's items.
    type Output: Payload;
}

/// One direction of a stream. It is complete only if it ends without an error.
pub type Items<T> = BoxStream<'static, Result<T, Fault>>;

/// The reason why a payload cannot be decoded.
pub type DecodeError = Box<dyn std::error::Error + Send + Sync>;

/// A request, a reply or an item. Types that implement serde's traits are encoded as JSON.
pub trait Payload: Sized + Send + 'static {
    fn encode(self) -> Vec<u8>;

    fn decode(bytes: Vec<u8>) -> Result<Self, DecodeError>;
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Payload for T {
    fn encode(self) -> Vec<u8> {
        serde_json::to_vec(&self).expect("the keys of maps in payloads are strings")
    }

    fn decode(bytes: Vec<u8>) -> Result<T, DecodeError> {
        Ok(serde_json::from_slice(&bytes)?)
    }
}

/// Bytes that are sent as they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Raw(pub Vec<u8>);

impl Payload for Raw {
    fn encode(self) -> Vec<u8> {
        self.0
    }

    fn decode(bytes: Vec<u8>) -> Result<Raw, DecodeError> {
        Ok(Raw(bytes))
    }
}

/// A payload of no bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Empty;

impl Payload for Empty {
    fn encode(self) -> Vec<u8> {
        Vec::new()
    }

    fn decode(_: Vec<u8>) -> Result<Empty, DecodeError> {
        Ok(Empty)
    }
}
