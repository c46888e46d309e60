//! The rules for work that ends: the instances of jobs, and runs beside the replicas.
//!
//! A job has no checks, no start limit and no drain. Its container starts only once the state holds
//! the container's id, so a recorded container that is missing counts as an attempt.
//!
//! Tested by `tests/testdata/41_jobs.txt` and `42_runs.txt`.

use crate::task::Assignment;
use jaco_model::InstanceId;
use std::collections::BTreeSet;

/// The clients of the attached runs on this node.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// The runs for whose start a client waits.
    waiting: BTreeSet<InstanceId>,
    /// The runs whose input was cut. The state may not list them yet.
    cut_inputs: BTreeSet<InstanceId>,
}

impl Clients {
    pub(crate) fn set_waiting(&mut self, run: InstanceId, is_waiting: bool) {
        if is_waiting {
            self.waiting.insert(run);
        } else {
            self.waiting.remove(&run);
        }
    }

    pub(crate) fn cut_input(&mut self, run: InstanceId) {
        self.cut_inputs.insert(run);
    }

    pub(crate) fn forget_input(&mut self, run: &InstanceId) {
        self.cut_inputs.remove(run);
    }

    /// Returns true for an attached run that has no client.
    pub(crate) fn is_missing_for(&self, assignment: &Assignment) -> bool {
        let is_attached = assignment.instance().run.as_ref().is_some_and(|run| run.attached);
        is_attached && !self.waiting.contains(assignment.id())
    }

    /// Returns true for a run without a terminal whose input has ended too early.
    pub(crate) fn is_input_cut(&self, assignment: &Assignment) -> bool {
        self.cut_inputs.contains(assignment.id()) && !assignment.service().container.tty
    }

    /// Returns true for a run with a terminal that has lost its client. No other can attach.
    pub(crate) fn has_hung_up(&self, assignment: &Assignment) -> bool {
        self.cut_inputs.contains(assignment.id()) && assignment.service().container.tty
    }
}

/// Returns Docker's exit code for an error of runc or crun: 127 if the program is missing, and 126
/// if it is not executable.
pub fn exit_code_of_failed_start(reason: &str) -> Option<u8> {
    let lower = reason.to_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| lower.contains(part));
    if !has(&["exec: \"", "executable"]) || has(&["chdir"]) {
        None
    } else if has(&["not found", "no such file"]) {
        Some(127)
    } else if has(&["permission denied", "is a directory", "not permitted"]) {
        Some(126)
    } else {
        None
    }
}
