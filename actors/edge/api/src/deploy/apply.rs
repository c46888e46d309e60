//! The services `apply` and `plan`, which turn resolved documents into a revision.
//!
//! | step | where | I/O |
//! |---|---|---|
//! | gather the facts | `gather` | reads the state, the nodes, the registries and the targets |
//! | decide | [`jaco_api_core::decide`] | none |
//! | act | `act` | copies files and images, and proposes the revision |
//!
//! `plan` has [`jaco_api_core::plan`] in place of the last step.

pub(crate) mod act;
pub(crate) mod gather;
#[cfg(test)]
mod privilege_tests;
#[cfg(test)]
mod tests;

use crate::access::caller::Caller;
use crate::cluster::work::Effects;
use crate::data::volume_backups::operations;
use crate::deploy::deployments::applied;
use crate::jobs::schedules;
use crate::observe::survival;
use crate::server::cluster_handle::Cluster;
use crate::server::compute::{compute, dry_run};
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiError, ApiResult, invalid_field};
use act::Staged;
use gather::{Gatherer, Goal};
use jaco_api_core::backups::local_views;
use jaco_api_core::{Facts, Options, Scenario, images, without_credentials};
use jaco_endpoints::view::{
    AppliedView, ApplyRequest, OperationView, PlanRequest, PreviewView, ProjectFiles, ResolveImage,
    Warning,
};
use jaco_endpoints::{Apply, Plan};
use jaco_model::command::{Command, RestartTarget};
use jaco_model::entity::{DataOperation, ImagePin};
use jaco_model::retired_deployment::is_local_source;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{DeploymentName, Fault, NodeName, Revision};
use jaco_reports::deletion_obstacle;
use jaco_state::{State, being_deleted};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Handle for Apply {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<AppliedView> {
        if let Some(check) = &api.check {
            return Box::pin(check.apply(&api.unfiltered(), self.body)).await;
        }
        let stopwatch = jaco_kit::Stopwatch::start();
        let applied = apply(&api.unfiltered(), request, self.body).await?;
        metrics::histogram!("jaco_apply_duration_seconds").record(stopwatch.elapsed());
        Ok(applied)
    }
}

impl Handle for Plan {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<PreviewView> {
        plan(&api.unfiltered(), &request.caller, self.body).await
    }
}

/// Makes the documents the current revision of their deployment.
async fn apply(
    cluster: &Cluster,
    request: RequestContext,
    wanted: ApplyRequest,
) -> ApiResult<AppliedView> {
    let started_at = cluster.now();
    let name = DeploymentName::new(&wanted.documents.name);
    let is_restored = wanted.restore_from.is_some();
    let body = wanted.clone();
    let request = compute(move || request.with_body(&without_credentials(body))).await?;
    let options = Options {
        resolve_image: wanted.resolve_image,
        expected_revision: wanted.expect_revision.map(Revision),
        origin: wanted.origin,
        no_rollback: wanted.no_rollback,
        no_backup: wanted.no_backup,
        discard_writes: wanted.discard_writes,
        drop_guards: wanted.drop_guards,
        share_data: wanted.share_data,
        restore_from: wanted.restore_from,
        upgrade_data: wanted.upgrade_data,
        accept_switch: wanted.accept_switch,
        stops_at_objection: true,
        is_unattended: false,
    };
    let prepare = async {
        cluster.require_majority().await?;
        check_not_deleting(&*cluster.state()?, &name)?;
        let decide = gather::decide(cluster, &request.caller, wanted.documents, options, Goal::Act);
        // Once it has begun to act, an apply goes on without its client.
        let (facts, decision) = request.client.unless_gone(Box::pin(decide)).await??;
        decision.objections.check()?;
        let (command, mut staged) = act::stage(cluster, &request, &facts.state, decision).await?;
        let Staged(warnings, ..) = &mut staged;
        warnings.extend(cluster.ended_promises(&command, &request.caller.rights).await);
        Ok((command, staged))
    };
    let written = cluster.write_with_effects(&request, Box::pin(prepare)).await;
    let (reply, Staged(warnings, given_up, started), Effects { work, visitors }) =
        written.map_err(|error| with_deletion_obstacle(cluster, &name, error))?;
    act::give_up(cluster, &request, given_up).await?;

    let mut view = AppliedView {
        started,
        work,
        visitors,
        ..applied(cluster, &name, reply, warnings, started_at)?
    };
    if is_restored {
        view.restores = first_restores(&*cluster.state()?, &name, &request);
    }
    Ok(view)
}

/// Fails before anything is compared with a deployment that is about to be gone.
fn check_not_deleting(state: &State, name: &DeploymentName) -> Result<(), Fault> {
    match state.deployments.get(name) {
        Some(deployment) if deployment.deleting.is_some() => Err(being_deleted(name)),
        Some(_) | None => Ok(()),
    }
}

