//! `jaco why name`: explains how a DNS name resolves for a replica.
//!
//! client → its networks → target of the name → common network → replicas → the client's node → its
//! responder → the answer.

use crate::chain::{Broken, Chain, Link, list};
use crate::facts::{Ask, Facts, Look, Told, Upstream};
use crate::links::{View, check_responder, daemon_log_fix};
use crate::meaning::{By, Meaning, Named, meaning};
use crate::path::container_link;
use crate::replica::fix_of;
use crate::seat::{Seat, hostname, is_down};
use crate::subject::Slot;
use jaco_model::NodeId;
use jaco_model::entity::{Instance, Replica, Scope};
use jaco_model::spec::NetworkMode;
use jaco_model::view::WhyView;
use jaco_state::{State, shown_instance};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of replicas that are listed individually.
const REPLICAS_TOLD: usize = 10;

/// Requests the answer of the responder on the client's node.
pub(crate) fn looks(state: &State, name: &str, from: &Slot) -> BTreeMap<NodeId, Look> {
    let Some(instance) = from.instance(state) else { return BTreeMap::new() };
    let seat = Seat::of(state, instance);
    let ask = seat.any_address().map(|source| Ask { source, name: name.to_owned() });
    [(instance.node.clone(), Look { ask, ..Look::default() })].into()
}

pub(crate) fn explain(view: View<'_>, name: &str, from: &Slot) -> WhyView {
    let subject = format!("{name} from {}", from.replica);
    let mut chain = Chain::new("name", subject);
    container_link(view, &mut chain, "asker", from);
    let Some(instance) = from.instance(view.state) else { return chain.end("") };
    let seat = Seat::of(view.state, instance);
    if !chain.add("view", "state", known_networks(view, &seat)) {
        return chain.end("");
    }
    let lower = name.to_ascii_lowercase();
    let means = meaning(view.state, &seat, &lower);
    chain.add("name", "state", what(name, &seat, &means));
    match &means {
        Meaning::Service(named) => {
            let shared = named.scopes(&lower);
            let scopes = crate::meaning::scopes(named.spec, named.service);
            if chain.add("networks", "state", shares(view, &seat, named, &shared, &scopes)) {
                chain.add("replicas", "state", replicas(view, &seat, named));
            }
        }
        Meaning::Replica(replica) => {
            if chain.add("networks", "state", replica_shares(view, &seat, replica)) {
                chain.add("replicas", "state", one_replica(view, &seat, replica));
            }
        }
        Meaning::Reverse | Meaning::Outside | Meaning::Unknown { .. } => {}
    }
    view.node_link(&mut chain, "node", seat.node());
    let mut said = None;
    if let Some(facts) = view.facts(seat.node()) {
        let host = view.host(seat.node());
        let listens = listening(view, &seat, facts);
        let answers = chain.add("responder", &host, listens);
        match &facts.names.told {
            Some(told) if answers => {
                let link = answer(view, &seat, &means, facts, told);
                said = link.as_ref().ok().cloned();
                chain.add("answer", &host, link);
            }
            None if seat.any_address().is_none() => {
                let detail = format!("{} has no address to query from yet", seat.name());
                let fix = format!("run `jaco why {}` to see what it is waiting for", from.replica);
                chain.add("answer", "state", Err(Broken::new("no_address", detail, fix)));
            }
            _ => {}
        }
    }
    chain.end(said.unwrap_or_else(|| format!("{name} resolves as expected")))
}

fn known_networks(view: View<'_>, seat: &Seat<'_>) -> Link {
    let replica = &seat.instance.id.replica;
    let why = match seat.mode {
        NetworkMode::Host => "uses the host's network and name servers",
        NetworkMode::None => "has no network and cannot resolve names",
        _ if seat.networks.is_empty() => "belongs to a revision that is no longer stored",
        _ => {
            let detail = format!("resolves names in {}", networks(seat.networks.keys()));
            let gateways: Vec<String> = seat
                .networks
                .keys()
                .filter_map(|scope| Some(view.block(scope, seat.node())?.gateway().to_string()))
                .collect();
            return Ok(match gateways.is_empty() {
                true => detail,
                false => format!("{detail}; queries {}", list(gateways)),
            });
        }
    };
    let fix = "give the service networks instead of network_mode";
    Err(Broken::new("no_network", format!("{replica} {why}"), fix))
}

