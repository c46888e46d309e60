//! Recognises an instance that keeps exiting, also while it runs between two exits.

use jaco_model::entity::{Desired, Instance, Transition};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};

/// A loop has at least this many restarts.
const RESTARTS_MIN: u32 = 3;
/// The greatest age of its last exit, and of the one before.
const EXIT_AGES_MAX: [Millis; 2] = [Millis::secs(60), Millis::secs(300)];

pub(crate) fn is_crash_looping(instance: &Instance, now: WallMs) -> bool {
    let mut exits = exits(instance);
    // The times come from the node's clock, which may be ahead.
    let is_recent = |age: &Millis| exits.next().is_some_and(|at| now.0.abs_diff(at.0) <= age.0);
    instance.desired == Desired::Run
        && !instance.status.state.has_ended()
        && instance.status.restarts >= RESTARTS_MIN
        && EXIT_AGES_MAX.iter().all(is_recent)
}

/// Returns the recorded times at which the process exited, the latest first.
pub(crate) fn exits(instance: &Instance) -> impl Iterator<Item = WallMs> {
    exit_steps(instance).map(|step| step.ts)
}

/// Returns the error of the last recorded exit.
pub(crate) fn last_exit(instance: &Instance) -> Option<&Fault> {
    exit_steps(instance).next()?.fault.as_ref()
}

fn exit_steps(instance: &Instance) -> impl Iterator<Item = &Transition> {
    let is_exit = |step: &&Transition| {
        step.from.has_process()
            && !step.to.has_process()
            && step.fault.as_ref().is_some_and(|fault| fault.code == ErrorCode::ContainerExited)
    };
    instance.status.history.iter().rev().filter(is_exit)
}
