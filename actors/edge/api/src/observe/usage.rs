//! `GET /v1/usage`: the last hour of nodes, services or routes, gathered from all nodes.

use crate::cluster::nodes::find_node;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::target::find_deployment;
use futures_util::future::join_all;
use jaco_endpoints::{GetUsage, UsageKind, UsageQuery, UsageView, invalid_field};
use jaco_inspect_core::{ExcerptRequest, MINUTES_MAX, ROUTES_MAX, SERVICES_MAX, Window, merge};
use jaco_model::entity::Node;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Handle for GetUsage {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<UsageView> {
        let state = api.state()?;
        let request = excerpt_request(&state, &self.query)?;
        let nodes: Vec<&Node> = match &self.query.node {
            Some(name) => vec![find_node(&state, name)?],
            None => state.nodes.values().map(AsRef::as_ref).collect(),
        };
        let peers = api.backend.peer_reachability();
        let window = Window::ending(api.now(), request.minutes);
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
        Ok(UsageView { asked_nodes: nodes.len(), errors, ..merge(window, &excerpts) })
    }
}

fn excerpt_request(state: &State, query: &UsageQuery) -> Result<ExcerptRequest, Fault> {
    let minutes = query.minutes.unwrap_or(MINUTES_MAX);
    if !(1..=MINUTES_MAX).contains(&minutes) {
        let message = format!("minutes is {minutes}, but must be from 1 to {MINUTES_MAX}");
        return Err(invalid_field("minutes", "range", message));
    }
    let deployments = match &query.deployment {
        Some(name) => BTreeSet::from([find_deployment(state, name)?]),
        None => visible_deployments(state),
    };
    let domains = query.domain.as_ref().map(|list| list.split(',').map(str::to_owned).collect());
    Ok(ExcerptRequest { of: query.of, minutes, deployments, domains })
}

/// The state is the caller's view, so the result has only what the caller may read.
fn visible_deployments(state: &State) -> BTreeSet<DeploymentName> {
    let dashboard = state.dashboard().map(|spec| &spec.name);
    state.deployments.keys().chain(dashboard).cloned().collect()
}

fn unreachable_node() -> Fault {
    Fault::new(ErrorCode::NodeUnreachable, "the node cannot be reached")
}

fn missing(host: &str, fault: &Fault) -> Fault {
    let reason = match fault.code {
        ErrorCode::VersionSkew => "its daemon is too old to keep any; upgrade it",
        _ => fault.message.as_str(),
    };
    Fault::new(fault.code, format!("no figures from {host}: {reason}")).with_host(host)
}

fn over_limit(host: &str, kind: UsageKind) -> Fault {
    let (limit, subjects) = match kind {
        UsageKind::Routes => (ROUTES_MAX, "routes"),
        UsageKind::Nodes | UsageKind::Services => (SERVICES_MAX, "services"),
    };
    let message = format!("{host} keeps the figures of {limit} {subjects}, and has had more");
    Fault::new(ErrorCode::Unsupported, message).with_host(host)
}
