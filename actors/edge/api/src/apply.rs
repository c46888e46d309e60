//! The services `apply` and `plan`, which turn resolved documents into a revision.
//!
//! | step | file | I/O |
//! |---|---|---|
//! | gather facts from the state, the nodes and the registries | `prepare`, `kept_files`, `image_ports`, `backups`, `unused_backups`, `data_presence` | reads |
//! | decide | `compile`, `disabled`, `project`, `adoption`, `existing_data`, `earlier_copies`, `left_data`, `data_owner`, `pins`, `platform`, `proxies` | none |
//! | copy files and images, and propose the revision | this file | writes |
//!
//! `plan` ends with a dry run in place of the last step.

mod adoption;
mod backups;
mod compile;
mod data_owner;
mod data_presence;
mod disabled;
mod dns_provider;
mod earlier_copies;
mod existing_data;
mod image_ports;
pub(crate) mod kept_files;
mod left_data;
mod pins;
mod platform;
mod prepare;
mod privilege;
mod project;
mod proxies;
#[cfg(test)]
mod tests;
mod unused_backups;
mod wildcards;

use crate::caller::Caller;
use crate::cluster_handle::Cluster;
use crate::deployments::applied;
use crate::request::RequestContext;
use crate::response::ApiResult;
use crate::{files, schedules};
use adoption::GivenUp;
use jaco_endpoints::view::{
    AppliedView, ApplyRequest, PlanRequest, PlanView, ProjectFiles, ResolveImage, VolumeChoice,
    Warning,
};
use jaco_model::access::TokenScope;
use jaco_model::command::{Command, ResourceChange};
use jaco_model::entity::ImagePin;
use jaco_model::spec::{DeploymentSpec, FailureAction, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeName, Revision, level};
use jaco_scheduler::Preview;
use jaco_state::{State, require_scope};
use pins::Pins;
pub(crate) use prepare::search;
use prepare::{Prepared, pin_images, prepare};
use std::collections::BTreeSet;
use tokio::sync::Semaphore;
use unused_backups::{APPLY_TIMEOUT, PLAN_TIMEOUT};

/// Limits the computations that run at once. Each may hold a copy of the state, or large documents.
static COMPUTATIONS: Semaphore = Semaphore::const_new(4);

/// Makes the documents the current revision of their deployment.
pub(crate) async fn apply(
    cluster: &Cluster,
    request: RequestContext,
    wanted: ApplyRequest,
) -> ApiResult<AppliedView> {
    let (started, name) = (cluster.now(), DeploymentName::new(&wanted.documents.name));
    let (body, is_restored) = (wanted.clone(), wanted.restore_from.is_some());
    let request = compute(move || request.with_body(&compile::without_credentials(body))).await?;
    let staged = stage(cluster, &request, wanted);
    let (reply, (warnings, given_up, was_stopped)) = cluster.write(&request, staged).await?;
    for (name, node) in given_up {
        let command = Command::RemoveVolume { name, node: Some(node) };
        match cluster.propose_extra(&request, command).await {
            Err(fault) if fault.code != ErrorCode::NotFound => return Err(fault.into()),
            Ok(()) | Err(_) => {}
        }
    }
    let view = applied(cluster, &name, reply, warnings, started)?;
    let restores = match is_restored {
        true => backups::started(&*cluster.state()?, &name, &request),
        false => Vec::new(),
    };
    Ok(AppliedView { started: was_stopped, restores, ..view })
}

