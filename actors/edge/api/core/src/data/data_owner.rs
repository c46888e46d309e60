//! Checks an apply against the containers that write to its data, by the rule that nodes apply
//! before each start ([`jaco_queries::Claim`]), and against data that is on different nodes.

use crate::decision::Findings;
use crate::inventory::{Found, Inventory, InventoryRequest};
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::Warning;
use jaco_model::entity::{Instance, Node, Slot};
use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, Mount, ServiceMode, ServiceSpec, bound_device};
use jaco_model::{ErrorCode, Fault, NodeId, ServiceName};
use jaco_queries::{Access, Claim, Overlap, Writer, nodes_with_data};
use jaco_state::ownership::{DataMount, DataUser};
use jaco_state::{State, host_of};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Number of replicas whose own volumes are checked. Their nodes check the others.
const SLOTS_MAX: u32 = 16;

/// The other writers of a deployment's data.
#[derive(Debug, Default)]
pub(crate) struct Writers {
    /// Foreign containers, which an apply must not start beside.
    foreign: Vec<Fault>,
    /// Containers of another deployment from the same project directory.
    same_project: Vec<Fault>,
    warnings: Vec<Warning>,
    /// Services that start only after another container has stopped.
    waiting: BTreeSet<ServiceName>,
}

impl Writers {
    /// Judges the answers to [`request`]. `directory` is the caller's project directory.
    ///
    /// # Errors
    /// Fails if no node has all the data of a service.
    pub(super) fn find(
        state: &State,
        spec: &DeploymentSpec,
        directory: &str,
        found: &Found<'_>,
    ) -> Result<Writers, Fault> {
        let mut writers = Writers::default();
        let names = LookupNames::of(spec);
        let present: Vec<_> =
            found.iter().map(|(node, inventory)| all_writers(state, node, inventory)).collect();
        for service in spec.services.values() {
            let nodes = candidate_nodes(state, spec, service, found)?;
            for ((node, inventory), present) in found.iter().zip(&present) {
                let is_candidate = nodes.as_ref().is_none_or(|nodes| nodes.contains(&node.id));
                if !is_candidate || !service.placement.admits(node) {
                    continue;
                }
                for slot in &slots(spec, service, node) {
                    let user = DataUser { spec, service, slot };
                    let container = planned_container(user, &names, inventory);
                    let claim = Claim {
                        state,
                        node: &node.id,
                        user,
                        current: Some(spec),
                        container: &container,
                    };
                    for overlap in claim.overlaps(present) {
                        writers.add(&claim, &overlap, directory);
                    }
                }
            }
        }
        Ok(writers)
    }

    fn add(&mut self, claim: &Claim<'_>, overlap: &Overlap<'_>, directory: &str) {
        let DataUser { spec, service, .. } = claim.user;
        let mut fault = claim.in_use(overlap).with_service(&service.name);
        let instance = overlap.writer.instance.as_ref().map(|id| claim.state.instances.get(id));
        let name = &service.name;
        if overlap.access == Access::Wait {
            self.waiting.insert(name.clone());
        }
        let (list, remark) = match (overlap.access, instance) {
            // The node with the foreign container may never get one of the replicas.
            (Access::Wait, None) if has_started(claim, overlap.mount) => {
                (&mut self.warnings, format!("a replica of {name} waits there until it stops"))
            }
            (Access::Wait, None) => (&mut self.foreign, format!("{name} would write there too")),
            (Access::Wait, Some(_)) => {
                (&mut self.warnings, format!("{name} starts after it has stopped"))
            }
            (Access::Tolerated, _) => (&mut self.warnings, format!("{name} writes there too")),
            (Access::Shared, Some(Some(other))) if other.deployment != spec.name => {
                fault.details.remove("hint");
                if is_second_copy(claim, overlap.mount, other, directory) {
                    fault = fault.with_deployment(&other.deployment).asking_to_share_data();
                    let remark = format!("{name} of the same project would write there too");
                    (&mut self.same_project, remark)
                } else {
                    (&mut self.warnings, format!("{name} writes there too"))
                }
            }
            (Access::Shared, _) => return,
        };
        fault.message = format!("{}; {remark}", fault.message);
        if !list.contains(&fault) {
            list.push(fault);
        }
    }

