//! Builds the chains and rules of the nftables table from a [`Policy`].
//!
//! An accept verdict ends only our own chain, so it never overrides a drop in another table. The
//! rules depend only on the pool, the mesh range, the block lengths and the two switches of the policy.
//! Everything that changes at run time is stored in sets.

use crate::expr::AddressField;
use crate::policy::Policy;
use crate::rule_builder::{KeyPart, RuleBuilder, Side, TCP, UDP, counter};
use crate::types::{Chain, ChainKind, Hook, Rule, Ruleset};
use crate::{Prefix, sets};
use AddressField::{Destination, Source};
use Side::{In, Out};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// Priorities of linux/netfilter_ipv4.h: raw, mangle, destination NAT, filter, source NAT.
const RAW: i32 = -300;
const MANGLE: i32 = -150;
const DESTINATION_NAT: i32 = -100;
const FILTER: i32 = 0;
const SOURCE_NAT: i32 = 100;

/// UDP port of the mesh probes.
const PROBE_PORT: u16 = 7001;

/// Address of the instance metadata service of cloud providers.
pub(crate) const METADATA: Ipv4Addr = Ipv4Addr::new(169, 254, 169, 254);

/// Drop reasons. Each has a named counter.
pub(crate) const REASONS: [&str; 12] = [
    "control",
    "cross_scope",
    "foreign_in",
    "host",
    "internal",
    "invalid",
    "leak",
    "metadata",
    "planned_stop",
    "public",
    "spoof",
    "v6",
];

/// Builds the table that enforces `policy`. The number of rules is independent of the number of
/// scopes.
pub fn ruleset(policy: &Policy) -> Ruleset {
    let lengths = policy.lengths();
    let chain = |kind, hook, priority, rules| Chain { kind, hook, priority, rules };
    let filter = ChainKind::Filter;
    // Lower priorities run first: the offsets put our chains before those of iptables.
    let chains = [
        ("pre", chain(filter, Hook::Prerouting, RAW - 10, pre(policy, &lengths))),
        ("nat_pre", chain(ChainKind::Nat, Hook::Prerouting, DESTINATION_NAT - 1, nat_pre(policy))),
        ("forward", chain(filter, Hook::Forward, FILTER - 5, forward(policy, &lengths))),
        ("input", chain(filter, Hook::Input, FILTER - 5, input(policy, &lengths))),
        ("output", chain(filter, Hook::Output, FILTER - 5, output(policy))),
        ("nat_post", chain(ChainKind::Nat, Hook::Postrouting, SOURCE_NAT - 1, nat_post(policy))),
        ("clamp", chain(filter, Hook::Forward, MANGLE, clamp())),
    ];
    Ruleset {
        chains: chains.map(|(name, chain)| (name.to_owned(), chain)).into(),
        counters: REASONS.iter().map(|reason| counter(reason)).collect(),
        sets: sets::build(policy, &lengths),
        foreign: BTreeSet::new(),
    }
}

/// Anti-spoofing: drops packets whose addresses cannot occur on their input interface.
fn pre(policy: &Policy, lengths: &[u8]) -> Vec<Rule> {
    let mut rules = Vec::new();
    // One set per prefix length, because a shorter mask would also match the adjacent block.
    for &len in lengths {
        let parts = [KeyPart::InName, KeyPart::Block(Source, len)];
        rules.push(RuleBuilder::ipv4().bridge(In).in_set(&parts, &sets::bridge_src(len)).accept());
    }
    let source_key = [KeyPart::InName, KeyPart::Address(Source)];
    rules.push(RuleBuilder::ipv4().bridge(In).in_set(&source_key, sets::CROSS_BRIDGE).accept());
    let pool = policy.pool;
    let mesh = policy.mesh;
    let other = || RuleBuilder::ipv4().not_ours(In).not_loopback(In);
    rules.extend([
        RuleBuilder::ipv4().bridge(In).drop("spoof"),
        RuleBuilder::ipv4().mesh(In).outside(Source, pool).drop("spoof"),
        RuleBuilder::ipv4().mesh(In).outside(Destination, pool).drop("spoof"),
        other().within(Source, pool).drop("spoof"),
        other().within(Destination, mesh).drop("foreign_in"),
    ]);
    rules
}

