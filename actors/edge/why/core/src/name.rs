//! `jaco why name`: explains how a DNS name resolves for a replica.
//!
//! client → its networks → target of the name → common network → replicas → the client's node → its
//! responder → the answer.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::{Context, check_responder, daemon_log_fix};
use crate::endpoint::{Endpoint, hostname};
use crate::facts::{DnsAnswer, DnsQuery, Facts, FactsRequest, UpstreamResolver};
use crate::fixes::fix_for;
use crate::name_target::{NameKind, NameTarget, ServiceMatch, find_target, scopes};
use crate::path::container_link;
use crate::replica::stopped;
use crate::subject::Slot;
use jaco_model::NodeId;
use jaco_model::entity::{Instance, Replica, Scope};
use jaco_model::prose::list;
use jaco_model::spec::NetworkMode;
use jaco_queries::{Preference, preference_of};
use jaco_state::{State, shown_instance, stopped_fault};
use jaco_views::{SubjectKind, WhyView};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of replicas that are listed individually.
const MAX_LISTED_REPLICAS: usize = 10;

/// Requests the answer of the responder on the client's node.
pub(crate) fn requests(state: &State, name: &str, from: &Slot) -> BTreeMap<NodeId, FactsRequest> {
    let Some(instance) = from.instance(state) else { return BTreeMap::new() };
    let endpoint = Endpoint::of(state, instance);
    let ask = endpoint.any_address().map(|source| DnsQuery { source, name: name.to_owned() });
    [(instance.node.clone(), FactsRequest { ask, ..FactsRequest::default() })].into()
}

pub(crate) fn explain(cx: Context<'_>, name: &str, from: &Slot) -> WhyView {
    let subject = format!("{name} from {}", from.replica);
    let mut chain = Chain::new(SubjectKind::Name, subject);
    container_link(cx, &mut chain, "asker", from);
    let Some(instance) = from.instance(cx.state) else { return chain.end("") };
    let endpoint = Endpoint::of(cx.state, instance);
    if !chain.add("view", "state", known_networks(cx, &endpoint)) {
        return chain.end("");
    }
    let lower = name.to_ascii_lowercase();
    let target = find_target(cx.state, &endpoint, &lower);
    chain.add("name", "state", target_link(name, &endpoint, &target));
    match &target {
        NameTarget::Service(named) => {
            if chain.add("networks", "state", shared_network_link(cx, &endpoint, named, &lower)) {
                chain.add("replicas", "state", replicas(cx, &endpoint, named));
            }
        }
        NameTarget::Replica(replica) => {
            if chain.add("networks", "state", replica_network_link(cx, &endpoint, replica)) {
                chain.add("replicas", "state", one_replica(cx, &endpoint, replica));
            }
        }
        NameTarget::Reverse | NameTarget::External | NameTarget::Unknown { .. } => {}
    }
    cx.node_link(&mut chain, "node", endpoint.node());
    let mut summary = None;
    if let Some(facts) = cx.facts(endpoint.node()) {
        let host = cx.host(endpoint.node());
        let listens = listening(cx, &endpoint, facts);
        let answers = chain.add("responder", &host, listens);
        match &facts.names.told {
            Some(answer) if answers => {
                let link = answer_link(cx, &endpoint, &target, facts, answer);
                summary = link.as_ref().ok().cloned();
                chain.add("answer", &host, link);
            }
            None if endpoint.any_address().is_none() => {
                let detail = format!("{} has no address to query from yet", endpoint.name());
                let fix = format!("run `jaco why {}` to see what it is waiting for", from.replica);
                chain.add("answer", "state", broken("no_address", detail, fix));
            }
            _ => {}
        }
    }
    chain.end(summary.unwrap_or_else(|| format!("{name} resolves as expected")))
}

fn known_networks(cx: Context<'_>, endpoint: &Endpoint<'_>) -> Link {
    let replica = &endpoint.instance.id.replica;
    let why = match endpoint.mode {
        NetworkMode::Host => "uses the host's network and name servers",
        NetworkMode::None => "has no network and cannot resolve names",
        _ if endpoint.networks.is_empty() => "belongs to a revision that is no longer stored",
        _ => {
            let detail = format!("resolves names in {}", list(endpoint.networks.keys()));
            let gateways: Vec<String> = endpoint
                .networks
                .keys()
                .filter_map(|scope| Some(cx.block(scope, endpoint.node())?.gateway().to_string()))
                .collect();
            return Ok(if gateways.is_empty() {
                detail
            } else {
                format!("{detail}; queries {}", list(gateways))
            });
        }
    };
    let fix = "give the service networks instead of network_mode";
    broken("no_network", format!("{replica} {why}"), fix)
}

