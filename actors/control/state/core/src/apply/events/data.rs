//! The events of backups, restores, moves and standbys of volumes.

use super::{caused_by, event, record};
use crate::apply::Tx;
use crate::rules::data::data_operation::kind_of;
use crate::{State, host_of};
use jaco_model::Fault;
use jaco_model::catalog::enumerate;
use jaco_model::entity::{
    ClusterEvent, DataOperation, DataPhase, DataUpgrade, DataWork, EventType, ForgottenBackup,
    GroupKey, OutOfSync, PromoteWork, PromotionCause, PromotionKind, StandbyPhase, StandbyPlace,
    VolumeCopy,
};

/// Records the end of an operation, and the start of all but a backup.
pub(in crate::apply) fn data_operation(tx: &mut Tx<'_>, new: &DataOperation) {
    if tx.state.data_operations.get(&new.id).is_some_and(|old| old.phase == new.phase) {
        return;
    }
    let group = &new.group;
    let target = &new.target;
    let kind = kind_of(new);
    let host = host_of(tx.state, &new.node);
    let (to, message) = match (new.phase, &new.work) {
        (DataPhase::Succeeded, DataWork::Backup(_)) => {
            ("backed_up", format!("{group} backed up to {target}"))
        }
        (DataPhase::Waiting, DataWork::Restore(restore)) => (
            "restoring",
            format!("restoring {group} from {target}, as of {}", restore.data_as_of()),
        ),
        (DataPhase::Succeeded, DataWork::Restore(restore)) => {
            ("restored", format!("{group} restored as of {}", restore.data_as_of()))
        }
        (DataPhase::Waiting, DataWork::Promote(work)) if work.kind == PromotionKind::Standby => {
            let manner = if work.cause == PromotionCause::Auto { " automatically" } else { "" };
            ("promoting", format!("promoting the standby of {group} on {host}{manner}"))
        }
        (DataPhase::Succeeded, DataWork::Promote(work)) if work.sync_record.is_some() => {
            let files = format!("any other files are as of {}", work.data_as_of);
            (
                "promoted",
                format!("standby of {group} on {host} promoted with every commit; {files}"),
            )
        }
        (DataPhase::Succeeded, DataWork::Promote(work)) if work.kind == PromotionKind::Standby => (
            "promoted",
            format!("standby of {group} on {host} promoted, as of {}", work.data_as_of),
        ),
        (DataPhase::Waiting, DataWork::Promote(work)) => {
            let time = time_of_copies(tx.state, work);
            ("promoting", format!("promoting copy {} of {group}, as of {time}", work.number))
        }
        (DataPhase::Succeeded, DataWork::Promote(PromoteWork { number, .. })) => {
            ("promoted", format!("copy {number} of {group} promoted"))
        }
        (DataPhase::Waiting, DataWork::Move(work)) => {
            ("moving", format!("moving {group} from {} to {host}", host_of(tx.state, &work.source)))
        }
        (DataPhase::Succeeded, DataWork::Move(work)) => {
            ("moved", format!("{group} moved from {} to {host}", host_of(tx.state, &work.source)))
        }
        (DataPhase::Waiting, DataWork::Upgrade(work)) => {
            let DataUpgrade { from, to, .. } = &work.upgrade;
            ("upgrading", format!("upgrading {} from PostgreSQL {from} to {to}", new.subject()))
        }
        (DataPhase::Succeeded, DataWork::Upgrade(work)) => {
            ("upgraded", format!("{} upgraded to PostgreSQL {}", new.subject(), work.upgrade.to))
        }
        (DataPhase::Failed, work) => (failed_state(work), format!("{kind} of {group} failed")),
        _ => return,
    };
    let host = Some(host.as_str().into());
    let event = ClusterEvent { host, ..of_group(tx, group, to, message) };
    record(tx, caused_by(event, new.fault.as_ref()));
}

fn failed_state(work: &DataWork) -> &'static str {
    match work {
        DataWork::Restore(_) => "restore_failed",
        DataWork::Promote(_) => "promotion_failed",
        DataWork::Move(_) => "move_failed",
        DataWork::Upgrade(_) => "upgrade_failed",
        DataWork::Backup(_) => "backup_failed",
    }
}

/// Records the backups that were forgotten after a new one, if any.
pub(in crate::apply) fn backups_forgotten(
    tx: &mut Tx<'_>,
    DataOperation { group, target, .. }: &DataOperation,
    forgotten: &[ForgottenBackup],
) {
    if forgotten.is_empty() {
        return;
    }
    let names = enumerate(forgotten.iter().map(|backup| (backup.id.as_str(), backup.time)));
    let message = format!("backups of {group} forgotten in {target}: {names}");
    let event = of_group(tx, group, "backups_forgotten", message);
    record(tx, event);
}

