//! The rules for the disruptions that a user asks for.

use super::Outcome::{Awaited, Continues, Ended, Repeated};
use super::Report::{Audit, FollowState, Named, Nothing, Progress, Status};
use super::WorkKind::{
    Backup, Entry, GitFollow, ImageFollow, Job, Move, OneOffRun, Replica, ReplicaCommand, Restore,
    ScheduledRun, Session, Singleton, Standby,
};
use super::{Rule, WorkKind};

const AWAITED_RESTORE: Rule = Awaited.rule(
    Named,
    "It runs to its end. The command is refused if the restored service needs the node.",
);
const LEADERS_FOLLOW: Rule =
    Continues.rule(Nothing, "It runs on whichever node leads, even a drained one.");
const UNTOUCHED_ENTRY: Rule = Continues.rule(Nothing, "It belongs to no deployment.");
const AWAITED_ENTRY: Rule = Awaited.rule(
    Progress,
    "It moves, and stays while no other node can hold it. If the names had an address of the node, \
     the command also waits for their TTL.",
);
const FORCED_ENTRY: Rule = Repeated.rule(
    Audit,
    "It moves, or is down until another node can hold it. Nothing waits for the names.",
);

/// An apply or a rollback, for the services that it changes or removes.
pub(super) const fn new_revision(kind: WorkKind) -> Rule {
    match kind {
        Replica => Repeated.rule(Progress, "A rollout replaces it, unless its service is removed."),
        Singleton => Repeated.rule(Progress, "It stops before its successor starts."),
        Job => Continues.rule(Named, "It runs to its end, and the changed job starts after it."),
        ScheduledRun | OneOffRun => {
            Continues.rule(Named, "It runs to its end with the revision that it began with.")
        }
        ReplicaCommand => Ended.rule(Named, "It ends with its replica, and the run fails."),
        Session => Ended
            .rule(Named, "It ends with its replica. A `port-forward` switches to another replica."),
        Backup => Continues.rule(
            Named,
            "It fails if its data, its target or the container of its dump or `tar` is removed.",
        ),
        Restore => Continues.rule(Named, "It fails only if the volumes of its services change."),
        Move => Continues.rule(
            Named,
            "It fails if the volumes or images of its services change, or if they no longer fit \
             on the new node.",
        ),
        Standby => Continues.rule(
            Status,
            "It is filled anew if the volumes of its services change. A new server is out of sync \
             until its files are copied.",
        ),
        Entry => UNTOUCHED_ENTRY,
        GitFollow => Ended.rule(
            FollowState,
            "It is held until the branch has what runs, or until `jaco follow resume`. A restart \
             or a scale holds nothing.",
        ),
        ImageFollow => Continues.rule(
            FollowState,
            "It skips an image that was rolled back. It waits for the rollout, and while a git \
             follow is held.",
        ),
    }
}

pub(super) const fn stop(kind: WorkKind) -> Rule {
    match kind {
        Replica | Singleton => {
            Ended.rule(Progress, "Its container is removed, and its data stays.")
        }
        Job => Ended.rule(Named, "The run fails, and `jaco start` runs the job again."),
        ScheduledRun => {
            Ended.rule(Named, "The run is canceled, and no other begins until `jaco start`.")
        }
        OneOffRun => Continues.rule(Named, "It runs to its end, or until `jaco job cancel`."),
        ReplicaCommand => {
            Ended.rule(Named, "It ends with its replica, and no other begins until `jaco start`.")
        }
        Session => Ended.rule(Named, "It ends with its replica."),
        Backup => {
            Continues.rule(Named, "It goes on, but a dump or `tar` fails when its container stops.")
        }
        Restore | Move => {
            Continues.rule(Named, "It goes on, and the services stay stopped after it.")
        }
        Standby => Continues.rule(Nothing, "It stays, and does not take over by itself."),
        Entry => UNTOUCHED_ENTRY,
        GitFollow | ImageFollow => {
            Continues.rule(Nothing, "It makes revisions, and the services stay stopped.")
        }
    }
}

