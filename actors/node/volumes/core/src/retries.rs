//! [`Retries`]: the errors after which a move goes on, and the time until it does.
//!
//! | error | examples | result |
//! |---|---|---|
//! | an outage | a cut link, a daemon that restarts | tried again until no data has arrived for 10 minutes |
//! | a mishap | a killed agent, an error of the engine or a registry | tried 6 times without a pass between |
//! | any other | a full disk, a foreign writer, a taken name | fails the move |
//!
//! Once the services have stopped, the scheduler's deadline comes first.

use jaco_kit_core::{Backoff, Mono};
use jaco_model::entity::DataPhase;
use jaco_model::{ErrorCode, Fault};
use std::time::Duration;

const OUTAGE_MAX: Duration = Duration::from_mins(10);
const MISHAPS_MAX: u32 = 6;
const DELAY_MIN: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(5);
/// The delay while the services are down.
const HURRIED_DELAY: Duration = Duration::from_millis(250);

/// The failed attempts of one move.
#[derive(Clone, Debug)]
pub(crate) struct Retries {
    backoff: Backoff,
    outage_since: Option<Mono>,
    n_mishaps: u32,
}

impl Retries {
    pub(crate) fn new(seed: u64) -> Retries {
        let backoff = Backoff::new(DELAY_MIN, DELAY_MAX, seed);
        Retries { backoff, outage_since: None, n_mishaps: 0 }
    }

    pub(crate) fn end_outage(&mut self) {
        self.outage_since = None;
    }

    pub(crate) fn reset(&mut self) {
        self.backoff.reset();
        self.outage_since = None;
        self.n_mishaps = 0;
    }

    /// Returns the delay before the next attempt, or the error with which the move fails.
    pub(crate) fn after(
        &mut self,
        fault: Fault,
        phase: DataPhase,
        now: Mono,
    ) -> Result<Duration, Fault> {
        if is_outage(fault.code) {
            let since = *self.outage_since.get_or_insert(now);
            if now.since(since) >= OUTAGE_MAX {
                return Err(given_up(fault, "for 10 minutes"));
            }
        } else if is_mishap(fault.code) {
            self.n_mishaps += 1;
            if self.n_mishaps >= MISHAPS_MAX {
                return Err(given_up(fault, &format!("{MISHAPS_MAX} times")));
            }
        } else {
            return Err(fault);
        }
        Ok(if phase >= DataPhase::Stopping { HURRIED_DELAY } else { self.backoff.next_delay() })
    }
}

pub(crate) fn is_outage(code: ErrorCode) -> bool {
    use ErrorCode::{ClusterUninitialized, NoLeader, NodeUnreachable, QuorumLost};
    matches!(code, NodeUnreachable | NoLeader | QuorumLost | ClusterUninitialized)
}

pub(crate) fn is_mishap(code: ErrorCode) -> bool {
    use ErrorCode::{Conflict, DockerError, ImagePullFailed, Internal, TooManyRequests};
    matches!(code, DockerError | ImagePullFailed | Conflict | TooManyRequests | Internal)
}

fn given_up(fault: Fault, effort: &str) -> Fault {
    let message = format!("{} (tried {effort})", fault.message);
    Fault { code: ErrorCode::MoveFailed, message, details: fault.details }
}
