//! Judges hosts by what they can do (ADR 0063).
//!
//! Each node runs [`Check`]s on itself and sends the findings of its [`OwnHealth`] in heartbeats,
//! which need no disk. The leader's [`Judge`] adds what it sees from outside, and decides which
//! defects the state lists. Its [`PathJudge`] does the same for the paths between nodes.
//!
//! No rule measures speed. A host has a defect if an attempt fails, or if it makes no progress at
//! all for a long time. Tested in `tests/liveness/health.rs`.

mod judge;
mod lag;
mod own;
mod path_judge;

pub use judge::{Cluster, Judge};
pub use own::{Check, Outcome, OwnHealth};
pub use path_judge::PathJudge;

use jaco_kit_core::Mono;
use std::time::Duration;

/// The longest gap between two calls that counts in full. Callers have no longer gaps by design.
const GAP_MAX: Duration = Duration::from_secs(3);

/// The longest cause, in bytes. Heartbeats and the state carry it.
const CAUSE_MAX: usize = 300;

/// A clock that stands while the daemon is paused or starved, so that nobody is blamed for that time.
#[derive(Debug, Default)]
struct AwakeClock {
    last_call: Option<Mono>,
    awake: Mono,
}

impl AwakeClock {
    fn read(&mut self, now: Mono) -> Mono {
        let gap = self.last_call.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        self.awake = self.awake.plus(gap.min(GAP_MAX));
        self.awake
    }
}

/// Makes one bounded line of a cause.
fn one_line(cause: &str) -> String {
    cause[..cause.floor_char_boundary(CAUSE_MAX)].replace(char::is_control, " ")
}
