//! `jaco why <replica>`: explains the state of a replica, from its manifest to its DNS record.
//!
//! manifest → restore or move → scheduling → node → engine → dependencies → isolation → pull →
//! start → health → earlier crashes → addresses → firewall → bridge → DNS → failing routes → troubles
//! of the node → update → schedules. The replica's [`Verdict`] decides whether its current stage is
//! in progress or broken.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use crate::crashes::{self, crash_loop};
use crate::endpoint::Endpoint;
use crate::facts::{DnsAnswer, DnsQuery, Facts, FactsRequest, Flow};
use crate::fixes::{fix_for, fix_of};
use crate::path::engine_link;
use crate::subject::Slot;
use crate::{
    backup, data_move, failing_route, job, planned_stop, route_port, standby, surroundings,
    unclean_boot,
};
use jaco_model::entity::{DataOperation, Defect, Desired, Instance, InstanceState, Replica};
use jaco_model::new_code::{BACKUP_WAIT_MAX, DeployBackup};
use jaco_model::prose::list;
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, NodeId, ReplicaId, WallMs};
use jaco_queries::is_delayed_by_node;
use jaco_state::{RecentCrashes, State, Verdict, assess, assess_instance};
use jaco_views::{SubjectKind, WhyView};
use std::collections::BTreeMap;

/// A kill for lack of memory that the replica has survived is a failure for this long.
const KILL_MATTERS_FOR: Millis = Millis::secs(3_600);

/// Requests facts from the replica's node.
pub(crate) fn requests(state: &State, slot: &Slot) -> BTreeMap<NodeId, FactsRequest> {
    let Some(instance) = slot.instance(state) else { return BTreeMap::new() };
    let endpoint = Endpoint::of(state, instance);
    let records = endpoint.networks.keys().filter_map(|scope| state.scope(scope));
    let name = instance.service.to_string();
    let request = FactsRequest {
        // A flow to itself checks that the firewall has the container's block.
        flows: endpoint.any_address().map(|at| Flow { from: at, to: at }).into_iter().collect(),
        bridges: records.map(|record| record.bridge.clone()).collect(),
        ask: endpoint.any_address().map(|source| DnsQuery { source, name }),
        container: Some(instance.id.to_string()),
        peer: None,
        host: None,
    };
    [(instance.node.clone(), request)].into()
}

