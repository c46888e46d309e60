//! Tests of the MTU on paths that drop large packets and send no ICMP error.

use crate::fixture::{mesh, peer};
use crate::paths::Net;
use jaco_netmesh_core::{Input, PathCondition};

/// Returns the MTU of a node's interface, which must be the one that the node shows.
fn mtu(net: &mut Net, node: u8) -> u32 {
    let installed = net.kernel(node).installed.device.unwrap().mtu;
    assert_eq!(net.view(node).mtu.map(u32::from), Some(installed));
    installed
}

#[test]
fn the_interface_of_a_vpn_sets_the_mtu_at_once() {
    let mut net = Net::new(2);
    net.kernel(1).installed.underlay_mtu = Some(1280);
    net.deliver(1, Input::KernelChanged);
    assert_eq!(mtu(&mut net, 1), 1200);
    assert_eq!(net.view(1).path_mtu, Some(1200));
}

#[test]
fn a_limit_that_no_interface_shows_is_found_and_kept() {
    for (largest, expected) in [(1492, 1408), (1280, 1200), (1232, 1152), (1080, 1000)] {
        let mut net = Net::new(2);
        net.set_largest(largest);
        net.run(25_000);
        for _ in 0..800 {
            assert_eq!([mtu(&mut net, 1), mtu(&mut net, 2)], [expected; 2]);
            assert_eq!(net.condition(1, 2), PathCondition::Ok);
            net.run(500);
        }
    }
}

#[test]
fn the_limit_of_a_path_leaves_with_its_peer() {
    let mut net = Net::new(3);
    net.set_largest_of(3, 1280);
    net.run(20_000);
    assert_eq!([1, 2, 3].map(|node| mtu(&mut net, node)), [1200; 3]);
    net.set_desired(1, mesh([peer(2, &[])]));
    assert_eq!(mtu(&mut net, 1), 1420);
}

#[test]
fn the_mtu_rises_when_larger_packets_pass_again() {
    let mut net = Net::new(2);
    for (largest, expected) in [(1280, 1200), (1312, 1232), (1500, 1420)] {
        net.set_largest(largest);
        net.run(400_000);
        assert_eq!(mtu(&mut net, 1), expected);
    }
}

#[test]
fn three_lost_probes_lower_the_mtu_only_briefly() {
    let mut net = Net::new(2);
    net.set_largest(500);
    net.run(6_000);
    net.set_largest(1500);
    net.run(4_000);
    assert_eq!(mtu(&mut net, 1), 1408);
    net.run(35_000);
    assert_eq!(mtu(&mut net, 1), 1420);
}

#[test]
fn a_path_that_carries_only_small_packets_is_not_ok() {
    let mut net = Net::new(3);
    net.log(1);
    net.set_largest_of(3, 900);
    for _ in 0..4 {
        net.run(30_000);
        assert_eq!(net.condition(1, 3), PathCondition::SmallOnly);
        assert_eq!(net.condition(1, 2), PathCondition::Ok);
    }
    assert_eq!(net.log(1), Vec::<String>::new(), "neither a repair nor a lower MTU would help");
    net.set_largest(1500);
    net.run(5_000);
    assert_eq!(net.condition(1, 3), PathCondition::Ok);
    net.run(35_000);
    assert_eq!(mtu(&mut net, 1), 1420);
}
