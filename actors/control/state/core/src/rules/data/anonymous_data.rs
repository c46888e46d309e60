//! The time for which anonymous volumes stay, and the replicas that they tie to a node (ADR 0123).
//!
//! Such a volume has no record of its own. While its replica exists, the replica says where it is.
//! Afterwards a [`RetiredService`] does, in the deployment or in the record of its deletion.
//!
//! Tested by `tests/previews/anonymous_databases.rs` and `retired_services.rs` of the API's core.

use crate::{ServiceKey, State};
use jaco_model::data::keeps_anonymous_volumes;
use jaco_model::database::Database;
use jaco_model::entity::{Replica, RetiredService, VolumeCopy};
use jaco_model::{DeploymentName, NodeId, ReplicaId, ServiceName, WallMs, level, name};
use std::collections::BTreeMap;

/// The anonymous volumes of a replica that is gone, cannot reach them, or mounts other data instead.
#[derive(Clone, Copy, Debug)]
pub struct UnusedAnonymous<'a> {
    pub deployment: &'a DeploymentName,
    pub service: &'a ServiceName,
    pub replica: &'a ReplicaId,
    pub node: &'a NodeId,
    pub expires_at: Option<WallMs>,
    /// The node was removed.
    pub is_lost: bool,
    /// The deployment still has the service.
    pub is_declared: bool,
}

impl UnusedAnonymous<'_> {
    pub fn name(&self) -> String {
        name::anonymous_volumes(self.replica)
    }

    /// Nodes remove anonymous volumes only together with their service.
    pub fn is_removable(&self) -> bool {
        self.is_lost || !self.is_declared
    }
}

impl State {
    /// Returns true while a service is declared, has replicas, or is retired.
    pub fn keeps_anonymous_volumes(&self, key: &ServiceKey) -> bool {
        let (name, service) = key;
        self.declares_service(name, service)
            || self.replicas_of(key).next().is_some()
            || self.retired_service(name, service).is_some()
    }

    pub(crate) fn declares_service(&self, name: &DeploymentName, service: &ServiceName) -> bool {
        self.current(name).is_some_and(|record| record.spec.services.contains_key(service))
    }

    pub fn retired_service(
        &self,
        name: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&RetiredService> {
        self.retired_services_of(name)?.get(service)
    }

    /// Returns those of a deployment, also if it was deleted.
    pub fn retired_services_of(
        &self,
        name: &DeploymentName,
    ) -> Option<&BTreeMap<ServiceName, RetiredService>> {
        match self.deployments.get(name) {
            Some(deployment) => Some(&deployment.retired),
            None => self.deleted_deployments.get(name).map(|deleted| &deleted.retired),
        }
    }

    /// Returns those of all deployments, also of the deleted ones.
    pub fn retired_services(
        &self,
    ) -> impl Iterator<Item = (&DeploymentName, &ServiceName, &RetiredService)> {
        let present = self.deployments.values().map(|record| (&record.name, &record.retired));
        let deleted =
            self.deleted_deployments.values().map(|record| (&record.name, &record.retired));
        present.chain(deleted).flat_map(|(name, services)| {
            services.iter().map(move |(service, retired)| (name, service, retired))
        })
    }

    /// Returns true for a current service that keeps a known database in anonymous volumes.
    pub fn has_anonymous_database(&self, name: &DeploymentName, service: &ServiceName) -> bool {
        let Some(record) = self.current(name) else { return false };
        let Some(spec) = record.spec.services.get(service) else { return false };
        self.feature_level() >= level::ANONYMOUS_DATABASES
            && record.with_anonymous_volumes.contains(service)
            && keeps_anonymous_volumes(&record.spec, spec)
            && Database::uses_anonymous_volumes(&spec.container)
    }

    /// Returns true if a retired database has volumes that its service, as it is now, does not use.
    pub(crate) fn has_left_database(&self, name: &DeploymentName, service: &ServiceName) -> bool {
        self.retired_service(name, service).is_some_and(|retired| retired.is_database)
            && !self.has_anonymous_database(name, service)
    }

    /// Returns the only node on which a slot of such a service may run. It may be a removed one.
    pub fn database_home(
        &self,
        name: &DeploymentName,
        service: &ServiceName,
        id: &ReplicaId,
    ) -> Option<&NodeId> {
        if !self.has_anonymous_database(name, service) {
            return None;
        }
        let home = match self.replicas.get(id).map(AsRef::as_ref) {
            None => self.retired_service(name, service)?.homes.get(id)?,
            Some(Replica { restored_on: Some(node), .. }) => node,
            // The removal of a node sets `restored_on`, which only giving up the data clears.
            Some(replica) => {
                self.data_home(replica).filter(|node| self.nodes.contains_key(*node))?
            }
        };
        Some(self.returned_or_same(home))
    }

    /// Returns true if the replica of an anonymous volume's copy is a database on the node of that copy,
    /// or was one there when it was retired.
    pub(crate) fn is_at_database_home(&self, copy: &VolumeCopy) -> bool {
        let deployment = &copy.group.deployment;
        let service = &copy.part.service;
        let id = name::replica_in(deployment, service, &copy.slot());
        let retired = self.retired_service(deployment, service).filter(|old| old.is_database);
        let home = self.database_home(deployment, service, &id);
        home.or_else(|| retired?.homes.get(&id)) == Some(&copy.key.node)
    }

    /// Returns the new id of a removed host that has joined again, and otherwise `node`.
    fn returned_or_same<'a>(&'a self, node: &'a NodeId) -> &'a NodeId {
        self.returned_node(node).map_or(node, |returned| &returned.id)
    }

    /// Returns the volumes of retired replicas, and those of databases that are on removed nodes or no
    /// longer mounted.
    pub fn unused_anonymous(&self) -> Vec<UnusedAnonymous<'_>> {
        let mut unused = Vec::new();
        for (deployment, service, retired) in self.retired_services() {
            let is_declared = self.declares_service(deployment, service);
            let expires_at = if is_declared { None } else { retired.expires_at() };
            for (replica, home) in &retired.homes {
                let node = self.returned_or_same(home);
                let is_lost = !self.nodes.contains_key(node);
                let is_unused = !self.replicas.contains_key(replica)
                    || (retired.is_database
                        && self.database_home(deployment, service, replica) != Some(node));
                if is_unused && (retired.is_database || !is_lost) {
                    unused.push(UnusedAnonymous {
                        deployment,
                        service,
                        replica,
                        node,
                        expires_at,
                        is_lost,
                        is_declared,
                    });
                }
            }
        }
        for Replica { id, deployment, service, .. } in self.replicas.values().map(AsRef::as_ref) {
            if let Some(node) = self.database_home(deployment, service, id)
                && !self.nodes.contains_key(node)
            {
                unused.push(UnusedAnonymous {
                    deployment,
                    service,
                    replica: id,
                    node,
                    expires_at: None,
                    is_lost: true,
                    is_declared: true,
                });
            }
        }
        unused
    }
}
