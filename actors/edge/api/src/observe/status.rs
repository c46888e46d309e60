//! `GET /v1/status`: deployments, replicas, schedules, routes and certificates in one response.
//! The addresses of a deployment are derived from it.

use crate::access::caller::Caller;
use crate::cluster::nodes;
use crate::data::standbys;
use crate::data::volume_backups::operations;
use crate::deploy::deployments::shown_state;
use crate::deploy::replicas;
use crate::jobs::schedules;
use crate::observe::survival;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::stream::{POLL_EVERY, Watched};
use crate::server::target::{Target, find_deployment};
use crate::traffic::entry::add_public_addresses;
use crate::traffic::{certificates, ingress_routes};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use jaco_endpoints::view::{
    AddressRow, DeploymentRow, OperationView, ProblemRow, RolloutView, StatusView,
};
use jaco_endpoints::{GetStatus, ListAddresses, RunsQuery};
use jaco_model::WallMs;
use jaco_model::entity::{Deployment, RolloutState};
use jaco_queries::{scale_overrides, stopped_services};
use jaco_state::State;
use jaco_why::{PortCheck, PortReport};
use std::sync::Arc;

impl Handle for GetStatus {
    async fn handle(
        self,
        api: Arc<Api>,
        RequestContext { caller, .. }: RequestContext,
    ) -> ApiResult<Watched<StatusView, StatusView>> {
        let query = self.query;
        let state = api.read(query.consistent).await?;
        let target = query.target.as_deref().map(|text| Target::parse(&state, text)).transpose()?;
        if !query.watch {
            let unfiltered = api.states.unfiltered();
            let ports = check_ports(&api, &state, target.as_ref(), query.consistent).await;
            let mut view =
                status_view(state.clone(), target.as_ref(), query.all, (&api, &caller), &ports);
            add_progress_of_moves(&api, &state, view.deployments.iter_mut()).await;
            standbys::complete_rows(&api, &state, view.deployments.iter_mut()).await;
            survival::complete_rows(&api, unfiltered, view.deployments.iter_mut()).await;
            if query.consistent {
                add_public_addresses(&api, &state, &mut view).await;
            }
            return Ok(Watched::Once(view));
        }
        let states = api.states.clone();
        let all = query.all;
        let snapshots = stream::unfold((states, None), move |(mut states, last)| {
            let target = target.clone();
            let api = api.clone();
            let caller = caller.clone();
            async move {
                loop {
                    let state = states.take_current();
                    let unfiltered = states.unfiltered();
                    let ports = check_ports(&api, &state, target.as_ref(), false).await;
                    let mut view =
                        status_view(state.clone(), target.as_ref(), all, (&api, &caller), &ports);
                    add_progress_of_moves(&api, &state, view.deployments.iter_mut()).await;
                    standbys::complete_rows(&api, &state, view.deployments.iter_mut()).await;
                    survival::complete_rows(&api, unfiltered, view.deployments.iter_mut()).await;
                    let coarse = standbys::with_coarse_ages(&view);
                    if last.as_ref() != Some(&coarse) {
                        return Some((view, (states, Some(coarse))));
                    }
                    states.settled_within(POLL_EVERY).await?;
                }
            }
        });
        Ok(Watched::Stream(snapshots.boxed_local()))
    }
}

impl Handle for ListAddresses {
    async fn handle(
        self,
        api: Arc<Api>,
        RequestContext { caller, .. }: RequestContext,
    ) -> ApiResult<Vec<AddressRow>> {
        let state = api.state()?;
        let target = Target::Deployment(find_deployment(&state, &self.name)?);
        let nodes = nodes::rows(&state, &api.backend.peer_reachability());
        let ports = check_ports(&api, &state, Some(&target), false).await;
        let mut view = status_view(state.clone(), Some(&target), false, (&api, &caller), &ports);
        add_public_addresses(&api, &state, &mut view).await;
        Ok(view.addresses(&nodes))
    }
}

/// Checks the ports of the target's deployment. A consistent read asks every node.
async fn check_ports(
    api: &Api,
    state: &State,
    target: Option<&Target>,
    is_consistent: bool,
) -> PortReport {
    let deployment = target.and_then(|target| target.deployment(state));
    if is_consistent {
        return api.check_ports(state, &PortCheck::new(state, deployment.as_ref(), None)).await;
    }
    api.known_port_problems(state, deployment.as_ref()).await
}

