//! The kinds of work, the disruptions that can meet them, and the rule for each pair.
//!
//! Operations read from [`WorkKind::rule`] what they wait for, end and name. The rules are
//! exhaustive matches, so a new kind of work or disruption does not compile until it has all of its
//! own. `docs/reference/stopping.md` prints their outcomes.

mod command_rules;
mod failure_rules;
mod session;

pub use session::{OpenSession, SessionKind};

/// Declares an enum with the list of its variants, and a title for each.
macro_rules! listed_enum {
    (
        $(#[$doc:meta])+
        pub enum $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $title:literal,)+ }
    ) => {
        $(#[$doc])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)+
        }

        impl $name {
            /// All variants, in the order of their declaration.
            pub const ALL: &[$name] = &[$($name::$variant),+];

            /// Returns the words by which messages and the manual call it.
            pub const fn title(self) -> &'static str {
                match self {
                    $($name::$variant => $title,)+
                }
            }
        }
    };
}

listed_enum! {
    /// Something that runs on a node on behalf of a deployment or of the cluster.
    pub enum WorkKind {
        /// An instance of a service that is neither a singleton nor a job.
        Replica = "replica",
        Singleton = "singleton",
        /// An instance of a job that an apply, rollback or restart has started.
        Job = "job",
        /// A run of a schedule in a container of its own.
        ScheduledRun = "scheduled run",
        /// A container of `jaco run`.
        OneOffRun = "one-off run",
        /// A run of a schedule with `in: replica`.
        ReplicaCommand = "command in a replica",
        /// An `exec`, `debug`, `cp` or `port-forward`.
        Session = "session",
        Backup = "backup",
        /// A restore, a promotion or an upgrade of data.
        Restore = "restore",
        /// A move of a data group, which is work on both of its nodes.
        Move = "move",
        /// The refreshes of a standby, which are work on its node.
        Standby = "standby",
        /// The entry on its holder, and the addresses of a node in its names.
        Entry = "entry",
        /// The polls and checks of a followed branch, which are work on the leader.
        GitFollow = "git follow",
        /// The look-ups and updates of a followed tag, which are work on the leader.
        ImageFollow = "image follow",
    }
}

listed_enum! {
    /// A command or a failure that meets work in progress.
    pub enum Disruption {
        /// Also `restart` and `scale`, which replace or remove replicas in the same way.
        Apply = "apply",
        Rollback = "rollback",
        Stop = "stop",
        Delete = "delete",
        Drain = "drain",
        ForcedDrain = "forced drain",
        NodeRemove = "node removal",
        ForcedRemove = "forced removal",
        /// Of the daemon on the node of the work.
        DaemonRestart = "daemon restart",
        /// Of the engine on the node of the work, which stops its containers.
        EngineRestart = "Docker restart",
        NodeLoss = "node loss",
        /// For work on another node than the leader.
        LeaderLoss = "leader loss",
        /// For work on a survivor.
        Rescue = "rescue",
    }
}

listed_enum! {
    /// The fate of work in a disruption.
    pub enum Outcome {
        /// It is left alone, and nothing waits for it.
        Continues = "goes on",
        /// It is left alone, and the operation waits for its end.
        Awaited = "awaited",
        /// It is stopped, and does not start again by itself.
        Ended = "ended",
        /// It is stopped, and starts again by itself, possibly on another node.
        Repeated = "repeated",
    }
}

listed_enum! {
    /// The way in which the user learns of an outcome.
    pub enum Report {
        /// The command names the work.
        Named = "the command's output",
        /// The command follows it as it does all replicas.
        Progress = "the command's progress",
        /// The state of the replica or run has the cause.
        Status = "`status`, `why` and `get jobs`",
        /// The client of the work fails with the cause.
        Client = "its client's error",
        /// The operation fails with the cause, which raises an alert.
        Alert = "its error, and an alert",
        /// The audit log has the move.
        Audit = "`cluster status` and the audit log",
        /// The state of the follow has the cause.
        FollowState = "`follow ls` and `status`",
        Nothing = "no message",
    }
}

/// One cell of the table: the effect of a disruption on a kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub outcome: Outcome,
    pub report: Report,
    /// A sentence in Markdown on what happens, with the exceptions to `outcome`.
    pub effect: &'static str,
}

impl WorkKind {
    /// Returns the effect of a disruption on the work of this kind that it meets.
    pub const fn rule(self, disruption: Disruption) -> Rule {
        match disruption {
            Disruption::Apply | Disruption::Rollback => command_rules::new_revision(self),
            Disruption::Stop => command_rules::stop(self),
            Disruption::Delete => command_rules::delete(self),
            Disruption::Drain => command_rules::drain(self),
            Disruption::ForcedDrain => command_rules::forced_drain(self),
            Disruption::NodeRemove => command_rules::node_remove(self),
            Disruption::ForcedRemove => command_rules::forced_remove(self),
            Disruption::DaemonRestart => failure_rules::daemon_restart(self),
            Disruption::EngineRestart => failure_rules::engine_restart(self),
            Disruption::NodeLoss => failure_rules::node_loss(self),
            Disruption::LeaderLoss => failure_rules::leader_loss(self),
            Disruption::Rescue => failure_rules::rescue(self),
        }
    }

    /// Returns the outcome of [`WorkKind::rule`].
    pub const fn outcome(self, disruption: Disruption) -> Outcome {
        self.rule(disruption).outcome
    }
}

impl Outcome {
    /// Returns true if the work is stopped before its own end.
    pub const fn interrupts(self) -> bool {
        match self {
            Outcome::Ended | Outcome::Repeated => true,
            Outcome::Continues | Outcome::Awaited => false,
        }
    }

    const fn rule(self, report: Report, effect: &'static str) -> Rule {
        Rule { outcome: self, report, effect }
    }
}
