//! [`Assignment`]: an instance as the replicated state asks this node to run it.

use crate::{ContainerFacts, plan};
use jaco_model::entity::{Desired, Instance, RevisionRecord};
use jaco_model::spec::{
    DeploymentSpec, Isolation, NetworkMode, PortMode, Protocol, RestartCondition, ServiceSpec,
};
use jaco_model::{InstanceId, ServiceName};
use jaco_state::ownership::DataUser;
use jaco_state::{ServiceKey, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// An instance with its revision and its service. Only a new state changes it.
#[derive(Debug)]
pub(crate) struct Assignment {
    instance: Arc<Instance>,
    record: Arc<RevisionRecord>,
    service: ServiceSpec,
    is_listed: bool,
    is_job: bool,
    needs_data_lease: bool,
    sync_record: Option<u64>,
}

impl Assignment {
    /// Returns `None` if the state no longer has the instance's revision or service.
    pub(crate) fn new(instance: &Arc<Instance>, state: &State) -> Option<Assignment> {
        let record = state.revision(&instance.deployment, instance.revision)?;
        Some(Assignment {
            instance: instance.clone(),
            record: record.clone(),
            service: instance.spec_in(&record.spec)?.clone(),
            is_listed: true,
            is_job: state.job_of(instance).is_some(),
            needs_data_lease: state.needs_data_lease(instance),
            sync_record: sync_record_over(instance, state),
        })
    }

    pub(crate) fn update(&mut self, instance: &Arc<Instance>, state: &State) {
        self.instance = instance.clone();
        self.is_listed = true;
        self.is_job = state.job_of(instance).is_some();
        self.needs_data_lease = state.needs_data_lease(instance);
        self.sync_record = sync_record_over(instance, state);
    }

    pub(crate) fn unlist(&mut self) {
        self.is_listed = false;
    }

    pub(crate) fn id(&self) -> &InstanceId {
        &self.instance.id
    }

    pub(crate) fn instance(&self) -> &Instance {
        &self.instance
    }

    pub(crate) fn record(&self) -> &RevisionRecord {
        &self.record
    }

    pub(crate) fn spec(&self) -> &DeploymentSpec {
        &self.record.spec
    }

    pub(crate) fn service(&self) -> &ServiceSpec {
        &self.service
    }

    pub(crate) fn service_key(&self) -> ServiceKey {
        (self.instance.deployment.clone(), self.instance.service.clone())
    }

    /// Returns true while the instance is in the replicated state.
    pub(crate) fn is_listed(&self) -> bool {
        self.is_listed
    }

    /// Returns true if the instance should be running.
    pub(crate) fn is_wanted(&self) -> bool {
        self.is_listed && self.instance.desired == Desired::Run
    }

    /// Returns true for a job or a run, which its exit code judges.
    pub(crate) fn is_job(&self) -> bool {
        self.is_job
    }

    /// Returns true if a promotion of its data could follow the loss of this node.
    pub(crate) fn needs_data_lease(&self) -> bool {
        self.needs_data_lease
    }

    /// The number of the record under which its group is in sync, or enters it.
    pub(crate) fn sync_record(&self) -> Option<u64> {
        self.sync_record
    }

    /// Returns true if only an operator or a new lease may start the process a second time.
    pub(crate) fn has_one_attempt(&self) -> bool {
        let policy = &self.service.restart;
        self.is_job
            && (policy.condition == RestartCondition::None || policy.max_attempts == Some(0))
    }

    pub(crate) fn is_stop_first(&self) -> bool {
        self.record.is_stop_first(&self.service.name)
    }

    /// Returns true if the container has this instance's id and spec hash.
    pub(crate) fn owns(&self, facts: &ContainerFacts) -> bool {
        facts.instance.as_ref() == Some(self.id()) && facts.spec_hash == self.instance.spec_hash
    }

    /// The engine's names of its networks, and the spec's names of its volumes.
    pub(crate) fn resource_names(&self) -> Vec<String> {
        let container = &self.service.container;
        let networks = plan::network_names(self.spec(), container);
        let volumes = container
            .mounts
            .iter()
            .filter_map(|mount| plan::mounted_volume(&self.instance, self.spec(), mount));
        networks.into_values().chain(volumes).collect()
    }

    pub(crate) fn data_user(&self) -> DataUser<'_> {
        DataUser { spec: &self.record.spec, service: &self.service, slot: &self.instance.slot }
    }

    /// The services whose namespaces it shares: network, IPC, PID.
    pub(crate) fn shares(&self) -> [Option<&ServiceName>; 3] {
        let security = &self.service.container.security;
        let network = match &self.service.container.network_mode {
            NetworkMode::Service(service) => Some(service),
            NetworkMode::Networks | NetworkMode::None | NetworkMode::Host => None,
        };
        [network, service_of(&security.ipc), service_of(&security.pid)]
    }

    /// Returns true if the container joins a namespace of another.
    pub(crate) fn is_guest(&self) -> bool {
        self.shares().iter().any(Option::is_some)
    }

    /// The ports to which the proxy sends requests, as a route's target or for its `forward_auth`.
    pub(crate) fn routed_ports(&self) -> BTreeSet<u16> {
        jaco_queries::routed_ports(self.spec(), &self.service.name)
    }

    /// The TCP ports that the service or a route names.
    pub(crate) fn declared_ports(&self) -> BTreeSet<u16> {
        let tcp = self.service.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
        tcp.map(|port| port.target).chain(self.routed_ports()).collect()
    }

    /// Returns true if the ingress balances a published port over the service's replicas.
    pub(crate) fn has_ingress_port(&self) -> bool {
        let mut ports = self.service.ports.iter();
        ports.any(|port| port.published.is_some() && port.mode == PortMode::Ingress)
    }

    /// Returns true if it has or declares a port. A server is not expected to complete.
    pub(crate) fn is_server(&self, listening: &[u16]) -> bool {
        let has_port = !listening.is_empty()
            || !self.service.ports.is_empty()
            || !self.routed_ports().is_empty();
        has_port && !self.is_job
    }

    /// The other instances of its service that take traffic, on any node.
    pub(crate) fn serving_siblings<'a>(
        &'a self,
        state: &'a State,
    ) -> impl Iterator<Item = &'a Arc<Instance>> {
        state.instances_of_service(&self.service_key()).filter(move |other| {
            other.id != *self.id()
                && other.desired == Desired::Run
                && jaco_state::shown_state(state, other).is_ready()
        })
    }

    pub(crate) fn has_serving_sibling(&self, state: &State) -> bool {
        self.serving_siblings(state).next().is_some()
    }

    /// The newest instance of its slot that has been ready, which may be this one or have ended.
    pub(crate) fn last_ready_of_slot<'a>(&'a self, state: &'a State) -> Option<&'a Instance> {
        let replica = &self.id().replica;
        let past = state.replicas.get(replica).into_iter().flat_map(|slot| &slot.past);
        let of_slot = state.instances_of(replica).map(|other| &**other).chain(past);
        of_slot.filter(|other| other.status.was_ready()).max_by_key(|other| other.id.generation)
    }

    /// Returns true if the replicated state has it as ready, so that proxies may route to it.
    pub(crate) fn is_shown_ready(&self) -> bool {
        self.is_listed && self.instance.status.state.is_ready()
    }

    /// The services whose visitors must wait if it is stopped on purpose now.
    pub(crate) fn services_to_quiesce(&self, state: &State) -> BTreeSet<ServiceName> {
        if self.is_job || !self.is_shown_ready() {
            return BTreeSet::new();
        }
        jaco_queries::services_to_quiesce(state, &self.instance)
    }
}

fn sync_record_over(instance: &Instance, state: &State) -> Option<u64> {
    state.sync_record_over(instance).map(|(_, record)| record.number)
}

fn service_of(isolation: &Isolation) -> Option<&ServiceName> {
    match isolation {
        Isolation::Service(service) => Some(service),
        Isolation::Default
        | Isolation::Private
        | Isolation::Shareable
        | Isolation::None
        | Isolation::Host => None,
    }
}
