//! Limits health restarts when more than half of a service's replicas are unhealthy.
//!
//! The cause is then likely elsewhere, and restarting all replicas would make it worse. This node
//! restarts at most a quarter of the replicas at a time, but at least one.

use crate::tasks::Tasks;
use jaco_model::NodeId;
use jaco_model::entity::InstanceState;
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// The number of health restarts left for each limited service. Others are not listed.
#[derive(Debug, Default)]
pub(crate) struct RestartBudgets(BTreeMap<ServiceKey, usize>);

impl RestartBudgets {
    pub(crate) fn of(tasks: &Tasks, state: &State, node: &NodeId) -> RestartBudgets {
        let degraded = tasks.iter().filter(|task| task.phase().is_degraded());
        let services: BTreeSet<_> = degraded.map(|task| task.assignment().service_key()).collect();
        let mut budgets = BTreeMap::new();
        for service in services {
            if let Some(left) = budget(&service, tasks, state, node) {
                budgets.insert(service, left);
            }
        }
        RestartBudgets(budgets)
    }

    /// Uses up one restart of the service. Returns false if none is left.
    pub(crate) fn take(&mut self, service: &ServiceKey) -> bool {
        match self.0.get_mut(service) {
            None => true,
            Some(0) => false,
            Some(left) => {
                *left -= 1;
                true
            }
        }
    }
}

/// Returns the restarts left for a service, or `None` if it has no limit.
fn budget(service: &ServiceKey, tasks: &Tasks, state: &State, node: &NodeId) -> Option<usize> {
    let local = || tasks.iter().filter(|task| task.assignment().service_key() == *service);
    let restarting = local().filter(|task| task.is_health_restart()).count();
    let unhealthy_here =
        local().filter(|task| task.phase().is_degraded() || task.is_health_restart()).count();
    let unhealthy_elsewhere = state
        .instances_of_service(service)
        .filter(|other| other.node != *node && other.status.state == InstanceState::Degraded)
        .count();
    let total = state.replicas_of(service).count().max(1);
    if (unhealthy_here + unhealthy_elsewhere) * 2 <= total {
        return None;
    }
    Some((total / 4).max(1).saturating_sub(restarting))
}
