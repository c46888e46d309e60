//! Seeded election timeouts, so that a replay elects the same leader.

/// Ticks without a leader before the earliest election.
pub(crate) const ELECTION_TICKS: usize = 10;

/// Generator of randomised election timeouts.
#[derive(Debug)]
pub(crate) struct ElectionTimeouts {
    state: u64,
}

impl ElectionTimeouts {
    pub(crate) fn new(seed: u64) -> ElectionTimeouts {
        ElectionTimeouts { state: seed }
    }

    /// Returns a timeout in `ELECTION_TICKS..2 * ELECTION_TICKS`.
    pub(crate) fn draw(&mut self) -> usize {
        let spread = self.random() % ELECTION_TICKS as u64;
        ELECTION_TICKS + usize::try_from(spread).unwrap_or(0)
    }

    pub(crate) fn random(&mut self) -> u64 {
        jaco_kit_core::hash::splitmix64(&mut self.state)
    }
}