pub(super) const fn delete(kind: WorkKind) -> Rule {
    match kind {
        Replica | Singleton => Ended.rule(Progress, "Its container is removed."),
        Job | ScheduledRun | OneOffRun => Ended.rule(Named, "The run is canceled."),
        ReplicaCommand | Session => Ended.rule(Named, "It ends with its replica."),
        Backup => Ended.rule(Named, "It ends without an alert. Earlier backups stay."),
        Restore => Ended.rule(Named, "It fails, unless it has switched to the new data."),
        Move => Ended.rule(Named, "It fails, unless it has switched to the new node."),
        Standby => Ended
            .rule(Status, "It is removed. If the node of the data is down, it is retired instead."),
        Entry => UNTOUCHED_ENTRY,
        GitFollow | ImageFollow => Ended.rule(Nothing, "It is removed with the deployment."),
    }
}

pub(super) const fn drain(kind: WorkKind) -> Rule {
    match kind {
        Replica => {
            Repeated.rule(Progress, "It moves. The command is refused if its data is on the node.")
        }
        Singleton => Repeated.rule(Progress, "It stops, and then starts on another node."),
        Job | ScheduledRun | OneOffRun => Awaited.rule(Named, "It runs to its end."),
        Restore => AWAITED_RESTORE,
        Move => Awaited.rule(
            Named,
            "It runs to its end, and the drain ends if the move fails. The command is refused \
             for the new node.",
        ),
        ReplicaCommand => Awaited.rule(Named, "It runs to its end, and then its replica moves."),
        Session => Ended
            .rule(Named, "It ends with its replica. A `port-forward` switches to another replica."),
        Backup => {
            Awaited.rule(Named, "It runs to its end. Later backups still start at their times.")
        }
        Standby => Continues.rule(
            Nothing,
            "It stays on the node and is still refreshed, but leaves sync. With `--with-data` it \
             goes to another node, if one fits.",
        ),
        Entry => AWAITED_ENTRY,
        GitFollow | ImageFollow => LEADERS_FOLLOW,
    }
}

pub(super) const fn forced_drain(kind: WorkKind) -> Rule {
    match kind {
        Replica | Singleton => {
            Repeated.rule(Progress, "It moves, or stops and waits if its data is on the node.")
        }
        Job => Ended.rule(Named, "The run is canceled. Only an apply or a restart repeats it."),
        ScheduledRun | OneOffRun => Ended.rule(Named, "The run is canceled."),
        ReplicaCommand | Session => Ended.rule(Named, "It ends with its replica."),
        Backup => Awaited
            .rule(Named, "It runs to its end, but a dump or `tar` fails when its container stops."),
        Restore => Awaited.rule(Named, "It runs to its end."),
        Move => Awaited.rule(Named, "It runs to its end, but fails if its new node is drained."),
        Standby => Continues.rule(
            Nothing,
            "It stays on the node and is still refreshed, but leaves sync. With `--with-data` it \
             goes to another node, if one fits.",
        ),
        Entry => FORCED_ENTRY,
        GitFollow | ImageFollow => LEADERS_FOLLOW,
    }
}

pub(super) const fn node_remove(kind: WorkKind) -> Rule {
    match kind {
        Replica => {
            Repeated.rule(Progress, "It moves. The command is refused if its data is on the node.")
        }
        Singleton => Repeated.rule(Progress, "It stops, and then starts on another node."),
        Job | ScheduledRun | OneOffRun | Backup => Awaited.rule(Named, "It runs to its end."),
        Restore => AWAITED_RESTORE,
        Move => {
            Awaited.rule(Named, "The command is refused for as long as the move needs the node.")
        }
        ReplicaCommand => Awaited.rule(Named, "It runs to its end, and then its replica moves."),
        Session => Ended
            .rule(Named, "It ends with its replica. A `port-forward` switches to another replica."),
        Standby => Repeated.rule(Status, "A new one is filled on another node."),
        Entry => AWAITED_ENTRY,
        GitFollow | ImageFollow => LEADERS_FOLLOW,
    }
}

pub(super) const fn forced_remove(kind: WorkKind) -> Rule {
    match kind {
        Replica | Singleton => {
            Repeated.rule(Progress, "It starts on another node, or waits if its data was there.")
        }
        Job => Ended.rule(Named, "Its result is `unknown`. An apply or a restart repeats it."),
        ScheduledRun | OneOffRun | ReplicaCommand => Ended.rule(Named, "Its result is `unknown`."),
        Session => Ended.rule(Named, "Its connection is cut."),
        Backup | Restore => Ended.rule(Named, "It fails."),
        Move => Ended.rule(Named, "It fails, unless it has already left the node."),
        Standby => Repeated.rule(Status, "A new one is filled on another node."),
        Entry => FORCED_ENTRY,
        GitFollow | ImageFollow => LEADERS_FOLLOW,
    }
}
