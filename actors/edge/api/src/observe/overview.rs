//! `GET /v1/overview`: the first screen of the dashboard, once or on every change.

use crate::access::caller::Caller;
use crate::cluster::nodes;
use crate::cluster::recovery::backup_rows;
use crate::data::standbys;
use crate::deploy::replicas;
use crate::observe::status::{add_progress_of_moves, deployment_row};
use crate::observe::survival;
use crate::server::backend::Membership;
use crate::server::cluster_handle::Cluster;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::states::States;
use crate::server::stream::{POLL_EVERY, Watched, line};
use crate::server::target::Target;
use actix_web::web::Bytes;
use futures_util::{StreamExt, stream};
use jaco_api_core::backups::{is_scratch_space, node_of_target};
use jaco_endpoints::GetOverview;
use jaco_endpoints::view::{
    NodeCondition, OperationKind, OverviewBackup, OverviewDeployment, OverviewGroup, OverviewNode,
    OverviewReplica, OverviewService, OverviewView, ServiceMode,
};
use jaco_model::entity::{ClusterMeta, Deployment, PartKind};
use jaco_model::spec::ServiceSpec;
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_state::{DataGroup, State};
use jaco_why::PortReport;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The pause after a line, which limits their rate.
const PAUSE_AFTER_CHANGE: Duration = Duration::from_millis(500);

/// The pause after a state that looks like the one before. It limits the cost in a cluster whose
/// state changes all the time.
const PAUSE_AFTER_NO_CHANGE: Duration = Duration::from_secs(1);

/// The longest time without a line. Each one is preceded by a check for the problems that only time
/// brings, such as a certificate near its end.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(15);

impl Handle for GetOverview {
    async fn handle(
        self,
        api: Arc<Api>,
        RequestContext { caller, .. }: RequestContext,
    ) -> ApiResult<Watched<OverviewView, OverviewView>> {
        api.require_member()?;
        api.require_dashboard()?;
        if !self.query.watch {
            return Ok(Watched::Once(overview(&api, &caller, api.states.current()).await));
        }
        let watch = Watch::new(api, caller);
        let lines = stream::unfold(watch, |mut watch| async { Some((watch.next().await?, watch)) });
        Ok(Watched::Encoded(lines.boxed_local()))
    }
}

impl Cluster {
    /// Fails if the dashboard is turned off, by the cluster's setting or else by this node's file.
    pub fn require_dashboard(&self) -> Result<(), Fault> {
        if dashboard_setting(&self.states.unfiltered()).unwrap_or(!self.config.dashboard_disabled) {
            return Ok(());
        }
        Err(Fault::new(ErrorCode::Unsupported, "the dashboard is turned off")
            .with("feature", "dashboard")
            .with("hint", "jaco cluster set dashboard.enabled=true"))
    }
}

/// Returns the cluster's setting `dashboard.enabled`, if it has one.
pub(crate) fn dashboard_setting(state: &State) -> Option<bool> {
    Some(state.cluster.as_ref()?.settings.get(ClusterMeta::DASHBOARD_ENABLED)? == "true")
}

/// The stream of one caller.
struct Watch {
    api: Arc<Api>,
    caller: Caller,
    states: States,
    /// The result of [`contact`] at the last look.
    contact: (Membership, BTreeSet<NodeId>),
    /// The last overview; empty before the first.
    sent: Bytes,
    sent_at: Instant,
}

impl Watch {
    fn new(api: Arc<Api>, caller: Caller) -> Watch {
        let states = api.states.clone();
        let contact = contact(&api);
        Watch { api, caller, states, contact, sent: Bytes::new(), sent_at: Instant::now() }
    }

