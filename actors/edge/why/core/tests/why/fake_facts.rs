//! Fake node facts: healthy unless a test overrides them. DNS answers come from the real DNS core.

use crate::world::World;
use jaco_dns_core::{DnsCore, Effect, Explanation as CoreAnswer, Input, Settings, Zones, explain};
use jaco_kit_core::{Core, Now};
use jaco_model::NodeId;
use jaco_model::entity::Scope;
use jaco_why::{
    BridgeFacts, ContainerStatus, DnsAnswer, DnsFacts, Facts, FactsRequest, FirewallFacts, Flow,
    IngressFacts, ListenerAnswers, MeshStatus, Observations, PeerFacts, TableFacts,
    UpstreamResolver,
};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Collects the facts of all queried nodes.
pub(crate) fn observations(
    world: &World,
    requests: &BTreeMap<NodeId, FactsRequest>,
) -> Observations {
    let answer = |(node, request): (&NodeId, &FactsRequest)| {
        let seen = match world.silent.get(node) {
            Some(why) => Err(why.clone()),
            None => Ok(facts(world, node, request)),
        };
        (node.clone(), seen)
    };
    Observations {
        facts: requests.iter().map(answer).collect(),
        listeners: ListenerAnswers::new(),
        suspects: world.suspects.iter().cloned().collect(),
        resolved: Some(world.ingress.resolved.clone()),
        own_certificate: world.ingress.own_certificate.clone(),
        now: world.ingress.now,
    }
}

fn facts(world: &World, node: &NodeId, request: &FactsRequest) -> Facts {
    let state = &world.state;
    let others = state.nodes.keys().filter(|other| *other != node);
    let mut facts = Facts {
        index: state.applied_index,
        filter: FirewallFacts {
            table: Some(TableFacts {
                rules: 61,
                host_ports: [9100].into(),
                published_tcp: [443].into(),
                allowed: request.flows.iter().map(|flow| allows(world, *flow)).collect(),
                ..TableFacts::default()
            }),
            ..FirewallFacts::default()
        },
        mesh: MeshStatus {
            kind: "kernel".to_owned(),
            is_up: true,
            mtu: 1420,
            has_route: true,
            paths: others.map(|other| (other.clone(), "ok".to_owned())).collect(),
            peer: request.peer.as_ref().map(|peer| PeerFacts {
                endpoint: format!("192.0.2.{}:51820", &peer.as_str()[1..]).parse().ok(),
                handshake_seconds: Some(12),
                carries: request.flows.iter().map(|_| true).collect(),
            }),
            ..MeshStatus::default()
        },
        bridges: request
            .bridges
            .iter()
            .map(|name| (name.clone(), BridgeFacts { is_up: true, mtu: 1420 }))
            .collect(),
        names: DnsFacts {
            is_there: true,
            listening: state.blocks_on(node).map(|(_, block)| block.gateway()).collect(),
            told: None,
        },
        container: request.container.as_ref().map(|_| ContainerStatus {
            state: Some("running".to_owned()),
            ..ContainerStatus::default()
        }),
        door: request.host.as_ref().map(|host| crate::ingress::ingress(state, host)),
        ..Facts::default()
    };
    for (_, words) in world.overrides.iter().filter(|(owner, _)| owner == node) {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        apply_override(&mut facts, &words);
    }
    if let Some(ask) = &request.ask {
        let upstreams = upstreams(world, node);
        let zones = zones(world, node, &facts);
        facts.names.told = Some(dns_answer(explain(&zones, ask.source, &ask.name), upstreams));
    }
    facts
}

/// Returns true if both addresses are in blocks of one network.
fn allows(world: &World, flow: Flow) -> bool {
    let scope = |address: Ipv4Addr| -> Option<Scope> {
        let found = world.state.blocks.values().find(|block| block.net.contains(&address));
        found.map(|block| block.scope.clone())
    };
    scope(flow.from).is_some() && scope(flow.from) == scope(flow.to)
}