/// Filters traffic between containers, and between containers and the outside.
fn forward(policy: &Policy, lengths: &[u8]) -> Vec<Rule> {
    let pool = policy.pool;
    let mesh = policy.mesh;
    let inside = || RuleBuilder::ipv4().within(Source, pool).within(Destination, pool);
    let egress = || RuleBuilder::ipv4().bridge(In).not_ours(Out);
    let mut rules = vec![
        RuleBuilder::new().not_ours(In).not_ours(Out).accept(),
        RuleBuilder::ipv6().drop("v6"),
        RuleBuilder::new().established().accept(),
        RuleBuilder::new().invalid().drop("invalid"),
        inside().not_ours(Out).drop("leak"),
    ];
    for &len in lengths {
        let parts = [KeyPart::Block(Source, len), KeyPart::Block(Destination, len)];
        rules.push(RuleBuilder::ipv4().in_set(&parts, &sets::allow(len)).accept());
    }
    for &len in lengths {
        let parts = [KeyPart::Address(Source), KeyPart::Block(Destination, len)];
        rules.push(RuleBuilder::ipv4().in_set(&parts, &sets::cross_network(len)).accept());
    }
    // Nodes may reach every container, because the ingress connects from a mesh address.
    rules.push(RuleBuilder::ipv4().mesh(In).bridge(Out).within(Source, mesh).accept());
    // A slot address must not grant access that the target's own address does not grant.
    rules.push(inside().tagged().drop("cross_scope"));
    if !policy.may_write_headers {
        // Without a tag, each translation of a local container's packet may be that of a slot address.
        rules.push(inside().bridge(In).redirected().drop("cross_scope"));
    }
    // The engine has already replaced the published port by that of the container.
    let published = RuleBuilder::ipv4().bridge(Out).redirected();
    rules.push(to_private_port(published, KeyPart::OriginalPort).public_ipv4().drop("public"));
    // Any other DNAT belongs to a port that the engine has published.
    rules.push(RuleBuilder::ipv4().bridge(Out).redirected().accept());
    rules.push(inside().drop("cross_scope"));
    for &len in lengths {
        let parts = [KeyPart::Block(Source, len)];
        let closed = egress().in_set(&parts, &sets::no_egress(len));
        rules.push(
            closed
                .not_in_set(&[KeyPart::Address(Source)], sets::EGRESS_EXCEPTIONS)
                .drop("internal"),
        );
    }
    for protocol in [TCP, UDP] {
        let node = egress().in_set(&[KeyPart::Address(Destination)], sets::NODE_ADDR);
        let port = node.protocol(protocol).in_set(&[KeyPart::Port], sets::CONTROL_PORTS);
        rules.push(port.drop("control"));
    }
    if policy.block_metadata {
        rules.push(egress().within(Destination, Prefix::host(METADATA)).drop("metadata"));
    }
    rules.extend([
        egress().accept(),
        RuleBuilder::new().bridge(Out).drop("foreign_in"),
        RuleBuilder::new().mesh(Out).drop("foreign_in"),
    ]);
    rules
}

/// Matches a packet from outside to one of [`Policy::private_tcp`].
fn to_private_port(rule: RuleBuilder, port: KeyPart) -> RuleBuilder {
    rule.not_ours(In).not_loopback(In).protocol(TCP).in_set(&[port], sets::PRIVATE_TCP)
}