/// Adds to a conflict with a deletion what that deletion waits for.
fn with_deletion_obstacle(
    cluster: &Cluster,
    name: &DeploymentName,
    mut error: ApiError,
) -> ApiError {
    for fault in error.faults_mut().filter(|fault| fault.is_during_deletion()) {
        if let Some(obstacle) = deletion_obstacle(&cluster.states.current(), name) {
            fault.details.extend(obstacle.details);
            fault.details.insert("reason".to_owned(), obstacle.message);
        }
    }
    error
}

/// Returns the effect that an apply would have. It changes nothing.
async fn plan(cluster: &Cluster, caller: &Caller, wanted: PlanRequest) -> ApiResult<PreviewView> {
    if wanted.restore_from.as_deref().is_some_and(|source| !is_local_source(source)) {
        let message = "a plan shows no restore from a target; `jaco volume backups` lists backups";
        return Err(invalid_field("restore_from", "format", message).into());
    }
    let options = Options {
        resolve_image: wanted.resolve_image,
        expected_revision: wanted.expect_revision.map(Revision),
        no_rollback: wanted.no_rollback,
        no_backup: wanted.no_backup,
        discard_writes: wanted.discard_writes,
        upgrade_data: wanted.upgrade_data,
        restore_from: wanted.restore_from,
        ..Options::default()
    };
    let without_nodes = BTreeSet::from_iter(wanted.without_nodes.into_iter().map(NodeName::new));
    let force_recreate = wanted.force_recreate;
    let (facts, decision) =
        gather::decide(cluster, caller, wanted.documents, options, Goal::Preview).await?;
    let command = decision.settled_command();
    let ended_promises = cluster.ended_promises(&command, &caller.rights).await;
    let survival = survival::planned(cluster, &command, without_nodes.clone()).await;
    let mut commands = vec![command];
    if force_recreate {
        let target = RestartTarget::Deployment { deployment: decision.command.spec.name.clone() };
        commands.push(Command::Restart { target, in_place: false });
    }
    let work = cluster.work_met_by(&commands).await;
    let preview = dry_run(move |cancellation| {
        let scenario = Scenario { without_nodes, force_recreate, cancellation };
        let spec = &decision.command.spec;
        let mut preview = jaco_api_core::plan(&facts.state, &decision, &scenario)?;
        preview.plan.schedules = schedules::planned(&facts.state, spec, facts.cluster_time);
        preview.plan.warnings.extend(schedules::removals(&facts.state, spec));
        preview.plan.warnings.extend(ended_promises);
        let announcement = local_views::planned(&facts, &decision.command);
        preview.backup = announcement.backup;
        preview.left_out = announcement.left_out;
        Ok::<_, Fault>(preview)
    });
    Ok(PreviewView { work, survival, ..preview.await?? })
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
    let caller = &request.caller;
    let state = cluster.state()?;
    cluster.check_content(&state, caller, project.content.values().collect())?;
    // A confined token gets a credential for a new repository only by an apply.
    if !caller.rights.deploys_all() {
        project.logins.clear();
    }
    let spec =
        DeploymentSpec { services: [(service.name.clone(), service)].into(), ..spec.clone() };
    let gatherer =
        Gatherer::new(cluster, caller, &spec.name, Goal::Act).with_project(&state, project);
    let pin = {
        let rights = caller.rights.clone();
        let spec = spec.clone();
        let project = gatherer.project().clone();
        move |facts: &Facts| images::pin(facts, &rights, &spec, &project, ResolveImage::Always)
    };
    let (facts, pins) = gatherer.run(gather::facts(cluster, state), pin).await?;
    pins.check_platforms(&facts.state, &spec)?;
    warnings.extend(pins.warnings());
    act::share_images(cluster, request, &spec, &pins, warnings).await?;
    warnings.extend(pins.availability_warnings(&*cluster.state()?, &spec));
    Ok(pins.by_service().into_values().next())
}

/// Returns the first restores of a deployment that are in progress, or that `request` has started.
fn first_restores(
    state: &State,
    name: &DeploymentName,
    request: &RequestContext,
) -> Vec<OperationView> {
    let applied_at = state.requests.get(&request.id).map(|record| record.at);
    let is_listed = |operation: &DataOperation| {
        operation.group.deployment == *name
            && operation.blocks_start()
            && (!operation.phase.has_ended() || applied_at == Some(operation.created_at))
    };
    let listed = state.data_operations.values().filter(|operation| is_listed(operation));
    listed.map(|operation| operations::view(state, operation)).collect()
}