pub(crate) fn explain(cx: Context<'_>, slot: &Slot) -> WhyView {
    let mut chain = Chain::new(SubjectKind::Replica, slot.replica.to_string());
    let Some(replica) = cx.state.replicas.get(&slot.replica) else { return chain.end("") };
    let instance = slot.instance(cx.state);
    manifest(cx, &mut chain, replica, instance);
    if let Some(operation) = cx.state.restore_locking_slot(&replica.id) {
        lock_step(cx, &mut chain, operation);
        return chain.end("");
    }
    let assessed = assess(cx.state, replica);
    let is_current =
        instance.is_none_or(|asked| assessed.instance.is_some_and(|own| own.id == asked.id));
    if is_current && let Some(link) = job::settled(cx, replica, &assessed.verdict) {
        let summary = link.as_ref().ok().cloned().unwrap_or_default();
        chain.add("job", "state", link);
        if let Some(instance) = assessed.instance {
            surroundings::add(cx, &mut chain, &instance.node);
        }
        return chain.end(summary);
    }
    let Some(instance) = instance else {
        chain.add("scheduling", "state", Err(waiting(replica, &assessed.verdict)));
        return chain.end("");
    };
    let host = cx.host(&instance.node);
    let id = &instance.id;
    let placed = format!("{id} was placed on {host}");
    chain.add_since("scheduling", "state", Some(instance.created_at), Ok(placed));
    // A finished one-shot needs its node no longer.
    if !cx.state.is_finished(instance) {
        cx.node_link(&mut chain, "node", &instance.node);
    }
    if is_delayed_by_node(cx.state, instance) {
        cx.defect_link(&mut chain, "starts", &instance.node, Defect::StartsFailing);
    }
    let (shown, verdict) = assess_instance(cx.state, instance);
    let container = cx.facts(&instance.node).and_then(|facts| facts.container.as_ref());
    let is_engine_silent =
        container.is_some_and(|container| container.unread.is_some()) && !shown.has_ended();
    let endpoint = Endpoint::of(cx.state, instance);
    if is_engine_silent {
        engine_link(cx, &mut chain, "engine", &endpoint);
    }
    if shown == InstanceState::Lost
        && let Some(fault) = verdict.obstacle()
    {
        loss_link(cx, &mut chain, fault, replica, is_engine_silent);
    }
    // The last report of a lost replica says nothing about its stages.
    if is_engine_silent || shown == InstanceState::Lost {
        return chain.end("");
    }
    let pull = container.and_then(|container| container.pull.as_deref());
    stages(cx, &mut chain, instance, &verdict, pull);
    let looping = if is_current { crash_loop(cx, replica) } else { None };
    runs(cx, &mut chain, instance, &verdict, looping.as_ref());
    if shown.has_process() {
        engine_link(cx, &mut chain, "container", &endpoint);
        network(cx, &mut chain, &endpoint);
    }
    failing_route::replica_links(cx.state, &mut chain, instance);
    if is_failing(&verdict) || looping.is_some() {
        unclean_boot::add(cx, &mut chain, instance);
        surroundings::add(cx, &mut chain, &instance.node);
    }
    if let Some(fault) = assessed.replacement.as_ref().and_then(Verdict::obstacle) {
        let detail = format!("{id} is not replaced: {}", fault.message);
        chain.add("update", "state", Err(broken_by(fault, detail, &replica.id)));
    }
    schedules(cx, &mut chain, replica);
    chain.end(format!("{id} is {} on {host}", shown.as_str()))
}

fn schedules(cx: Context<'_>, chain: &mut Chain, replica: &Replica) {
    let current = cx.state.current(&replica.deployment);
    if let Some(service) = current.and_then(|record| record.spec.services.get(&replica.service)) {
        job::schedule_links(cx, chain, &replica.deployment, service);
    }
}

/// Adds the restore, promotion or move that keeps the replica stopped.
fn lock_step(cx: Context<'_>, chain: &mut Chain, operation: &DataOperation) {
    let step = if operation.as_move().is_some() {
        data_move::STEP
    } else if operation.as_standby_promotion().is_some() {
        standby::PROMOTION_STEP
    } else if operation.as_upgrade().is_some() {
        "upgrade"
    } else {
        "restore"
    };
    let link = backup::lock_link(cx, operation);
    chain.add_since(step, "state", Some(operation.changed_at), link);
}

/// Returns true if an instance is held up by its own pull, start or health, and not by a wait.
pub(crate) fn is_failing(verdict: &Verdict) -> bool {
    verdict.obstacle().is_some_and(|fault| Stage::of(fault) >= Stage::Pull)
}

/// Adds the reason why a lost replica is not replaced.
fn loss_link(
    cx: Context<'_>,
    chain: &mut Chain,
    fault: &Fault,
    replica: &Replica,
    is_engine_silent: bool,
) {
    let link = Err(broken_by(fault, fault.message.clone(), &replica.id));
    let has_standby =
        fault.code == ErrorCode::VolumeWaiting && standby::can_take_over(cx.state, replica);
    if has_standby || fault.restore_command().is_some() {
        // It names the node too, and has the way out that needs none.
        chain.add_overriding("failover", "state", link);
    } else if fault.code != ErrorCode::DockerError {
        chain.add("failover", "state", link);
    } else if !is_engine_silent {
        chain.add("engine", "state", link);
    }
}