/// Filters traffic to this host from containers and from the mesh, and to its private ports.
fn input(policy: &Policy, lengths: &[u8]) -> Vec<Rule> {
    let bridge = || RuleBuilder::ipv4().bridge(In);
    let own = [KeyPart::InName, KeyPart::Address(Destination)];
    let gateway = || bridge().in_set(&own, sets::BRIDGE_GW);
    let node = || RuleBuilder::ipv4().mesh(In).within(Source, policy.mesh);
    let port = |rule: RuleBuilder, protocol, set: &str| {
        rule.protocol(protocol).in_set(&[KeyPart::Port], set).accept()
    };
    let mut rules = vec![
        bridge().established().accept(),
        gateway().protocol(UDP).port(53).accept(),
        gateway().protocol(TCP).port(53).accept(),
        gateway().echo_request().accept(),
        port(bridge(), TCP, sets::HOST_PORTS),
        port(bridge(), UDP, sets::HOST_PORTS),
    ];
    // A published port would let a container leave its internal network.
    for &len in lengths {
        let closed = bridge().in_set(&[KeyPart::Block(Source, len)], &sets::no_egress(len));
        rules.push(
            closed.not_in_set(&[KeyPart::Address(Source)], sets::EGRESS_EXCEPTIONS).drop("host"),
        );
    }
    rules.extend([
        port(bridge(), TCP, sets::PUBLISHED_TCP),
        port(bridge(), UDP, sets::PUBLISHED_UDP),
        RuleBuilder::new().bridge(In).drop("host"),
        RuleBuilder::ipv4().mesh(In).established().accept(),
        node().protocol(UDP).port(PROBE_PORT).accept(),
        node().echo_request().accept(),
        port(node(), TCP, sets::PUBLISHED_TCP),
        port(node(), UDP, sets::PUBLISHED_UDP),
        RuleBuilder::new().mesh(In).drop("host"),
        RuleBuilder::ipv4()
            .not_ours(In)
            .not_loopback(In)
            .within(Destination, policy.pool)
            .drop("foreign_in"),
        // These reach a container in the host's network, or Docker's proxy, which serves IPv6.
        to_private_port(RuleBuilder::ipv4(), KeyPart::Port).public_ipv4().drop("public"),
        to_private_port(RuleBuilder::ipv6(), KeyPart::Port).public_ipv6().drop("public"),
    ]);
    rules
}

/// Prevents packets for the pool from leaving this host unencrypted.
fn output(policy: &Policy) -> Vec<Rule> {
    let pool = RuleBuilder::ipv4().within(Destination, policy.pool);
    vec![pool.not_ours(Out).not_loopback(Out).drop("leak")]
}

/// DNAT from a slot address to the slot's container. It happens on the caller's node.
fn nat_pre(policy: &Policy) -> Vec<Rule> {
    let to_slot = RuleBuilder::ipv4()
        .bridge(In)
        .map_lookup(&[KeyPart::Address(Destination)], sets::SLOT_TARGETS);
    let to_slot = if policy.may_write_headers { to_slot.tag() } else { to_slot };
    // A NAT chain sees only the first packet of a connection. A missing target would not do: without
    // a tunnel the pool's route is unreachable, and the client would get an ICMP error.
    let delayed = RuleBuilder::ipv4()
        .bridge(In)
        .in_set(&[KeyPart::Address(Destination)], sets::DELAYED_SLOTS);
    vec![delayed.drop("planned_stop"), to_slot.translate(Destination)]
}

/// Source NAT. Traffic between the containers' own addresses keeps its source.
fn nat_post(policy: &Policy) -> Vec<Rule> {
    let pool = || RuleBuilder::ipv4().within(Source, policy.pool);
    let caller = [KeyPart::OutName, KeyPart::Address(Source)];
    let mut rules = vec![
        // The client option is trusted only from the port balancer of this or another node.
        RuleBuilder::ipv4().in_set(&caller, sets::BRIDGE_GW).restore_client_address(policy.pool),
        RuleBuilder::ipv4()
            .bridge(Out)
            .within(Source, policy.mesh)
            .restore_client_address(policy.pool),
        // The callee sees the address that the caller's name resolves to. That address is not on
        // any bridge, so replies are routed through this host even within one bridge.
        pool().tagged().map_lookup(&caller, sets::SLOT_SOURCES).translate(Source),
    ];
    if !policy.may_write_headers {
        rules.push(pool().redirected().map_lookup(&caller, sets::SLOT_SOURCES).translate(Source));
    }
    rules.extend([
        // The other node filters by the caller's own address.
        pool().mesh(Out).accept(),
        pool().redirected().masquerade(),
        pool().within(Destination, policy.pool).accept(),
        pool().not_ours(Out).masquerade(),
    ]);
    rules
}

/// TCP MSS clamping to the mesh MTU, for containers whose bridge was created with a larger MTU.
fn clamp() -> Vec<Rule> {
    vec![RuleBuilder::new().mesh(Out).syn().clamp(), RuleBuilder::new().mesh(In).syn().clamp()]
}
