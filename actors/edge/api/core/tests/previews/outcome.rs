//! [`Outcome`]: the effect of a change in one form, as a plan says it and as two states show it.

use crate::world::shop;
use jaco_endpoints::view::{PlanView, ReplicaAction};
use jaco_model::entity::{Desired, Instance};
use jaco_queries::stopped_services;
use jaco_state::{State, host_of};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    revision: u64,
    /// For each replica a line such as `move b`, with the node that it ends on.
    pub(crate) replicas: BTreeMap<String, String>,
    new_volumes: BTreeSet<String>,
    unplaced: BTreeSet<String>,
    started: Vec<String>,
}

impl Outcome {
    pub(crate) fn planned(plan: &PlanView) -> Outcome {
        let mut replicas = BTreeMap::new();
        for change in &plan.changes {
            let host = change.to_host.as_ref().or(change.host.as_ref()).unwrap();
            let has_no_place = plan.unplaced.iter().any(|slot| slot.replica == change.replica);
            let action = match change.action {
                // A replacement without an order waits beside the old instance.
                ReplicaAction::Recreate if change.order.is_none() => "keep",
                ReplicaAction::Recreate if has_no_place => "stop",
                _ => change.action.as_str(),
            };
            replicas.insert(change.replica.clone(), format!("{action} {host}"));
        }
        Outcome {
            revision: plan.to_revision,
            replicas,
            new_volumes: plan.volumes.iter().cloned().collect(),
            unplaced: plan.unplaced.iter().map(|slot| slot.replica.clone()).collect(),
            started: plan.started.clone(),
        }
    }

    pub(crate) fn between(before: &State, after: &State) -> Outcome {
        let old = active(before);
        let new = active(after);
        let mut replicas = BTreeMap::new();
        let waiting = after.replicas.values().filter(|replica| replica.waiting.is_some());
        let unplaced: BTreeSet<String> = waiting.map(|replica| replica.id.to_string()).collect();
        for replica in old.keys().chain(new.keys()) {
            let (action, instance) = match (old.get(replica), new.get(replica)) {
                (Some(old), None) if unplaced.contains(replica) => ("stop", old),
                (Some(old), None) => ("remove", old),
                (None, Some(new)) => ("create", new),
                (Some(old), Some(new)) if old.id == new.id => ("keep", new),
                (Some(old), Some(new)) if old.node == new.node => ("recreate", new),
                (Some(_), Some(new)) => ("move", new),
                (None, None) => continue,
            };
            replicas
                .insert(replica.clone(), format!("{action} {}", host_of(after, &instance.node)));
        }
        let volumes = after.volumes.iter().filter(|(key, _)| !before.volumes.contains_key(*key));
        let spec = &after.current(&shop()).unwrap().spec;
        let mut started = stopped_services(before, &shop());
        started.retain(|service| {
            spec.services.contains_key(service.as_str())
                && !stopped_services(after, &shop()).contains(service)
        });
        Outcome {
            revision: after.deployments[&shop()].revision.0,
            replicas,
            new_volumes: volumes.map(|(_, volume)| volume.name.clone()).collect(),
            unplaced,
            started,
        }
    }
}

/// Returns the newest instance of each replica that is meant to run.
fn active(state: &State) -> BTreeMap<String, &Instance> {
    let running = state.instances.values().filter(|instance| instance.desired == Desired::Run);
    running.map(|instance| (instance.id.replica.to_string(), instance.as_ref())).collect()
}
