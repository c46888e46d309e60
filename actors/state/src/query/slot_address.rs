//! The virtual addresses of slots, and the instances that they lead to.

use super::instances::lost_with;
use crate::{ServiceKey, State};
use jaco_model::entity::{Desired, Instance, Scope, Slot};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, InstanceId, NodeId, ServiceName};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// The claim of an instance to new connections; a later variant wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fitness {
    /// Its node is down, or only its daemon.
    Lost,
    Retired,
    Unready,
    Ready,
}

/// The addresses of one node's containers by network key, known there before they are reported.
pub type Seats = BTreeMap<InstanceId, BTreeMap<String, String>>;

/// The container addresses of one service in one network, by slot.
struct Candidates<'a> {
    fittest: BTreeMap<&'a Slot, Ipv4Addr>,
    /// Replicas with data, for which nobody stands in when they fail: a monitor such as Redis Sentinel
    /// would take the stand-in for the member that died.
    members: BTreeMap<&'a Slot, Option<Ipv4Addr>>,
}

impl State {
    /// The address that stands for an instance in names and as a caller; `None` if that is its own.
    pub fn slot_address(&self, instance: &Instance, scope: &Scope) -> Option<Ipv4Addr> {
        let service = (instance.deployment.clone(), instance.service.clone());
        let slot = self.slot_addresses.get(&(service, scope.clone(), instance.slot.clone()))?;
        let (spec, service) = self.specs_of(instance)?;
        (!spec.manages_routes(service)).then_some(slot.address)
    }

    /// The container address behind each slot address of the networks on a node.
    ///
    /// A slot's own newest instance goes first, unless another replica is fitter. An address whose
    /// service runs nowhere is left out.
    pub fn slot_targets(&self, node: &NodeId, seats: &Seats) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
        let mut by_service = BTreeMap::new();
        let mut targets = BTreeMap::new();
        for ((service, scope, slot), entry) in &self.slot_addresses {
            let Candidates { fittest, members } = by_service
                .entry((service, scope))
                .or_insert_with(|| self.candidates(service, scope, node, seats));
            // Consecutive addresses spread over the other replicas.
            let spread = (entry.address.to_bits() as usize).checked_rem(fittest.len());
            let target = fittest.get(slot).or_else(|| match members.get(slot) {
                Some(own) => own.as_ref(),
                None => fittest.values().nth(spread?),
            });
            targets.extend(target.map(|target| (entry.address, *target)));
        }
        targets
    }

    fn candidates(
        &self,
        service: &ServiceKey,
        scope: &Scope,
        node: &NodeId,
        seats: &Seats,
    ) -> Candidates<'_> {
        let mut by_fitness: BTreeMap<Fitness, BTreeMap<&Slot, Ipv4Addr>> = BTreeMap::new();
        let mut members = BTreeMap::new();
        let is_here = self.block(scope, node).is_some();
        for instance in self.instances_of_service(service).take_while(|_| is_here) {
            let status = &instance.status;
            let addresses = seats.get(&instance.id).unwrap_or(&status.addresses);
            let address = self
                .by_scope(instance, addresses)
                .remove(scope)
                .filter(|_| status.state.has_process());
            let fitness = match instance.desired {
                _ if !self.is_reachable(instance, node) => Fitness::Lost,
                Desired::Stop => Fitness::Retired,
                Desired::Run if status.state.is_ready() => Fitness::Ready,
                Desired::Run => Fitness::Unready,
            };
            if let Some(address) = address {
                by_fitness.entry(fitness).or_default().insert(&instance.slot, address);
            }
            let has_served = status.last_health_at.is_some() && instance.desired == Desired::Run;
            if has_served && self.spec_of(instance).is_some_and(ServiceSpec::writes_data) {
                members.insert(&instance.slot, address);
            }
        }
        Candidates { fittest: by_fitness.into_values().next_back().unwrap_or_default(), members }
    }

    /// Returns whether an instance is on a node that is up, or on the node that asks.
    pub fn is_reachable(&self, instance: &Instance, from: &NodeId) -> bool {
        instance.node == *from || lost_with(self, instance).is_none()
    }

    /// Parses an instance's addresses by network key into addresses by scope.
    pub fn by_scope(
        &self,
        instance: &Instance,
        addresses: &BTreeMap<String, String>,
    ) -> BTreeMap<Scope, Ipv4Addr> {
        let Some((spec, _)) = self.specs_of(instance) else { return BTreeMap::new() };
        let parse =
            |(key, text): (&String, &String)| Some((spec.scope_of(key), text.parse().ok()?));
        addresses.iter().filter_map(parse).collect()
    }

    /// Returns whether a service is in its deployment's current revision, or still has replicas.
    pub(crate) fn has_service(&self, service: &ServiceKey) -> bool {
        self.replicas_by_service.contains_key(service)
            || self
                .current(&service.0)
                .is_some_and(|record| record.spec.services.contains_key(&service.1))
    }

    /// The keys of one deployment's slot addresses.
    pub(crate) fn slot_address_keys<'a>(
        &'a self,
        name: &'a DeploymentName,
    ) -> impl Iterator<Item = &'a (ServiceKey, Scope, Slot)> {
        let first =
            ((name.clone(), ServiceName::new("")), Scope::new(name.clone(), ""), Slot::Index(0));
        self.slot_addresses.range(first..).map(|(key, _)| key).take_while(|key| key.0.0 == *name)
    }
}
