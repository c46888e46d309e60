//! `jaco why <replica>`: explains the state of a replica, from its manifest to its DNS record.
//!
//! manifest → scheduling → node → dependencies → isolation → pull → start → health → addresses →
//! firewall → bridge → DNS. The first unfinished link is the replica's current stage.

use crate::chain::{BrokenLink, Chain, Link, list};
use crate::checks::Context;
use crate::endpoint::Endpoint;
use crate::facts::{DnsAnswer, DnsQuery, Facts, FactsRequest, Flow};
use crate::path::engine_link;
use crate::subject::Slot;
use jaco_model::entity::{Desired, Instance, InstanceState, Replica};
use jaco_model::view::WhyView;
use jaco_model::{ErrorCode, Fault, NodeId, ReplicaId, WallMs};
use jaco_state::State;
use std::collections::BTreeMap;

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
    let mut chain = Chain::new("replica", slot.replica.to_string());
    let Some(replica) = cx.state.replicas.get(&slot.replica) else { return chain.end("") };
    let instance = slot.instance(cx.state);
    manifest(cx, &mut chain, replica, instance);
    let Some(instance) = instance else {
        chain.add("scheduling", "state", waiting(replica));
        return chain.end("");
    };
    let (host, id) = (cx.host(&instance.node), &instance.id);
    let placed = format!("{id} was placed on {host}");
    chain.add_since("scheduling", "state", Some(instance.created_at), Ok(placed));
    cx.node_link(&mut chain, "node", &instance.node);
    let endpoint = Endpoint::of(cx.state, instance);
    for stage in Stage::ALL {
        let pull = cx.facts(&instance.node).and_then(|facts| facts.container.as_ref());
        let pull = pull.and_then(|container| container.pull.clone());
        let (since, link) = stage_link(cx, stage, replica, instance, pull);
        if let Some(link) = link {
            chain.add_since(stage.name(), "state", since, link);
        }
    }
    if instance.status.state.has_process() {
        engine_link(cx, &mut chain, "container", &endpoint);
        network(cx, &mut chain, &endpoint);
    }
    chain.end(format!("{id} is {} on {host}", instance.status.state.as_str()))
}

fn manifest(cx: Context<'_>, chain: &mut Chain, replica: &Replica, instance: Option<&Instance>) {
    let (deployment, service) = (&replica.deployment, &replica.service);
    let record = match instance {
        Some(instance) => cx.state.revision(deployment, instance.revision),
        None => cx.state.current(deployment),
    };
    let since = record.map(|record| record.applied_at);
    let link = match record {
        Some(record) if record.spec.services.contains_key(service) => {
            let image = record.images.get(service).map_or("?", |pin| pin.reference.as_str());
            let (number, who) = (record.number, &record.identity);
            Ok(format!(
                "service {service} of {deployment}, revision {number} by {who}: image {image}"
            ))
        }
        _ => {
            let detail = format!("{deployment} no longer has the service {service}");
            Err(BrokenLink::new(
                ErrorCode::UnknownService,
                detail,
                "wait: the replica is being removed",
            ))
        }
    };
    chain.add_since("manifest", "state", since, link);
}

fn waiting(replica: &Replica) -> Link {
    let Some(fault) = &replica.waiting else {
        let detail = "not scheduled yet; the leader places it within a second";
        return Err(BrokenLink::new("pending", detail, "try again shortly"));
    };
    let reasons = fault.details.iter().filter(|(key, _)| *key != "hint");
    let reasons: Vec<String> = reasons.map(|(key, why)| format!("{key}: {why}")).collect();
    let detail = match reasons.is_empty() {
        true => fault.message.clone(),
        false => format!("{} ({})", fault.message, reasons.join("; ")),
    };
    Err(BrokenLink::of(fault, detail, fix_for(fault.code, &replica.id)))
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
            ErrorCode::DependsOnUnmet => Stage::Dependencies,
            ErrorCode::IsolationUnavailable => Stage::Isolation,
            ErrorCode::ImagePullFailed => Stage::Pull,
            ErrorCode::Unhealthy | ErrorCode::StartTimeout => Stage::Health,
            _ => Stage::Start,
        }
    }
}