/// Adds the crash loop of the replica, or else the earlier troubles of an instance without an error.
fn runs(
    cx: Context<'_>,
    chain: &mut Chain,
    instance: &Instance,
    verdict: &Verdict,
    looping: Option<&RecentCrashes>,
) {
    if let Some(looping) = looping {
        chain.add_urgent("restarts", "state", crashes::link(cx.state, looping));
    } else if verdict.obstacle().is_none()
        && let Some(kill) = cx.state.memory_kill_in(instance)
    {
        let link = if has_recent_memory_kill(instance, cx.observed.now) {
            let remedy = kill.detail("hint").unwrap_or_default();
            broken("memory_kill", kill.message.as_str(), remedy)
        } else {
            Ok(kill.message)
        };
        chain.add("memory_kill", "state", link);
    }
}

/// The time of the kill comes from the node's clock, which may be ahead.
pub(crate) fn has_recent_memory_kill(instance: &Instance, now: WallMs) -> bool {
    let last = instance.status.last_memory_kill();
    last.is_some_and(|time| time.0.abs_diff(now.0) <= KILL_MATTERS_FOR.0)
}

fn manifest(cx: Context<'_>, chain: &mut Chain, replica: &Replica, instance: Option<&Instance>) {
    let deployment = &replica.deployment;
    let service = &replica.service;
    let record = match instance {
        Some(instance) => cx.state.revision(deployment, instance.revision),
        None => cx.state.current(deployment),
    };
    let since = record.map(|record| record.applied_at);
    let link = match record {
        Some(record) if record.spec.services.contains_key(service) => {
            let image = record.images.get(service).map_or("?", |pin| pin.reference.as_str());
            let number = record.number;
            let who = &record.identity;
            Ok(format!(
                "service {service} of {deployment}, revision {number} by {who}: image {image}"
            ))
        }
        _ => {
            let detail = format!("{deployment} no longer has the service {service}");
            broken(ErrorCode::UnknownService, detail, "wait: the replica is being removed")
        }
    };
    chain.add_since("manifest", "state", since, link);
}

/// Explains a slot without an instance.
fn waiting(replica: &Replica, verdict: &Verdict) -> BrokenLink {
    if let Verdict::Stopped(fault) = verdict {
        return stopped(fault);
    }
    match (verdict.obstacle(), verdict.reason()) {
        (Some(fault), _) => {
            // The message names only the first few nodes.
            let is_new = |(key, why): &(&String, &String)| {
                *key != "hint"
                    && fault.restore_command().is_none()
                    && fault.code != ErrorCode::DependsOnUnmet
                    && !fault.message.contains(&format!("{key}: {why}"))
                    && !(fault.code == ErrorCode::VolumeWaiting && why.contains(&fault.message))
            };
            let others = fault.details.iter().filter(is_new);
            let others: String = others.map(|(key, why)| format!("; {key}: {why}")).collect();
            broken_by(fault, format!("{}{others}", fault.message), &replica.id)
        }
        (None, Some(awaited)) => {
            in_progress(awaited.code, awaited.message.clone(), &replica.deployment)
        }
        (None, None) => in_progress("pending", "not scheduled yet", &replica.deployment),
    }
}

/// Builds the link for an error that holds up a replica.
pub(crate) fn broken_by(fault: &Fault, detail: String, replica: &ReplicaId) -> BrokenLink {
    BrokenLink::of(fault, detail, fix_of(fault, replica))
}

/// Builds the link for something that `jaco stop` has stopped.
pub(crate) fn stopped(fault: &Fault) -> BrokenLink {
    BrokenLink::of(fault, &fault.message, "run `jaco start`")
}

/// Builds the link for a step that needs only time.
pub(crate) fn in_progress(
    code: impl ToString,
    detail: impl Into<String>,
    deployment: &DeploymentName,
) -> BrokenLink {
    let fix = format!("in progress; run `jaco wait {deployment}`");
    BrokenLink { is_in_progress: true, ..BrokenLink::new(code, detail, fix) }
}

/// The startup stages of an instance, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Dependencies,
    Isolation,
    Pull,
    Start,
    Health,
}

impl Stage {
    const ALL: [Stage; 5] =
        [Stage::Dependencies, Stage::Isolation, Stage::Pull, Stage::Start, Stage::Health];