fn what(name: &str, seat: &Seat<'_>, means: &Meaning<'_>) -> Link {
    let own = &seat.instance.deployment;
    match means {
        Meaning::Service(Named { spec, service, by }) => {
            let whose = match spec.name == *own {
                true => format!("the service {} of {}", service.name, spec.name),
                false => {
                    format!("the service {} of another deployment, {}", service.name, spec.name)
                }
            };
            Ok(match by {
                By::Name => whose,
                By::Alias => format!("an alias of {whose}"),
                By::Tasks => format!("all running replicas of {whose}"),
                By::Port => format!("a named port of {whose}"),
            })
        }
        Meaning::Replica(replica) => {
            Ok(format!("the replica {} of {}/{}", replica.id, replica.deployment, replica.service))
        }
        Meaning::Reverse => Ok("a reverse lookup".to_owned()),
        Meaning::Outside => Ok("an external name, forwarded to the upstream resolvers".to_owned()),
        Meaning::Unknown { near, elsewhere } => {
            let mut detail = format!("nothing named {name} is visible to {own}");
            let fix = match near {
                Some(near) => format!("did you mean {near}?"),
                None => format!("`jaco get deployment {own}` lists the services"),
            };
            if !elsewhere.is_empty() {
                let others = list(elsewhere);
                detail = format!("{detail}; it exists in {others}, but no network is shared");
            }
            Err(Broken::new("unknown_name", detail, fix))
        }
    }
}

/// Checks that the client is in one of the networks in which the name resolves.
fn shares(
    view: View<'_>,
    seat: &Seat<'_>,
    named: &Named<'_>,
    holds_in: &[Scope],
    all: &[Scope],
) -> Link {
    let (service, owner) = (&named.service.name, &named.spec.name);
    let shared: Vec<&Scope> = holds_in.iter().filter(|s| seat.networks.contains_key(*s)).collect();
    if !shared.is_empty() {
        return Ok(format!("both are in {}", networks(shared)));
    }
    let there = match all {
        [] => format!("{service} has no networks"),
        _ if named.by == By::Alias => format!("the alias is defined in {}", networks(holds_in)),
        _ => format!("{service} is in {}", networks(all)),
    };
    let detail =
        format!("no network in common: {there}, the client in {}", networks(seat.networks.keys()));
    let here = (&seat.instance.deployment, &seat.instance.service);
    let fix = view.wall_fix(&here, &(owner, service), all);
    Err(Broken::new("cross_scope", detail, fix))
}

fn replica_shares(view: View<'_>, seat: &Seat<'_>, replica: &Replica) -> Link {
    let shown = shown_instance(view.state, replica);
    let Some(other) = shown.map(|instance| Seat::of(view.state, instance)) else {
        return Ok("it has no container yet".to_owned());
    };
    let shared: Vec<&Scope> = seat.shared(&other).collect();
    if !shared.is_empty() {
        return Ok(format!("both are in {}", networks(shared)));
    }
    let (there, here) = (networks(other.networks.keys()), networks(seat.networks.keys()));
    let detail = format!("no network in common: {} is in {there}, the client in {here}", replica.id);
    let here = (&seat.instance.deployment, &seat.instance.service);
    let there = (&replica.deployment, &replica.service);
    let fix = view.wall_fix(&here, &there, other.networks.keys());
    Err(Broken::new("cross_scope", detail, fix))
}

