//! Handlers for `/v1/nodes`: list, port checks, join tokens, remove, cordon, drain and labels.

use crate::cluster::work::Effects;
use crate::data::moves::drain;
use crate::server::backend::{Membership, PeerReachability};
use crate::server::context::{Api, Handle};
use crate::server::request::{RequestContext, random_id};
use crate::server::response::{ApiResult, invalid_field, not_found, rfc3339};
use jaco_api_core::backups::lost_target_warnings;
use jaco_api_core::standbys::node_removal_warnings;
use jaco_api_core::work::remaining_on;
use jaco_endpoints::view::{
    CapacityView, DefectView, DrainNodeRequest, DrainPlanView, JoinTokenView, LabelNodeRequest,
    MeshNodeView, NodeCondition, NodeView, NodesView, PortCheckView, RemoveNodeRequest,
    RemovedNodeView, Suffrage, Warning, WorkView,
};
use jaco_endpoints::{
    CheckPorts, CordonNode, DrainNode, IssueJoinToken, LabelNode, ListNodes, PlanDrain,
    PlanNodeRemoval, RemoveNode, UncordonNode,
};
use jaco_model::command::{Command, NodeAction};
use jaco_model::entity::{Capacity, Defect, Leaving, Node, Role};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_reports::is_drained;
use jaco_state::State;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

/// Default lifetime of a join token.
const TOKEN_TTL: Duration = Duration::from_hours(24);
const TOKEN_TTL_MAX: Duration = Duration::from_hours(30 * 24);

impl Handle for ListNodes {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<NodesView> {
        let state = api.state()?;
        let contacts = api.backend.peer_reachability();
        Ok(NodesView { nodes: rows(&api.with_own_defects(state), &contacts) })
    }
}

impl Handle for CheckPorts {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<PortCheckView>> {
        let state = api.state()?;
        let facts = &find_node(&state, &self.name)?.facts;
        let from = match &*api.membership.borrow() {
            Membership::Member { node, .. } => state.nodes.get(node).map(|me| me.name.to_string()),
            _ => None,
        };
        let mut checks = Vec::new();
        for address in [&facts.api_address, &facts.address] {
            if !address.is_empty() {
                let error = api.backend.connect(address.clone()).await.err();
                let from = from.clone().unwrap_or_default();
                checks.push(PortCheckView { from, address: address.clone(), error });
            }
        }
        Ok(checks)
    }
}

impl Handle for IssueJoinToken {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<JoinTokenView> {
        api.require_member()?;
        let ttl = self.body.ttl_ms.map_or(TOKEN_TTL, Duration::from_millis);
        if ttl.is_zero() || ttl > TOKEN_TTL_MAX {
            let message = "the lifetime of a join token must be above 0 and at most 30 days";
            return Err(invalid_field("ttl", "range", message).into());
        }
        let request = request.with_body(&self.body);
        let prepare = async {
            let seed = random_id()?;
            let (view, command) = api.backend.join_token(seed, ttl).await?;
            let hash = secret_hash(&command);
            Ok((command, (seed, view.expires_at, hash)))
        };
        let (_, (seed, expires_at, first_hash)) = api.write(&request, prepare).await?;
        let (view, command) = api.backend.join_token(seed, ttl).await?;
        if secret_hash(&command) != first_hash {
            let message = "the token was issued by another daemon, or before a restart of this one";
            let fault = Fault::new(ErrorCode::Conflict, message).with("operation", "token");
            return Err(fault.with("hint", "issue a new token").into());
        }
        Ok(JoinTokenView { expires_at, ..view })
    }
}

fn secret_hash(command: &Command) -> Option<String> {
    let Command::IssueJoinToken { secret_hash, .. } = command else { return None };
    Some(secret_hash.clone())
}

