//! The nodes of a dry run, which bring each instance to its desired state at once.

use jaco_model::DeploymentName;
use jaco_model::command::{Command, DataReport, InstanceReport, VolumeReport};
use jaco_model::entity::{Desired, Instance, InstanceState, RoutePorts};
use jaco_model::lease::DataLease;
use jaco_model::new_code::DeployBackup;
use jaco_model::spec::RestartCondition;
use jaco_queries::judged_ports;
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns a report of each node that is up, and has an instance of the deployment to change.
pub(crate) fn reports(state: &State, name: &DeploymentName) -> Vec<Command> {
    let mut by_node: BTreeMap<_, (Vec<_>, Vec<_>)> = BTreeMap::new();
    for instance in state.instances_in(name) {
        let next = next_state(state, instance);
        if instance.status.state == next || !state.is_alive(&instance.node) {
            continue;
        }
        let (instances, mounted) = by_node.entry(instance.node.clone()).or_default();
        instances.push(report(instance, next));
        mounted.extend(volumes(state, instance));
    }
    let mut commands = stored_backups(state, name);
    for (node, (instances, volumes)) in by_node {
        commands.push(Command::Report { node, instances, volumes });
    }
    commands
}

/// Returns the reports that the pending backups before new code are stored.
pub(crate) fn stored_backups(state: &State, name: &DeploymentName) -> Vec<Command> {
    let Some(code) = state.pending_code(name) else { return Vec::new() };
    let time = state.cluster_time();
    let outcome = DeployBackup::Stored { id: String::new(), time, omissions: Vec::new() };
    let report =
        DataReport::DeployBackup { deployment: name.clone(), request: code.request, outcome };
    let pending = code.backups.iter().filter(|(_, backup)| **backup == DeployBackup::Pending);
    pending
        .map(|(node, _)| Command::ReportData {
            node: node.clone(),
            report: Box::new(report.clone()),
        })
        .collect()
}

/// Lets the existing instances accept connections on the ports of the current routes.
pub(crate) fn open_route_ports(state: &mut State, name: &DeploymentName) {
    let Some(current) = state.current(name).cloned() else { return };
    let instances = state.instances_in(name);
    for mut instance in Vec::from_iter(instances.cloned()) {
        let open = judged_ports(&current.spec, &instance.service);
        let found = RoutePorts { open, ..RoutePorts::default() };
        Arc::make_mut(&mut instance).status.route_ports = Some(Box::new(found));
        state.instances.insert(instance.id.clone(), instance);
    }
}

fn next_state(state: &State, instance: &Instance) -> InstanceState {
    match (instance.desired, instance.status.state) {
        (Desired::Stop, _) => InstanceState::Stopped,
        (Desired::Run, end @ (InstanceState::Completed | InstanceState::Failed)) => end,
        (Desired::Run, _) if will_complete(state, instance) => InstanceState::Completed,
        (Desired::Run, _) => InstanceState::Running,
    }
}

/// Returns true for a job, unless its restart policy starts it again after every exit.
fn will_complete(state: &State, instance: &Instance) -> bool {
    let mut specs = state.specs_of(instance).into_iter().chain(state.current_specs_of(instance));
    specs.any(|(spec, service)| {
        spec.job(service).is_some() && service.restart.condition != RestartCondition::Any
    })
}

fn volumes(state: &State, instance: &Instance) -> Vec<VolumeReport> {
    let record = state.revision(&instance.deployment, instance.revision);
    let Some((record, spec)) = record.zip(state.spec_of(instance)) else {
        return Vec::new();
    };
    let mounted = spec.mounted_volumes().filter_map(|key| record.spec.volumes.get_key_value(key));
    mounted
        .filter(|(_, volume)| !volume.external)
        .map(|(key, volume)| VolumeReport {
            name: volume.name_for(&instance.slot),
            deployment: instance.deployment.clone(),
            key: key.clone(),
            driver: volume.driver.clone(),
            present: true,
        })
        .collect()
}

fn report(instance: &Instance, state: InstanceState) -> InstanceReport {
    InstanceReport {
        id: instance.id.clone(),
        state,
        fault: None,
        container_id: None,
        addresses: BTreeMap::new(),
        restarts: 0,
        exit_code: if state == InstanceState::Completed { Some(0) } else { None },
        in_place_done: instance.in_place,
        at: instance.created_at,
        started_at: None,
        last_health_at: None,
        leased: instance.status.leased,
        data_lease: instance.status.data_lease.map(DataLease::claim),
        listening: Vec::new(),
        has_anonymous_volumes: instance.status.has_anonymous_volumes,
        mounts: Vec::new(),
        memory_killed_at: None,
        route_ports: None,
    }
}
