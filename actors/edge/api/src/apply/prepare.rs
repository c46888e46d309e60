//! Gathers the facts that an apply depends on, and passes them to its decisions.

use super::compile::{Compiled, compile};
use super::data_owner::{self, Writers};
use super::left_data::DataChange;
use super::pins::{self, Pins};
use super::privilege::{self, Admission};
use super::project::{self, Home};
use super::{
    adoption, compute, disabled, earlier_copies, existing_data, kept_files, platform, proxies,
};
use crate::backend::Membership;
use crate::caller::Caller;
use crate::cluster_handle::Cluster;
use crate::files;
use crate::response::ApiResult;
use jaco_endpoints::view::{DocumentsRequest, ProjectFiles, ResolveImage, VolumeChoice, Warning};
use jaco_inspect::{Inventory, InventoryRequest};
use jaco_model::access::Rights;
use jaco_model::command::ApplyDeployment;
use jaco_model::entity::{Node, NodeStatus, Origin};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName, level};
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An apply that is ready to be proposed or previewed.
pub(super) struct Prepared {
    pub(super) state: Arc<State>,
    pub(super) command: ApplyDeployment,
    pub(super) pins: Pins,
    /// The files that are bound in place for the first time.
    pub(super) bound_files: BTreeSet<String>,
    pub(super) warnings: Vec<Warning>,
    pub(super) writers: Writers,
    /// The routes whose ports are still provisional.
    pub(super) image_ports: Vec<jaco_manifest::ImagePort>,
}

/// Compiles the documents for this cluster, finds their data, and pins their files and images.
pub(super) async fn prepare(
    cluster: &Cluster,
    caller: &Caller,
    documents: DocumentsRequest,
    resolve: ResolveImage,
) -> ApiResult<Prepared> {
    let documents = privilege::without_host(&caller.rights, documents);
    let project = Arc::new(documents.project.clone().unwrap_or_default());
    let name = DeploymentName::new(&documents.name);
    let (state, home) = locate(cluster, &name, &project).await?;
    project::check_rebind(&state, &name, &project, home.as_ref())?;
    cluster.check_content(&state, caller, project.content.values().collect())?;
    let input = (state.clone(), home.clone(), cluster.config.clone(), cluster.now());
    let adds_binds = caller.rights.privileged;
    let compiled = compute(move || {
        let (state, home, config, now) = input;
        compile(&state, home.as_ref(), &config, now, documents, adds_binds)
    });
    let Compiled { mut spec, documents, privileged, mut warnings, built, image_ports } =
        compiled.await??;
    if let Some(current) = state.current(&name) {
        jaco_manifest::check_removed_proxy(&current.spec, &spec)?;
        warnings.extend(state.guard_warnings(&current.spec, &spec));
        let is_visible = |name: &DeploymentName| caller.rights.reads(name);
        warnings.extend(state.closed_routes(&current.spec, Some(&spec), &is_visible));
    }
    proxies::keep(&state, &mut spec);
    kept_files::keep(cluster, &state, &mut spec, &project).await;
    let (home, rights) = (home.as_ref(), &caller.rights);
    disabled::drop_refused(&mut spec, &mut warnings, &|it| state.check_reach(rights, it));
    let unsearched = adopt_data(cluster, &state, rights, &mut spec, &project, home).await?;
    let admission = Admission::begin(cluster, &state, rights, &mut spec, &mut warnings).await?;

    let mut request = data_owner::request(&state, &spec);
    request.paths.extend(project::paths_to_check(&state, &spec, &project, home));
    let change = DataChange::of(&state, &spec, &project);
    change.iter().for_each(|change| change.extend(&mut request));
    // A node that does not answer still checks before each start.
    let (found, _) = search(cluster, &state, &request).await;
    warnings.extend(project::gone_paths(&state, &spec, &project, home, &found));
    warnings.extend(project::check_earlier_data(&state, &spec, &project, &found)?);
    warnings.extend(change.iter().flat_map(|change| change.warnings(&found)));
    warnings.extend(unsearched);
    let writers = Writers::find(&state, &spec, &project.directory, &found)?;

    let bound_files = project::newly_bound_files(&spec, &project, home);
    let pins = pin_images(cluster, &state, rights, &spec, project, resolve).await;
    let pins = pins.map_err(|fault| with_build_hint(fault, &built))?;
    proxies::renew(&state, &mut spec, &pins.by_service(), &pins.caller);
    admission.finish(&state, &spec, &pins.by_service())?;
    platform::check(&state, &spec, &pins.by_service(), &pins.caller)?;
    warnings.extend(pins.warnings().chain(super::compile::client_address_warnings(&state, &spec)));
    warnings.extend(jaco_state::budget_warnings(&state, &spec, cluster.now()));
    warnings.extend(super::backups::warnings(&state, &spec));
    warnings.extend(crate::volume_backups::forecast::of_revision(cluster, &state, &spec).await);
    let command = ApplyDeployment {
        spec,
        documents,
        images: pins.by_service(),
        expected_revision: None,
        origin: Origin::default(),
        discard_writes: false,
        restores: Vec::new(),
        privileged,
    };
    Ok(Prepared { state, command, pins, bound_files, warnings, writers, image_ports })
}

