//! The events of backups and restores of volumes.

use super::{caused_by, event, record};
use crate::apply::Tx;
use crate::host_of;
use crate::query::{kind_of, restore_of};
use jaco_model::Fault;
use jaco_model::entity::{ClusterEvent, DataOperation, DataPhase, EventType, GroupKey};

/// Records the end of an operation, and the start of a restore.
pub(in crate::apply) fn data_operation(tx: &mut Tx<'_>, new: &DataOperation) {
    if tx.state.data_operations.get(&new.id).is_some_and(|old| old.phase == new.phase) {
        return;
    }
    let (group, target, kind) = (&new.group, &new.target, kind_of(new));
    let (to, message) = match (new.phase, restore_of(new).map(|it| it.backup.time)) {
        (DataPhase::Succeeded, None) => ("backed_up", format!("{group} backed up to {target}")),
        (DataPhase::Waiting, Some(time)) => {
            ("restoring", format!("restoring {group} from {target}, as of {time}"))
        }
        (DataPhase::Succeeded, Some(time)) => {
            ("restored", format!("{group} restored as of {time}"))
        }
        (DataPhase::Failed, time) => (
            time.map_or("backup_failed", |_| "restore_failed"),
            format!("{kind} of {group} failed"),
        ),
        _ => return,
    };
    let host = Some(host_of(tx.state, &new.node).as_str().into());
    let event = ClusterEvent { host, ..of_group(tx, group, to, message) };
    record(tx, caused_by(event, new.fault.as_ref()));
}

/// Records a due backup that could not start.
pub(in crate::apply) fn backup_not_started(tx: &mut Tx<'_>, group: &GroupKey, cause: &Fault) {
    let event = of_group(tx, group, "backup_failed", format!("backup of {group} failed"));
    record(tx, caused_by(event, Some(cause)));
}

fn of_group(tx: &Tx<'_>, group: &GroupKey, to: &str, message: String) -> ClusterEvent {
    ClusterEvent {
        deployment: Some(group.deployment.clone()),
        service: Some(group.service.clone()),
        ..event(tx, EventType::Deployment, to, message)
    }
}
