//! [`Convergence`]: the live passes of a move so far, and the downtime that they let expect.
//!
//! This is the iterative pre-copy of live migration. Each pass sends the changes made during the one
//! before, so the passes get shorter until they only keep pace with the writers.

use jaco_model::Millis;
use jaco_model::entity::MoveEstimate;
use jaco_wire::agent::PassResult;

/// After a pass this short, another one would cost more time than it saves.
const SHORT_PASS: Millis = Millis::secs(2);
/// The passes without a gain after which a move gives up. One alone may have met a checkpoint.
const STALLS_MAX: u32 = 3;
/// The time for a prompt stop, the entries in the Raft log, the marks and the start of a container.
const SWITCH_TIME: Millis = Millis::secs(3);

/// The live passes that one daemon has seen.
#[derive(Clone, Debug, Default)]
pub(crate) struct Convergence {
    last: Option<PassResult>,
    /// The last pass was not a quarter shorter than the one before.
    has_stalled: bool,
    n_stalls: u32,
}

impl Convergence {
    pub(crate) fn record(&mut self, pass: PassResult) {
        self.has_stalled =
            self.last.is_some_and(|last| pass.took.0 >= last.took.0 - last.took.0 / 4);
        self.n_stalls += u32::from(self.has_stalled);
        self.last = Some(pass);
    }

    /// Returns the estimate once further passes are not worth their time. The services are known to
    /// need `stop_time` for their stop. An estimate above `limit` fails the move.
    pub(crate) fn estimate(&self, stop_time: Millis, limit: Millis) -> Option<MoveEstimate> {
        let last = self.last?;
        // A program flushes its buffers as it stops, so the last pass has more to read than a live one.
        let last_pass = last.took.0 + last.took.0 / 2;
        let downtime = Millis(stop_time.0 + last_pass + SWITCH_TIME.0);
        let is_settled = if downtime <= limit {
            last.took <= SHORT_PASS || self.has_stalled
        } else {
            self.n_stalls >= STALLS_MAX
        };
        is_settled.then_some(MoveEstimate { size: last.size, downtime })
    }
}
