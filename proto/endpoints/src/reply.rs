//! The kinds of replies. These types have no values; they select how a reply is sent and read.

use serde::de::DeserializeOwned;
use std::marker::PhantomData;

/// The media type of a stream.
pub const NDJSON: &str = "application/x-ndjson";

/// One JSON document.
#[derive(Debug)]
pub struct Json<T>(PhantomData<T>);

/// A stream with one JSON document per line.
#[derive(Debug)]
pub struct Lines<L>(PhantomData<L>);

/// One JSON document, or a stream if the query asks for one.
#[derive(Debug)]
pub struct JsonOrLines<T, L>(PhantomData<(T, L)>);

/// Bytes of the route's media type.
#[derive(Debug)]
pub enum Raw {}

/// The header of a [`Download`] that has its description, as JSON.
pub const DESCRIPTION: &str = "jaco-description";

/// Bytes of any length, and their description. A failure aborts the body before its last chunk.
#[derive(Debug)]
pub struct Download<D>(PhantomData<D>);

/// [Frames](crate::frame) in the bodies of request and response, which run at the same time. The
/// response has an [`Opened`](crate::Opened) in its [`DESCRIPTION`].
#[derive(Debug)]
pub enum Session {}

/// A reply that a client can read at once.
pub trait Whole {
    type Value;

    fn decode(body: &[u8]) -> serde_json::Result<Self::Value>;
}

impl<T: DeserializeOwned> Whole for Json<T> {
    type Value = T;

    fn decode(body: &[u8]) -> serde_json::Result<T> {
        serde_json::from_slice(body)
    }
}

impl<T: DeserializeOwned, L> Whole for JsonOrLines<T, L> {
    type Value = T;

    fn decode(body: &[u8]) -> serde_json::Result<T> {
        serde_json::from_slice(body)
    }
}

impl Whole for Raw {
    type Value = Vec<u8>;

    fn decode(body: &[u8]) -> serde_json::Result<Vec<u8>> {
        Ok(body.to_vec())
    }
}

/// A reply that a client can read line by line.
pub trait Streamed {
    type Line: DeserializeOwned;
}

impl<L: DeserializeOwned> Streamed for Lines<L> {
    type Line = L;
}

impl<T, L: DeserializeOwned> Streamed for JsonOrLines<T, L> {
    type Line = L;
}