/// Returns the effect that an apply would have. It changes nothing.
pub(crate) async fn plan(
    cluster: &Cluster,
    caller: &Caller,
    wanted: PlanRequest,
) -> ApiResult<PlanView> {
    let choice = wanted.documents.project.as_ref().and_then(|project| project.volumes);
    let Prepared { state, mut command, pins, mut warnings, writers, image_ports, .. } =
        prepare(cluster, caller, wanted.documents, wanted.resolve_image).await?;
    let ports =
        image_ports::resolve(cluster, &state, &mut command, &image_ports, (&pins.caller, false));
    warnings.extend(Box::pin(ports).await?);
    // A plan warns about written files and goes on, so that the change can be previewed.
    warnings.extend(files::warnings(&state, &command.spec, false));
    command.discard_writes = true;
    existing_data::settle_constraints(&state, &mut command.spec);
    if choice != Some(VolumeChoice::New) {
        // A plan has no `restore_from`, so it only warns.
        let unused = unused_backups::find(cluster, caller, &state, &command, None, PLAN_TIMEOUT);
        let unused = Box::pin(unused).await;
        warnings.extend(unused.refusals.into_iter().chain(unused.warnings));
    }
    let uploads = files::uploads(&command.spec);
    let schedules = schedules::planned(&state, &command.spec, cluster.backend.cluster_time());
    let removals = schedules::removals(&state, &command.spec);
    let current = state.current(&command.spec.name).map(|record| &*record.spec);
    let routes = jaco_state::route_changes(current, &command.spec);
    let without_backup = backups::lacking(&command.spec);
    warnings.extend(backups::renamed(&state, &command.spec));
    let without_nodes = wanted.without_nodes.into_iter().map(NodeName::new).collect();
    let preview = Preview { request: command, without_nodes };
    let mut view = compute(move || jaco_scheduler::preview(&state, &preview)).await??;
    (view.uploads, view.schedules, view.routes) = (uploads, schedules, routes);
    view.without_backup = without_backup;
    view.warnings.extend(warnings.into_iter().chain(removals));
    writers.annotate(&mut view);
    Ok(view)
}

/// Pins the image of one service of `spec` as an apply would, and makes it available to the nodes.
pub(crate) async fn pin_alone(
    cluster: &Cluster,
    request: &RequestContext,
    spec: &DeploymentSpec,
    service: ServiceSpec,
    mut project: ProjectFiles,
    warnings: &mut Vec<Warning>,
) -> ApiResult<Option<ImagePin>> {
    cluster.require_majority().await?;
    let (state, caller) = (cluster.state()?, &request.caller);
    cluster.check_content(&state, caller, project.content.values().collect())?;
    // A confined token gets a credential for a new repository only by an apply.
    project.logins.retain(|_| caller.rights.deploys_all());
    let spec =
        DeploymentSpec { services: [(service.name.clone(), service)].into(), ..spec.clone() };
    let (rights, resolve) = (&caller.rights, ResolveImage::Always);
    let pins = pin_images(cluster, &state, rights, &spec, project.into(), resolve).await?;
    platform::check(&state, &spec, &pins.by_service(), &pins.caller)?;
    warnings.extend(pins.warnings());
    share_images(cluster, request, &spec, &pins, warnings).await?;
    warnings.extend(pins.availability_warnings(&*cluster.state()?, &spec));
    Ok(pins.by_service().into_values().next())
}

/// Runs a long computation on a thread of its own. A panic in it fails only the caller.
async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Fault> {
    let permit = COMPUTATIONS.acquire().await;
    let computed = tokio::task::spawn_blocking(move || (work(), permit)).await;
    computed.map(|(value, _)| value).map_err(|_| {
        Fault::new(ErrorCode::Internal, "the request has hit a bug; see the daemon's log")
    })
}

