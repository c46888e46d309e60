//! Handlers for `/v1/cluster`: status, init, join and the feature level.

use crate::access::caller::Caller;
use crate::cluster::nodes;
use crate::server::backend::Membership;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, rfc3339};
use jaco_endpoints::view::{ClusterView, FeatureView, InitView, JoinView, QuorumView, RaisedView};
use jaco_endpoints::{GetCluster, InitCluster, JoinCluster, RaiseLevel, RejoinCluster};
use jaco_model::command::Command;
use jaco_model::entity::Node;
use jaco_model::{NodeId, level};
use jaco_state::State;
use std::sync::Arc;

impl Handle for GetCluster {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ClusterView> {
        let membership = api.membership.borrow().clone();
        if request.caller.rights.scopes.is_empty() {
            let initialized = membership != Membership::Uninitialized;
            return Ok(ClusterView { initialized, ..ClusterView::default() });
        }
        let leader = match membership {
            Membership::Uninitialized => return Ok(ClusterView::default()),
            Membership::CatchingUp => return Err(api.catching_up()),
            Membership::Failed(fault) => return Err(fault.into()),
            Membership::Member { leader, .. } => leader,
        };
        Ok(cluster_view(&api, leader.as_ref(), &request.caller).await)
    }
}

impl Handle for InitCluster {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<InitView> {
        let request = request.with_body(&self.body);
        let init = async { api.backend.init(self.body.name).await };
        api.change_membership(&request, init).await
    }
}

impl Handle for JoinCluster {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<JoinView> {
        let request = request.with_body(&self.body);
        let join = async { api.backend.join(self.body).await };
        api.change_membership(&request, join).await
    }
}

impl Handle for RejoinCluster {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<JoinView> {
        let rejoin = async { api.backend.rejoin(false).await };
        api.change_membership(&request, rejoin).await
    }
}

impl Handle for RaiseLevel {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RaisedView> {
        let level = level::NEWEST;
        api.write(&request, async { Ok((Command::raise_level(level), ())) }).await?;
        Ok(RaisedView { level })
    }
}

async fn cluster_view(api: &Api, leader: Option<&NodeId>, caller: &Caller) -> ClusterView {
    let state = api.with_own_defects(api.states.current());
    let contacts = &api.backend.peer_reachability();
    let key_error = api.content.key_error().await.map(Into::into);
    let voting = || state.nodes.values().filter(|node| node.voter);
    let is_healthy = |node: &&Arc<Node>| node.is_healthy() && !contacts.suspects.contains(&node.id);
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let voters = count(voting().count());
    let healthy = count(voting().filter(is_healthy).count());
    let stale = api.missing_leader();
    let wait = api.floor_wait();
    let mut features = features(&state, api.config.auto_feature_level);
    if let Some(wait) = &wait {
        // The state is a preview of the raise.
        features.level = wait.level;
    }
    ClusterView {
        initialized: true,
        leader: leader.map(|node| jaco_state::host_of(&state, node)),
        raft_index: state.applied_index,
        time: Some(rfc3339(api.backend.cluster_time())),
        key_error,
        address_error: api.address_error(),
        rekey_warning: jaco_api_core::rekey::unfinished(&state),
        nodes: nodes::rows(&state, contacts),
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
        free_bind_paths: api.config.admission.bind_paths.clone(),
        requires_label: api.config.admission.requires_label,
        freed_ports: jaco_queries::freed_ports(&state),
        children: api.backend.children(),
        proxy: api.backend.proxy(),
        features: Some(features),
        paused: state.is_paused(),
        last_backup: state.cluster.as_ref().and_then(|cluster| cluster.backed_up_at).map(rfc3339),
        backups: crate::cluster::recovery::backup_rows(api, &state, caller),
        entry: jaco_api_core::entry::view(&state, api.backend.cluster_time(), stale.is_some()),
        warnings: wait.map(|wait| wait.fault).into_iter().chain(stale).collect(),
    }
}

fn features(state: &State, rises_by_default: bool) -> FeatureView {
    let shared =
        state.cluster.as_ref().and_then(|cluster| cluster.settings.get("auto_feature_level"));
    let rises = shared.map_or(rises_by_default, |value| value == "true");
    let level = state.feature_level();
    let newest = level::NEWEST;
    let mut waits_for = Vec::new();
    if level < newest {
        waits_for.extend(state.members_below(newest).map(|node| node.name.to_string()));
    }
    FeatureView {
        level,
        newest,
        waits_for,
        rises_at: if rises { state.level_rises_at().map(rfc3339) } else { None },
    }
}
