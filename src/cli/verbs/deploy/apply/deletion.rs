//! Lets an apply wait for the removal of its deployment, or of a volume that it names.

use crate::connect::client::Client;
use crate::output::notice;
use crate::wait::{Pace, Waiter};
use crate::{Failure, Globals, Outcome};
use jaco_model::{ErrorCode, Fault, Millis};

/// The pauses grow, because each attempt may ask the registries.
const PACE: Pace = Pace::doubling_ms(250, 4_000);
/// The time for which the client retries other conflicts, whatever the timeout is.
const WAIT_MIN: Millis = Millis::secs(10);

/// Returns true for an apply that is refused only until a deletion has finished.
pub(super) fn meets_deletion(failure: &Failure) -> bool {
    failure.is(ErrorCode::Conflict)
        && failure.fault().is_some_and(|fault| fault.is_during_deletion())
}

/// The wait for a deletion.
pub(super) struct Deletion {
    waiter: Waiter,
    last_printed: String,
}

impl Deletion {
    pub(super) fn new(limit: Millis) -> Deletion {
        let limit = if limit.0 == 0 { limit } else { Millis(limit.0.max(WAIT_MIN.0)) };
        Deletion { waiter: Waiter::new(PACE, limit), last_printed: String::new() }
    }

    /// Waits for the next attempt, or returns `refusal` once the time is up.
    pub(super) fn pause(
        &mut self,
        globals: &Globals,
        client: &Client,
        refusal: Failure,
    ) -> Outcome {
        self.waiter.end_outage();
        if self.waiter.is_late() {
            return Err(refusal);
        }
        let line = refusal.fault().map(waiting_line).unwrap_or_default();
        if line != self.last_printed {
            notice(globals, &line);
            self.last_printed = line;
        }
        self.waiter.pause_blocking(client)
    }

    /// Waits for the next attempt after one that has found no daemon or no leader.
    pub(super) fn outlast(&mut self, client: &Client, failure: Failure) -> Outcome {
        if self.waiter.is_late() {
            return Err(failure);
        }
        self.waiter.outlast(failure)?;
        self.waiter.pause_blocking(client)
    }
}

fn waiting_line(refusal: &Fault) -> String {
    let fact = refusal.deletion();
    format!("Waiting for a deletion: {}", refusal.reason().unwrap_or(&fact))
}
