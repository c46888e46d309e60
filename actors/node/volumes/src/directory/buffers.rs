//! Reuses the memory of the large frames of one stream.
//!
//! The daemon returns each large block to the kernel when it is freed, so a new one takes a page
//! fault for each 4 KiB. That costs more than all copying of a pack on its way.

use bytes::Bytes;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A smaller frame gets its memory from the heap, and must not occupy a large buffer.
const LARGE_BYTES: usize = 256 << 10;

/// The most buffers that wait for a frame.
const IDLE_MAX: usize = 4;

/// The buffers of frames that have been dropped. They are freed with the stream and its last frame.
#[derive(Clone, Default)]
pub(super) struct Buffers(Arc<Mutex<Vec<Vec<u8>>>>);

impl Buffers {
    /// Returns an empty buffer with room for `length` bytes.
    pub(super) fn take(&self, length: usize) -> Vec<u8> {
        let idle = if length >= LARGE_BYTES { self.idle().pop() } else { None };
        let mut buffer = idle.unwrap_or_default();
        buffer.reserve_exact(length);
        buffer
    }

    /// Returns the contents of a buffer, which comes back once they are dropped.
    pub(super) fn lend(&self, buffer: Vec<u8>) -> Bytes {
        if buffer.len() < LARGE_BYTES {
            return buffer.into();
        }
        Bytes::from_owner(Lent { buffer, home: self.clone() })
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Lent {
    buffer: Vec<u8>,
    home: Buffers,
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        let mut idle = self.home.idle();
        if idle.len() < IDLE_MAX {
            self.buffer.clear();
            idle.push(std::mem::take(&mut self.buffer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_comes_back_empty_once_all_its_bytes_are_dropped() {
        let buffers = Buffers::default();
        let frame = buffers.lend(vec![1; 2 * LARGE_BYTES]);
        let payload = frame.slice(8..);
        drop(frame);
        assert!(buffers.idle().is_empty());
        drop(payload);
        assert!(buffers.take(10).capacity() < LARGE_BYTES);
        let reused = buffers.take(LARGE_BYTES);
        assert_eq!((reused.len(), reused.capacity()), (0, 2 * LARGE_BYTES));
    }

    #[test]
    fn only_a_few_buffers_are_kept() {
        let buffers = Buffers::default();
        drop([(); 2 * IDLE_MAX].map(|()| buffers.lend(vec![1; LARGE_BYTES])));
        assert_eq!(buffers.idle().len(), IDLE_MAX);
    }
}