    /// Adds the writers to `findings`, and returns the services that wait for one. `shares_data` is
    /// the caller's consent to a second deployment on the data of one project.
    pub(crate) fn report(
        self,
        shares_data: bool,
        findings: &mut Findings,
    ) -> BTreeSet<ServiceName> {
        for fault in self.foreign {
            findings.object(fault);
        }
        if !shares_data {
            findings.objections.extend(self.same_project.first().map(sharing_question));
        }
        findings.warn(WarningKind::OtherWriter, self.same_project);
        findings.warn(WarningKind::OtherWriter, self.warnings);
        self.waiting
    }
}

/// The question about the replicas of a database has its own hint.
pub(crate) fn sharing_question(overlap: &Fault) -> Fault {
    if overlap.detail("hint").is_some() {
        return overlap.clone();
    }
    let hint = "give this deployment data of its own, or delete the other; --yes lets both write";
    overlap.clone().with("hint", hint)
}

/// Returns the question to the nodes, which is empty if no service writes data.
pub(super) fn request(state: &State, spec: &DeploymentSpec) -> InventoryRequest {
    let mut request = InventoryRequest::default();
    let names = LookupNames::of(spec);
    for service in spec.services.values() {
        for slot in state.nodes.values().flat_map(|node| slots(spec, service, node)) {
            let mounts = DataUser { spec, service, slot: &slot }.mounts();
            request.sources.extend(mounts.iter().map(|mount| names.of_mount(mount)));
        }
        if state.nodes.len() > 1 {
            let directories = service.container.mounts.iter().filter_map(Mount::host_directory);
            request.paths.extend(directories.map(str::to_owned));
        }
    }
    if !request.is_empty() {
        request.writers_beside =
            state.cluster.as_ref().map(|cluster| cluster.cluster_id.to_string());
    }
    request
}

/// Returns slots that cover the data of a service on a node.
fn slots(spec: &DeploymentSpec, service: &ServiceSpec, node: &Node) -> Vec<Slot> {
    let ServiceMode::Replicated { replicas } = service.mode else {
        return vec![Slot::Node(node.name.clone())];
    };
    let mut volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
    let differs = service.container.expands_mounts || volumes.any(|volume| volume.per_replica);
    let limit = if differs { SLOTS_MAX } else { 1 };
    (0..replicas.min(limit)).map(Slot::Index).collect()
}

/// The names by which nodes look up the data of mounts.
struct LookupNames<'a> {
    /// The directories that volumes bind, by the names of those volumes.
    devices: BTreeMap<&'a str, String>,
}

