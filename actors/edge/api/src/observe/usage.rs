//! `GET /v1/usage`: the past use of nodes, services or routes, gathered from all nodes.

use crate::cluster::nodes::find_node;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::target::find_deployment;
use futures_util::future::join_all;
use jaco_endpoints::{GetUsage, UsageKind, UsageQuery, UsageView, invalid_field};
use jaco_inspect_core::{ExcerptRequest, MINUTES_MAX, Window, merge};
use jaco_model::entity::Node;
use jaco_model::{DeploymentName, ErrorCode, Fault, WallMs};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

const DEFAULT_MINUTES: u32 = 60;

impl Handle for GetUsage {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<UsageView> {
        let state = api.state()?;
        let window = window(api.now(), &self.query)?;
        let request = excerpt_request(&state, &self.query, window)?;
        let nodes: Vec<&Node> = match &self.query.node {
            Some(name) => vec![find_node(&state, name)?],
            None => state.nodes.values().map(AsRef::as_ref).collect(),
        };
        let peers = api.backend.peer_reachability();
        let calls = nodes.iter().map(|node| {
            let is_silent = peers.is_silent(&node.id);
            let call = (!is_silent).then(|| api.backend.recall_usage(&node.id, request.clone()));
            async { call.ok_or_else(unreachable_node)?.await }
        });
        let mut excerpts = BTreeMap::new();
        let mut errors = Vec::new();
        for (node, reply) in nodes.iter().zip(join_all(calls).await) {
            let host = node.name.to_string();
            match reply {
                Ok(excerpt) => {
                    if excerpt.is_over_limit {
                        errors.push(over_limit(&host, request.of));
                    }
                    excerpts.insert(host, excerpt);
                }
                Err(fault) => errors.push(missing(&host, &fault)),
            }
        }
        Ok(UsageView { asked_nodes: nodes.len(), errors, ..merge(window, excerpts) })
    }
}

fn window(now: WallMs, query: &UsageQuery) -> Result<Window, Fault> {
    let until = query.until.map_or(now, WallMs).min(now);
    let earliest = Window::earliest(now);
    if until <= earliest {
        let message =
            format!("until is {until}, but the figures reach back 14 days, to {earliest}");
        return Err(invalid_field("until", "range", message));
    }
    match (query.since.map(WallMs), query.minutes) {
        (Some(_), Some(_)) => {
            Err(invalid_field("minutes", "conflict", "give either since or minutes".to_owned()))
        }
        (Some(since), None) if since >= until => {
            let message = format!("since is {since}, but must be before {until}");
            Err(invalid_field("since", "range", message))
        }
        (Some(since), None) => Ok(Window::between(now, since, until)),
        (None, Some(minutes)) if !(1..=MINUTES_MAX).contains(&minutes) => {
            let message = format!("minutes is {minutes}, but must be from 1 to {MINUTES_MAX}");
            Err(invalid_field("minutes", "range", message))
        }
        (None, minutes) => Ok(Window::before(now, until, minutes.unwrap_or(DEFAULT_MINUTES))),
    }
}

fn excerpt_request(
    state: &State,
    query: &UsageQuery,
    window: Window,
) -> Result<ExcerptRequest, Fault> {
    let mut deployments = visible_deployments(state);
    if let Some(name) = &query.deployment {
        let selected = find_deployment(state, name)?;
        deployments.retain(|name, _| *name == selected);
    }
    let mut request = ExcerptRequest::new(query.of, window, deployments);
    request.domains =
        query.domain.as_ref().map(|list| list.split(',').map(str::to_owned).collect());
    Ok(request)
}

/// Returns each deployment with the time of its first revision. The state is the caller's view, so
/// the result has only what the caller may read.
fn visible_deployments(state: &State) -> BTreeMap<DeploymentName, WallMs> {
    let first = |name: &DeploymentName| Some((name.clone(), state.first_applied_at(name)?));
    let dashboard = state.dashboard().map(|spec| (spec.name.clone(), WallMs(0)));
    state.deployments.keys().filter_map(first).chain(dashboard).collect()
}

fn unreachable_node() -> Fault {
    Fault::new(ErrorCode::NodeUnreachable, "the node cannot be reached")
}

fn missing(host: &str, fault: &Fault) -> Fault {
    Fault::new(fault.code, format!("no figures from {host}: {}", fault.message)).with_host(host)
}

fn over_limit(host: &str, kind: UsageKind) -> Fault {
    let subjects = if kind == UsageKind::Routes { "routes" } else { "services" };
    let message = format!("{host} has had too many {subjects}, so the figures of some are missing");
    Fault::new(ErrorCode::Unsupported, message).with_host(host)
}