/// Lists the replicas of a service and checks that the name resolves to at least one.
fn replicas(view: View<'_>, seat: &Seat<'_>, named: &Named<'_>) -> Link {
    let key = (named.spec.name.clone(), named.service.name.clone());
    let mut slots: Vec<&Replica> = view.state.replicas_of(&key).map(AsRef::as_ref).collect();
    slots.sort_by(|a, b| a.slot.cmp(&b.slot));
    let mut listed = Vec::new();
    let (mut good, mut first_bad) = (0_usize, None);
    for slot in &slots {
        let shown = shown_instance(view.state, slot).map(AsRef::as_ref);
        let serves = shown.is_some_and(|one| serves(view, seat, one, named.by == By::Tasks));
        good += usize::from(serves);
        if !serves && first_bad.is_none() {
            first_bad = Some((*slot, shown));
        }
        listed.push(told_of(view, seat, slot, shown));
    }
    let more = listed.len().saturating_sub(REPLICAS_TOLD);
    listed.truncate(REPLICAS_TOLD);
    let more = if more > 0 { format!(", and {more} more") } else { String::new() };
    let listed = format!("{}{more}", listed.join(", "));
    let word = if named.by == By::Tasks { "running" } else { "ready" };
    if good > 0 {
        return Ok(format!("{good} of {} {word}: {listed}", slots.len()));
    }
    let Some((slot, shown)) = first_bad else {
        let fix = format!("`jaco scale {}/{}=1`", named.spec.name, named.service.name);
        let detail = format!("{} has no replicas", named.service.name);
        return Err(Broken::new("no_replica", detail, fix));
    };
    let detail = format!("none of {} is {word}: {listed}", slots.len());
    Err(because(view, detail, slot, shown))
}

/// Returns true if the DNS answer should include this instance.
fn serves(view: View<'_>, seat: &Seat<'_>, instance: &Instance, any_running: bool) -> bool {
    let state = instance.status.state;
    let is_good = if any_running { state.has_process() } else { state.is_ready() };
    is_good && !is_dead(view, seat, instance)
}

/// Returns true if the client's node considers the node of `instance` to be down.
fn is_dead(view: View<'_>, seat: &Seat<'_>, instance: &Instance) -> bool {
    let node = &instance.node;
    let is_lost = view.state.nodes.get(node).is_none_or(|node| is_down(node));
    *node != *seat.node() && (is_lost || view.doubts(view.facts(seat.node()), node))
}

fn told_of(view: View<'_>, seat: &Seat<'_>, slot: &Replica, shown: Option<&Instance>) -> String {
    let Some(instance) = shown else {
        let why = slot.waiting.as_ref().map(|fault| format!(": {}", fault.code));
        return format!("{} is not scheduled{}", slot.id, why.unwrap_or_default());
    };
    let (host, status) = (view.host(&instance.node), &instance.status);
    if is_dead(view, seat, instance) {
        return format!("{} was on {host}, which appears to be down", slot.id);
    }
    let why = status.fault.as_ref().map(|fault| format!(" ({})", fault.code));
    format!("{} {} on {host}{}", slot.id, status.state.as_str(), why.unwrap_or_default())
}

/// Explains why a replica is missing from the DNS answer.
fn because(view: View<'_>, detail: String, slot: &Replica, shown: Option<&Instance>) -> Broken {
    let look = format!("run `jaco why {}` for details", slot.id);
    let node = shown.map(|instance| &instance.node);
    let lost = node.filter(|node| {
        view.state.nodes.get(*node).is_none_or(|node| is_down(node))
            || view.known.suspects.contains(*node)
    });
    if let Some(node) = lost {
        let host = hostname(view.state, node);
        return Broken::new(
            "node_down",
            detail,
            format!("bring {host} back; run `jaco why {host}` for details"),
        );
    }
    let fault = shown.and_then(|instance| instance.status.fault.as_ref()).or(slot.waiting.as_ref());
    match fault {
        Some(fault) => Broken::of(fault, detail, look),
        None => {
            let state = shown.map_or("pending", |instance| instance.status.state.as_str());
            Broken::new(state, detail, look)
        }
    }
}

