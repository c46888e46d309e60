//! Limits health restarts when more than half of a service's replicas are unhealthy.
//!
//! The cause is then likely elsewhere, and restarting all replicas would make it worse. This node
//! restarts at most a quarter of the replicas at a time, but at least one.

use crate::task::{Phase, Task};
use jaco_model::entity::InstanceState;
use jaco_model::{InstanceId, NodeId};
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the number of health restarts left for each limited service. Others are not listed.
pub(crate) fn remaining(
    tasks: &BTreeMap<InstanceId, Task>,
    state: &State,
    node: &NodeId,
) -> BTreeMap<ServiceKey, usize> {
    let key = |task: &Task| (task.instance.deployment.clone(), task.instance.service.clone());
    let degraded = |task: &&Task| matches!(task.phase, Phase::Degraded { .. });
    let services: BTreeSet<ServiceKey> = tasks.values().filter(degraded).map(key).collect();
    let budget = |service: ServiceKey| {
        let own = || tasks.values().filter(|task| key(task) == service);
        let restarting = own().filter(|task| task.is_health_restart).count();
        let unhealthy = own().filter(|task| degraded(task) || task.is_health_restart).count();
        let replicas: Vec<_> = state.replicas_of(&service).collect();
        let elsewhere = replicas
            .iter()
            .flat_map(|replica| state.instances_of(&replica.id))
            .filter(|other| other.node != *node)
            .filter(|other| other.status.state == InstanceState::Degraded)
            .count();
        let total = replicas.len().max(1);
        let is_limited = (unhealthy + elsewhere) * 2 > total;
        is_limited.then(|| (service, (total / 4).max(1).saturating_sub(restarting)))
    };
    services.into_iter().filter_map(budget).collect()
}
