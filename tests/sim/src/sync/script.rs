//! The lines of which the script of a story consists.

use super::Trouble;
use super::postgres::Start;
use crate::queue::Micros;
use jaco_model::spec::Failover;
use jaco_volumes_core::SyncPlan;

/// A host, by its part at the beginning of the story.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Actor {
    Primary,
    Standby,
    /// Another one, which is still on if there is such a one.
    Bystander,
}

/// One line of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line {
    /// Assigns the parts.
    Cast,
    Wait(Micros),
    /// Waits for a fact. In a quiet seed it must come within this many seconds.
    Await(Fact, u64),
    /// Waits for the switch after a loss, whose time depends on the present age of the standby's files.
    AwaitTakeoverOfUploads,
    /// In a quiet seed these facts must hold until the next such line.
    Keep(&'static [Fact]),
    Strike(Actor, Blow),
    /// Ends all that has struck a host.
    Recover(Actor),
    /// Tells a daemon of its end.
    Plan(Actor, SyncPlan),
    Ask(Wish),
    /// Loses the majority, and lets the standby's node rescue the cluster.
    Rescue,
}

/// A fault of one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blow {
    PowerCut,
    Partition,
    /// Only the link between the primary and its standby fails.
    CutLink,
    Stall,
    /// The daemon is killed, and stays away.
    DaemonEnd,
    /// The daemon is killed, and systemd starts the next one.
    DaemonCrash,
    /// The daemon hands over its leadership, and announces its end.
    Announcement,
    /// The same for the end of its host.
    Shutdown,
    EngineHang,
    /// The engine and its containers end.
    EngineEnd,
    ServerEnd,
    /// `docker run` starts a server on the primary's volume, and stops it.
    ForeignStart(Start),
    DamagedWal,
    /// The database loses all that it has written and synced since the parts were assigned.
    LostWrites,
    Trouble(Trouble),
}

/// A command of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wish {
    Promote,
    Update,
    Apply(Failover),
    MoveTo(Actor),
    Restore,
}

/// A statement about the database, as compared with the beginning of the story.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fact {
    InSync,
    Recorded,
    /// The state has no record, and commits do not wait.
    Released,
    LastPoint,
    Promoting,
    /// No promotion is under way, or planned.
    NoTakeover,
    Switched,
    SamePrimary,
    /// The same run of the server goes on, so no connection was cut.
    SameServer,
    /// The host of the first primary has no server.
    ServerEnded,
    /// No commit has waited for more seconds than this.
    WaitsAtMost(u64),
    /// No commit has waited for more than 5 s, or 10 s if the standby's node was the leader.
    ShortWaits,
    StandbyDiverged,
    OldPrimaryDiverged,
    /// The first primary is the standby, or has passed its check.
    OldPrimaryClean,
    OldPrimaryReused,
}
