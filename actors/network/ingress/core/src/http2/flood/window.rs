//! Sliding window of frame counts, in buckets of one second.
//!
//! The window covers the current second and the ten before it. A limit therefore holds for every 10
//! s interval, and a frame counts against the client for at most 11 s.

use jaco_kit_core::Mono;
use std::time::Duration;

const SLOT: Duration = Duration::from_secs(1);
const SLOTS: usize = 10;

/// Frame counts by type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FrameCounts {
    pub(super) resets: u32,
    pub(super) settings: u32,
    pub(super) pings: u32,
    pub(super) continuations: u32,
    pub(super) updates: u32,
    pub(super) idle: u32,
    pub(super) requests: u32,
    pub(super) data: u32,
}

impl FrameCounts {
    fn minus(self, other: FrameCounts) -> FrameCounts {
        FrameCounts {
            resets: self.resets - other.resets,
            settings: self.settings - other.settings,
            pings: self.pings - other.pings,
            continuations: self.continuations - other.continuations,
            updates: self.updates - other.updates,
            idle: self.idle - other.idle,
            requests: self.requests - other.requests,
            data: self.data - other.data,
        }
    }
}

/// A ring of buckets with running totals.
#[derive(Debug)]
pub(super) struct Window {
    /// Totals of the window. New frames are added here.
    pub(super) counts: FrameCounts,
    /// DATA frames sent in the ten seconds before the window. Their updates may still arrive.
    pub(super) data_before: u32,
    /// The totals without the current second.
    carried: FrameCounts,
    /// The ten previous seconds; the oldest is at index `at`.
    slots: [FrameCounts; SLOTS],
    /// DATA counts of expired buckets, which sum to `data_before`.
    expired_data: [u32; SLOTS],
    at: usize,
    until: Mono,
}

impl Window {
    pub(super) fn new(now: Mono) -> Window {
        Window {
            counts: FrameCounts::default(),
            data_before: 0,
            carried: FrameCounts::default(),
            slots: [FrameCounts::default(); SLOTS],
            expired_data: [0; SLOTS],
            at: 0,
            until: now.plus(SLOT),
        }
    }

    /// Expires the buckets that are too old at `now`.
    pub(super) fn slide(&mut self, now: Mono) {
        // Both rings are empty after this many steps, however long the client was idle.
        for _ in 0..=2 * SLOTS {
            if now < self.until {
                return;
            }
            self.rotate();
            self.until = self.until.plus(SLOT);
        }
        self.until = self.until.max(now.plus(SLOT));
    }

    fn rotate(&mut self) {
        let slot = self.counts.minus(self.carried);
        let expired = std::mem::replace(&mut self.slots[self.at], slot);
        self.counts = self.counts.minus(expired);
        self.carried = self.counts;
        let old = std::mem::replace(&mut self.expired_data[self.at], expired.data);
        self.data_before = self.data_before - old + expired.data;
        self.at = (self.at + 1) % SLOTS;
    }
}