impl Handle for RemoveNode {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RemovedNodeView> {
        let mut warnings = Vec::new();
        let rights = request.caller.rights.clone();
        let prepare = async {
            let node = find_node(&*api.state()?, &self.name)?.id.clone();
            warnings = removal_warnings(&*api.state()?, &node);
            if !self.body.force {
                crate::deploy::files::collect_writes(&api, None).await;
                // The node may hold the only copy of some content.
                api.content.evacuate(&node).await?;
            }
            // Receipts of earlier releases have `null` here.
            let copies = Some(crate::data::volume_copies::unused_on(&*api.state()?, &node));
            let command = removal(node, &self.body);
            warnings.extend(api.ended_promises(&command, &rights).await);
            Ok((command, copies.filter(|copies| !copies.is_empty())))
        };
        let (_, copies, work) = match api.disrupt(&request.with_body(&self.body), prepare).await {
            Ok(removed) => removed,
            Err(error) => return Err(drain::with_sizes(&api, &self.name, error).await),
        };
        Ok(removal_view(self.name, copies.unwrap_or_default(), work, warnings))
    }
}

impl Handle for PlanNodeRemoval {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RemovedNodeView> {
        let state = api.state()?;
        let node = &find_node(&state, &self.name)?.id;
        let command = removal(node.clone(), &self.query);
        api.checked_preview(&command)?;
        let copies = crate::data::volume_copies::unused_on(&state, node);
        let mut warnings = removal_warnings(&state, node);
        warnings.extend(api.ended_promises(&command, &request.caller.rights).await);
        let work = api.work_met_by(&[command]).await;
        Ok(removal_view(self.name, copies, work, warnings))
    }
}

fn removal(node: NodeId, request: &RemoveNodeRequest) -> Command {
    let leaving = if request.force { Leaving::Force } else { Leaving::Drain };
    Command::RemoveNode { node, leaving }
}

fn removal_warnings(state: &State, node: &NodeId) -> Vec<Warning> {
    let host = jaco_state::host_of(state, node);
    let mut warnings = node_removal_warnings(state, node);
    warnings.extend(lost_target_warnings(state, node));
    let copies = state.volume_copies.values();
    for copy in copies.filter(|copy| copy.key.node == *node && copy.role == Role::Diverged) {
        let message = format!(
            "the cluster gives up the diverged copy {} of {}, which may have writes that no other \
             copy has",
            copy.key.number, copy.key.name
        );
        let hint = format!("keep the disk of {host} until you have saved what you need");
        warnings.push(Fault::new(ErrorCode::Conflict, message).with("hint", hint));
    }
    warnings
}

fn removal_view(
    host: String,
    abandoned_copies: Vec<String>,
    work: Vec<WorkView>,
    warnings: Vec<Warning>,
) -> RemovedNodeView {
    RemovedNodeView {
        hostname: host.clone(),
        host,
        removed: false,
        abandoned_copies,
        work,
        warnings,
    }
}

impl Handle for CordonNode {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<NodeView> {
        manage(&api, &self.name, request, NodeAction::Cordon).await
    }
}

impl Handle for UncordonNode {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<NodeView> {
        manage(&api, &self.name, request, NodeAction::Uncordon).await
    }
}

impl Handle for PlanDrain {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<DrainPlanView> {
        crate::deploy::files::collect_writes(&api, None).await;
        let state = api.state()?;
        let node = find_node(&state, &self.name)?;
        let (action, mut plan) = drain::plan(&api, node, &self.body).await?;
        let command = Command::ManageNode { node: node.id.clone(), action };
        if let Err(error) = api.checked_preview(&command) {
            return Err(drain::with_sizes(&api, &self.name, error).await);
        }
        plan.warnings.extend(api.ended_promises(&command, &request.caller.rights).await);
        let Effects { work, visitors } = api.effects_of(&[command]).await;
        Ok(DrainPlanView { work, visitors, ..plan })
    }
}

