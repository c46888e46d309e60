//! Test policies: a fixed example and random ones.

use jaco_firewall_core::{Bridge, Policy, Prefix, ScopeBlocks};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

pub(crate) fn net(text: &str) -> Prefix {
    let (base, len) = text.split_once('/').unwrap();
    Prefix::new(base.parse().unwrap(), len.parse().unwrap())
}

pub(crate) fn ip(text: &str) -> Ipv4Addr {
    text.parse().unwrap()
}

/// Returns block `number` of prefix length `len`. Blocks of different lengths do not overlap.
pub(crate) fn block(number: u32, len: u8) -> Prefix {
    let region = match len {
        26 => 0x0a51_0000_u32,
        24 => 0x0a52_0000,
        _ => 0x0a53_0000,
    };
    Prefix::new(Ipv4Addr::from_bits(region + (number << (32 - u32::from(len)))), len)
}

/// Returns address `number` of a block; 1 is the gateway.
pub(crate) fn host(block: Prefix, number: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(block.base().to_bits() + number)
}

/// A policy of two scopes on this node.
pub(crate) fn example() -> Policy {
    let mut policy = Policy::closed(net("10.80.0.0/12"), net("10.80.0.0/19"));
    policy.block_lengths = [26].into();
    add_scope(&mut policy, "jaco-aaaaaaaaaa", block(0, 26), &[block(1, 26), block(2, 26)], false);
    add_scope(&mut policy, "jaco-bbbbbbbbbb", block(3, 26), &[], true);
    attach_to_second_network(&mut policy, 1, 0, 7);
    let slot = ip("10.95.255.255");
    let container = host(block(1, 26), 2);
    policy.slot_targets = [(slot, container)].into();
    policy.slot_sources = [(("jaco-aaaaaaaaaa".to_owned(), container), slot)].into();
    policy.node_addresses = [ip("192.168.7.1"), ip("192.168.7.2")].into();
    policy.published_tcp = [80, 443].into();
    policy.host_ports = [9100].into();
    policy.control_ports = [7000, 7001, 51820, 2375, 2376, 2377].into();
    policy
}

/// Adds a scope that has a block on this node.
pub(crate) fn add_scope(
    policy: &mut Policy,
    bridge: &str,
    local: Prefix,
    remote: &[Prefix],
    internal: bool,
) {
    let gateway = host(local, 1);
    policy.bridges.insert(bridge.to_owned(), Bridge { block: local, gateway, internal });
    let remote = remote.iter().copied().collect();
    policy.scopes.insert(ScopeBlocks { local, remote });
}

/// Random policies of up to five scopes with blocks of up to three lengths.
pub(crate) fn policies() -> impl Strategy<Value = Policy> {
    let scope = (0..3_usize, 0..3_u32, any::<bool>());
    let ports = || prop::collection::btree_set(prop::sample::select(vec![53_u16, 80, 9100]), 0..3);
    let scopes = prop::collection::vec(scope, 0..6);
    let multi_network_rules = prop::collection::vec((0..6_usize, 0..6_usize, 2..4_u32), 0..4);
    (scopes, multi_network_rules, ports(), ports(), ports(), any::<[bool; 2]>()).prop_map(
        |(
            scopes,
            multi_network_rules,
            published_tcp,
            published_udp,
            host_ports,
            [block_metadata, may_write_headers],
        )| {
            let mut policy = Policy::closed(net("10.80.0.0/12"), net("10.80.0.0/19"));
            policy.block_lengths = [26].into();
            policy.control_ports = [7000, 2375].into();
            policy.node_addresses = [ip("192.168.7.1"), ip("192.168.7.2")].into();
            policy.published_tcp = published_tcp;
            policy.published_udp = published_udp;
            policy.host_ports = host_ports;
            policy.block_metadata = block_metadata;
            policy.may_write_headers = may_write_headers;
            for (number, (length, remotes, internal)) in (0_u32..).zip(scopes) {
                let len = [26, 24, 25][length];
                let remote: Vec<Prefix> =
                    (1..=remotes).map(|i| block(number * 4 + i, len)).collect();
                let bridge = format!("jaco-{number:010}");
                add_scope(&mut policy, &bridge, block(number * 4, len), &remote, internal);
            }
            for (from, to, number) in multi_network_rules {
                attach_to_second_network(&mut policy, from, to, number);
            }
            policy
        },
    )
}

/// Attaches container `number` of the network with index `from` to the network with index `to`.
fn attach_to_second_network(policy: &mut Policy, from: usize, to: usize, number: u32) {
    let bridges = policy.bridges.clone();
    let (Some((_, own)), Some((name, other))) = (bridges.iter().nth(from), bridges.iter().nth(to))
    else {
        return;
    };
    let address = host(own.block, number);
    policy.cross_bridge.insert((name.clone(), address));
    let scope = policy.scopes.iter().find(|scope| scope.local == other.block);
    let remote = scope.map(|scope| scope.remote.clone()).unwrap_or_default();
    policy.cross_network.extend(remote.into_iter().map(|block| (address, block)));
    if own.internal && !other.internal {
        policy.egress_exceptions.insert(address);
    }
}

/// Returns the example policy with `count` scopes of four blocks each.
pub(crate) fn many_scopes(count: u32) -> Policy {
    let mut policy = example();
    policy.bridges = BTreeMap::new();
    policy.scopes = BTreeSet::new();
    for number in 0..count {
        let local = block(number * 4, 26);
        let remote: Vec<Prefix> = (1..4).map(|i| block(number * 4 + i, 26)).collect();
        add_scope(&mut policy, &format!("jaco-{number:010}"), local, &remote, false);
    }
    policy
}