fn target_link(name: &str, endpoint: &Endpoint<'_>, target: &NameTarget<'_>) -> Link {
    let own = &endpoint.instance.deployment;
    match target {
        NameTarget::Service(ServiceMatch { spec, service, by }) => {
            let other = if spec.name == *own { "" } else { "another deployment, " };
            let description = format!("the service {} of {other}{}", service.name, spec.name);
            Ok(match by {
                NameKind::Name => description,
                NameKind::Alias => format!("an alias of {description}"),
                NameKind::Tasks => format!("all running replicas of {description}"),
                NameKind::Port => format!("a named port of {description}"),
            })
        }
        NameTarget::Replica(replica) => {
            Ok(format!("the replica {} of {}/{}", replica.id, replica.deployment, replica.service))
        }
        NameTarget::Reverse => Ok("a reverse lookup".to_owned()),
        NameTarget::External => {
            Ok("an external name, forwarded to the upstream resolvers".to_owned())
        }
        NameTarget::Unknown { near, elsewhere } => {
            let mut detail = format!("nothing named {name} is visible to {own}");
            let fix = match near {
                Some(near) => format!("did you mean {near}?"),
                None => format!("`jaco get deployment {own}` lists the services"),
            };
            if !elsewhere.is_empty() {
                let others = list(elsewhere);
                detail = format!("{detail}; it exists in {others}, but no network is shared");
            }
            broken("unknown_name", detail, fix)
        }
    }
}

/// Checks that the client is in one of the networks in which the name resolves.
fn shared_network_link(
    cx: Context<'_>,
    endpoint: &Endpoint<'_>,
    named: &ServiceMatch<'_>,
    name: &str,
) -> Link {
    let valid_in = named.scopes(name);
    let all = scopes(named.spec, named.service);
    let service = &named.service.name;
    let owner = &named.spec.name;
    let shared: Vec<&Scope> =
        valid_in.iter().filter(|s| endpoint.networks.contains_key(*s)).collect();
    if !shared.is_empty() {
        return Ok(format!("both are in {}", list(shared)));
    }
    let there = match all.as_slice() {
        [] => format!("{service} has no networks"),
        _ if named.by == NameKind::Alias => format!("the alias is defined in {}", list(&valid_in)),
        _ => format!("{service} is in {}", list(&all)),
    };
    let detail =
        format!("no network in common: {there}, the client in {}", list(endpoint.networks.keys()));
    let here = (&endpoint.instance.deployment, &endpoint.instance.service);
    let fix = cx.shared_network_fix(&here, &(owner, service), &all);
    broken("cross_scope", detail, fix)
}

fn replica_network_link(cx: Context<'_>, endpoint: &Endpoint<'_>, replica: &Replica) -> Link {
    let shown = shown_instance(cx.state, replica);
    let Some(other) = shown.map(|instance| Endpoint::of(cx.state, instance)) else {
        return Ok("it has no container yet".to_owned());
    };
    let shared: Vec<&Scope> = endpoint.shared(&other).collect();
    if !shared.is_empty() {
        return Ok(format!("both are in {}", list(shared)));
    }
    let (there, here) = (list(other.networks.keys()), list(endpoint.networks.keys()));
    let detail =
        format!("no network in common: {} is in {there}, the client in {here}", replica.id);
    let here = (&endpoint.instance.deployment, &endpoint.instance.service);
    let there = (&replica.deployment, &replica.service);
    let fix = cx.shared_network_fix(&here, &there, other.networks.keys());
    broken("cross_scope", detail, fix)
}

