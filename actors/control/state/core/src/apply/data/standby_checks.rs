//! The groups that cannot have a standby. An apply or a scale that would make one is refused.

use super::move_checks;
use crate::State;
use crate::apply::cluster::node::invalid;
use crate::rules::data::data_group::DataGroup;
use jaco_model::data::linked_services;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{DeploymentName, Fault};

const FIELD: &str = "x-jaco.standby";

/// Returns true if the spec or one of its services has `standby`.
pub(in crate::apply) fn wants_standby(spec: &DeploymentSpec) -> bool {
    spec.services.values().any(|service| service.standby.is_some())
        || spec.project_data.as_ref().is_some_and(|data| data.standby.is_some())
}

/// Checks the standbys of a deployment whose revision and scale are current already.
pub(in crate::apply) fn check_deployment(
    state: &State,
    name: &DeploymentName,
) -> Result<(), Fault> {
    let Some(spec) = state.live_spec(name) else { return Ok(()) };
    linked_services(spec).iter().try_for_each(|services| check_one_standby(services))?;
    for group in state.groups_of(name).iter().filter(|group| group.standby.is_some()) {
        check_spec_of(state, spec, group)?;
    }
    Ok(())
}

impl State {
    /// Checks that a standby of the group could be filled now, on whichever node.
    pub fn check_standby_possible(&self, group: &DataGroup) -> Result<(), Fault> {
        let Some(spec) = self.live_spec(&group.key.deployment) else { return Ok(()) };
        check_spec_of(self, spec, group)?;
        if self.has_sibling_groups(&group.key) {
            return Err(several_groups(group));
        }
        if move_checks::has_no_parts(self, group) {
            return Err(move_checks::no_parts(group));
        }
        Ok(())
    }
}

fn check_one_standby(services: &[&ServiceSpec]) -> Result<(), Fault> {
    let mut owners = services.iter().filter(|service| service.standby.is_some());
    let Some(first) = owners.next() else { return Ok(()) };
    let Some(second) = owners.find(|other| other.standby != first.standby) else { return Ok(()) };
    let message = format!(
        "services \"{}\" and \"{}\" share data, so they have one standby; give only one of them \
         `standby`",
        first.name, second.name
    );
    Err(invalid(message, FIELD, "conflict").with_service(&second.name))
}

fn check_spec_of(state: &State, spec: &DeploymentSpec, group: &DataGroup) -> Result<(), Fault> {
    if let Err(reason) = move_checks::check_mounts_can_move(state, group) {
        let hint =
            "a standby copies the volumes that JACO creates, and directories of the service's own";
        return Err(refusal(group, &reason, hint));
    }
    let services = || group.services.iter().filter_map(|name| spec.services.get(name));
    // Surplus slots are about to be removed, and do not count.
    let deployment = state.deployments.get(&spec.name);
    let is_replicated = |service: &ServiceSpec| {
        let wanted = deployment.and_then(|deployment| state.wanted_replicas(deployment, service));
        wanted.is_some_and(|wanted| wanted > 1)
    };
    if services().any(is_replicated) && state.has_sibling_groups(&group.key) {
        return Err(several_groups(group));
    }
    let is_recreated =
        |key: &&str| spec.volumes.get(*key).is_some_and(|volume| volume.recreate_after.is_some());
    if let Some(key) = services().flat_map(ServiceSpec::mounted_volumes).find(is_recreated) {
        let reason = format!("volume {key} has `on_node_loss: recreate`");
        return Err(refusal(group, &reason, "remove one of the two settings"));
    }
    Ok(())
}

fn several_groups(group: &DataGroup) -> Fault {
    let hint = "run one replica, set `shared: true` on a volume that the replicas may write \
                together, or remove `standby`; an old copy of one member harms a database cluster";
    refusal(group, "its replicas have data of their own", hint)
}

fn refusal(group: &DataGroup, reason: &str, hint: &str) -> Fault {
    let key = &group.key;
    if key.is_project() {
        let message = format!("{} cannot have a standby: {reason}", key.deployment);
        let hint = format!("{hint}; `x-jaco: {{data: separate}}` leaves a service out");
        return invalid(message, FIELD, "conflict").with("hint", hint);
    }
    let message = format!("{}/{} cannot have a standby: {reason}", key.deployment, key.service);
    invalid(message, FIELD, "conflict").with_service(&key.service).with("hint", hint)
}
