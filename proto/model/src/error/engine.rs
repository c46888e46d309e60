//! The details about the engine and the programs that it runs.

use crate::{Fault, WallMs};

/// The details that have the text of the engine or a program.
const FOREIGN: [&str; 2] = ["output", "reason"];

texts! {
    /// The operation of the engine that has failed.
    "op": with_engine_operation, engine_operation;
    /// The kind of the hook that has failed.
    "hook": with_hook, hook;
    /// The output of a check, hook or dump. That of a backup may contain a secret, so it is never
    /// in the message, which logs, events and alerts repeat.
    "output": with_output, output;
    /// The ports of routes on which a container accepts no connections.
    "route_ports": with_route_ports, route_ports;
}

marks! {
    /// The exit was caused from outside, so its code proves nothing.
    "interrupted" = "true": interrupted, is_interrupted;
    /// A read of a log has waited for the engine in vain.
    "reason" = "stalled": with_stalled_log, has_stalled_log;
    /// A log has further lines, which cannot be read.
    "reason" = "ends_early": with_early_end, has_early_end;
    /// A read ends before the kept lines of a removed container.
    "reason" = "not_kept": before_kept_log, is_before_kept_log;
}

impl Fault {
    /// Marks a check that fails because the container is paused.
    #[must_use]
    pub fn with_paused_container(self) -> Fault {
        self.with("container_paused", true)
    }

    pub fn has_paused_container(&self) -> bool {
        // A report that 0.7.0 or an earlier release has stored says so only in the output.
        self.detail("container_paused") == Some("true")
            || self.output() == Some("the container is paused")
    }

    /// Adds the number of restarts after which the node has given up.
    #[must_use]
    pub fn with_max_attempts(self, value: u32) -> Fault {
        self.with("max_attempts", value)
    }

    pub fn max_attempts(&self) -> Option<u32> {
        self.detail("max_attempts")?.parse().ok()
    }

    #[must_use]
    pub fn with_next_attempt(self, time: WallMs) -> Fault {
        self.with("next_attempt_at", time)
    }

    pub fn remove_next_attempt(&mut self) {
        self.details.remove("next_attempt_at");
    }

    pub fn remove_output(&mut self) {
        self.details.remove("output");
    }

    /// Returns true if the fault may quote the engine or a program.
    pub fn has_foreign_text(&self) -> bool {
        self.engine_operation().or(self.hook()).or(self.output()).is_some()
    }

    /// Returns the text of the engine or a program that the message repeats.
    pub fn foreign_text(&self) -> Option<&str> {
        FOREIGN.iter().find_map(|key| self.detail(key))
    }

    /// Returns each detail that may have the text of the engine or a program.
    pub fn foreign_texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.details
            .iter_mut()
            .filter(|(key, _)| FOREIGN.contains(&key.as_str()))
            .map(|(_, text)| text)
    }
}
