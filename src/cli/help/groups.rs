//! The commands in groups by task. A test requires each command to be in exactly one group.

/// The commands for one task.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) title: &'static str,
    /// The commands that `jaco --help` shows with their summaries.
    pub(super) common: &'static [&'static str],
    /// The commands that it only names.
    pub(super) others: &'static [&'static str],
}

impl Group {
    pub(crate) fn commands(&self) -> Vec<&'static str> {
        [self.common, self.others].concat()
    }
}

pub(crate) const GROUPS: [Group; 6] = [
    Group {
        title: "Deploy and change",
        common: &["apply", "plan", "follow", "rollback", "scale", "restart", "down"],
        others: &["stop", "start", "delete", "rm", "history", "diff", "validate", "config", "wait"],
    },
    Group {
        title: "Watch and diagnose",
        common: &["status", "ps", "logs", "why", "ui"],
        others: &["stats", "events", "inspect", "get", "audit"],
    },
    Group {
        title: "Run commands and jobs",
        common: &["exec", "run", "cron"],
        others: &["job", "cp", "port-forward", "debug"],
    },
    Group {
        title: "Manage data and images",
        common: &["volume", "secret", "image"],
        others: &["move", "promote", "registry", "network"],
    },
    Group {
        title: "Manage the cluster and who uses it",
        common: &["cluster", "node", "doctor", "context", "token"],
        others: &["backup", "restore", "notify", "whoami", "ca"],
    },
    Group {
        title: "Set up this machine",
        common: &["install", "completion"],
        others: &["up", "self-upgrade", "uninstall", "version", "daemon", "dial-stdio"],
    },
];
