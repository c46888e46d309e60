//! A message: the length of some records, and these records as one block of lz4.

use crate::record::{Encoder, Record};
use jaco_model::{ErrorCode, Fault};

/// The most bytes of a message.
pub const MESSAGE_BYTES_MAX: usize = 2 * RECORDS_BYTES_MAX;

/// The most bytes of the records of a message. Only the attributes of a file can come near it.
const RECORDS_BYTES_MAX: usize = 8 << 20;

/// A batch is sent at this size, so that it stays in the processor's cache.
const BATCH_BYTES: usize = 128 << 10;

/// Records that are collected into messages.
pub(crate) struct Batch<'a> {
    encoder: Encoder,
    output: Box<dyn FnMut(Vec<u8>) -> Result<(), Fault> + 'a>,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(output: impl FnMut(Vec<u8>) -> Result<(), Fault> + 'a) -> Batch<'a> {
        Batch { encoder: Encoder::default(), output: Box::new(output) }
    }

    pub(crate) fn push(&mut self, record: &Record<'_>) -> Result<(), Fault> {
        self.encoder.record(record);
        if self.encoder.bytes.len() >= BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    /// Outputs the records so far.
    pub(crate) fn flush(&mut self) -> Result<(), Fault> {
        if self.encoder.bytes.is_empty() {
            return Ok(());
        }
        if self.encoder.bytes.len() > RECORDS_BYTES_MAX {
            return Err(too_many_attributes());
        }
        let message = lz4_flex::block::compress_prepend_size(&self.encoder.bytes);
        self.encoder.bytes.clear();
        (self.output)(message)
    }
}

/// Returns a message with one record.
pub(crate) fn single(record: &Record<'_>) -> Vec<u8> {
    lz4_flex::block::compress_prepend_size(&Encoder::default().record(record).bytes)
}

/// Returns the records of a message, for a [`crate::record::Decoder`].
pub(crate) fn unpack(message: &[u8]) -> Result<Vec<u8>, Fault> {
    let length = message.first_chunk().ok_or_else(malformed)?;
    if u32::from_le_bytes(*length) as usize > RECORDS_BYTES_MAX {
        return Err(malformed());
    }
    lz4_flex::block::decompress_size_prepended(message).map_err(|_| malformed())
}

pub(crate) fn malformed() -> Fault {
    let message = "the volume agent has received a message that is not valid";
    Fault::new(ErrorCode::Internal, message)
        .with("hint", "check that both nodes run the same version of JACO")
}

fn too_many_attributes() -> Fault {
    let limit = RECORDS_BYTES_MAX >> 20;
    let message = format!("a file has more than {limit} MiB of extended attributes");
    Fault::new(ErrorCode::LimitExceeded, message)
}
