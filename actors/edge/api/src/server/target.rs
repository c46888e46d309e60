//! Resolves the target of a request: `<deployment>`, `<deployment>/<service>`, a replica, an
//! instance or a run.

use crate::jobs::runs::{log_id, unknown_run};
use jaco_model::command::RestartTarget;
use jaco_model::entity::Instance;
use jaco_model::{DeploymentName, ErrorCode, Fault, InstanceId, ReplicaId, RunId, ServiceName};
use jaco_state::State;

/// The target of a request. Its names were checked against the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Deployment(DeploymentName),
    Service(DeploymentName, ServiceName),
    /// One replica, whatever its generation.
    Replica(ReplicaId),
    /// One generation of a replica.
    Instance(InstanceId),
    /// A run, with its [`log_id`].
    Run(RunId, InstanceId),
}

impl Target {
    /// Parses a target. The error for an unknown name suggests the closest existing one.
    pub(crate) fn parse(state: &State, text: &str) -> Result<Target, Fault> {
        if let Some((deployment, service)) = text.split_once('/') {
            let deployment = find_deployment(state, deployment)?;
            let service = find_service(state, &deployment, service)?;
            return Ok(Target::Service(deployment, service));
        }
        if state.deployments.contains_key(text) {
            return Ok(Target::Deployment(DeploymentName::from(text)));
        }
        if state.replicas.contains_key(text) {
            return Ok(Target::Replica(ReplicaId::from(text)));
        }
        let run = match text.parse::<InstanceId>() {
            Ok(id) if state.replicas.contains_key(&id.replica) => return Ok(Target::Instance(id)),
            Ok(id) => state.runs.get(id.replica.as_str()).filter(|run| log_id(run) == id),
            Err(_) => state.runs.get(text),
        };
        run.map(|run| Target::Run(run.id.clone(), log_id(run))).ok_or_else(|| unknown(state, text))
    }

    pub(crate) fn deployment(&self, state: &State) -> Option<DeploymentName> {
        match self {
            Target::Deployment(name) | Target::Service(name, _) => Some(name.clone()),
            Target::Replica(id) | Target::Instance(InstanceId { replica: id, .. }) => {
                state.replicas.get(id).map(|replica| replica.deployment.clone())
            }
            Target::Run(id, _) => state.runs.get(id).map(|run| run.deployment.clone()),
        }
    }

    /// Returns true if the target includes this replica.
    pub(crate) fn contains(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        replica: &ReplicaId,
    ) -> bool {
        match self {
            Target::Deployment(name) => name == deployment,
            Target::Service(name, wanted) => name == deployment && wanted == service,
            Target::Replica(id) => id == replica,
            Target::Instance(instance) | Target::Run(_, instance) => instance.replica == *replica,
        }
    }

    /// Returns true if the target includes this instance. A run beside the replicas must be named.
    pub(crate) fn selects(&self, instance: &Instance) -> bool {
        match self {
            Target::Instance(id) | Target::Run(_, id) => *id == instance.id,
            _ if instance.run.is_some() => false,
            other => other.contains(&instance.deployment, &instance.service, &instance.id.replica),
        }
    }

    pub(crate) fn restart(self) -> Result<RestartTarget, Fault> {
        Ok(match self {
            Target::Deployment(deployment) => RestartTarget::Deployment { deployment },
            Target::Service(deployment, service) => RestartTarget::Service { deployment, service },
            Target::Replica(replica) | Target::Instance(InstanceId { replica, .. }) => {
                RestartTarget::Replica { replica }
            }
            Target::Run(id, _) => {
                let fault = Fault::new(ErrorCode::Usage, format!("{id} is a run, which runs once"));
                return Err(fault.with("hint", "restart its service, or use `jaco run`"));
            }
        })
    }
}

/// Checks that a deployment exists.
pub(crate) fn find_deployment(state: &State, name: &str) -> Result<DeploymentName, Fault> {
    if state.deployments.contains_key(name) {
        return Ok(DeploymentName::from(name));
    }
    let message = format!("there is no deployment named \"{name}\"");
    let fault = Fault::new(ErrorCode::DeploymentNotFound, message);
    let names = state.deployments.keys().map(DeploymentName::as_str);
    Err(fault.suggesting(name, names).with_deployment(name))
}

/// A service of the deployment's current revision, or one that still has replicas.
pub(crate) fn find_service(
    state: &State,
    deployment: &DeploymentName,
    name: &str,
) -> Result<ServiceName, Fault> {
    let current = state.current(deployment);
    let mut services: Vec<ServiceName> =
        current.map(|record| record.spec.services.keys().cloned().collect()).unwrap_or_default();
    services.extend(state.services_with_replicas(deployment));
    if let Some(service) = services.iter().find(|service| service.as_str() == name) {
        return Ok(service.clone());
    }
    let fault = Fault::new(
        ErrorCode::UnknownService,
        format!("deployment \"{deployment}\" has no service named \"{name}\""),
    );
    Err(fault.suggesting(name, services.iter().map(ServiceName::as_str)).with_service(name))
}

/// The fault for a name that is no deployment, replica or run.
fn unknown(state: &State, text: &str) -> Fault {
    if text.rsplit_once(".run").is_some_and(|(_, number)| number.starts_with(char::is_numeric)) {
        return unknown_run(state, text);
    }
    let replicas = state.replicas.keys().map(ReplicaId::as_str);
    let names = state.deployments.keys().map(DeploymentName::as_str).chain(replicas);
    let code = if text.contains('-') { ErrorCode::NotFound } else { ErrorCode::DeploymentNotFound };
    let fault = Fault::new(code, format!("there is no deployment or replica named \"{text}\""));
    fault.suggesting(text, names).with_name(text)
}