impl<'a> LookupNames<'a> {
    fn of(spec: &'a DeploymentSpec) -> LookupNames<'a> {
        let mut devices = BTreeMap::new();
        for volume in spec.volumes.values() {
            let option = |key| volume.driver_opts.get(key).map(String::as_str);
            if let Some(device) = bound_device(option("o"), option("device")) {
                devices.insert(volume.name.as_str(), normalise_path(device));
            }
        }
        LookupNames { devices }
    }

    /// Returns the source of a mount, or the directory that its volume binds, since that volume may
    /// not exist yet.
    fn of_mount(&self, mount: &DataMount) -> String {
        self.devices.get(mount.source.as_str()).unwrap_or(&mount.source).clone()
    }
}

fn planned_container(user: DataUser<'_>, names: &LookupNames<'_>, inventory: &Inventory) -> Writer {
    let mut mounts = user.mounts();
    // The node omits the sources that cannot hold data, such as sockets.
    if let Some(real_paths) = &inventory.real_paths {
        mounts.retain_mut(|mount| {
            let Some(real) = real_paths.get(&names.of_mount(mount)) else { return false };
            mount.real.clone_from(real);
            true
        });
    }
    Writer { mounts, ..Writer::default() }
}

/// Returns the writers in a node's engine, and the instances that have no container yet.
fn all_writers(state: &State, node: &Node, inventory: &Inventory) -> Vec<Writer> {
    let listed: BTreeSet<_> =
        inventory.writers.iter().flat_map(|writer| &writer.instance).collect();
    let unlisted = state.instances_on(&node.id).filter(|instance| !listed.contains(&instance.id));
    let unlisted = unlisted.filter_map(|instance| Writer::of(state, instance));
    inventory.writers.iter().cloned().chain(unlisted).collect()
}

/// Returns the nodes to which the service's data ties it, or `None` if any node may get a replica.
fn candidate_nodes(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    found: &Found<'_>,
) -> Result<Option<BTreeSet<NodeId>>, Fault> {
    let replicas = match (service.mode, state.deployments.get(&spec.name)) {
        (ServiceMode::Global, _) => None,
        (_, Some(deployment)) => state.wanted_replicas(deployment, service),
        (ServiceMode::Replicated { replicas }, None) => Some(replicas),
    };
    if replicas != Some(1) {
        return Ok(None);
    }
    let mut locations = nodes_with_data(state, spec, service);
    for directory in service.local_directories() {
        if let Some(nodes) = nodes_with_content(state, service, directory, found) {
            locations.entry(directory.to_owned()).or_insert(nodes);
        }
    }
    let common = locations.values().cloned().reduce(|common, nodes| &common & &nodes);
    if common.as_ref().is_some_and(BTreeSet::is_empty) {
        return Err(scattered_data(state, service, &locations));
    }
    Ok(common)
}

fn scattered_data(
    state: &State,
    service: &ServiceSpec,
    locations: &BTreeMap<String, BTreeSet<NodeId>>,
) -> Fault {
    let place = |(name, nodes): (&String, &BTreeSet<NodeId>)| {
        let hosts: Vec<_> = nodes.iter().map(|node| host_of(state, node)).collect();
        format!("{name} is on {}", hosts.join(" and "))
    };
    let places = locations.iter().map(place).collect::<Vec<_>>().join(", ");
    let message = format!("no node has all the data of {}: {places}", service.name);
    let hint = "mount them in separate services; or first bring the data to one node, with `jaco \
                move` for a service that has it now; or copy it there, remove the other volume with \
                `jaco volume rm`, and place the service there with `placement: hosts`";
    Fault::new(ErrorCode::ValidationFailed, message)
        .with("reason", "conflict")
        .with_service(&service.name)
        .with("hint", hint)
}

/// Returns the nodes that may have a directory, if it has content on a node that can run the
/// service.
fn nodes_with_content(
    state: &State,
    service: &ServiceSpec,
    directory: &str,
    found: &Found<'_>,
) -> Option<BTreeSet<NodeId>> {
    let mut admitted = found.iter().filter(|(node, _)| service.placement.admits(node));
    if !admitted.any(|(_, inventory)| inventory.has_content(directory)) {
        return None;
    }
    let lacks = |id: &NodeId| {
        found.iter().any(|(node, inventory)| {
            node.id == *id && inventory.paths.get(directory) == Some(&false)
        })
    };
    Some(state.nodes.keys().filter(|id| !lacks(id)).cloned().collect())
}

/// Returns true if the service already has a replica that has written to the source of `mount`.
fn has_started(claim: &Claim<'_>, mount: &DataMount) -> bool {
    let key = (claim.user.spec.name.clone(), claim.user.service.name.clone());
    let instances = claim.state.instances_of_service(&key);
    let started = instances.filter(|instance| instance.status.started_at.is_some());
    let mut users = started.filter_map(|instance| DataUser::of(claim.state, instance));
    users.any(|user| mounts_source(user, mount))
}

fn mounts_source(user: DataUser<'_>, mount: &DataMount) -> bool {
    user.mounts().iter().any(|own| own.source == mount.source)
}

/// Returns true if the claim would start to share data only because one project is applied under
/// two names.
fn is_second_copy(claim: &Claim<'_>, mount: &DataMount, other: &Instance, directory: &str) -> bool {
    let state = claim.state;
    let DataUser { spec, service, slot } = claim.user;
    let shares_already = state.current(&spec.name).is_some_and(|record| {
        let spec = &*record.spec;
        spec.services.values().any(|service| mounts_source(DataUser { spec, service, slot }, mount))
    });
    if shares_already || directory.is_empty() {
        return false;
    }
    let is_same_directory = state
        .deployments
        .get(&other.deployment)
        .is_some_and(|deployment| Path::new(&deployment.origin.directory) == Path::new(directory));
    let is_project_path = Path::new(&mount.source).starts_with(directory);
    let is_same_service = other.service == service.name;
    if is_same_directory {
        return is_project_path || is_same_service;
    }
    // One directory may have two names.
    is_project_path && is_same_service
}
