//! The details about the fate of a request, and the answers that it lacks.

use crate::Fault;

texts! {
    /// The server that could not be reached or trusted.
    "server": with_server, server;
    /// The failure of each server of a context, one on each line.
    "servers": with_server_failures, server_failures;
    /// The value of the header `Retry-After`.
    "retry_after": with_retry_after_seconds, retry_after_seconds;
    /// The name of the consent that overcomes a refusal.
    "confirm": with_confirmation, confirmation;
    /// The token of the data that a question about `rollback --restore-data` lists.
    "data_choice": with_data_choice, data_choice;
    /// The effect on visitors of the stop that a question asks for, as one sentence on each line.
    "visitors": with_visitors, visitors;
    /// The items that a deployment would add to its reach, separated by `, `.
    "additions": with_additions, additions;
    /// The changes that need the privileged right, as the message shows them, with `; ` between them.
    "privileged_changes": with_privileged_changes, privileged_changes;
    /// The digests of the items that an approval of this refusal covers, separated by spaces.
    "approves": with_approvable_items, approvable_items;
    /// The known word that is closest to a misspelt one.
    "suggestion": with_suggestion, suggestion;
    /// The commands that a node gives up if it rejoins, one on each line.
    "commands": with_lost_commands, lost_commands;
}

marks! {
    /// The hint has the command line with the suggestion in it.
    "suggested_in" = "hint": suggested_in_hint, is_suggested_in_hint;
    /// The request may have taken effect.
    "outcome" = "unknown": with_unknown_outcome, has_unknown_outcome;
    /// The command of a session has not started.
    "outcome" = "not_started": before_start, is_before_start;
    /// The server lacks the endpoint.
    "kind" = "call": about_endpoint, is_about_endpoint;
    /// A backup is missing, or in the way.
    "kind" = "backup": about_backup, is_about_backup;
    /// The request needs the end of a backup that runs or is due, and may return after `retry_after`.
    "reason" = "backup_due": until_next_backup, lasts_until_next_backup;
    /// A deletion is in the way.
    "operation" = "delete": during_deletion, is_during_deletion;
    /// The client cannot decode the response.
    "reason" = "undecodable": with_undecodable_response, has_undecodable_response;
    /// A token for one deployment has asked for something outside it.
    "reason" = "reach": beyond_reach, is_beyond_reach;
    /// A route would lose an access rule.
    "reason" = "guard_lost": with_lost_guard, has_lost_guard;
    /// A warning only informs: nothing is wrong with the request.
    "severity" = "notice": marked_as_notice, is_notice;
    /// Two deployments would write to the same data.
    "confirm" = "share_data": asking_to_share_data, asks_to_share_data;
    /// A service would stop for a switch to other data.
    "confirm" = "accept_switch": asking_to_accept_switch, asks_to_accept_switch;
}

impl Fault {
    /// Drops the digests, which say nothing to a person.
    pub fn remove_approvable_items(&mut self) {
        self.details.remove("approves");
    }

    /// Returns the detail `reason`, to be shown, counted or compared with an earlier one. Each value
    /// that has a meaning for code has its own accessor.
    pub fn reason(&self) -> Option<&str> {
        self.detail("reason")
    }

    /// Says whether the previous daemon runs again after a failed installation.
    #[must_use]
    pub fn with_rolled_back(self, is_rolled_back: bool) -> Fault {
        self.with("rolled_back", is_rolled_back)
    }

    pub fn is_rolled_back(&self) -> bool {
        self.detail("rolled_back") == Some("true")
    }

    /// Overrides the status with which the command line exits.
    #[must_use]
    pub fn with_exit_status(self, status: impl std::fmt::Display) -> Fault {
        self.with("exit_status", status)
    }

    pub fn exit_status(&self) -> Option<u8> {
        self.detail("exit_status")?.parse().ok()
    }

    /// Removes the exit status, which is not printed, and returns it.
    pub fn take_exit_status(&mut self) -> Option<u8> {
        self.details.remove("exit_status")?.parse().ok()
    }
}
