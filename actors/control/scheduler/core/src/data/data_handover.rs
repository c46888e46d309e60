//! Data that passes from one service to another.
//!
//! The node delays the new writer until the old one is gone. The scheduler makes sure that the old
//! one does go, and `linked_groups.rs` that the new one is placed with the data.
//!
//! Tested by `tests/testdata/30_data_owner.txt`.

use crate::data::deploy_backups;
use crate::pass::decisions::Decisions;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use jaco_model::ErrorCode;
use jaco_model::data::{DataUse, Declaration, declared_data};
use jaco_model::entity::{Desired, Instance, InstanceStatus, Replica, RolloutState};
use jaco_model::new_code::NewCode;
use jaco_model::spec::ServiceSpec;
use jaco_state::State;
use jaco_state::ownership::DataUser;
use std::collections::BTreeSet;

/// Retires the outdated instances whose data another instance waits for. Their own replacement may
/// depend on that instance, and would then never begin.
pub(crate) fn release_data(
    state: &State,
    service: &mut Service<'_>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    let writes =
        |old: &&Instance| DataUser::of(state, old).is_some_and(|user| !user.mounts().is_empty());
    if !service.slots.iter().flat_map(|slot| &slot.outdated).any(writes)
        || decisions.rollouts().is_in(&service.key, RolloutState::Aborted)
    {
        return;
    }
    // The waiting instance may belong to another deployment.
    revisit.mark_contending();
    let active = state.instances.values().filter(|instance| instance.desired == Desired::Run);
    let awaited: BTreeSet<&str> =
        active.filter_map(|instance| awaited_writer(&instance.status)).collect();
    let awaits_backups = deploy_backups::hold_back(service);
    for slot in &mut service.slots {
        if !slot.outdated.iter().any(|old| awaited.contains(old.id.to_string().as_str())) {
            continue;
        }
        if awaits_backups {
            slot.waiting_reason = Some(NewCode::waiting_reason());
        } else {
            slot.retire_outdated(state, decisions);
        }
    }
}

/// Returns true if the empty slot of a removed service is the only record of where a host directory
/// is, and a service that writes to that directory has no node yet.
pub(crate) fn marks_awaited_directory(state: &State, replica: &Replica) -> bool {
    let last = replica.past.last().and_then(|last| state.specs_of(last));
    let Some((last_spec, last)) = last else { return false };
    let Some(deployment) = state.deployments.get(&replica.deployment) else { return false };
    let Some(record) = state.current(&replica.deployment) else { return false };
    let lacks_instances = |heir: &ServiceSpec| {
        let key = (deployment.name.clone(), heir.name.clone());
        let n_wanted = state.wanted_replicas(deployment, heir).unwrap_or(0);
        state.instances_of_service(&key).count() < n_wanted as usize
    };
    let mut binds = declared_data(last_spec, last);
    binds.retain(is_bind);
    let is_heir = |service: &&ServiceSpec| {
        let mut theirs = declared_data(&record.spec, service).into_iter().filter(is_bind);
        theirs.any(|theirs| binds.iter().any(|own| own.links(&theirs)))
    };
    let mut heirs = record.spec.services.values().filter(is_heir);
    deployment.deleting.is_none() && heirs.any(lacks_instances)
}

/// Returns the name of the container whose data the instance waits for.
pub(crate) fn awaited_writer(status: &InstanceStatus) -> Option<&str> {
    let fault = status.fault.as_ref().filter(|fault| fault.code == ErrorCode::InUse)?;
    Some(fault.user().unwrap_or_default())
}

fn is_bind(used: &DataUse<'_>) -> bool {
    matches!(used.declaration, Declaration::Bind(_))
}
