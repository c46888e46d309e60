//! Lets an apply wait for the removal of its deployment, or of a volume that it names.

use crate::client::Client;
use crate::output::notice;
use crate::{Failure, Globals, Outcome};
use jaco_kit::Clock;
use jaco_model::{ErrorCode, Fault, Millis};
use std::time::Duration;

/// The pauses grow, because each attempt may ask the registries.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// Returns true for an apply that is refused only until a deletion has finished.
pub(super) fn meets_deletion(failure: &Failure) -> bool {
    failure.is(ErrorCode::Conflict)
        && failure.fault().is_some_and(|fault| fault.detail("operation") == Some("delete"))
}

/// The wait for a deletion.
pub(super) struct Deletion {
    clock: Clock,
    /// 0 waits forever.
    limit: Millis,
    next_pause: Duration,
    last_printed: String,
}

impl Deletion {
    pub(super) fn new(limit: Millis) -> Deletion {
        Deletion {
            clock: Clock::new(),
            limit,
            next_pause: FIRST_PAUSE,
            last_printed: String::new(),
        }
    }

    /// Waits for the next attempt, or returns `refusal` once the time is up.
    pub(super) fn pause(
        &mut self,
        globals: &Globals,
        client: &Client,
        refusal: Failure,
    ) -> Outcome {
        if self.limit.0 > 0 && self.clock.mono().0 >= self.limit.0 {
            return Err(refusal);
        }
        let line = refusal.fault().map(waiting_line).unwrap_or_default();
        if line != self.last_printed {
            notice(globals, &line);
            self.last_printed = line;
        }
        client.pause(self.next_pause);
        self.next_pause = PAUSE_MAX.min(self.next_pause * 2);
        Ok(())
    }
}

fn waiting_line(refusal: &Fault) -> String {
    // The message goes on with the advice to try again.
    let fact = refusal.message.split(';').next().unwrap_or_default();
    format!("Waiting for a deletion: {}", refusal.detail("reason").unwrap_or(fact))
}
