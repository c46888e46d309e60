//! Send queue of an RPC connection, bounded by bytes.

use std::sync::Arc;

use jaco_wire::peer::{Frame, Outcome};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// Bytes charged per frame on top of its payload, which also bounds the number of small frames.
const FRAME_OVERHEAD: usize = 1_024;

/// A queued frame. It holds its share of the capacity until dropped.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) frame: Frame,
    _permits: Option<OwnedSemaphorePermit>,
}

/// The sending half of the queue. Clones share the capacity.
#[derive(Clone, Debug)]
pub(super) struct Outbox {
    permits: Arc<Semaphore>,
    capacity: u32,
    frames: mpsc::Sender<Outgoing>,
}

impl Outbox {
    /// Creates a queue of `capacity` bytes, with room for `small_frames` besides, and returns both
    /// halves.
    pub(super) fn new(capacity: u32, small_frames: usize) -> (Outbox, mpsc::Receiver<Outgoing>) {
        let bytes = usize::try_from(capacity).unwrap_or(usize::MAX);
        let (frames, outgoing) = mpsc::channel(bytes.div_ceil(FRAME_OVERHEAD) + small_frames);
        let permits = Arc::new(Semaphore::new(bytes));
        (Outbox { permits, capacity, frames }, outgoing)
    }

    /// Queues a frame. Returns false if the queue is full or closed.
    pub(super) fn try_push(&self, frame: Frame) -> bool {
        let permits = self.permits.clone().try_acquire_many_owned(self.weight(&frame));
        permits.is_ok_and(|permits| self.put(frame, Some(permits)))
    }

    /// Waits for capacity and queues a frame. It is lost if the writer task has ended.
    pub(super) async fn push(&self, frame: Frame) {
        if let Ok(permits) = self.permits.clone().acquire_many_owned(self.weight(&frame)).await {
            self.put(frame, Some(permits));
        }
    }

    /// Queues a cancellation without charging its bytes. It is lost only if more of
    /// them wait than [`Outbox::new`] was told.
    pub(super) fn push_small(&self, frame: Frame) {
        self.put(frame, None);
    }

    fn put(&self, frame: Frame, permits: Option<OwnedSemaphorePermit>) -> bool {
        self.frames.try_send(Outgoing { frame, _permits: permits }).is_ok()
    }

    fn weight(&self, frame: &Frame) -> u32 {
        let payload = match frame {
            Frame::Call(request) => request.payload.len(),
            Frame::Answer { outcome: Outcome::Done(payload), .. } => payload.len(),
            Frame::Answer { outcome: Outcome::Refused(reason), .. } => reason.len(),
            _ => 0,
        };
        // Cap the weight, so that any frame fits into an empty queue.
        u32::try_from(payload + FRAME_OVERHEAD).unwrap_or(u32::MAX).min(self.capacity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(len: usize) -> Frame {
        Frame::Answer { id: 1, outcome: Outcome::Done(vec![0; len]) }
    }

    #[tokio::test]
    async fn capacity_is_acquired_and_released() {
        let (outbox, mut written) = Outbox::new(10_000, 1);
        assert!(outbox.try_push(answer(7_000)));
        assert!(!outbox.try_push(answer(7_000)));
        drop(written.recv().await);
        assert!(outbox.try_push(answer(50_000)), "the largest frame fits into an empty outbox");
        outbox.push_small(Frame::Cancel { id: 1 });
        drop(written);
        assert!(!outbox.try_push(answer(1)));
    }

    #[test]
    fn small_frames_have_their_own_room_which_is_bounded() {
        let (outbox, written) = Outbox::new(10 * 1_024, 3);
        while outbox.try_push(answer(0)) {}
        assert_eq!(written.len(), 10);
        for id in 0..100 {
            outbox.push_small(Frame::Cancel { id });
        }
        assert_eq!(written.len(), 13);
    }
}
