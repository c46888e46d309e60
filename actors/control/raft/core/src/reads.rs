//! Tracks pending ReadIndex requests, with retries.
//!
//! ```text
//!  open ─▶ sent ─(quorum responded)─▶ confirmed ─(applied)─▶ completed
//!    ▲       │
//!    └─ 1 s ─┘   fails after three attempts
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_kit_core::{Mono, OpId};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// Retries are needed because raft-rs drops some requests silently.
const ATTEMPTS_MAX: u32 = 3;

/// The pending reads of a leader.
#[derive(Debug)]
pub(crate) struct Reads {
    /// Distinguishes this core's requests from those sent before a restart.
    nonce: u64,
    last_request: u64,
    open: BTreeMap<OpId, Read>,
}

#[derive(Debug)]
struct Read {
    stage: Stage,
    /// Sequence number of the first request that may confirm this read.
    first: u64,
    attempts: u32,
    until: Mono,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Open,
    Sent,
    Confirmed(u64),
}

impl Reads {
    pub(crate) fn new(nonce: u64) -> Reads {
        Reads { nonce, last_request: 0, open: BTreeMap::new() }
    }

    /// Queues a new read.
    pub(crate) fn insert(&mut self, now: Mono, op: OpId) {
        let first = self.last_request + 1;
        let read =
            Read { stage: Stage::Open, first, attempts: 1, until: now.plus(ATTEMPT_TIMEOUT) };
        self.open.insert(op, read);
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// Marks queued reads as sent and returns a unique ReadIndex context for each.
    pub(crate) fn start_requests(&mut self, term: u64) -> Vec<Vec<u8>> {
        let mut contexts = Vec::new();
        for (op, read) in &mut self.open {
            if read.stage == Stage::Open {
                self.last_request += 1;
                read.stage = Stage::Sent;
                let parts = [self.nonce, term, self.last_request, op.0];
                contexts.push(parts.map(u64::to_le_bytes).concat());
            }
        }
        contexts
    }

    /// Records that a quorum confirmed the request `context` at commit index `index`.
    pub(crate) fn confirm(&mut self, context: &[u8], index: u64) {
        let (words, rest) = context.as_chunks::<8>();
        let words: Vec<u64> = words.iter().map(|word| u64::from_le_bytes(*word)).collect();
        let ([nonce, _, request, op], []) = (&words[..], rest) else { return };
        let Some(read) = self.open.get_mut(&OpId(*op)) else { return };
        // A confirmation of an earlier request could yield a stale index.
        if *nonce == self.nonce && *request >= read.first {
            read.stage = Stage::Confirmed(index);
        }
    }

    /// Removes and returns the reads whose index has been applied.
    pub(crate) fn take_completed(&mut self, applied: u64) -> Vec<(OpId, u64)> {
        let is_ready = |_: &OpId, read: &mut Read| match read.stage {
            Stage::Confirmed(index) => index <= applied,
            Stage::Open | Stage::Sent => false,
        };
        let index = |read: Read| match read.stage {
            Stage::Confirmed(index) => index,
            Stage::Open | Stage::Sent => 0,
        };
        self.open.extract_if(.., is_ready).map(|(op, read)| (op, index(read))).collect()
    }

    /// Removes unconfirmed reads when leadership ends. Confirmed reads remain valid.
    pub(crate) fn take_unconfirmed(&mut self) -> Vec<OpId> {
        let is_unconfirmed = |_: &OpId, read: &mut Read| !matches!(read.stage, Stage::Confirmed(_));
        self.open.extract_if(.., is_unconfirmed).map(|(op, _)| op).collect()
    }

    pub(crate) fn drain(&mut self) -> impl Iterator<Item = OpId> + use<> {
        std::mem::take(&mut self.open).into_keys()
    }

    /// Returns the time of the next [`Reads::expire`].
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.open.values().map(|read| read.until).min()
    }

    /// Requeues timed-out reads. Removes and returns those with no attempts left.
    pub(crate) fn expire(&mut self, now: Mono) -> Vec<OpId> {
        for read in self.open.values_mut().filter(|read| read.until <= now) {
            read.until = now.plus(ATTEMPT_TIMEOUT);
            read.attempts += 1;
            if read.stage == Stage::Sent {
                read.stage = Stage::Open;
            }
        }
        let is_over = |_: &OpId, read: &mut Read| read.attempts > ATTEMPTS_MAX;
        self.open.extract_if(.., is_over).map(|(op, _)| op).collect()
    }
}