/// Returns the timestamp and the link of a stage. The link is `None` if there is nothing to report.
fn stage_link(
    cx: Context<'_>,
    stage: Stage,
    replica: &Replica,
    instance: &Instance,
    pull: Option<String>,
) -> (Option<WallMs>, Option<Link>) {
    let status = &instance.status;
    let fault = status.fault.as_ref();
    if let Some(fault) = fault.filter(|fault| Stage::of(fault) == stage) {
        let restarts = match status.restarts {
            0 => String::new(),
            n => format!(", restarted {n} times"),
        };
        let detail = format!("{}: {}{restarts}", status.state.as_str(), fault.message);
        let broken = BrokenLink::of(fault, detail, fix_for(fault.code, &replica.id));
        return (Some(status.since), Some(Err(broken)));
    }
    let at_fault = fault.map(Stage::of);
    let is_ahead = at_fault.is_some_and(|at| stage > at);
    let pending = |detail: String| {
        let fix = format!("in progress; run `jaco wait {}`", replica.deployment);
        Some(Err(BrokenLink::new(status.state.as_str(), detail, fix)))
    };
    match stage {
        // Stages after the failed one have not been reached.
        _ if is_ahead => (None, None),
        Stage::Dependencies => (None, dependencies(cx, instance)),
        Stage::Isolation => (None, None),
        Stage::Pull => match status.state {
            InstanceState::Pending => (Some(status.since), pending("waiting to start".to_owned())),
            InstanceState::Pulling => {
                let progress = pull.map(|progress| format!(", {progress}")).unwrap_or_default();
                (Some(status.since), pending(format!("the image is being pulled{progress}")))
            }
            _ => (None, Some(Ok(format!("{} is present", instance.image.digest)))),
        },
        Stage::Start => started(instance, pending),
        Stage::Health => health(instance, pending),
    }
}

fn dependencies(cx: Context<'_>, instance: &Instance) -> Option<Link> {
    let (spec, service) = cx.state.specs_of(instance)?;
    if service.depends_on.is_empty() {
        return None;
    }
    // Dependencies only gate the start, so they are not checked afterwards.
    let has_begun = !matches!(instance.status.state, InstanceState::Pending);
    let met = |one| jaco_state::dependency_met(cx.state, &spec.name, one);
    let unmet = service.depends_on.iter().find_map(|one| met(one).err()).filter(|_| !has_begun);
    let names = list(service.depends_on.iter().map(|one| one.service.to_string()));
    Some(match unmet {
        Some(fault) => {
            let detail = fault.message.clone();
            Err(BrokenLink::of(&fault, detail, fix_for(fault.code, &instance.id.replica)))
        }
        None => Ok(format!("dependencies were met: {names}")),
    })
}

fn started(
    instance: &Instance,
    pending: impl Fn(String) -> Option<Link>,
) -> (Option<WallMs>, Option<Link>) {
    use InstanceState::{Completed, Failed, Lost, Pending, Pulling, Stopped};
    let status = &instance.status;
    let since = status.started_at.or(Some(status.since));
    let container = status.container_id.as_deref().map(|id| id.get(..12).unwrap_or(id));
    let container = container.map(|id| format!("container {id} ")).unwrap_or_default();
    let link = match status.state {
        Pending | Pulling => return (None, None),
        Failed | Lost | Stopped => {
            let detail = format!("its container is {}", status.state.as_str());
            let fix = format!("`jaco get replica {}` shows its history", instance.id.replica);
            Some(Err(BrokenLink::new(status.state.as_str(), detail, fix)))
        }
        Completed => Some(Ok(format!("{container}exited with code 0 and is not restarted"))),
        _ if instance.desired == Desired::Stop => pending("it is being stopped".to_owned()),
        _ => {
            let restarts = status.restarts;
            Some(Ok(format!("{container}started, {restarts} restarts")))
        }
    };
    (since, link)
}

