//! Stores messages in a work file.
//!
//! Each message follows its length and a checksum, which also covers all earlier messages. An empty
//! message ends the file. So a file that is torn, or mixed with an older one, is never read as whole.

use crate::blocks::{Hash, shortened};
use crate::{Destination, MESSAGE_BYTES_MAX, WorkFile};
use jaco_model::Fault;

const LENGTH_BYTES: usize = size_of::<u32>();
const HEAD_BYTES: usize = LENGTH_BYTES + size_of::<Hash>();

/// A work file that is being written.
#[derive(Debug)]
pub(crate) struct Writer {
    file: WorkFile,
    checksum: Hash,
}

impl Writer {
    pub(crate) fn create(
        destination: &mut dyn Destination,
        file: WorkFile,
    ) -> Result<Writer, Fault> {
        destination.create_work(file)?;
        Ok(Writer { file, checksum: Hash::default() })
    }

    pub(crate) fn append(
        &mut self,
        destination: &mut dyn Destination,
        message: &[u8],
    ) -> Result<(), Fault> {
        self.checksum = chained(&self.checksum, message);
        let length = (message.len() as u32).to_le_bytes();
        destination.append_work(self.file, &[&length[..], &self.checksum[..], message].concat())
    }

    pub(crate) fn end(mut self, destination: &mut dyn Destination) -> Result<(), Fault> {
        self.append(destination, &[])
    }
}

/// A work file that is being read.
#[derive(Debug)]
pub(crate) struct Reader {
    file: WorkFile,
    offset: u64,
    checksum: Hash,
    /// True once the end of a sound file has been read.
    pub(crate) is_whole: bool,
}

impl Reader {
    pub(crate) fn new(file: WorkFile) -> Reader {
        Reader { file, offset: 0, checksum: Hash::default(), is_whole: false }
    }

    /// Returns the next message, or `None` at the end, at damage, or if the file is absent.
    pub(crate) fn next(&mut self, destination: &dyn Destination) -> Result<Option<Vec<u8>>, Fault> {
        let mut head = [0; HEAD_BYTES];
        if !destination.read_work(self.file, self.offset, &mut head)? {
            return Ok(None);
        }
        let length = u32::from_le_bytes(*head.first_chunk().expect("it begins a head")) as usize;
        if length > MESSAGE_BYTES_MAX {
            return Ok(None);
        }
        let mut message = vec![0; length];
        if !destination.read_work(self.file, self.offset + HEAD_BYTES as u64, &mut message)? {
            return Ok(None);
        }
        self.offset += (HEAD_BYTES + length) as u64;
        self.checksum = chained(&self.checksum, &message);
        if self.checksum != head[LENGTH_BYTES..] {
            return Ok(None);
        }
        self.is_whole = message.is_empty();
        Ok(if self.is_whole { None } else { Some(message) })
    }
}

fn chained(earlier: &Hash, message: &[u8]) -> Hash {
    let own = blake3::hash(message);
    shortened(blake3::Hasher::new().update(earlier).update(own.as_bytes()).finalize())
}
