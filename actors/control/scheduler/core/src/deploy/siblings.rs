//! Stop-first services with the same image take turns in a rollout.
//!
//! Such *siblings* may form a quorum, like `etcd1` and `etcd2`. Services with different images do
//! not wait for each other, because one might need the new version of the other.
//!
//! Tested by `tests/testdata/26_same_image.txt`.

use crate::deploy::dependencies;
use crate::pass::decisions::Rollouts;
use crate::pass::service::Service;
use jaco_model::entity::{Desired, InstanceState, RolloutState};
use jaco_model::spec::ServiceSpec;
use jaco_model::{Revision, ServiceName};
use jaco_state::{ServiceKey, State, is_up_to_date, shown_instance, shown_state};
use std::collections::BTreeSet;

/// Returns a sibling that is being replaced. `stopping` has the services for which this pass has
/// begun a stop-first replacement.
pub(crate) fn awaited<'a>(
    state: &State,
    rollouts: &Rollouts<'_>,
    stopping: &BTreeSet<ServiceKey>,
    service: &Service<'a>,
) -> Option<&'a ServiceName> {
    let Service { deployment, record, spec, .. } = *service;
    let has_begun = |key: &ServiceKey| {
        stopping.contains(key) || has_begun_earlier(state, rollouts, key, record.number)
    };
    let is_sibling = |other: &&ServiceSpec| {
        other.name != spec.name
            && other.container.image == spec.container.image
            && record.is_stop_first(&other.name)
            && state.job(&deployment.name, &other.name).is_none()
            && dependencies::are_rolled_out(rollouts, deployment, record, other)
    };
    let sibling = record.spec.services.values().filter(is_sibling).find(|sibling| {
        let key = (deployment.name.clone(), sibling.name.clone());
        has_begun(&key) || is_changed_and_down(state, rollouts, &key, record.number)
    })?;
    // A service that has already started continues, or the two would deadlock.
    if has_begun(&service.key) {
        return None;
    }
    Some(&sibling.name)
}

/// Returns true if an earlier pass has begun to replace the service with `revision`.
fn has_begun_earlier(
    state: &State,
    rollouts: &Rollouts<'_>,
    key: &ServiceKey,
    revision: Revision,
) -> bool {
    let Some(rollout) = rollouts.get(key) else { return false };
    rollout.to == revision
        && rollout.from.is_some()
        && rollout.state != RolloutState::Completed
        && state.instances_of_service(key).any(|instance| {
            instance.desired == Desired::Stop || instance.created_at > rollout.started_at
        })
}

/// Returns true if `revision` changes the service and one of its replicas is down, for example
/// because it failed before a rollback or lost its node.
fn is_changed_and_down(
    state: &State,
    rollouts: &Rollouts<'_>,
    key: &ServiceKey,
    revision: Revision,
) -> bool {
    let Some(rollout) = rollouts.get(key) else { return false };
    let ran_before = rollout.from.is_some() || rollout.to != revision;
    if !ran_before {
        return false;
    }
    state.replicas_of(key).any(|replica| {
        let Some(instance) = shown_instance(state, replica) else {
            return rollout.state != RolloutState::Completed;
        };
        let is_changed = instance.revision == revision || !is_up_to_date(state, replica, instance);
        let shown = shown_state(state, instance);
        is_changed && !matches!(shown, InstanceState::Running | InstanceState::Completed)
    })
}
