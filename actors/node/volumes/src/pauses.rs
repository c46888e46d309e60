//! Keeps the [`Pauses`] of each group, and gives them the healthchecks and the lengths of the holds.

use crate::capture;
use crate::parts::Found;
use crate::standbys::{lock, now};
use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_kit_core::Mono;
use jaco_model::entity::GroupKey;
use jaco_model::{Fault, Millis};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{PausePurpose, Pauses, SuspendedCheck};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The pauses of the groups on this node. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupPauses(Arc<Mutex<BTreeMap<GroupKey, Pauses>>>);

impl GroupPauses {
    pub(crate) fn with<T>(&self, group: &GroupKey, act: impl FnOnce(&mut Pauses) -> T) -> T {
        act(lock(&self.0).entry(group.clone()).or_default())
    }

    /// Begins to count a hold that has just begun.
    pub(crate) fn meter(&self, group: &GroupKey, purpose: PausePurpose) -> HoldMeter {
        HoldMeter { pauses: self.clone(), group: group.clone(), purpose, began: now(), exact: None }
    }

    pub(crate) fn forget_ended(&self, state: &State) {
        lock(&self.0).retain(|group, _| Pauses::is_needed(state, group));
    }
}

/// Charges a hold to its group when it is dropped, so that one which fails or is cancelled counts too.
pub(crate) struct HoldMeter {
    pauses: GroupPauses,
    group: GroupKey,
    purpose: PausePurpose,
    began: Mono,
    /// The length that the runtime has measured, which includes the engine's time to pause.
    pub(crate) exact: Option<Millis>,
}

impl Drop for HoldMeter {
    fn drop(&mut self) {
        let length = self.exact.map_or_else(|| now().since(self.began), Millis::std);
        self.pauses.with(&self.group, |pauses| pauses.held(self.purpose, length, now()));
    }
}

/// Returns the error for a pause of the backup that begins now, if that has to wait. Call it before the
/// `before` hooks, which may lock a service and so fail its healthcheck.
pub(crate) async fn refusal_of_backup(
    volumes: &Volumes,
    group: &DataGroup,
    parts: &[Found],
    purpose: PausePurpose,
) -> Result<Option<Fault>, Fault> {
    run_suspended_checks(volumes, group, parts).await?;
    Ok(volumes.pauses.with(&group.key, |pauses| pauses.admit_backup(purpose)).err())
}

/// Finds the healthchecks that pauses have suspended, and runs those that are due.
pub(crate) async fn run_suspended_checks(
    volumes: &Volumes,
    group: &DataGroup,
    parts: &[Found],
) -> Result<(), Fault> {
    let engine = volumes.engine().await?;
    // A pause for another purpose would hide a check, or fail it.
    let _turns = capture::take_turns(volumes, group).await;
    let mut checks = Vec::new();
    let mut suspended = Vec::new();
    for writer in capture::writers(volumes, group, parts) {
        let found = engine.suspended_healthcheck(&writer.id.to_string()).await;
        let Some(check) = found.map_err(engine_fault)? else { continue };
        let is_ready = SuspendedCheck::is_run_ready(&writer, check.started_at);
        suspended.push(SuspendedCheck {
            container: check.container.clone(),
            service: writer.service,
            interval: check.interval().std(),
            is_ready,
        });
        checks.push(check);
    }
    let due = volumes.pauses.with(&group.key, |pauses| pauses.observe_checks(suspended, now()));
    for check in checks.into_iter().filter(|check| due.contains(&check.container)) {
        let began = now();
        let has_passed = volumes.driver()?.passes(&check).await;
        let container = check.container;
        volumes.pauses.with(&group.key, |pauses| pauses.check_ran(container, began, has_passed));
    }
    Ok(())
}
