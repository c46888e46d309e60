//! The work that a request ends, waits for or leaves going.

use jaco_model::open_enum;
use jaco_model::work;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A replica, run, session, backup, restore or move, and the effect of a request on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkView {
    pub kind: WorkKind,
    /// The run, replica or data group. For a session, the replica that it is in.
    pub name: String,
    /// The kind and the name in words, such as `backup of shop/db`.
    pub description: String,
    pub deployment: String,
    pub service: String,
    /// Omitted for a run that waits for a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    pub outcome: WorkOutcome,
    /// Its node does not report, so it may run on whatever the outcome.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// The command that ends it, if the request does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cancel: Option<String>,
    /// For a replica that is left on a node which is drained or removed, why it does not move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// If only a user can remove the `obstacle`, what they must do. A wait for the node is in vain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
}

open_enum! {
    /// A kind of work.
    pub enum WorkKind {
        Replica = "replica",
        Singleton = "singleton",
        Job = "job",
        ScheduledRun = "scheduled_run",
        OneOffRun = "one_off_run",
        ReplicaCommand = "replica_command",
        Session = "session",
        Backup = "backup",
        /// Also a promotion.
        Restore = "restore",
        Move = "move",
        Standby = "standby",
        /// It has neither a deployment nor a service.
        Entry = "entry",
        GitFollow = "git_follow",
        ImageFollow = "image_follow",
    }
}

impl From<work::WorkKind> for WorkKind {
    fn from(kind: work::WorkKind) -> WorkKind {
        match kind {
            work::WorkKind::Replica => WorkKind::Replica,
            work::WorkKind::Singleton => WorkKind::Singleton,
            work::WorkKind::Job => WorkKind::Job,
            work::WorkKind::ScheduledRun => WorkKind::ScheduledRun,
            work::WorkKind::OneOffRun => WorkKind::OneOffRun,
            work::WorkKind::ReplicaCommand => WorkKind::ReplicaCommand,
            work::WorkKind::Session => WorkKind::Session,
            work::WorkKind::Backup => WorkKind::Backup,
            work::WorkKind::Restore => WorkKind::Restore,
            work::WorkKind::Move => WorkKind::Move,
            work::WorkKind::Standby => WorkKind::Standby,
            work::WorkKind::Entry => WorkKind::Entry,
            work::WorkKind::GitFollow => WorkKind::GitFollow,
            work::WorkKind::ImageFollow => WorkKind::ImageFollow,
        }
    }
}

open_enum! {
    /// The effect of a request on a piece of work.
    pub enum WorkOutcome {
        Continues = "continues",
        /// It goes on, and the operation waits for its end.
        Awaited = "awaited",
        Ended = "ended",
        /// It is stopped, and starts again by itself.
        Repeated = "repeated",
    }
}

impl From<work::Outcome> for WorkOutcome {
    fn from(outcome: work::Outcome) -> WorkOutcome {
        match outcome {
            work::Outcome::Continues => WorkOutcome::Continues,
            work::Outcome::Awaited => WorkOutcome::Awaited,
            work::Outcome::Ended => WorkOutcome::Ended,
            work::Outcome::Repeated => WorkOutcome::Repeated,
        }
    }
}
