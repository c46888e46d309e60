//! Requirements of a replica: resources, host ports and volumes.

use jaco_model::entity::{Deployment, Instance, Scope};
use jaco_model::spec::{DeploymentSpec, NetworkMode, PortMode, Protocol, ServiceSpec, VolumeSpec};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Resource reservations. Limits do not count for placement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Resources {
    pub(crate) cpu_milli: u64,
    pub(crate) memory: u64,
    pub(crate) generic: BTreeMap<String, u64>,
}

impl Resources {
    pub(crate) fn of(spec: &ServiceSpec) -> Resources {
        let resources = &spec.container.resources;
        Resources {
            cpu_milli: resources.reserved_cpu_milli,
            memory: resources.reserved_memory,
            generic: resources.reserved_generic.clone(),
        }
    }

    /// Returns the reservations of `n_replicas` replicas.
    pub(crate) fn times(mut self, n_replicas: u32) -> Resources {
        let amounts = [&mut self.cpu_milli, &mut self.memory];
        for amount in amounts.into_iter().chain(self.generic.values_mut()) {
            *amount = amount.saturating_mul(u64::from(n_replicas));
        }
        self
    }

    pub(crate) fn add(&mut self, other: &Resources) {
        self.cpu_milli = self.cpu_milli.saturating_add(other.cpu_milli);
        self.memory = self.memory.saturating_add(other.memory);
        for (kind, amount) in &other.generic {
            let used = self.generic.entry(kind.clone()).or_default();
            *used = used.saturating_add(*amount);
        }
    }

    pub(crate) fn subtract(&mut self, other: &Resources) {
        self.cpu_milli = self.cpu_milli.saturating_sub(other.cpu_milli);
        self.memory = self.memory.saturating_sub(other.memory);
        for (kind, amount) in &other.generic {
            let used = self.generic.entry(kind.clone()).or_default();
            *used = used.saturating_sub(*amount);
        }
    }

    pub(crate) fn generic_of(&self, kind: &str) -> u64 {
        self.generic.get(kind).copied().unwrap_or(0)
    }
}

/// A port that Docker publishes on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PortClaim {
    protocol: Protocol,
    port: u16,
    address: Option<Ipv4Addr>,
}

impl PortClaim {
    /// Returns true if the two ports cannot be bound on one node. A missing address is a wildcard.
    pub(crate) fn conflicts_with(&self, other: &PortClaim) -> bool {
        let same_address = match (self.address, other.address) {
            (Some(own), Some(other)) => {
                own == other || own.is_unspecified() || other.is_unspecified()
            }
            _ => true,
        };
        self.port == other.port && self.protocol == other.protocol && same_address
    }

    /// Formats the port as in `8080/tcp`.
    pub(crate) fn text(&self) -> String {
        let protocol = match self.protocol {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
        };
        format!("{}/{protocol}", self.port)
    }
}

/// Derives the requirements of a replica from one revision of its service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicaDemand<'a> {
    pub(crate) deployment: &'a Deployment,
    pub(crate) deployment_spec: &'a DeploymentSpec,
    pub(crate) spec: &'a ServiceSpec,
}

impl<'a> ReplicaDemand<'a> {
    /// Returns the demand of an instance, or `None` if its revision no longer exists.
    pub(crate) fn of(state: &'a State, instance: &'a Instance) -> Option<ReplicaDemand<'a>> {
        let deployment = state.deployments.get(&instance.deployment)?;
        let record = state.revision(&instance.deployment, instance.revision)?;
        let spec = instance.spec_in(&record.spec)?;
        Some(ReplicaDemand { deployment, deployment_spec: &record.spec, spec })
    }

    pub(crate) fn resources(&self) -> Resources {
        Resources::of(self.spec)
    }

    /// Returns the networks in which the replica needs an address.
    pub(crate) fn scopes(&self) -> Vec<Scope> {
        self.deployment_spec.scopes_of(self.spec)
    }

    /// Returns the host-mode ports, which Docker publishes.
    pub(crate) fn ports(&self) -> Vec<PortClaim> {
        let spec = self.spec;
        if spec.ports.is_empty() || spec.container.network_mode != NetworkMode::Networks {
            return Vec::new();
        }
        let by_docker = spec.ports.iter().filter(|port| port.mode == PortMode::Host);
        by_docker
            .filter_map(|port| {
                Some(PortClaim {
                    protocol: port.protocol,
                    port: port.published?,
                    address: port.host_ip,
                })
            })
            .collect()
    }

    /// Returns the node-local volumes, without duplicates.
    pub(crate) fn local_volumes(&self) -> Vec<&'a VolumeSpec> {
        let mut seen = BTreeSet::new();
        self.spec
            .mounted_volumes()
            .filter_map(|key| self.deployment_spec.volumes.get(key))
            .filter(|volume| volume.is_node_local() && seen.insert(volume.name.as_str()))
            .collect()
    }

    /// Returns the drivers of the named volumes.
    pub(crate) fn volume_drivers(&self) -> BTreeSet<&'a str> {
        let mounted =
            self.spec.mounted_volumes().filter_map(|key| self.deployment_spec.volumes.get(key));
        mounted.map(|volume| volume.driver.as_str()).collect()
    }
}
