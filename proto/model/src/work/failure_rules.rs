//! The rules for restarts and failures, and for the rescue of a cluster.

use super::Outcome::{Awaited, Continues, Ended, Repeated};
use super::Report::{Alert, Audit, Client, FollowState, Nothing, Status};
use super::WorkKind::{
    Backup, Entry, GitFollow, ImageFollow, Job, Move, OneOffRun, Replica, ReplicaCommand, Restore,
    ScheduledRun, Session, Singleton, Standby,
};
use super::{Rule, WorkKind};

const FAILED_BACKUP: Rule = Repeated.rule(Alert, "It fails, and is tried again after 5 minutes.");
const FAILED_RESTORE: Rule =
    Ended.rule(Alert, "It fails and changes nothing, unless it has switched to the new data.");
const RESUMED_FOLLOW: Rule =
    Continues.rule(Nothing, "The next leader goes on with it, and applies nothing twice.");
const RESUMED_STANDBY: Rule = Continues
    .rule(Nothing, "It keeps its data, its refreshes resume, and it returns to sync by itself.");
const RESUMED_MOVE: Rule = Continues.rule(
    Nothing,
    "It resumes where it was. If its services have stopped, it fails at `--max-downtime`.",
);

pub(super) const fn daemon_restart(kind: WorkKind) -> Rule {
    match kind {
        Replica | Job | ScheduledRun => {
            Continues.rule(Nothing, "The new daemon adopts its container.")
        }
        Singleton => Continues.rule(Nothing, "It stops only if its lease expires, after 15 s."),
        OneOffRun => Continues.rule(
            Client,
            "It goes on without its input. A run with a terminal gets SIGHUP and is stopped.",
        ),
        ReplicaCommand => {
            Continues.rule(Nothing, "The new daemon reports its end, and no output is lost.")
        }
        Session => Ended.rule(Client, "Its connection is cut."),
        Backup => FAILED_BACKUP,
        Restore => FAILED_RESTORE,
        Move => RESUMED_MOVE,
        Standby => RESUMED_STANDBY,
        Entry => Continues.rule(Nothing, "It stays, unless the node is declared down meanwhile."),
        GitFollow | ImageFollow => RESUMED_FOLLOW,
    }
}

pub(super) const fn engine_restart(kind: WorkKind) -> Rule {
    match kind {
        Replica | Singleton => Repeated.rule(Status, "Its container is started again."),
        Job | ScheduledRun => Ended
            .rule(Status, "The attempt fails. The job is repeated only if it has an attempt left."),
        OneOffRun => Ended.rule(Client, "The run fails."),
        ReplicaCommand => Ended.rule(Status, "It ends with its replica's container."),
        Session => Ended.rule(Client, "It ends with its replica's container."),
        Backup => FAILED_BACKUP,
        Restore => FAILED_RESTORE,
        Move => RESUMED_MOVE,
        Standby => RESUMED_STANDBY,
        Entry => Continues.rule(Nothing, "It needs no container."),
        GitFollow | ImageFollow => Continues
            .rule(FollowState, "It needs the leader's Docker, and retries until that is back."),
    }
}

pub(super) const fn node_loss(kind: WorkKind) -> Rule {
    match kind {
        Replica => Repeated.rule(Status, "It starts on another node, or waits for its data."),
        Singleton => Repeated.rule(Status, "It starts elsewhere once its lease has expired."),
        Job | ScheduledRun | OneOffRun | ReplicaCommand => Awaited
            .rule(Status, "It is `unknown` until the node reports or you run `jaco job cancel`."),
        Session => Ended.rule(Client, "Its connection is cut."),
        Backup => FAILED_BACKUP,
        Restore => FAILED_RESTORE,
        Move => Ended.rule(
            Status,
            "It fails after 10 minutes, or at once if its services have stopped. The data stays \
             on the old node.",
        ),
        Standby => Repeated.rule(
            Status,
            "It leaves sync, and a new one is filled on another node after 15 minutes.",
        ),
        Entry => Repeated.rule(Audit, "It moves to another node. Connections to it are cut."),
        GitFollow | ImageFollow => RESUMED_FOLLOW,
    }
}

pub(super) const fn leader_loss(kind: WorkKind) -> Rule {
    match kind {
        Replica | Session => Continues.rule(Nothing, "It needs no leader."),
        Singleton => {
            Continues.rule(Nothing, "It stops only if no leader renews its lease in time.")
        }
        Job | ScheduledRun | OneOffRun | ReplicaCommand | Backup | Restore => {
            Continues.rule(Nothing, "Its node reports to the next leader.")
        }
        Move => Continues.rule(
            Nothing,
            "Its node reports to the next leader. Services that have stopped wait for that leader.",
        ),
        Standby => Continues.rule(Nothing, "Its refreshes need no leader, and it stays in sync."),
        Entry => Continues.rule(Nothing, "It stays, and cannot move until there is a leader."),
        GitFollow | ImageFollow => RESUMED_FOLLOW,
    }
}

pub(super) const fn rescue(kind: WorkKind) -> Rule {
    match kind {
        Replica | Job | ScheduledRun | OneOffRun | ReplicaCommand => {
            Continues.rule(Nothing, "It goes on, and is not started a second time.")
        }
        Singleton => Repeated.rule(Status, "It starts again if its lease has expired."),
        Session => Ended.rule(Client, "Its connection is cut, because the daemon restarts."),
        Backup => {
            Ended.rule(Alert, "It fails. Later backups need a `--take-over` of their target.")
        }
        Restore => FAILED_RESTORE,
        Move => Ended.rule(Status, "It fails, unless it has switched to the new node."),
        Standby => Continues
            .rule(Status, "It stays. Only `jaco promote` answers a loss from before the rescue."),
        Entry => Continues.rule(Nothing, "It stays, and its settings are kept."),
        GitFollow | ImageFollow => {
            Continues.rule(Nothing, "It goes on. Only a restore of the cluster pauses it.")
        }
    }
}