/// Lists the replicas of a service and checks that the name resolves to at least one.
fn replicas(cx: Context<'_>, endpoint: &Endpoint<'_>, named: &ServiceMatch<'_>) -> Link {
    let key = (named.spec.name.clone(), named.service.name.clone());
    let mut slots: Vec<&Replica> = cx.state.replicas_of(&key).map(AsRef::as_ref).collect();
    slots.sort_by(|a, b| a.slot.cmp(&b.slot));
    let mut listed = Vec::new();
    let mut good = 0_usize;
    let mut first_bad = None;
    let rank = |one: &Instance| rank(cx, endpoint, one, named.by == NameKind::Tasks);
    let best = slots.iter().filter_map(|slot| rank(shown_instance(cx.state, slot)?)).max();
    for slot in &slots {
        let shown = shown_instance(cx.state, slot).map(AsRef::as_ref);
        let serves = best.is_some() && shown.and_then(rank) == best;
        good += usize::from(serves);
        if !serves && first_bad.is_none() {
            first_bad = Some((*slot, shown));
        }
        listed.push(describe_replica(cx, endpoint, slot, shown, serves));
    }
    let more = listed.len().saturating_sub(MAX_LISTED_REPLICAS);
    listed.truncate(MAX_LISTED_REPLICAS);
    let more = if more > 0 { format!(", and {more} more") } else { String::new() };
    let listed = format!("{}{more}", listed.join(", "));
    let word = if named.by == NameKind::Tasks { "running" } else { "ready" };
    if good > 0 {
        return Ok(format!("{good} of {} {word}: {listed}", slots.len()));
    }
    if cx.state.is_stopped(&named.spec.name, &named.service.name) {
        return Err(stopped(&stopped_fault(&named.spec.name, Some(&named.service.name))));
    }
    if named.service.is_scheduled() {
        let detail =
            format!("{} runs on a schedule, and its runs have no DNS name", named.service.name);
        return broken("no_replica", detail, "connect to a long-running service");
    }
    let Some((slot, shown)) = first_bad else {
        let fix = format!("`jaco scale {}/{}=1`", named.spec.name, named.service.name);
        let detail = format!("{} has no replicas", named.service.name);
        return broken("no_replica", detail, fix);
    };
    let detail = format!("none of {} is {word}: {listed}", slots.len());
    Err(unavailable_replica(cx, detail, slot, shown))
}

/// Returns the rank of an instance that the DNS answer may include. The answer has those of the best
/// rank.
fn rank(
    cx: Context<'_>,
    endpoint: &Endpoint<'_>,
    instance: &Instance,
    any_running: bool,
) -> Option<Preference> {
    let state = instance.status.state;
    let is_good = if any_running { state.has_process() } else { state.is_ready() };
    if !is_good {
        return None;
    }
    let suspects = cx.suspects_of(endpoint.node());
    preference_of(cx.state, &instance.node, endpoint.node(), suspects)
}

/// Returns true if the client's node considers the node of `instance` to be down.
fn is_on_down_node(cx: Context<'_>, endpoint: &Endpoint<'_>, instance: &Instance) -> bool {
    let node = &instance.node;
    let is_lost = !cx.state.is_alive(node);
    *node != *endpoint.node() && (is_lost || cx.suspects_of(endpoint.node()).contains(node))
}

fn describe_replica(
    cx: Context<'_>,
    endpoint: &Endpoint<'_>,
    slot: &Replica,
    shown: Option<&Instance>,
    serves: bool,
) -> String {
    let Some(instance) = shown else {
        let why = slot.waiting.as_ref().map(|fault| format!(": {}", fault.code));
        return format!("{} is not scheduled{}", slot.id, why.unwrap_or_default());
    };
    let host = cx.host(&instance.node);
    let status = &instance.status;
    if !serves && is_on_down_node(cx, endpoint, instance) {
        return format!("{} was on {host}, which appears to be down", slot.id);
    }
    let why = status.fault.as_ref().map(|fault| format!(" ({})", fault.code));
    format!("{} {} on {host}{}", slot.id, status.state.as_str(), why.unwrap_or_default())
}

/// Explains why a replica is missing from the DNS answer.
fn unavailable_replica(
    cx: Context<'_>,
    detail: String,
    slot: &Replica,
    shown: Option<&Instance>,
) -> BrokenLink {
    let fix = format!("run `jaco why {}` for details", slot.id);
    let node = shown.map(|instance| &instance.node);
    let lost = node.filter(|node| !cx.state.is_alive(node) || cx.observed.suspects.contains(*node));
    if let Some(node) = lost {
        let host = hostname(cx.state, node);
        return BrokenLink::new(
            "node_down",
            detail,
            format!("bring {host} back; run `jaco why {host}` for details"),
        );
    }
    let fault = shown.and_then(|instance| instance.status.fault.as_ref()).or(slot.waiting.as_ref());
    match fault {
        Some(fault) => BrokenLink::of(fault, detail, fix),
        None => {
            let state = shown.map_or("pending", |instance| instance.status.state.as_str());
            BrokenLink::new(state, detail, fix)
        }
    }
}