    fn name(self) -> &'static str {
        match self {
            Stage::Dependencies => "dependencies",
            Stage::Isolation => "isolation",
            Stage::Pull => "pull",
            Stage::Start => "start",
            Stage::Health => "health",
        }
    }

    /// Returns the stage in which an error occurs.
    fn of(fault: &Fault) -> Stage {
        match fault.code {
            ErrorCode::DependsOnUnmet | ErrorCode::InUse => Stage::Dependencies,
            ErrorCode::IsolationUnavailable => Stage::Isolation,
            ErrorCode::ImagePullFailed => Stage::Pull,
            ErrorCode::Unhealthy | ErrorCode::StartTimeout => Stage::Health,
            _ => Stage::Start,
        }
    }
}

/// Adds the stages that the instance has passed, and the one that it is in.
fn stages(
    cx: Context<'_>,
    chain: &mut Chain,
    instance: &Instance,
    verdict: &Verdict,
    pull: Option<&str>,
) {
    let current = match route_port::closed_link(cx, instance, verdict) {
        Some(link) => Some((Stage::Health, link)),
        None => current_stage(cx, instance, verdict, pull),
    };
    for stage in
        Stage::ALL.into_iter().filter(|stage| current.as_ref().is_none_or(|(at, _)| stage < at))
    {
        if let Some((since, detail)) = passed(cx, stage, instance) {
            chain.add_since(stage.name(), "state", since, Ok(detail));
        }
    }
    if let Some((stage, broken)) = current {
        chain.add_since(stage.name(), "state", Some(instance.status.since), Err(broken));
    }
}

/// Returns the stage that the instance has not passed, if there is one.
fn current_stage(
    cx: Context<'_>,
    instance: &Instance,
    verdict: &Verdict,
    pull: Option<&str>,
) -> Option<(Stage, BrokenLink)> {
    let status = &instance.status;
    let replica = &instance.id.replica;
    let waits = |code: &str, detail: String| in_progress(code, detail, &instance.deployment);
    let state = status.state.as_str();
    if verdict.obstacle().is_none()
        && let Some(link) = planned_stop::awaited_requests(cx.state, instance)
    {
        return Some((Stage::Start, link));
    }
    Some(match verdict {
        Verdict::Serving | Verdict::Finished | Verdict::Stopped(_) => return None,
        Verdict::Stuck(fault) | Verdict::Failed(fault) => {
            let restarts = match status.restarts {
                0 => String::new(),
                n => format!(", restarted {n} times"),
            };
            let detail = format!("{}{restarts}", fault.message);
            let fix = if status.state.has_ended() {
                fix_for(ErrorCode::RestartExhausted, replica)
            } else {
                fix_of(fault, replica)
            };
            let link = BrokenLink::of(fault, detail, fix);
            (Stage::of(fault), BrokenLink { label: Some(state), ..link })
        }
        Verdict::Progressing(Some(awaited)) if awaited.awaits_deploy_backup() => {
            (Stage::Start, waits("backing_up", backup_wait(cx, instance, awaited)))
        }
        Verdict::Progressing(Some(awaited)) => {
            (Stage::of(awaited), waits(awaited.code.as_str(), awaited.message.clone()))
        }
        Verdict::Progressing(None) => match status.state {
            _ if instance.desired == Desired::Stop => {
                (Stage::Start, waits(state, "it is being stopped".to_owned()))
            }
            _ if status.state.has_process() && cx.state.job_of(instance).is_some() => {
                (Stage::Start, waits(state, "the job has not ended".to_owned()))
            }
            InstanceState::Pulling => {
                let progress = pull.map(|progress| format!(", {progress}")).unwrap_or_default();
                (Stage::Pull, waits(state, format!("the image is being pulled{progress}")))
            }
            InstanceState::Starting => {
                (Stage::Health, waits(state, "started but not ready yet".to_owned()))
            }
            _ => {
                let stage = if status.container_id.is_some() { Stage::Start } else { Stage::Pull };
                (stage, waits(state, "waiting to start".to_owned()))
            }
        },
    })
}