fn health(
    instance: &Instance,
    pending: impl Fn(String) -> Option<Link>,
) -> (Option<WallMs>, Option<Link>) {
    use InstanceState::{Degraded, Draining, Running, Starting, Updating};
    let status = &instance.status;
    match status.state {
        Running => (status.last_health_at, Some(Ok("ready, accepts connections".to_owned()))),
        Starting => (Some(status.since), pending("started but not ready yet".to_owned())),
        Degraded => {
            let (detail, replica) = ("was ready, but fails its health check", &instance.id.replica);
            let broken = BrokenLink::new(
                ErrorCode::Unhealthy,
                detail,
                fix_for(ErrorCode::Unhealthy, replica),
            );
            (Some(status.since), Some(Err(broken)))
        }
        Updating | Draining => (
            Some(status.since),
            pending("accepts no new connections: it is being replaced".to_owned()),
        ),
        _ => (None, None),
    }
}

/// Adds the network checks of a running container.
fn network(cx: Context<'_>, chain: &mut Chain, endpoint: &Endpoint<'_>) {
    if endpoint.networks.is_empty() {
        return;
    }
    let (node, host) = (endpoint.node(), cx.host(endpoint.node()));
    chain.add("addresses", "state", addresses(cx, endpoint));
    if let Some(at) = endpoint.any_address() {
        cx.flow_allowed_link(chain, "filter", node, Flow { from: at, to: at });
    }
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
            return Err(BrokenLink::new("no_address", detail, "try again in a few seconds"));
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
        _ if !endpoint.instance.status.state.is_ready() => {
            let detail = format!("{service} does not resolve to this replica until it is ready");
            Err(BrokenLink::new("dns_no_data", detail, "see the previous step"))
        }
        _ => {
            let detail = format!("{service} does not resolve to this replica although it is ready");
            Err(BrokenLink::new("dns_no_data", detail, "try again in a second"))
        }
    };
    Some(link)
}

/// Returns the suggested fix for an error code.
pub(crate) fn fix_for(code: ErrorCode, replica: &ReplicaId) -> String {
    match code {
        ErrorCode::Unschedulable => {
            "lower reservations, change the constraint, or add a node".to_owned()
        }
        ErrorCode::VolumeWaiting => {
            "bring the node back, with `jaco node uncordon` if it is drained; or discard the data \
             with `jaco volume rm`"
                .to_owned()
        }
        ErrorCode::CannotSatisfyHostPlacement => {
            "bring the node back, or change `hosts`".to_owned()
        }
        ErrorCode::SubnetPoolExhausted => {
            "remove unused networks, or run `jaco cluster set ipam_pool=<superset>`".to_owned()
        }
        ErrorCode::NetworkBlockFull => {
            "remove networks that are not needed, or spread the service over more nodes".to_owned()
        }
        ErrorCode::DependsOnUnmet => "run `jaco why` on the service it is waiting for".to_owned(),
        ErrorCode::ImagePullFailed => {
            "check the image name and the node's access to the registry; the pull is retried"
                .to_owned()
        }
        ErrorCode::Unhealthy | ErrorCode::StartTimeout => {
            format!("run its health check with `docker exec`, and see `jaco logs {replica}`")
        }
        ErrorCode::ContainerExited | ErrorCode::HookFailed => {
            format!("`jaco logs {replica} -p` shows its last output")
        }
        ErrorCode::RestartExhausted => {
            format!("`jaco logs {replica} -p`, then `jaco restart {replica}`")
        }
        ErrorCode::IsolationUnavailable => {
            "run `jaco doctor` on the node; the replica starts once isolation works".to_owned()
        }
        ErrorCode::DockerError | ErrorCode::InspectFailed => {
            "the error comes from Docker; check its log on the node".to_owned()
        }
        _ => format!("`jaco get replica {replica}` shows its history"),
    }
}