impl Handle for DrainNode {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<NodeView> {
        crate::deploy::files::collect_writes(&api, None).await;
        if self.body.with_data {
            return drain_with_data(&api, &self.name, request, &self.body).await;
        }
        match manage(&api, &self.name, request, drain::plain_action(&self.body)?).await {
            Ok(node) => Ok(node),
            Err(error) => Err(drain::with_sizes(&api, &self.name, error).await),
        }
    }
}

async fn drain_with_data(
    api: &Api,
    name: &str,
    request: RequestContext,
    body: &DrainNodeRequest,
) -> ApiResult<NodeView> {
    let request = request.with_body(body);
    let planned = async {
        let state = api.state()?;
        let (action, plan) = drain::plan(api, find_node(&state, name)?, body).await?;
        let of_moves = plan.moves.into_iter().flat_map(|planned| planned.warnings);
        Ok((action, of_moves.chain(plan.warnings).collect()))
    };
    let member = propose(api, name, &request, planned).await?;
    let state = api.state()?;
    let moves = find_node(&state, name).map(|node| drain::moves_from(api, node, &request));
    Ok(NodeView { moves: moves.unwrap_or_default(), ..member })
}

impl Handle for LabelNode {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<NodeView> {
        let LabelNodeRequest { set, remove } = self.body;
        manage(&api, &self.name, request, NodeAction::Label { set, remove }).await
    }
}

/// Proposes `action` and responds with the updated node.
async fn manage(
    api: &Api,
    name: &str,
    request: RequestContext,
    action: NodeAction,
) -> ApiResult<NodeView> {
    let request = request.with_body(&action);
    propose(api, name, &request, ready(Ok((action, Vec::new())))).await
}

/// Proposes the action that is `planned`, and responds with the updated node and the plan's warnings.
async fn propose(
    api: &Api,
    name: &str,
    request: &RequestContext,
    planned: impl Future<Output = ApiResult<(NodeAction, Vec<Warning>)>>,
) -> ApiResult<NodeView> {
    let prepare = async {
        let (action, mut warnings) = planned.await?;
        let node = find_node(&*api.state()?, name)?.id.clone();
        let command = Command::ManageNode { node, action };
        warnings.extend(api.ended_promises(&command, &request.caller.rights).await);
        let after = api.preview(&command)?;
        let member = row(&after, find_node(&after, name)?, &api.backend.peer_reachability());
        // The receipt goes into the log and the state, and this list has a row for each replica.
        Ok((command, NodeView { remaining: Vec::new(), warnings, ..member }))
    };
    let (_, member, Effects { work, visitors }) = api.write_with_effects(request, prepare).await?;
    let state = api.state()?;
    let remaining = find_node(&state, name).map(|node| remaining_on(&state, node));
    Ok(NodeView { remaining: remaining.unwrap_or_default(), work, visitors, ..member })
}

pub(crate) fn find_node<'a>(state: &'a State, name: &str) -> ApiResult<&'a Node> {
    if let Some(node) = state.nodes.values().find(|node| node.name.as_str() == name) {
        return Ok(node);
    }
    let fault = not_found("node", name, format!("there is no node named \"{name}\""));
    let names = state.nodes.values().map(|node| node.name.as_str());
    Err(fault.suggesting(name, names).into())
}

/// Counts the replicas on a node that have not ended for good.
pub(crate) fn replica_count(state: &State, node: &Node) -> u32 {
    let replicas = state.unfinished_on(&node.id).filter(|instance| instance.run.is_none());
    u32::try_from(replicas.count()).unwrap_or(u32::MAX)
}

/// Lists all nodes, sorted by hostname.
pub(crate) fn rows(state: &State, contacts: &PeerReachability) -> Vec<NodeView> {
    let mut rows: Vec<_> = state.nodes.values().map(|one| row(state, one, contacts)).collect();
    rows.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    rows
}

