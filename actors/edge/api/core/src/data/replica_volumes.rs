//! Decides whether the replicas of a service share a new volume, if the file leaves it open (ADR 0124).
//!
//! | the replicas | get |
//! |---|---|
//! | of a known database | a question, because neither one volume nor several make them one database |
//! | that the file spreads, as a Swarm stack does, or that have data on several nodes | a volume on each node |
//! | any others | one volume on one node, as under Compose |
//!
//! The compiler keeps that volume shared in later revisions.
//!
//! Tested by `tests/previews/replica_volumes.rs`.

use crate::decision::Findings;
use crate::request::Request;
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::Warning;
use jaco_model::data::{Declaration, declared_data};
use jaco_model::database::Database;
use jaco_model::spec::{DeploymentSpec, NetworkMode, PortMode, ServiceMode, ServiceSpec};
use jaco_model::{ErrorCode, Fault, prose};
use jaco_state::{State, eligible_nodes};
use std::collections::{BTreeMap, BTreeSet};

/// A volume that the deployment has yet to use, and the services that would mount it.
struct NewVolume<'a> {
    state: &'a State,
    spec: &'a DeploymentSpec,
    unspecified: &'a BTreeSet<String>,
    key: &'a str,
    users: Vec<&'a ServiceSpec>,
}

/// Makes the volumes `shared` that replicas get one of.
pub(crate) fn share_volumes(
    request: &Request,
    state: &State,
    spec: &mut DeploymentSpec,
    findings: &mut Findings,
) {
    let unspecified = &request.compiled.unspecified_volumes;
    let current = state.current(&spec.name);
    let deployed = current.map(|record| users_by_volume(&record.spec)).unwrap_or_default();
    let mut users = users_by_volume(spec);
    let mut shared = BTreeSet::new();
    for key in unspecified.iter().filter(|key| !deployed.contains_key(key.as_str())) {
        let users = users.remove(key.as_str()).unwrap_or_default();
        let volume = NewVolume { state, spec, unspecified, key, users };
        if !volume.needs_decision() {
            continue;
        }
        if let Some(question) = volume.database_question() {
            if !request.options.share_data {
                findings.objections.push(question.clone());
            }
            findings.warn(WarningKind::DataAdvice, [question]);
        } else if spec.volumes[key].shared {
            // The project's standby or backup has decided.
        } else if volume.can_be_shared() {
            findings.warn(WarningKind::DataAdvice, volume.shared_notice());
            shared.insert(key);
        } else {
            findings.warn(WarningKind::DataAdvice, volume.separate_warnings());
        }
    }
    for (_, volume) in spec.volumes.iter_mut().filter(|(key, _)| shared.contains(*key)) {
        volume.shared = true;
        volume.shared_by_project = true;
    }
}

/// Returns the services that mount each volume, by its key.
fn users_by_volume(spec: &DeploymentSpec) -> BTreeMap<&str, Vec<&ServiceSpec>> {
    let mut users: BTreeMap<&str, Vec<&ServiceSpec>> = BTreeMap::new();
    for service in spec.services.values() {
        for key in BTreeSet::from_iter(service.mounted_volumes()) {
            users.entry(key).or_default().push(service);
        }
    }
    users
}

impl<'a> NewVolume<'a> {
    /// Returns true if a service writes to it, and one with several replicas mounts it.
    fn needs_decision(&self) -> bool {
        let Some(declared) = self.spec.volumes.get(self.key) else { return false };
        !declared.external
            && !declared.has_device()
            && self.users.iter().any(|service| self.is_written_by(service))
            && self.replicated().next().is_some()
            && !self.is_on_several_nodes(self.key)
    }