pub(super) async fn pin_images(
    cluster: &Cluster,
    state: &State,
    rights: &Rights,
    spec: &DeploymentSpec,
    project: Arc<ProjectFiles>,
    resolve: ResolveImage,
) -> Result<Pins, Fault> {
    let mut answers = Vec::new();
    for (service, lookup) in pins::lookups(state, spec, resolve, &project) {
        let image = cluster.backend.resolve_image(
            spec.name.clone(),
            rights,
            lookup.clone(),
            project.clone(),
        );
        answers.push((lookup, image.await.map_err(|fault| fault.with("service", service))?));
    }
    let project = match rights.deploys_all() {
        true => project,
        false => Arc::new(jaco_images::with_build_digests(state, &spec.name, &project)),
    };
    let pins = Pins::new(state, spec, resolve, answers, project);
    // A build is checked by the state machine, once it is stored.
    let mut pulled = pins.by_service();
    pulled.retain(|_, pin| !pin.local);
    state.check_pins(rights, &spec.name, &pulled)?;
    Ok(pins)
}

fn with_build_hint(fault: Fault, built: &BTreeSet<ServiceName>) -> Fault {
    match fault.detail("service").is_some_and(|it| built.contains(&ServiceName::new(it))) {
        true => fault.with("hint", "`jaco apply --build` builds it"),
        false => fault,
    }
}

/// Returns the state to decide on, and this node if it has the project directory.
async fn locate(
    cluster: &Cluster,
    name: &DeploymentName,
    project: &ProjectFiles,
) -> ApiResult<(Arc<State>, Option<Home>)> {
    files::collect_writes(cluster, Some(name)).await;
    let (me, has_leader) = match cluster.membership.borrow().clone() {
        Membership::Member { node, leader } => (Some(node), leader.is_some()),
        Membership::Uninitialized | Membership::CatchingUp | Membership::Failed(_) => (None, false),
    };
    // A stale state could pin a secret from before its rotation, so read consistently. Without a
    // leader, use the local state so that `plan` still works.
    let state = cluster.read(has_leader && cluster.state()?.keyring().is_some()).await?;
    let is_local = project::is_on_this_host(project);
    let home = match me.filter(|_| is_local).and_then(|me| state.nodes.get(&me).cloned()) {
        Some(node) => Some(Home { node, bound_files: cluster.content.bound_files(name).await? }),
        None => None,
    };
    Ok((state, home))
}

/// Adjusts the volumes and placement in `spec` to the data on the hosts. Returns a warning for each
/// node that was not searched.
///
/// The reach is checked before any node is asked, and again with the volumes that were adopted.
async fn adopt_data(
    cluster: &Cluster,
    state: &State,
    rights: &Rights,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
    home: Option<&Home>,
) -> Result<Vec<Warning>, Fault> {
    let mut warnings = Vec::new();
    if state.feature_level() >= level::COMPOSE {
        let mut candidates = adoption::new_volumes(state, spec, project);
        let of_slots = match state.feature_level() >= level::MOUNT_TEMPLATES {
            true => adoption::new_slot_volumes(state, spec),
            false => Vec::new(),
        };
        state.check_reach(rights, spec)?;
        adoption::check_permitted(state, rights, spec, &candidates, project.volumes)?;
        let mut request = existing_data::request(state, spec, &candidates);
        request.volumes.extend(of_slots.iter().map(|it| it.name.clone()));
        if !candidates.is_empty() || !of_slots.is_empty() {
            request.left_by = Some(spec.name.to_string());
        }
        if request != InventoryRequest::default() {
            let mut found;
            (found, warnings) = search(cluster, state, &request).await;
            existing_data::complete(&mut found, project, home);
            earlier_copies::check_slots(&of_slots, &found, project.volumes)?;
            earlier_copies::adopt(spec, &mut candidates, &found, project.volumes)?;
            if project.volumes == Some(VolumeChoice::New) {
                earlier_copies::hide_outdated(&mut found);
            }
            adoption::adopt_volumes(spec, &candidates, &found, project.volumes)?;
            adoption::adopt_slot_volumes(spec, &of_slots, &found);
            state.check_reach(rights, spec)?;
            existing_data::exclude_lacking_nodes(state, spec, &found);
        }
    }
    if adoption::is_unmatched(state, spec, project.volumes) {
        let compose_keys = spec.volumes.keys().cloned().collect();
        let request = InventoryRequest { compose_keys, ..InventoryRequest::default() };
        let (found, _) = search(cluster, state, &request).await;
        return Err(adoption::nothing_to_adopt(state, &spec.name, &found));
    }
    Ok(warnings)
}

/// Returns the inventory of each node that answers, and a warning for each other node.
pub(crate) async fn search<'a>(
    cluster: &Cluster,
    state: &'a State,
    request: &InventoryRequest,
) -> (Vec<(&'a Node, Inventory)>, Vec<Warning>) {
    let query = async |node: &Arc<Node>| match node.status {
        NodeStatus::Down => Err(Fault::new(ErrorCode::NodeUnreachable, "it is down")),
        _ if *request == InventoryRequest::default() => Ok(Inventory::default()),
        _ => cluster.backend.inventory(&node.id, request).await,
    };
    let responses = futures_util::future::join_all(state.nodes.values().map(query)).await;
    let (mut found, mut warnings) = (Vec::new(), Vec::new());
    for (node, response) in state.nodes.values().map(AsRef::<Node>::as_ref).zip(responses) {
        match response {
            Ok(inventory) => found.push((node, inventory)),
            Err(fault) => {
                let message =
                    format!("{} was not searched for existing data: {}", node.name, fault.message);
                warnings.push(Fault { message, ..fault });
            }
        }
    }
    (found, warnings)
}
