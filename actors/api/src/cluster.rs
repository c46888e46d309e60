//! Handlers for `/v1/cluster`: status, init, join and the feature level.

use crate::admission::Admission;
use crate::backend::{Membership, PeerReachability};
use crate::cluster_handle::catching_up;
use crate::context::Api;
use crate::nodes;
use crate::request::{RequestContext, parse_body};
use crate::response::{ApiResult, rfc3339};
use actix_web::HttpResponse;
use actix_web::web::{Bytes, Data};
use jaco_model::command::Command;
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::view::{ClusterView, FeatureView, JoinRequest, QuorumView, RaisedView};
use jaco_model::{NodeId, level};
use jaco_state::State;
use std::sync::Arc;

/// `GET /v1/cluster`; also works before `cluster init`.
pub(crate) async fn inspect(api: Data<Api>) -> ApiResult<HttpResponse> {
    let membership = api.membership.borrow().clone();
    let leader = match membership {
        Membership::Uninitialized => {
            return Ok(HttpResponse::Ok().json(ClusterView::default()));
        }
        Membership::CatchingUp => return Err(catching_up()),
        Membership::Failed(fault) => return Err(fault.into()),
        Membership::Member { leader, .. } => leader,
    };
    let state = api.states.borrow().clone();
    let Admission { bind_paths: free_bind_paths, requires_label, .. } =
        api.config.admission.clone();
    let contacts = api.backend.peer_reachability();
    let features = features(&state, api.config.auto_feature_level);
    let key_error = api.content.key_error().await.map(Into::into);
    let view = cluster_view(&state, leader.as_ref(), &contacts);
    let (features, warnings) = (Some(features), api.missing_leader().into_iter().collect());
    let view =
        ClusterView { free_bind_paths, requires_label, features, warnings, key_error, ..view };
    Ok(HttpResponse::Ok().json(view))
}

/// `POST /v1/cluster/init`
pub(crate) async fn init(
    api: Data<Api>,
    context: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    let request: jaco_model::view::InitRequest = parse_body(&bytes)?;
    let context = context.with_body(&request);
    let init = async { api.backend.init(request.name).await };
    Ok(HttpResponse::Ok().json(api.change_membership(&context, init).await?))
}

/// `POST /v1/cluster/join`
pub(crate) async fn join(
    api: Data<Api>,
    context: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    let request: JoinRequest = parse_body(&bytes)?;
    let context = context.with_body(&request);
    let join = async { api.backend.join(request).await };
    Ok(HttpResponse::Ok().json(api.change_membership(&context, join).await?))
}

/// `POST /v1/cluster/rejoin`
pub(crate) async fn rejoin(api: Data<Api>, context: RequestContext) -> ApiResult<HttpResponse> {
    let rejoin = async { api.backend.rejoin().await };
    Ok(HttpResponse::Ok().json(api.change_membership(&context, rejoin).await?))
}

/// `POST /v1/cluster/features`
pub(crate) async fn raise_level(
    api: Data<Api>,
    request: RequestContext,
) -> ApiResult<HttpResponse> {
    let level = level::NEWEST;
    api.write(&request, async { Ok((Command::RaiseFeatureLevel { level }, ())) }).await?;
    Ok(HttpResponse::Ok().json(RaisedView { level }))
}

fn cluster_view(
    state: &State,
    leader: Option<&NodeId>,
    contacts: &PeerReachability,
) -> ClusterView {
    let voting = || state.nodes.values().filter(|node| node.voter);
    let is_healthy = |node: &&Arc<Node>| {
        node.status != NodeStatus::Down && !contacts.suspects.contains(&node.id)
    };
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let (voters, healthy) = (count(voting().count()), count(voting().filter(is_healthy).count()));
    ClusterView {
        initialized: true,
        leader: leader.map(|node| jaco_state::host_of(state, node)),
        raft_index: state.applied_index,
        key_error: None,
        nodes: nodes::rows(state, contacts),
        cluster_id: state.cluster.as_ref().map(|cluster| cluster.cluster_id.to_string()),
        name: state.cluster.as_ref().map(|cluster| cluster.name.clone()),
        epoch: state.cluster.as_ref().map(|cluster| cluster.epoch),
        pool: Some(state.pool().to_string()),
        block_prefix: Some(state.ipam().block_prefix),
        pool_use: Some(state.pool_use(state.cluster_time())),
        quorum: leader.map(|_| QuorumView {
            voters,
            healthy,
            can_lose: healthy.saturating_sub(voters / 2 + 1),
        }),
        free_bind_paths: Vec::new(),
        requires_label: false,
        features: None,
        warnings: Vec::new(),
    }
}

fn features(state: &State, rises_by_default: bool) -> FeatureView {
    let shared = state.cluster.as_ref().and_then(|it| it.settings.get("auto_feature_level"));
    let rises = shared.map_or(rises_by_default, |value| value == "true");
    let (level, newest) = (state.feature_level(), level::NEWEST);
    let old = state.members_below(newest).filter(|_| level < newest);
    FeatureView {
        level,
        newest,
        waits_for: old.map(|node| node.name.to_string()).collect(),
        rises_at: state.level_rises_at().filter(|_| rises).map(rfc3339),
    }
}
