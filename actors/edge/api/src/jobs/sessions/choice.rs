//! The instance that the target of a session means.

use crate::server::response::invalid_field;
use crate::server::target::Target;
use jaco_endpoints::SessionQuery;
use jaco_model::entity::{Desired, Instance, InstanceState, Slot};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId};
use jaco_state::State;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the ready instance with the lowest index, else a running one. `suspects` come last.
pub(super) fn choose(
    state: &State,
    query: &SessionQuery,
    suspects: &BTreeSet<NodeId>,
) -> Result<Arc<Instance>, Fault> {
    let target = match Target::parse(state, &query.target)? {
        Target::Deployment(name) => only_service(state, name)?,
        target => target,
    };
    if query.index.is_some() && !matches!(target, Target::Service(..)) {
        let message = format!("{} is one replica; an index needs a service", query.target);
        return Err(invalid_field("index", "conflict", message));
    }
    let is_meant = |instance: &&Arc<Instance>| {
        target.selects(instance)
            && query.index.is_none_or(|index| instance.slot == Slot::Index(index))
    };
    let rank = |instance: &&Arc<Instance>| {
        let current = instance.status.state;
        let is_suspect = suspects.contains(&instance.node);
        let fitness =
            (!current.has_process(), is_suspect, is_leaving(instance), !current.is_ready());
        (fitness, instance.slot.clone(), Reverse(instance.id.generation))
    };
    let best = state.instances.values().filter(is_meant).min_by_key(rank);
    let is_fit = |instance: &Instance| {
        if query.ready {
            instance.status.state.is_ready()
                && !is_leaving(instance)
                && !suspects.contains(&instance.node)
        } else {
            instance.status.state.has_process()
        }
    };
    match best {
        Some(instance) if is_fit(instance) => Ok(instance.clone()),
        Some(instance) => Err(not_running(state, instance)),
        None => Err(no_instance(state, &target, query)),
    }
}

/// Returns true if an instance should get no new connections.
pub(super) fn is_leaving(instance: &Instance) -> bool {
    use InstanceState::{Degraded, Running, Starting};
    instance.desired == Desired::Stop
        || !matches!(instance.status.state, Starting | Running | Degraded)
}

pub(super) fn only_service(state: &State, deployment: DeploymentName) -> Result<Target, Fault> {
    let spec = state.current(&deployment).map(|record| &record.spec);
    let services: Vec<_> = spec.iter().flat_map(|spec| spec.services.keys()).collect();
    if let [service] = services[..] {
        return Ok(Target::Service(deployment, service.clone()));
    }
    if services.is_empty() {
        return Err(invalid_field("target", "ambiguous", format!("{deployment} has no services")));
    }
    let names: Vec<String> =
        services.iter().map(|service| format!("{deployment}/{service}")).collect();
    let message = format!("name one service of {deployment}: {}", names.join(", "));
    Err(invalid_field("target", "ambiguous", message))
}

fn not_running(state: &State, instance: &Instance) -> Fault {
    let replica = &instance.id.replica;
    let status = &instance.status;
    let cause =
        status.fault.as_ref().map(|fault| format!(": {}", fault.message)).unwrap_or_default();
    let word = status.state.as_str();
    let host = jaco_state::host_of(state, &instance.node);
    let message = format!("{replica} on {host} is {word}{cause}");
    Fault::new(ErrorCode::NotFound, message).with("hint", format!("jaco why {replica}"))
}

fn no_instance(state: &State, target: &Target, query: &SessionQuery) -> Fault {
    let name = &query.target;
    let service = match target {
        Target::Service(deployment, service) => Some((deployment, service)),
        Target::Replica(id) => {
            state.replicas.get(id).map(|replica| (&replica.deployment, &replica.service))
        }
        Target::Deployment(_) | Target::Instance(_) | Target::Run(..) => None,
    };
    if let Some((deployment, service)) = service
        && state.is_stopped(deployment, service)
    {
        return jaco_state::stopped_fault(deployment, Some(service));
    }
    let has_ended = match target {
        Target::Run(id, _) => state.runs.get(id).is_none_or(|run| run.state.has_ended()),
        other => matches!(other, Target::Instance(_)),
    };
    if has_ended {
        // It does not come back, so a client must not wait for it.
        return Fault::new(ErrorCode::NotFound, format!("{name} has ended")).with_name(name);
    }
    let message = match query.index {
        Some(index) => format!("{name} has no running replica with the index {index}"),
        None => format!("{name} has no running container"),
    };
    Fault::new(ErrorCode::NotFound, message).with("hint", format!("jaco ps {name}"))
}