    fn replicated(&self) -> impl Iterator<Item = &'a ServiceSpec> {
        self.users.iter().copied().filter(|service| has_several_replicas(service))
    }

    fn is_written_by(&self, service: &ServiceSpec) -> bool {
        declared_data(self.spec, service).iter().any(|used| {
            used.is_writable_part()
                && matches!(used.declaration, Declaration::Volume(key, _) if key == self.key)
        })
    }

    /// Returns true for a volume that a deleted deployment or a Swarm stack has left on several nodes.
    fn is_on_several_nodes(&self, key: &str) -> bool {
        let volume = &self.spec.volumes[key];
        let records = self.state.volumes_named(&volume.name).filter(|record| !record.removing);
        let nodes = records.map(|record| &record.node).chain(&volume.adopted_from);
        BTreeSet::from_iter(nodes).len() > 1
    }

    /// With at most one replica on a node, the file has said that each has its own data.
    fn database_question(&self) -> Option<Warning> {
        let service = self.replicated().find(|service| {
            Database::of_server(&service.container).is_some()
                && self.is_written_by(service)
                && !has_one_replica_per_node(service)
        })?;
        let message = format!(
            "replicas of {} are separate database servers with the volume {}: two on one node write \
             to the same files, and two on different nodes have different data",
            service.name, self.key
        );
        let hint = "run one replica, or give each its own data with `x-jaco: {per_replica: true}` on \
                    the volume; --yes applies the file as it is";
        let question = Fault::new(ErrorCode::ValidationFailed, message).with_service(&service.name);
        Some(question.with("hint", hint).asking_to_share_data())
    }

    fn can_be_shared(&self) -> bool {
        let mut nodes = self.state.nodes.values();
        nodes.any(|node| self.users.iter().all(|service| service.placement.admits(node)))
            && self.users.iter().all(|service| service.mode != ServiceMode::Global)
            && !self.replicated().any(|service| self.needs_several_nodes(service))
    }

    fn needs_several_nodes(&self, service: &ServiceSpec) -> bool {
        let placement = &service.placement;
        let is_spread = has_one_replica_per_node(service)
            || placement.max_per_node.is_some()
            || !placement.preferences.is_empty()
            || placement.hosts.len() > 1;
        let has_deployed_data = self.state.current(&self.spec.name).is_some_and(|record| {
            record.spec.services.get(&service.name).is_some_and(|old| record.has_data(old))
        });
        is_spread || has_deployed_data || service.mounted_volumes().any(|key| self.is_separate(key))
    }

    /// Returns true for a local volume of which each replica or node has its own.
    fn is_separate(&self, key: &str) -> bool {
        let Some(volume) = self.spec.volumes.get(key) else { return false };
        let is_by_choice = !self.unspecified.contains(key) || volume.recreate_after.is_some();
        volume.is_node_local() && !volume.shared && (is_by_choice || self.is_on_several_nodes(key))
    }

    fn can_spread(&self, service: &ServiceSpec) -> bool {
        eligible_nodes(self.state, &service.placement).nth(1).is_some()
    }

    fn shared_notice(&self) -> Option<Warning> {
        let spreading = self.replicated().filter(|service| self.can_spread(service));
        let names = Vec::from_iter(spreading.map(|service| &service.name));
        let first = *names.first()?;
        let message = format!(
            "the replicas of {} share the volume {}, as under Compose, so they run on one node; \
             `x-jaco: {{shared: false}}` on the volume spreads them, with other files on each node",
            prose::list(&names),
            self.key
        );
        Some(
            Fault::new(ErrorCode::ValidationFailed, message).with_service(first).marked_as_notice(),
        )
    }

    /// Warns unless the file has asked for one replica on each node, or another volume keeps them on one.
    fn separate_warnings(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for service in self.replicated() {
            let mut volumes =
                service.mounted_volumes().filter_map(|key| self.spec.volumes.get(key));
            if service.placement.max_per_node == Some(1)
                || volumes.any(|volume| volume.shared)
                || !self.can_spread(service)
            {
                continue;
            }
            let message = format!(
                "each node with a replica of {} gets a volume {} of its own, with other files; \
                 `x-jaco: {{shared: true}}` on the volume keeps the replicas on one node with one volume",
                service.name, self.key
            );
            warnings
                .push(Fault::new(ErrorCode::ValidationFailed, message).with_service(&service.name));
        }
        warnings
    }
}

fn has_several_replicas(service: &ServiceSpec) -> bool {
    matches!(service.mode, ServiceMode::Replicated { replicas } if replicas > 1)
}

fn has_one_replica_per_node(service: &ServiceSpec) -> bool {
    let mut ports = service.ports.iter();
    service.placement.max_per_node == Some(1)
        || service.container.network_mode == NetworkMode::Host
        || ports.any(|port| port.mode == PortMode::Host && port.published.is_some())
}
