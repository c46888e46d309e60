//! A message of the WAL: a checksum, and a frame with a record and pages as one block of lz4.
//!
//! The standby stores each message as it arrives, so the checksum also finds a torn piece.

use crate::geometry::Geometry;
use crate::layout::Owner;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_refresh::History;
use jaco_wire::agent::{Lengths, encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The most bytes of the pages of one message.
pub(crate) const PAGES_BYTES_MAX: u64 = 4 << 20;

/// The bytes from which [`length`] tells the length of a message.
pub(crate) const HEAD_BYTES: usize = blake3::OUT_LEN + 8;

/// The place of a message in its chain, which is the gapless WAL of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) chain: u64,
    pub(crate) number: u64,
}

impl Position {
    /// Returns the name by which a recovery point refers to the `Begin` at this position.
    pub(crate) fn name(self) -> String {
        format!("{:016x}-{}", self.chain, self.number)
    }

    pub(crate) fn next(self) -> Position {
        Position { number: self.number.wrapping_add(1), ..self }
    }
}

/// The meaning of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Record {
    /// A recovery point may follow. The WAL from here on is all that this point needs.
    Begin(Beginning),
    #[serde(rename = "Round")]
    Batch {
        /// The LSN of the first page. All pages are in one segment.
        #[serde(rename = "address")]
        lsn: u64,
        /// True if the last page is not final.
        has_open_page: bool,
        /// The WAL has each write that was acknowledged before it. Absent while more pages are waiting.
        time: Option<WallMs>,
        /// The source's histories, as stored after the pages were read. Empty if there are no pages.
        histories: Vec<History>,
        /// The source has archived the segments before this LSN, and the WAL has them whole.
        /// Absent while more pages are waiting.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        archived: Option<u64>,
    },
}

/// The facts that are needed to write pages into a volume copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Beginning {
    pub(crate) geometry: Geometry,
    /// The part and the relative path of `pg_wal`.
    pub(crate) directory: (u16, Vec<u8>),
    pub(crate) owner: Owner,
}

/// A message whose checksum is right.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) position: Position,
    pub(crate) record: Record,
    compressed: Vec<u8>,
}

impl Message {
    pub(crate) fn encode(position: Position, record: &Record, pages: &[u8]) -> Vec<u8> {
        pack(&(position, record), pages)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Message> {
        let ((position, record), compressed) = unpack(bytes)?;
        Some(Message { position, record, compressed: compressed.to_vec() })
    }

    pub(crate) fn pages(&self) -> Option<Vec<u8>> {
        decompress(&self.compressed)
    }
}

pub(crate) fn pack(head: &impl Serialize, wal: &[u8]) -> Vec<u8> {
    let compressed = lz4_flex::block::compress_prepend_size(wal);
    let mut frame = encode(head, compressed.len()).expect("a message is small");
    frame.extend_from_slice(&compressed);
    [&blake3::hash(&frame).as_bytes()[..], &frame[..]].concat()
}

/// Returns the head and the compressed WAL, if the checksum is right.
pub(crate) fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Option<(T, &[u8])> {
    let (checksum, frame) = bytes.split_first_chunk::<{ blake3::OUT_LEN }>()?;
    if blake3::hash(frame).as_bytes() != checksum {
        return None;
    }
    let (start, rest) = frame.split_first_chunk::<8>()?;
    let (json, compressed) = rest.split_at_checked(Lengths::decode(*start).ok()?.message)?;
    Some((serde_json::from_slice(json).ok()?, compressed))
}

pub(crate) fn decompress(compressed: &[u8]) -> Option<Vec<u8>> {
    let length = u32::from_le_bytes(*compressed.first_chunk()?);
    if u64::from(length) > PAGES_BYTES_MAX {
        return None;
    }
    lz4_flex::block::decompress_size_prepended(compressed).ok()
}

/// Returns the length of the message that begins with these bytes, if it is plausible.
pub(crate) fn length(head: &[u8; HEAD_BYTES]) -> Option<usize> {
    let lengths = Lengths::decode(*head.last_chunk()?).ok()?;
    let length = HEAD_BYTES + lengths.message + lengths.payload;
    (length as u64 <= 2 * PAGES_BYTES_MAX).then_some(length)
}

pub(crate) fn unexpected_message() -> Fault {
    Fault::new(
        ErrorCode::Internal,
        "a part of the database's WAL has arrived damaged or out of order",
    )
}