/// Records a due backup that could not start.
pub(in crate::apply) fn backup_not_started(tx: &mut Tx<'_>, group: &GroupKey, cause: &Fault) {
    let event = of_group(tx, group, "backup_failed", format!("backup of {group} failed"));
    record(tx, caused_by(event, Some(cause)));
}

/// Records that a retired copy does not expire after all.
pub(in crate::apply) fn copy_kept(tx: &mut Tx<'_>, copy: &VolumeCopy) {
    let host = host_of(tx.state, &copy.key.node);
    let message =
        format!("{} on {host} stays, because it was written after its retirement", copy.location());
    let event = of_group(tx, &copy.group, "copy_kept", message);
    record(tx, ClusterEvent { host: Some(host.as_str().into()), ..event });
}

/// Records that a copy may have writes which its primary lacks.
pub(in crate::apply) fn copy_diverged(tx: &mut Tx<'_>, copy: &VolumeCopy) {
    let host = host_of(tx.state, &copy.key.node);
    let message = format!("{} on {host} has diverged, and is kept", copy.key.name);
    let event = of_group(tx, &copy.group, "diverged", message);
    record(tx, ClusterEvent { host: Some(host.as_str().into()), ..event });
}

/// Records the new phase of a standby.
pub(in crate::apply) fn standby_entered(tx: &mut Tx<'_>, group: &GroupKey, place: &StandbyPlace) {
    let (to, news) = match place.phase {
        StandbyPhase::Waiting => return,
        StandbyPhase::Filling => ("standby_filling", "is being filled"),
        StandbyPhase::Current => ("standby_current", "is current"),
        StandbyPhase::Stale => ("standby_stale", "is stale"),
    };
    record_standby(tx, group, place, to, news);
}

/// Records that a group has lost its standby.
pub(in crate::apply) fn standby_given_up(
    tx: &mut Tx<'_>,
    group: &GroupKey,
    place: &StandbyPlace,
    reason: &str,
) {
    record_standby(tx, group, place, "standby_ended", &format!("has ended: {reason}"));
}

/// Records that the copy with this number has a standby's data from before an unclean boot.
pub(in crate::apply) fn standby_cloned(
    tx: &mut Tx<'_>,
    group: &GroupKey,
    place: &StandbyPlace,
    number: u32,
) {
    let source = host_of(tx.state, &place.source);
    let news = format!("is kept as copy {number}, because {source} was not shut down cleanly");
    record_standby(tx, group, place, "standby_cloned", &news);
}

/// Records that a standby is refreshed after an unclean boot, although it has no clone.
pub(in crate::apply) fn standby_not_cloned(
    tx: &mut Tx<'_>,
    group: &GroupKey,
    place: &StandbyPlace,
    cause: &Fault,
) {
    let host = host_of(tx.state, &place.node);
    let message =
        format!("the standby of {group} on {host} is refreshed without a copy being kept");
    let event = of_group(tx, group, "standby_not_cloned", message);
    record(tx, caused_by(ClusterEvent { host: Some(host.as_str().into()), ..event }, Some(cause)));
}

pub(in crate::apply) fn sync_entered(tx: &mut Tx<'_>, group: &GroupKey) {
    let Some(place) = tx.state.whole_standby(group).cloned() else { return };
    record_standby(tx, group, &place, "standby_in_sync", "is in sync");
}

pub(in crate::apply) fn sync_left(tx: &mut Tx<'_>, group: &GroupKey, reason: &OutOfSync) {
    let message = format!("{group} is no longer in sync: {reason}");
    let event = of_group(tx, group, "standby_not_in_sync", message);
    record(tx, event);
}

fn time_of_copies(state: &State, work: &PromoteWork) -> String {
    let has_bounds = state.feature_level() >= jaco_model::level::TIMES_OF_FORMER_STANDBYS;
    match state.former_standby_of(work) {
        Some(copy) if has_bounds => copy.data_time(),
        _ => work.data_as_of.to_string(),
    }
}

fn record_standby(tx: &mut Tx<'_>, group: &GroupKey, place: &StandbyPlace, to: &str, news: &str) {
    let host = host_of(tx.state, &place.node);
    let event = of_group(tx, group, to, format!("the standby of {group} on {host} {news}"));
    record(tx, ClusterEvent { host: Some(host.as_str().into()), ..event });
}

fn of_group(tx: &Tx<'_>, group: &GroupKey, to: &str, message: String) -> ClusterEvent {
    ClusterEvent {
        deployment: Some(group.deployment.clone()),
        service: group.owner().service().cloned(),
        ..event(tx, EventType::Deployment, to, message)
    }
}
