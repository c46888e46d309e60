//! Runs the `after` hooks of a backup during which the primary was lost.
//!
//! A `before` hook often leaves a flag among the files, such as that of a maintenance mode. The standby
//! copies it, and the node that owes the `after` hook may never return. So the new primary pays it.

use super::hooks;
use crate::volumes::Volumes;
use jaco_model::Millis;
use jaco_model::entity::{DataOperation, DataPhase, DataWork};
use jaco_state::State;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// After this time a user may have set the same flag on purpose.
const OWED_FOR: Millis = Millis::secs(3_600);

/// The longest wait for the services. A hook in one that does not run fails, and says so.
const START_TIMEOUT: Duration = Duration::from_mins(10);

/// Runs for the life of the daemon.
pub(crate) async fn pay(volumes: &Volumes) -> ! {
    let mut handled = BTreeSet::new();
    loop {
        volumes.until(|state| next_owed(volumes, state, &handled).is_some()).await;
        let Some(promotion) = next_owed(volumes, &volumes.state(), &handled) else { continue };
        handled.insert(promotion.id);
        let key = &promotion.group;
        let note = format!("{key} {}", promotion.created_at.0);
        if volumes.inherited_hooks.has(&note).await == Ok(true) {
            continue;
        }
        let serves =
            |state: &State| state.group(key).is_none_or(|group| state.is_group_serving(&group));
        let _ = timeout(START_TIMEOUT, volumes.until(serves)).await;
        let Some(group) = volumes.state().group(key) else { continue };
        // A new backup has its own `after`, which must not come before its point.
        let is_backing_up = volumes.state().open_operation(key).is_some_and(is_backup);
        let paid =
            if is_backing_up { Ok(()) } else { hooks::run_after_hooks(volumes, &group).await };
        if let Err(fault) = paid.and(volumes.inherited_hooks.write(&note, Vec::new()).await) {
            tracing::warn!(%key, %fault, "the hook of a backup on the lost primary has failed");
        }
    }
}

/// Returns a recent promotion to this node whose data may be from the middle of a backup.
fn next_owed(volumes: &Volumes, state: &State, handled: &BTreeSet<u64>) -> Option<DataOperation> {
    let me = volumes.cluster.me()?;
    let is_owed = |promotion: &&DataOperation| {
        promotion.node == me
            && promotion.phase == DataPhase::Succeeded
            && !handled.contains(&promotion.id)
            && volumes.cluster.now() < promotion.changed_at.after(OWED_FOR)
            && state.data_operations.values().any(|other| interrupts(promotion, other))
    };
    state.data_operations.values().map(AsRef::as_ref).find(is_owed).cloned()
}

/// Returns true if `backup` had begun at the loss, and had not ended at the time of the standby.
fn interrupts(promotion: &DataOperation, backup: &DataOperation) -> bool {
    let Some(work) = promotion.as_promotion() else { return false };
    let Some(lost) = &work.lost else { return false };
    is_backup(backup)
        && backup.group == promotion.group
        && backup.node == lost.node
        && backup.created_at <= lost.since
        && backup.changed_at >= work.data_as_of
}

fn is_backup(operation: &DataOperation) -> bool {
    matches!(operation.work, DataWork::Backup(_))
}