    /// Returns the next overview or an empty line, or `None` once there is none to show.
    async fn next(&mut self) -> Option<Bytes> {
        let mut pause = PAUSE_AFTER_CHANGE;
        loop {
            if !self.sent.is_empty() {
                sleep(pause).await;
                self.wait_for_cause().await?;
            }
            // The client learns the reason when it connects again.
            self.api.require_member().ok()?;
            self.api.require_dashboard().ok()?;
            self.contact = contact(&self.api);
            let view = line(&overview(&self.api, &self.caller, self.states.take_current()).await);
            let is_new = view != self.sent;
            if is_new || self.sent_at.elapsed() >= KEEP_ALIVE_EVERY {
                (self.sent, self.sent_at) = (view.clone(), Instant::now());
                return Some(if is_new { view } else { Bytes::from_static(b"\n") });
            }
            pause = PAUSE_AFTER_NO_CHANGE;
        }
    }

    /// Waits until the overview may have changed. Returns `None` at shutdown.
    async fn wait_for_cause(&mut self) -> Option<()> {
        while self.sent_at.elapsed() < KEEP_ALIVE_EVERY && self.contact == contact(&self.api) {
            if let Ok(changed) = timeout(POLL_EVERY, self.states.changed()).await {
                return changed;
            }
            // The progress of a move is not in the state.
            if self.states.current().unswitched_moves().next().is_some() {
                break;
            }
        }
        Some(())
    }
}

/// Returns the inputs of an overview that are not in the state: the leader and the suspects.
fn contact(api: &Api) -> (Membership, BTreeSet<NodeId>) {
    let membership = api.membership.borrow().clone();
    (membership, api.backend.peer_reachability().suspects)
}

/// Builds the overview from the part of the state that the caller may read.
async fn overview(api: &Api, caller: &Caller, stored: Arc<State>) -> OverviewView {
    let unfiltered = api.states.unfiltered();
    let ports = api.known_port_problems(&stored, None).await;
    let (state, stale) = api.shown(stored.clone());
    let problems = crate::observe::problems::list(api, stored, stale.as_ref());
    let (me, leader) = match api.membership.borrow().clone() {
        Membership::Member { node, leader } if stale.is_none() => (Some(node), leader),
        Membership::Member { node, .. } => (Some(node), None),
        _ => (None, None),
    };
    let host = me.map(|me| jaco_state::host_of(&state, &me)).unwrap_or_default();
    let contacts = api.backend.peer_reachability();
    let mut nodes = Vec::new();
    for node in state.nodes.values() {
        let name = node.name.to_string();
        let at = nodes.partition_point(|node: &OverviewNode| node.name < name);
        let is_leader = leader.as_ref() == Some(&node.id);
        let mut conditions = nodes::conditions(&state, node, &contacts);
        if !node.schedulable && node.drain.is_none() {
            conditions.push(NodeCondition::Cordoned);
        }
        let status = node.status.into();
        let replicas = nodes::replica_count(&state, node);
        nodes.insert(at, OverviewNode { name, status, is_leader, replicas, conditions });
    }
    let now = api.backend.cluster_time();
    let shown = state.deployments.values().map(|stored| deployment(&state, stored, &ports, now));
    let mut deployments = Vec::from_iter(shown);
    let rows = deployments.iter_mut().map(|deployment| &mut deployment.status);
    add_progress_of_moves(api, &state, rows).await;
    let rows = deployments.iter_mut().map(|deployment| &mut deployment.status);
    standbys::complete_rows(api, &state, rows).await;
    let rows = deployments.iter_mut().map(|deployment| &mut deployment.status);
    survival::complete_rows(api, unfiltered, rows).await;
    let entry = jaco_api_core::entry::view(&state, now, stale.is_some());
    OverviewView {
        cluster: state.cluster.as_ref().map(|cluster| cluster.name.clone()).unwrap_or_default(),
        node: host,
        warnings: Vec::from_iter(stale),
        problems,
        deployments,
        nodes,
        entry,
        backup: cluster_backup(api, &state, caller),
    }
}