/// Returns true if the instance runs and, on a suspect node, if its service has no better one.
fn has_records(cx: Context<'_>, endpoint: &Endpoint<'_>, instance: &Instance) -> bool {
    let service = (instance.deployment.clone(), instance.service.clone());
    let is_best = |any_running| {
        let own = rank(cx, endpoint, instance, any_running);
        let mut all = cx.state.instances_of_service(&service);
        own.is_some() && all.all(|other| rank(cx, endpoint, other, any_running) <= own)
    };
    rank(cx, endpoint, instance, true) > Some(Preference::Suspect)
        || is_best(true)
        || is_best(false)
}

fn one_replica(cx: Context<'_>, endpoint: &Endpoint<'_>, replica: &Replica) -> Link {
    let shown = shown_instance(cx.state, replica).map(AsRef::as_ref);
    let serves = shown.is_some_and(|instance| has_records(cx, endpoint, instance));
    let detail = describe_replica(cx, endpoint, replica, shown, serves);
    match shown {
        Some(_) if serves => Ok(detail),
        _ => {
            let mut broken = unavailable_replica(cx, detail, replica, shown);
            if let Some(fault) = shown.and_then(|instance| instance.status.fault.as_ref()) {
                broken.fix = fix_for(fault.code, &replica.id);
            }
            Err(broken)
        }
    }
}

/// Checks that the responder listens on the gateways of all the client's networks.
fn listening(cx: Context<'_>, endpoint: &Endpoint<'_>, facts: &Facts) -> Link {
    let blocks = endpoint.networks.keys().filter_map(|scope| cx.block(scope, endpoint.node()));
    let gateways: Vec<_> = blocks.map(jaco_model::entity::Block::gateway).collect();
    check_responder(&cx.host(endpoint.node()), facts, &gateways)?;
    Ok(format!("listening on {}", list(gateways)))
}

/// Checks the responder's answer against the expected target of the name.
fn answer_link(
    cx: Context<'_>,
    endpoint: &Endpoint<'_>,
    target: &NameTarget<'_>,
    facts: &Facts,
    answer: &DnsAnswer,
) -> Link {
    let host = cx.host(endpoint.node());
    let behind = facts.index.saturating_add(1) < cx.state.applied_index;
    let stale_fix = || {
        let (theirs, ours) = (facts.index, cx.state.applied_index);
        if behind {
            format!("{host} is lagging: it is at log index {theirs}, this node at {ours}")
        } else {
            format!("try again in a second, then {}", daemon_log_fix(&host))
        }
    };
    let is_outside = matches!(target, NameTarget::External | NameTarget::Reverse);
    match answer {
        DnsAnswer::Addresses(addresses) => Ok(list(addresses)),
        DnsAnswer::Services(targets) => {
            let texts = targets.iter().map(|(port, target)| format!("{target}:{port}"));
            Ok(list(texts.collect::<BTreeSet<String>>()))
        }
        DnsAnswer::Pointer(name) => Ok(name.clone()),
        DnsAnswer::Forward(upstreams) if is_outside => forwarded(&host, upstreams),
        DnsAnswer::Forward(_) => {
            let detail = "forwarded upstream, because its last label is a top-level domain";
            let fix = "add .jaco.internal to the name";
            broken("dns_forwarded", detail, fix)
        }
        DnsAnswer::Stranger => {
            let detail = format!("no answer: {host} does not recognise the client's address");
            broken("dns_stranger", detail, stale_fix())
        }
        DnsAnswer::Empty => {
            let detail = "no address (NOERROR without an answer)";
            broken("dns_no_data", detail, stale_fix())
        }
        DnsAnswer::Missing => {
            broken("dns_no_name", "there is no such name (NXDOMAIN)", stale_fix())
        }
        DnsAnswer::NoName | DnsAnswer::Refused => {
            let detail = "refused: not a valid DNS name";
            broken("unknown_name", detail, "use a name of dot-separated labels")
        }
    }
}

fn forwarded(host: &str, upstreams: &[UpstreamResolver]) -> Link {
    let resolvers = upstreams.iter().map(|upstream| {
        if upstream.is_failing {
            format!("{} (failing)", upstream.address)
        } else {
            upstream.address.to_string()
        }
    });
    let resolvers = list(resolvers);
    if upstreams.is_empty() {
        let detail = format!("{host} has no upstream resolver for external names");
        let fix = "set `dns.forwarders` of the node, or a usable name server in its resolv.conf";
        return broken("dns_no_upstream", detail, fix);
    }
    if upstreams.iter().all(|one| one.is_failing) {
        let detail = format!("{host} forwards to {resolvers}, but gets no answer");
        let fix = format!("check from {host} that they answer on port 53, or set `dns.forwarders`");
        return broken("dns_upstream_down", detail, fix);
    }
    Ok(format!("{host} forwards to {resolvers}"))
}
