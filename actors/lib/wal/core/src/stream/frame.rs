//! The records of a piece: a [`Header`], and then frames as the source has encoded them.
//!
//! So one checksum covers the way from the source's daemon to the promotion.

use crate::message::{self, decompress, pack, unpack};
use jaco_wire::agent::{ServerRun, WalFrame};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Returns a frame as a standby takes it. Only a [`WalFrame::Wal`] has bytes.
pub fn encode_frame(frame: &WalFrame, bytes: &[u8]) -> Vec<u8> {
    pack(frame, bytes)
}

/// The first record of a piece.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) run: ServerRun,
    /// The LSN of the piece's first byte.
    pub(super) start: u64,
    /// False for the first piece of a span.
    pub(super) continues: bool,
}

/// Takes a record from the front of `rest`. Returns `None` at the end or at damage.
pub(super) fn take_record<T: DeserializeOwned>(rest: &mut &[u8]) -> Option<(T, Vec<u8>)> {
    let length = message::length(rest.first_chunk()?)?;
    let (head, compressed) = unpack(rest.split_off(..length)?)?;
    Some((head, decompress(compressed)?))
}

/// Returns the header of a piece, and its chunks of WAL up to the first damage.
pub(super) fn read_records(mut records: &[u8]) -> Option<(Header, impl Iterator<Item = Vec<u8>>)> {
    let (header, _) = take_record::<Header>(&mut records)?;
    let mut position = header.start;
    let chunks = std::iter::from_fn(move || {
        let (frame, bytes) = take_record::<WalFrame>(&mut records)?;
        if frame != (WalFrame::Wal { start: position }) {
            return None;
        }
        position += bytes.len() as u64;
        Some(bytes)
    });
    Some((header, chunks))
}
