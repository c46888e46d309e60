//! [`Mover`]: the next step of a move on its new node.
//!
//! | phase | and | step |
//! |---|---|---|
//! | `waiting` | | `List` |
//! | `filling` | the copies are not close | a live pass |
//! | `filling` | they are close, and the state has no estimate | `ReportClose` |
//! | `filling` | the state has an estimate | live passes with delays between them |
//! | `stopping` | | `Wait` |
//! | `finishing` | no point has arrived | a point |
//! | `finishing` | one has | `ReportFinished` |
//! | any later one | | `End` |
//!
//! It stores nothing. After a restart of the daemon, a new one continues from the state.

use crate::convergence::Convergence;
use crate::retries::Retries;
use jaco_kit_core::Mono;
use jaco_model::entity::{DataPhase, MoveEstimate, MoveWork};
use jaco_model::{Fault, Millis};
use jaco_state::State;
use jaco_wire::agent::{PassKind, PassResult};
use std::time::Duration;

/// The shortest delay between the passes of a move that waits for other work.
const DELAY_MIN: Duration = Duration::from_secs(5);
/// The time after a pass in which it counts for an estimate. The images may take longer to arrive.
const FRESH_FOR: Duration = Duration::from_secs(20);

/// The new node's memory of one move.
#[derive(Clone, Debug)]
pub struct Mover {
    operation: u64,
    stop_time: Millis,
    convergence: Convergence,
    retries: Retries,
    /// The end of the last live pass.
    passed_at: Option<Mono>,
    /// The time from there to the next one, while the move waits for other work.
    delay: Duration,
    has_point: bool,
}

/// The next action of the new node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveStep {
    /// Ask the old node for the parts, and report them as listed.
    List,
    Pass(PassKind),
    /// Wait for the images, and report the estimate if this is still the next step.
    ReportClose(MoveEstimate),
    ReportFinished,
    /// Ask again after a change of the state, or at this time.
    Wait(Option<Mono>),
    /// The move has switched or failed, and needs its agents no more.
    End,
}

impl Mover {
    pub fn new(operation: u64) -> Mover {
        Mover {
            operation,
            stop_time: Millis(0),
            convergence: Convergence::default(),
            retries: Retries::new(operation),
            passed_at: None,
            delay: DELAY_MIN,
            has_point: false,
        }
    }

    /// Returns the next step. Call it while no pass runs.
    pub fn next(&self, state: &State, now: Mono) -> MoveStep {
        let Some(operation) = state.data_operations.get(&self.operation) else {
            return MoveStep::End;
        };
        let Some(work) = operation.as_move() else { return MoveStep::End };
        match operation.phase {
            DataPhase::Waiting => MoveStep::List,
            DataPhase::Filling => self.while_filling(work, now),
            DataPhase::Stopping => MoveStep::Wait(None),
            DataPhase::Finishing if self.has_point => MoveStep::ReportFinished,
            DataPhase::Finishing => MoveStep::Pass(PassKind::Point),
            DataPhase::Switched
            | DataPhase::Succeeded
            | DataPhase::Failed
            | DataPhase::Filled
            | DataPhase::Capturing
            | DataPhase::Uploading
            | DataPhase::Verifying => MoveStep::End,
        }
    }

    fn while_filling(&self, work: &MoveWork, now: Mono) -> MoveStep {
        let live_pass = MoveStep::Pass(PassKind::Live);
        let Some(passed_at) = self.passed_at else { return live_pass };
        if work.estimate.is_some() {
            let due_at = passed_at.plus(self.delay);
            return if now < due_at { MoveStep::Wait(Some(due_at)) } else { live_pass };
        }
        if now.since(passed_at) > FRESH_FOR {
            return live_pass;
        }
        let estimate = self.convergence.estimate(self.stop_time, work.options.max_downtime);
        estimate.map_or(live_pass, MoveStep::ReportClose)
    }

    /// Records that the old node has answered. The services need at least `stop_time` to stop.
    pub fn connected(&mut self, stop_time: Millis) {
        self.stop_time = stop_time;
    }

    /// Records that data has arrived. An answer alone ends no outage, because a link may carry only
    /// small packets.
    pub fn progressed(&mut self) {
        self.retries.end_outage();
    }

    /// Records a pass that the copies have.
    pub fn passed(&mut self, pass: PassResult, now: Mono) {
        self.retries.reset();
        match pass.kind {
            PassKind::Live => {
                self.convergence.record(pass);
                self.passed_at = Some(now);
                // A longer delay would let the changes outgrow the estimate.
                self.delay = DELAY_MIN.max(pass.took.std());
            }
            PassKind::Point => self.has_point = true,
        }
    }

    /// Records a failed attempt, and returns the delay before the next one.
    ///
    /// # Errors
    /// Returns the error to report if the move is given up.
    pub fn failed(&mut self, state: &State, fault: Fault, now: Mono) -> Result<Duration, Fault> {
        // The next attempt may find the copies far behind, or gone.
        self.passed_at = None;
        self.has_point = false;
        match state.data_operations.get(&self.operation) {
            Some(operation) => self.retries.after(fault, operation.phase, now),
            None => Err(fault),
        }
    }
}
