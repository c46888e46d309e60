//! Carries the frames of the agent's protocol as the items of a stream between nodes.
//!
//! A file can be larger than an item. Each frame begins a new item.

use super::buffers::Buffers;
use crate::pacing::PIECE;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_model::{ErrorCode, Fault};
use jaco_peers::rpc::{Items, Raw};
use jaco_wire::agent::{Lengths, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;

const LENGTHS: usize = 8;

/// Returns the items of one frame.
pub(super) fn cut(message: &impl Serialize, payload: Bytes) -> Items<Raw> {
    let start = match encode(message, payload.len()) {
        Ok(start) => Bytes::from(start),
        Err(error) => return stream::iter([Err(invalid(error))]).boxed(),
    };
    let pieces = [start, payload].into_iter().flat_map(|bytes| {
        let offsets = (0..bytes.len()).step_by(PIECE);
        offsets.map(move |offset| Raw(bytes[offset..bytes.len().min(offset + PIECE)].to_vec()))
    });
    stream::iter(pieces.map(Ok)).boxed()
}

/// Returns the message and the payload of each frame.
pub(super) fn join<T: DeserializeOwned + Send + 'static>(items: Items<Raw>) -> Items<(T, Bytes)> {
    let next = |(mut items, buffers): (Items<Raw>, Buffers)| async move {
        let frame = next_frame(&mut items, &buffers).await?;
        Ok(frame.map(|frame| (frame, (items, buffers))))
    };
    stream::try_unfold((items, Buffers::default()), next).boxed()
}

/// Returns `None` if the items end before a frame begins.
async fn next_frame<T: DeserializeOwned>(
    items: &mut Items<Raw>,
    buffers: &Buffers,
) -> Result<Option<(T, Bytes)>, Fault> {
    let Some(Raw(first)) = items.try_next().await? else { return Ok(None) };
    let start = first.first_chunk().ok_or_else(|| invalid("it has no lengths"))?;
    let lengths = Lengths::decode(*start).map_err(invalid)?;
    let payload_start = LENGTHS + lengths.message;
    let end = payload_start + lengths.payload;
    let mut frame = buffers.take(end);
    frame.extend(first);
    while frame.len() < end {
        let Some(Raw(piece)) = items.try_next().await? else { return Err(invalid("it is cut")) };
        frame.extend(piece);
    }
    let message = serde_json::from_slice(&frame[LENGTHS..payload_start]).map_err(invalid)?;
    Ok(Some((message, buffers.lend(frame).slice(payload_start..end))))
}

fn invalid(cause: impl Display) -> Fault {
    let message = format!("a message for the target's directory is invalid: {cause}");
    Fault::new(ErrorCode::TargetUnavailable, message)
}