/// The status of everything, or of a target.
fn status_view(
    stored: Arc<State>,
    target: Option<&Target>,
    all: bool,
    (api, caller): (&Api, &Caller),
    ports: &PortReport,
) -> StatusView {
    let (state, stale) = api.shown(stored.clone());
    let mut listed = crate::observe::problems::list(api, stored, stale.as_ref());
    let of = target.and_then(|target| target.deployment(&state));
    let mut backup_problems = jaco_why::backup_problems(&state, api.backend.cluster_time());
    let mut diverged_copies = jaco_why::diverged_copies(&state, api.backend.cluster_time());
    if target.is_some() {
        let own = of.as_ref().map(ToString::to_string);
        listed.retain(|problem| own.is_some() && problem.deployment == own);
        backup_problems.retain(|problem| problem.deployment == own);
        diverged_copies.retain(|problem| problem.deployment == own);
    }
    let state = &*state;
    let deployments = || {
        state
            .deployments
            .values()
            .filter(|deployment| target.is_none() || of.as_ref() == Some(&deployment.name))
    };
    let of_service =
        |service| RunsQuery { deployment: of.as_ref().map(ToString::to_string), service };
    let query = match target {
        None | Some(Target::Deployment(_)) => Some(of_service(None)),
        Some(Target::Service(_, service)) => Some(of_service(Some(service.to_string()))),
        Some(Target::Replica(_) | Target::Instance(_) | Target::Run(..)) => None,
    };
    let now = api.backend.cluster_time();
    let schedules = query.map(|query| schedules::views(state, &query, now)).unwrap_or_default();
    let problems = schedules.iter().filter_map(|schedule| schedule.problem.clone());
    let mut warnings = Vec::from_iter(nodes::defect_warnings(state));
    // The cause of an outdated state may be this node's own defect.
    warnings.retain(|warning| Some(warning) != stale.as_ref());
    warnings.splice(..0, stale);
    warnings.extend(jaco_api_core::rekey::unfinished(state));
    let port_warnings = ports.problems.iter().map(crate::traffic::ports::warning);
    StatusView {
        deployments: deployments()
            .map(|deployment| deployment_row(state, deployment, ports, now))
            .collect(),
        replicas: replicas::rows(state, target, all, now),
        routes: ingress_routes::rows(state, of.as_ref()),
        written_files: crate::deploy::files::written(state, of.as_ref()),
        certs: certificates::visible_rows(api, of.as_ref()),
        backups: crate::cluster::recovery::backup_rows(api, state, caller),
        problems: listed.iter().map(ProblemRow::from).collect(),
        backup_problems,
        diverged_copies,
        warnings: warnings.into_iter().chain(problems).chain(port_warnings).collect(),
        schedules,
        closed_ports: crate::traffic::ports::rows(ports),
        public_addresses: [].into(),
        entry: crate::traffic::entry::ports(state, of.as_ref()),
        follows: deployments()
            .flat_map(|deployment| state.follow_views(&deployment.name, now))
            .collect(),
    }
}

pub(crate) fn deployment_row(
    state: &State,
    deployment: &Deployment,
    ports: &PortReport,
    now: WallMs,
) -> DeploymentRow {
    let status = jaco_why::deployment_health(state, deployment, now);
    let mut details = status.details.clone();
    let mut row = DeploymentRow {
        name: deployment.name.to_string(),
        revision: deployment.revision.0,
        applied_revision: deployment.revision.0,
        previous_revision: deployment.previous.map(|revision| revision.0),
        state: shown_state(status.status),
        status: shown_state(status.status),
        code: details.remove("reason"),
        message: details.remove("message"),
        details,
        failure: jaco_reports::last_failure(state, &deployment.name),
        status_details: status.details,
        wanted: status.wanted,
        running: status.running,
        rollout: rollout_view(state, deployment),
        stopped: stopped_services(state, &deployment.name),
        overrides: scale_overrides(state, &deployment.name),
        moves: move_views(state, deployment),
        standbys: jaco_api_core::standbys::views(state, &deployment.name),
        frequent_backups: jaco_api_core::backups::frequent::views(state, &deployment.name),
        local_backups: jaco_api_core::backups::local_views::status(state, &deployment.name),
        survival: None,
    };
    crate::traffic::ports::mark_row(&mut row, &deployment.name, ports);
    row
}

fn move_views(state: &State, deployment: &Deployment) -> Vec<OperationView> {
    let moves = jaco_why::shown_moves(state);
    let own = moves.filter(|operation| operation.group.deployment == deployment.name);
    own.map(|operation| operations::view(state, operation)).collect()
}

/// Adds the progress to the moves in rows that were built from `state`.
pub(crate) async fn add_progress_of_moves<'a>(
    api: &Api,
    state: &State,
    rows: impl Iterator<Item = &'a mut DeploymentRow>,
) {
    let renewals = rows.flat_map(|row| &mut row.moves).map(|shown| async move {
        if let Some(operation) = state.data_operations.get(&shown.id) {
            *shown = operations::live_view(api, state, operation).await;
        }
    });
    join_all(renewals).await;
}

/// Sums up the unfinished rollouts of a deployment's services.
fn rollout_view(state: &State, deployment: &Deployment) -> Option<RolloutView> {
    let of_deployment = state.rollouts.values().filter(|r| r.deployment == deployment.name);
    let active: Vec<_> = of_deployment
        .filter(|r| !deployment.stopped.contains(&r.service))
        .filter(|r| matches!(r.state, RolloutState::InProgress | RolloutState::Paused))
        .collect();
    let first = active.first()?;
    let paused = active.iter().find(|rollout| rollout.state == RolloutState::Paused);
    Some(RolloutView {
        state: paused.unwrap_or(first).state.into(),
        step: active.iter().map(|rollout| rollout.done).sum(),
        total: active.iter().map(|rollout| rollout.total).sum(),
    })
}