/// Applies the override of a `sees` command.
fn apply_override(facts: &mut Facts, words: &[&str]) {
    match words {
        ["failing", child] => _ = facts.failing.insert(child.to_string(), "a panic".to_owned()),
        ["proxy", version] => facts.proxy = Some(format!("proxy {version}")),
        ["no", "table"] => facts.filter.table = None,
        ["empty", "table"] => {
            if let Some(table) = &mut facts.filter.table {
                table.allowed.iter_mut().for_each(|allowed| *allowed = false);
            }
        }
        ["open", "table"] => {
            if let Some(table) = &mut facts.filter.table {
                table.allowed.iter_mut().for_each(|allowed| *allowed = true);
            }
        }
        ["metadata", "blocked"] => facts.filter.table.as_mut().unwrap().blocks_metadata = true,
        ["fault", why @ ..] => facts.filter.fault = Some(why.join(" ")),
        ["mesh", "down"] => facts.mesh.is_up = false,
        ["mesh", "unrouted"] => facts.mesh.has_route = false,
        ["mesh", "stranger"] => facts.mesh.peer = None,
        ["mesh", node, condition] => {
            facts.mesh.paths.insert(NodeId::from(*node), (*condition).to_owned());
        }
        ["http", "taken"] => {
            let ingress = facts.door.as_mut().unwrap();
            ingress.http.clear();
            let why = "Address already in use (os error 98)".to_owned();
            ingress.closed.insert("http 0.0.0.0:80".to_owned(), why);
        }
        ["no", "door"] => facts.door = Some(IngressFacts::default()),
        ["no", "upstreams"] => facts.door.as_mut().unwrap().upstreams.clear(),
        ["no", "certificate"] => facts.door.as_mut().unwrap().has_certificate = false,
        ["no", "orders"] => facts.door.as_mut().unwrap().orders = Some(false),
        ["old", "door"] => facts.door.as_mut().unwrap().orders = None,
        ["no", "bridges"] => facts.bridges.clear(),
        ["container", "gone"] => facts.container = Some(ContainerStatus::default()),
        ["container", state] => {
            facts.container = Some(ContainerStatus {
                state: Some((*state).to_owned()),
                ..ContainerStatus::default()
            });
        }
        ["pull", far] => {
            facts.container = Some(ContainerStatus {
                pull: Some((*far).to_owned()),
                ..ContainerStatus::default()
            });
        }
        ["full", path] => facts.container.as_mut().unwrap().full_mounts.push((*path).to_owned()),
        ["room", megabytes] => {
            facts.content_room = Some(megabytes.parse::<u64>().unwrap() * 1_000_000)
        }
        ["memory", mib] => facts.scarce_memory = Some(mib.parse::<u64>().unwrap() << 20),
        ["no", "responder"] => facts.names.is_there = false,
        ["deaf"] => facts.names.listening.clear(),
        ["suspects", node] => drop(facts.suspects.insert(NodeId::from(*node))),
        ["upstreams" | "port", ..] => {}
        _ => panic!("unknown override: {words:?}"),
    }
}

/// Parses `sees n1 upstreams ADDRESS[!] …`. A `!` marks a failing resolver.
fn upstreams(world: &World, node: &NodeId) -> Vec<UpstreamResolver> {
    let overrides = world.overrides.iter().filter(|(owner, _)| owner == node);
    let mut lists = overrides.filter(|(_, words)| words[0] == "upstreams");
    let list = lists.next_back().map(|(_, words)| words[1..].to_vec());
    let list = list.unwrap_or_else(|| vec!["198.51.100.53:53".to_owned()]);
    let read = |text: &String| UpstreamResolver {
        address: text.trim_end_matches('!').parse().unwrap(),
        is_failing: text.ends_with('!'),
    };
    list.iter().map(read).collect()
}

fn zones(world: &World, node: &NodeId, facts: &Facts) -> Arc<Zones> {
    let mut core = DnsCore::new(node.clone(), Settings::default());
    let mut effects = core.step(Now::default(), Input::Suspects(facts.suspects.clone()));
    let state = Arc::new(world.state.clone());
    effects.extend(core.step(Now::default(), Input::StateChanged(state)));
    let mut served = effects.into_iter().filter_map(|effect| match effect {
        Effect::Serve(zones) => Some(zones),
        _ => None,
    });
    served.next_back().unwrap_or_default()
}

fn dns_answer(answer: CoreAnswer, upstreams: Vec<UpstreamResolver>) -> DnsAnswer {
    match answer {
        CoreAnswer::InvalidName => DnsAnswer::NoName,
        CoreAnswer::UnknownClient => DnsAnswer::Stranger,
        CoreAnswer::Addresses(addresses) => DnsAnswer::Addresses(addresses),
        CoreAnswer::Services(targets) => DnsAnswer::Services(targets),
        CoreAnswer::Pointer(name) => DnsAnswer::Pointer(name),
        CoreAnswer::NoData => DnsAnswer::Empty,
        CoreAnswer::NxDomain => DnsAnswer::Missing,
        CoreAnswer::Refused => DnsAnswer::Refused,
        CoreAnswer::Forward(_) => DnsAnswer::Forward(upstreams),
    }
}