fn one_replica(view: View<'_>, seat: &Seat<'_>, replica: &Replica) -> Link {
    let shown = shown_instance(view.state, replica).map(AsRef::as_ref);
    let detail = told_of(view, seat, replica, shown);
    match shown {
        Some(instance) if serves(view, seat, instance, true) => Ok(detail),
        _ => {
            let mut broken = because(view, detail, replica, shown);
            if let Some(fault) = shown.and_then(|instance| instance.status.fault.as_ref()) {
                broken.fix = fix_of(fault.code, &replica.id);
            }
            Err(broken)
        }
    }
}

/// Checks that the responder listens on the gateways of all the client's networks.
fn listening(view: View<'_>, seat: &Seat<'_>, facts: &Facts) -> Link {
    let blocks = seat.networks.keys().filter_map(|scope| view.block(scope, seat.node()));
    let gateways: Vec<_> = blocks.map(jaco_model::entity::Block::gateway).collect();
    check_responder(&view.host(seat.node()), facts, &gateways)?;
    Ok(format!("listening on {}", list(gateways)))
}

/// Checks the responder's answer against the expected target of the name.
fn answer(
    view: View<'_>,
    seat: &Seat<'_>,
    means: &Meaning<'_>,
    facts: &Facts,
    told: &Told,
) -> Link {
    let host = view.host(seat.node());
    let behind = facts.index.saturating_add(1) < view.state.applied_index;
    let late = || {
        let (its, ours) = (facts.index, view.state.applied_index);
        match behind {
            true => format!("{host} is lagging: it is at log index {its}, this node at {ours}"),
            false => format!("try again in a second, then {}", daemon_log_fix(&host)),
        }
    };
    let is_outside = matches!(means, Meaning::Outside | Meaning::Reverse);
    match told {
        Told::Addresses(addresses) => Ok(list(addresses)),
        Told::Services(targets) => {
            let texts = targets.iter().map(|(port, target)| format!("{target}:{port}"));
            Ok(list(texts.collect::<BTreeSet<String>>()))
        }
        Told::Pointer(name) => Ok(name.clone()),
        Told::Forward(upstreams) if is_outside => forwarded(&host, upstreams),
        Told::Forward(_) => {
            let detail = "forwarded upstream, because its last label is a top-level domain";
            let fix = "add .jaco.internal to the name";
            Err(Broken::new("dns_forwarded", detail, fix))
        }
        Told::Stranger => {
            let detail = format!("no answer: {host} does not recognise the client's address");
            Err(Broken::new("dns_stranger", detail, late()))
        }
        Told::Empty => {
            let detail = "no address (NOERROR without an answer)";
            Err(Broken::new("dns_no_data", detail, late()))
        }
        Told::Missing => {
            Err(Broken::new("dns_no_name", "there is no such name (NXDOMAIN)", late()))
        }
        Told::NoName | Told::Refused => {
            let detail = "refused: not a valid DNS name";
            Err(Broken::new("unknown_name", detail, "use a name of dot-separated labels"))
        }
    }
}

fn forwarded(host: &str, upstreams: &[Upstream]) -> Link {
    let asked = upstreams.iter().map(|one| match one.is_failing {
        true => format!("{} (failing)", one.address),
        false => one.address.to_string(),
    });
    let asked = list(asked);
    if upstreams.is_empty() {
        let detail = format!("{host} has no upstream resolver for external names");
        let fix = "set `dns.forwarders` of the node, or a usable name server in its resolv.conf";
        return Err(Broken::new("dns_no_upstream", detail, fix));
    }
    if upstreams.iter().all(|one| one.is_failing) {
        let detail = format!("{host} forwards to {asked}, but gets no answer");
        let fix = format!("check from {host} that they answer on port 53, or set `dns.forwarders`");
        return Err(Broken::new("dns_upstream_down", detail, fix));
    }
    Ok(format!("{host} forwards to {asked}"))
}
