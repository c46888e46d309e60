//! The details about the reasons why a replica or run waits or has ended.

use crate::{ErrorCode, Fault};

/// The only mark of a run that a stop has canceled in the stored data of 0.7.0 and before.
const CANCELED_BY_STOP: &str = "its service was stopped";

texts! {
    /// The service that is awaited.
    "depends_on": with_dependency, dependency;
    /// The state in which the awaited service is.
    "state": with_dependency_state, dependency_state;
    /// The condition of a declared dependency, or of a node.
    "condition": with_condition, condition;
    /// The stopped service at the end of a chain of dependencies.
    "stopped": with_stopped_service, stopped_service;
    /// The container, run or other user of the thing that is in use.
    "by": with_user, user;
}

marks! {
    /// The scheduler is paused.
    "reason" = "paused": during_pause, is_during_pause;
    /// The next run of the schedule has ended this one.
    "reason" = "replaced": replaced_by_next_run, is_replaced_by_next_run;
}

impl Fault {
    /// Builds the cause of a run that `jaco stop` cancels.
    pub fn canceled_by_stop() -> Fault {
        Fault::new(ErrorCode::RunCanceled, CANCELED_BY_STOP).with("reason", "stopped")
    }

    pub fn is_canceled_by_stop(&self) -> bool {
        self.reason() == Some("stopped") || self.message == CANCELED_BY_STOP
    }

    /// Returns true if a replica waits for its lost node only until a grace period or a lease ends.
    pub fn is_timed_wait(&self) -> bool {
        matches!(self.detail("held_by"), Some("grace" | "storm" | "lease"))
    }

    /// Adds the reason why a replica does not fit on a node.
    #[must_use]
    pub fn with_node_reason(self, node: &str, reason: &str) -> Fault {
        self.with(node, reason)
    }

    /// Returns the names of the nodes with their reasons, given the fault of a failed placement.
    pub fn node_reasons(&self) -> impl Iterator<Item = (&String, &String)> {
        let is_node = |key: &str| !matches!(key, "hint" | "host" | "missing" | "others" | "reason");
        self.details.iter().filter(move |(key, _)| is_node(key))
    }

    /// Returns true if a placement has rejected a node with this reason code.
    pub fn has_rejection(&self, code: &str) -> bool {
        self.rejections().any(|(found, _)| found == code)
    }

    /// Returns true if a placement has rejected a node for a constraint on its hostname.
    pub fn has_hostname_rejection(&self) -> bool {
        // This is the syntax of a constraint in a compose file.
        self.rejections().any(|(code, rest)| code == "constraint" && rest.contains("node.hostname"))
    }

    /// Splits the reasons: `code[: detail]` for a named node, and `code: count` for the others.
    fn rejections(&self) -> impl Iterator<Item = (&str, &str)> {
        let named = self.node_reasons().map(|(_, reason)| reason.as_str());
        let others = self.detail("others").into_iter().flat_map(|groups| groups.split(", "));
        named.chain(others).map(|reason| reason.split_once(": ").unwrap_or((reason, "")))
    }
}
