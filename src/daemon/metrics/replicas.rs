//! The resource use of this node's replicas. It comes from their cgroups, as for `jaco stats`, so a
//! scrape never waits for the engine.

use jaco_model::NodeId;
use jaco_model::entity::Instance;
use jaco_runtime::Cgroup;
use jaco_state::State;
use metrics::{counter, gauge};
use std::collections::BTreeSet;

pub(super) fn record(state: &State, me: &NodeId) {
    // Each run has a new id, so runs would add series without a bound.
    let own = || state.instances_on(me).filter(|instance| instance.run.is_none());
    let mut containers = BTreeSet::new();
    containers.extend(own().filter_map(|instance| instance.status.container_id.clone()));
    let cgroups = if containers.is_empty() { None } else { Cgroup::find(&containers) };
    for instance in own() {
        let labels = labels(instance);
        let status = &instance.status;
        counter!("jaco_runtime_restarts_total", &labels).increment(status.restarts.into());
        let cgroup = status.container_id.as_ref().and_then(|id| cgroups.as_ref()?.get(id));
        let Some(used) = cgroup.and_then(Cgroup::counters) else { continue };
        gauge!("jaco_replica_cpu_seconds_total", &labels).set(used.cpu_ns as f64 / 1e9);
        gauge!("jaco_replica_memory_bytes", &labels).set(used.memory as f64);
        gauge!("jaco_replica_memory_limit_bytes", &labels).set(used.memory_limit as f64);
        for (direction, bytes) in [("in", used.network.0), ("out", used.network.1)] {
            let labels = [&labels[..], &[("direction", direction.to_owned())]].concat();
            counter!("jaco_replica_network_bytes_total", &labels).increment(bytes);
        }
    }
}

/// The generation tells apart the two instances that a slot can have during a rollout.
fn labels(instance: &Instance) -> [(&'static str, String); 3] {
    [
        ("service", format!("{}/{}", instance.deployment, instance.service)),
        ("replica", instance.id.replica.to_string()),
        ("generation", instance.id.generation.0.to_string()),
    ]
}