fn cluster_backup(api: &Api, state: &State, caller: &Caller) -> Option<OverviewBackup> {
    if !caller.rights.reads_all() {
        return None;
    }
    let last_backup = state.cluster.as_ref()?.backed_up_at.map(|time| time.to_string());
    Some(OverviewBackup { last_backup, schedules: backup_rows(api, state, caller) })
}

fn deployment(
    state: &State,
    deployment: &Deployment,
    ports: &PortReport,
    now: WallMs,
) -> OverviewDeployment {
    let specs = state
        .current(&deployment.name)
        .into_iter()
        .flat_map(|record| record.spec.services.values());
    let mut services = Vec::from_iter(specs.map(|spec| OverviewService {
        name: spec.name.to_string(),
        image: spec.container.image.clone(),
        mode: ServiceMode::from(spec),
        memory_limit_bytes: memory_limit(spec),
        replicas: Vec::new(),
    }));
    let target = Target::Deployment(deployment.name.clone());
    for row in replicas::rows(state, Some(&target), false, now) {
        let at = services.partition_point(|service| service.name < row.service);
        // A service that the current revision lacks is shown until its replicas are gone.
        if services.get(at).is_none_or(|service| service.name != row.service) {
            let removed = OverviewService {
                name: row.service,
                image: row.image,
                mode: ServiceMode::Replicated,
                memory_limit_bytes: None,
                replicas: Vec::new(),
            };
            services.insert(at, removed);
        }
        services[at].replicas.push(OverviewReplica {
            id: row.id,
            generation: row.generation,
            state: row.state,
            ready: row.ready,
            host: row.host,
            revision: row.revision,
            code: row.code,
            crashes: row.crashes,
        });
    }
    let data = state
        .groups_of(&deployment.name)
        .iter()
        .filter(|data_group| !is_scratch_space(state, data_group))
        .map(|data_group| group(state, data_group))
        .collect();
    let follows = state.follow_views(&deployment.name, state.cluster_time());
    let status = deployment_row(state, deployment, ports, now);
    OverviewDeployment { status, services, data, follows }
}

fn memory_limit(service: &ServiceSpec) -> Option<u64> {
    let bytes = u64::try_from(service.container.resources.memory?).ok()?;
    // To Docker, 0 means no limit.
    if bytes == 0 { None } else { Some(bytes) }
}

fn group(state: &State, group: &DataGroup) -> OverviewGroup {
    let last = state.data_groups.get(&group.key).and_then(|record| record.newest_backup());
    let operation = state.open_operation(&group.key);
    let parts = group.parts.iter().map(|(part, _)| match &part.kind {
        PartKind::Volume(key) => key.clone(),
        PartKind::Anonymous | PartKind::Directory => part.target.clone(),
    });
    let target = group.backup.as_ref().map(|backup| backup.to.as_str());
    let last_local = jaco_api_core::backups::local::last_time(state, group);
    OverviewGroup {
        name: group.key.to_string(),
        parts: parts.collect(),
        target: target.map(str::to_owned),
        target_node: target.and_then(|target| node_of_target(state, target)).map(str::to_owned),
        last_backup: last.map(|backup| backup.time.to_string()),
        last_size: last.map(|backup| backup.size),
        next_backup: jaco_reports::next_backup(state, group).map(|time| time.to_string()),
        last_local_backup: last_local.map(|time| time.to_string()),
        frequent: jaco_api_core::backups::frequent::view(state, group),
        operation: operation.map(|operation| OperationKind::from(&operation.work)),
        phase: operation.map(|operation| operation.phase.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestDaemon;

    #[actix_web::test]
    async fn a_quiet_stream_gets_an_empty_line() {
        let daemon = TestDaemon::member_of(&["a"]);
        let mut watch = Watch::new(Arc::new(Api::new(daemon.cluster())), Caller::local());
        assert!(watch.next().await.unwrap().starts_with(b"{"));
        watch.sent_at -= KEEP_ALIVE_EVERY;
        assert_eq!(watch.next().await.unwrap(), "\n");
    }
}