/// Stores the files and images of an apply. Returns its command, its warnings, the data of
/// removed nodes that it gives up, and the services that it starts.
async fn stage(
    cluster: &Cluster,
    request: &RequestContext,
    wanted: ApplyRequest,
) -> ApiResult<(Command, (Vec<Warning>, GivenUp, Vec<String>))> {
    let choice = wanted.documents.project.as_ref().and_then(|project| project.volumes);
    cluster.require_majority().await?;
    let Prepared { state, mut command, pins, mut warnings, bound_files, writers, image_ports } =
        prepare(cluster, &request.caller, wanted.documents, wanted.resolve_image).await?;
    if !wanted.drop_guards {
        jaco_state::check_guards_kept(&warnings)?;
    }
    warnings.extend(writers.admit(wanted.share_data)?);
    let ports =
        image_ports::resolve(cluster, &state, &mut command, &image_ports, (&pins.caller, true));
    warnings.extend(Box::pin(ports).await?);
    let mut losses = Vec::new();
    let given_up = adoption::given_up(&state, &command.spec.name, choice, &mut losses);
    if !given_up.is_empty() {
        // The commands for it follow the revision, and must not be refused then.
        require_scope(&request.caller.rights, &request.caller.identity, &TokenScope::Deploy)
            .map_err(|it| it.with("hint", "the flag gives up data of a removed node"))?;
    }
    command.discard_writes = wanted.discard_writes && state.feature_level() >= level::WRITTEN_FILES;
    warnings.extend(files::warnings(&state, &command.spec, command.discard_writes));
    for service in command.spec.services.values_mut().filter(|_| wanted.no_rollback) {
        if service.update.failure_action == FailureAction::Rollback {
            service.update.failure_action = FailureAction::Pause;
        }
    }
    (command.expected_revision, command.origin) =
        (wanted.expect_revision.map(Revision), wanted.origin);
    if state.feature_level() < level::COMPOSE {
        // Older nodes would drop this field, and their state hash would differ.
        command.origin.repository.clear();
    }
    existing_data::settle_constraints(&state, &mut command.spec);
    if choice != Some(VolumeChoice::New) {
        let (caller, target) = (&request.caller, wanted.restore_from.as_deref());
        let unused = unused_backups::find(cluster, caller, &state, &command, target, APPLY_TIMEOUT);
        warnings.extend(Box::pin(unused).await.admit()?);
    }
    if let Some(target) = &wanted.restore_from {
        let restores =
            backups::first_restores(cluster, &request.caller, &command, target, &mut warnings);
        command.restores = Box::pin(restores).await?;
    }
    let (spec, name) = (&command.spec, &command.spec.name);
    // Replicate first, so that a committed revision does not depend on this node's copy.
    for content in spec.files().map(|file| &file.content).collect::<BTreeSet<_>>() {
        cluster.content.replicate(content).await?;
    }
    let has_copied_image = share_images(cluster, request, spec, &pins, &mut warnings).await?;
    let latest = cluster.state()?;
    warnings.extend(pins.availability_warnings(&latest, spec));
    // A copy can take so long that the caller has given up and applied something else meanwhile.
    if has_copied_image && command.expected_revision.is_none() {
        check_unchanged(name, &state, &latest)?;
    }
    if !bound_files.is_empty() {
        cluster.content.add_bound_files(name.clone(), bound_files).await?;
    }
    warnings.extend(losses);
    let mut stopped = latest.stopped_services(name);
    stopped.retain(|service| spec.services.contains_key(service.as_str()));
    Ok((Command::Apply(Box::new(command)), (warnings, given_up, stopped)))
}

/// Stores the credentials and images that other nodes will need. Returns true if it has copied an
/// image, or has tried to.
async fn share_images(
    cluster: &Cluster,
    request: &RequestContext,
    spec: &DeploymentSpec,
    pins: &Pins,
    warnings: &mut Vec<Warning>,
) -> ApiResult<bool> {
    let mut has_copied = false;
    let store = async |change: ResourceChange| cluster.propose_extra(request, change.into()).await;
    for (service, found) in pins.to_share(cluster.state()?.feature_level(), spec) {
        // Only one that has just worked: a colleague's stale login must not replace a good one.
        if let Some(login) = found.login.as_ref().filter(|it| pins.caller.logins.contains(it)) {
            let new = cluster.images.seal(login, Some(spec.name.clone())).await?;
            let old = cluster.state()?.credentials.get(&new.key).cloned();
            if old.is_none_or(|it| (&it.username, &it.content) != (&new.username, &new.content)) {
                store(ResourceChange::StoreCredential(new)).await?;
            }
        }
        let kept = match request.caller.rights.deploys_all() {
            true => cluster.images.keep_available(&found, service, &pins.caller).await,
            false => cluster.images.keep_confined(&spec.name, &found, service, &pins.caller).await,
        };
        match kept {
            Ok(None) => continue,
            Ok(Some(image)) => store(ResourceChange::StoreImage(image)).await?,
            Err(fault) => warnings.push(pins.tolerate(&service.name, &found.pin, fault)?),
        }
        has_copied = true;
    }
    Ok(has_copied)
}

/// Fails if the deployment has another revision in `latest` than in `seen`.
fn check_unchanged(name: &DeploymentName, seen: &State, latest: &State) -> Result<(), Fault> {
    let [before, now] =
        [seen, latest].map(|it| it.current(name).map_or(Revision(0), |it| it.number));
    if now == before {
        return Ok(());
    }
    let message =
        format!("deployment \"{name}\" is at revision {now}, not {before}: it was changed");
    let fault = Fault::new(ErrorCode::RevisionConflict, message).with("deployment", name);
    Err(fault.with("revision", now).with("expected", before))
}