fn row(state: &State, node: &Node, contacts: &PeerReachability) -> NodeView {
    let facts = &node.facts;
    let mut labels = facts.labels.clone();
    labels.extend(node.labels.clone());
    let flapping_until = node.steadiness.damped_until(state.cluster_time());
    let mesh_ip = node.mesh_address.map(|address| address.to_string()).unwrap_or_default();
    NodeView {
        host: node.name.to_string(),
        hostname: node.name.to_string(),
        address: facts.address.clone(),
        state: node.status.into(),
        status: node.status.into(),
        conditions: conditions(state, node, contacts),
        defects: defects(node),
        schedulable: node.schedulable,
        suffrage: if node.voter { Suffrage::Voter } else { Suffrage::Nonvoter },
        version: facts.version.clone(),
        engine_version: facts.engine_version.clone(),
        labels,
        platform: facts.platform.clone(),
        capacity: CapacityView::from(&facts.capacity),
        reserved: reserved(state, node),
        replicas: replica_count(state, node),
        last_contact_seconds: contacts.ages.get(&node.id).map(Duration::as_secs),
        down_since: node.down_since().map(rfc3339),
        flapping_until: flapping_until.map(rfc3339),
        constraint_violated: jaco_reports::misplaced_replicas(state, node)
            .iter()
            .map(ToString::to_string)
            .collect(),
        remaining: remaining_on(state, node),
        work: Vec::new(),
        visitors: Vec::new(),
        moves: Vec::new(),
        warnings: Vec::new(),
        wireguard: facts.mesh.as_ref().map(|mesh| MeshNodeView {
            ip: mesh_ip.clone(),
            address: mesh_ip,
            kind: mesh.kind.into(),
            mtu: mesh.mtu,
            port: Some(mesh.port),
            path: contacts.paths.get(&node.id).cloned(),
        }),
    }
}

/// Returns the conditions that a node reports, and those that the cluster knows of it.
pub(crate) fn conditions(
    state: &State,
    node: &Node,
    contacts: &PeerReachability,
) -> Vec<NodeCondition> {
    let mut conditions = Vec::from_iter(node.conditions().map(NodeCondition::from));
    if node.paths.is_avoided {
        conditions.push(NodeCondition::Avoided);
    }
    if node.steadiness.damped_until(state.cluster_time()).is_some() {
        conditions.push(NodeCondition::Flapping);
    }
    if is_drained(state, node) {
        conditions.push(NodeCondition::Drained);
    } else if node.drain.is_some() {
        conditions.push(NodeCondition::Draining);
    }
    if state.is_absent(node) {
        conditions.push(NodeCondition::NotFollowed);
    }
    if node.leaving.is_some() {
        conditions.push(NodeCondition::Leaving);
    }
    if contacts.suspects.contains(&node.id) {
        conditions.push(NodeCondition::Suspect);
    }
    conditions
}

fn defects(node: &Node) -> Vec<DefectView> {
    let view = |defect: &Defect| {
        let fault = node.defect_fault(*defect)?;
        Some(DefectView {
            condition: NodeCondition::from(*defect),
            hint: fault.detail("hint").unwrap_or_default().to_owned(),
            message: fault.message,
            unfit: defect.makes_unfit(),
        })
    };
    node.defects.keys().filter_map(view).collect()
}

/// Returns a warning for the first defect of each node.
pub(crate) fn defect_warnings(state: &State) -> impl Iterator<Item = Fault> {
    state.nodes.values().filter_map(|node| node.defect_fault(*node.defects.keys().next()?))
}

/// Sums the reservations of the instances placed on a node.
fn reserved(state: &State, node: &Node) -> CapacityView {
    let specs = state.instances_on(&node.id).filter_map(|instance| state.spec_of(instance));
    let mut total = Capacity::default();
    for resources in specs.map(|spec| &spec.container.resources) {
        total.cpu_milli += resources.reserved_cpu_milli;
        total.memory += resources.reserved_memory;
    }
    CapacityView::from(&total)
}