/// Adds to the reason of new code that waits the hosts which have yet to store their backups.
fn backup_wait(cx: Context<'_>, instance: &Instance, reason: &Fault) -> String {
    let Some(code) = cx.state.pending_code(&instance.deployment) else {
        return reason.message.clone();
    };
    let pending = code.backups.iter().filter(|(_, backup)| **backup == DeployBackup::Pending);
    let hosts = list(pending.map(|(node, _)| cx.host(node)));
    format!(
        "it {}; the local backup on {hosts} is not stored yet, and after {BACKUP_WAIT_MAX} it starts \
         without",
        reason.message
    )
}

/// Returns the time and the description of a stage that the instance has passed.
fn passed(cx: Context<'_>, stage: Stage, instance: &Instance) -> Option<(Option<WallMs>, String)> {
    let status = &instance.status;
    match stage {
        Stage::Dependencies => {
            let dependencies = &cx.state.spec_of(instance)?.depends_on;
            let names = list(dependencies.iter().map(|one| &one.service));
            (!names.is_empty()).then(|| (None, format!("dependencies were met: {names}")))
        }
        Stage::Isolation => None,
        Stage::Pull => Some((None, format!("{} is present", instance.image.digest))),
        Stage::Start => {
            let container = status.container_id.as_deref().map(|id| id.get(..12).unwrap_or(id));
            let container = container.map(|id| format!("container {id} ")).unwrap_or_default();
            let detail = match status.state {
                InstanceState::Completed => {
                    format!("{container}exited with code 0 and is not restarted")
                }
                _ => format!("{container}started, {} restarts", status.restarts),
            };
            Some((status.started_at.or(Some(status.since)), detail))
        }
        Stage::Health => {
            let is_ready = status.state.is_ready();
            is_ready.then(|| (status.last_health_at, "ready".to_owned()))
        }
    }
}

/// Adds the network checks of a running container.
fn network(cx: Context<'_>, chain: &mut Chain, endpoint: &Endpoint<'_>) {
    if endpoint.networks.is_empty() {
        return;
    }
    let node = endpoint.node();
    let host = cx.host(endpoint.node());
    chain.add("addresses", "state", addresses(cx, endpoint));
    if let Some(at) = endpoint.any_address() {
        cx.flow_allowed_link(chain, "filter", node, Flow { from: at, to: at });
    }
    cx.defect_link(chain, "forwarding", node, Defect::PacketsDropped);
    for scope in endpoint.networks.keys() {
        cx.bridge_link(chain, "bridge", node, scope);
    }
    if let Some(facts) = cx.facts(node)
        && let Some(link) = dns_link(endpoint, facts)
    {
        chain.add("names", &host, link);
    }
}

fn addresses(cx: Context<'_>, endpoint: &Endpoint<'_>) -> Link {
    let mut listed = Vec::new();
    for (scope, address) in &endpoint.networks {
        let block = cx.block(scope, endpoint.node());
        let Some(address) = address else {
            let detail = format!("it has no address in {scope} yet");
            return broken("no_address", detail, "try again in a few seconds");
        };
        listed.push(match block {
            Some(block) => format!("{address} of {} in {scope}", block.net),
            None => format!("{address} in {scope}"),
        });
    }
    Ok(list(listed))
}

/// Checks that the service name resolves to this container on the container's own node.
fn dns_link(endpoint: &Endpoint<'_>, facts: &Facts) -> Option<Link> {
    let service = &endpoint.instance.service;
    let own: Vec<_> = endpoint.networks.values().flatten().collect();
    let link = match facts.names.told.as_ref()? {
        DnsAnswer::Addresses(all) if own.iter().any(|at| all.contains(at)) => {
            Ok(format!("{service} resolves to {}", list(all)))
        }
        // The name is not meant to resolve to a replica that is not ready.
        _ if !endpoint.instance.status.state.is_ready() => return None,
        _ => {
            let detail = format!("{service} does not resolve to this replica although it is ready");
            broken("dns_no_data", detail, "try again in a second")
        }
    };
    Some(link)
}
