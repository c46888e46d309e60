//! Carries the frames of the agent's protocol as the items of a stream between nodes.
//!
//! A file can be larger than an item. Each frame begins a new item.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_model::{ErrorCode, Fault};
use jaco_peers::rpc::{Items, Raw};
use jaco_wire::agent::{Lengths, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;

/// The longest item, which takes 26 ms at 10 Mbit/s. None is empty.
pub(super) const PIECE: usize = 32 << 10;
const LENGTHS: usize = 8;

/// Returns the items of one frame.
pub(super) fn cut(message: &impl Serialize, payload: Bytes) -> Items<Raw> {
    let start = match encode(message, payload.len()) {
        Ok(start) => Bytes::from(start),
        Err(error) => return stream::iter([Err(invalid(error))]).boxed(),
    };
    let pieces = [start, payload].into_iter().flat_map(|mut rest| {
        std::iter::from_fn(move || (!rest.is_empty()).then(|| rest.split_to(rest.len().min(PIECE))))
    });
    stream::iter(pieces.map(|piece| Ok(Raw(piece.to_vec())))).boxed()
}

/// Returns the message and the payload of each frame.
pub(super) fn join<T: DeserializeOwned + Send + 'static>(items: Items<Raw>) -> Items<(T, Bytes)> {
    let next = |mut items: Items<Raw>| async move {
        let Some(Raw(mut frame)) = items.try_next().await? else { return Ok(None) };
        let start = frame.first_chunk().ok_or_else(|| invalid("it has no lengths"))?;
        let lengths = Lengths::decode(*start).map_err(invalid)?;
        let (middle, end) =
            (LENGTHS + lengths.message, LENGTHS + lengths.message + lengths.payload);
        frame.reserve_exact(end.saturating_sub(frame.len()));
        while frame.len() < end {
            frame.extend(items.try_next().await?.ok_or_else(|| invalid("it is cut"))?.0);
        }
        let message = serde_json::from_slice(&frame[LENGTHS..middle]).map_err(invalid)?;
        Ok(Some(((message, Bytes::from(frame).slice(middle..end)), items)))
    };
    stream::try_unfold(items, next).boxed()
}

fn invalid(cause: impl Display) -> Fault {
    let message = format!("a message for the target's directory is invalid: {cause}");
    Fault::new(ErrorCode::TargetUnavailable, message)
}
