//! Tests of a node whose host loses, regains and changes addresses, and of its peers.

use crate::golden::describe;
use crate::{at, record, view};
use jaco_kit_core::Core;
use jaco_membership_core::messages::MemberList;
use jaco_membership_core::{AddressCheck, Effect, Input, KeptAddress, MembershipCore};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

type Address = (&'static str, IpAddr);

const LAN: Address = ("eth0", IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)));
const LEASED: Address = ("eth0", IpAddr::V4(Ipv4Addr::new(10, 0, 0, 9)));
const LINK_LOCAL: Address = ("eth0", IpAddr::V4(Ipv4Addr::new(169, 254, 0, 1)));
const VPN: Address = ("tailscale0", IpAddr::V4(Ipv4Addr::new(100, 64, 0, 1)));

const TWO: [&str; 2] = ["a1", "b2"];

/// The node `a`, which leads.
struct Node {
    core: MembershipCore,
    kept: KeptAddress,
    now_ms: u64,
}

impl Node {
    fn among(members: &[&str]) -> Node {
        let kept = KeptAddress::new(LAN.0.to_owned(), LAN.1);
        let mut node = Node { core: MembershipCore::new(1), kept, now_ms: 0 };
        node.step(Input::AddressSet("a:1".to_owned()));
        node.step(Input::Observed(view(8, members, true, Some("a"))));
        node
    }

    fn step(&mut self, input: Input) -> String {
        Vec::from_iter(self.core.step(at(self.now_ms), input).iter().map(describe)).join("; ")
    }

    fn reading(&self, present: &[Address]) -> Input {
        let present = present.iter().map(|(name, ip)| ((*name).to_owned(), *ip)).collect();
        Input::AddressesChecked(AddressCheck { kept: self.kept.clone(), present })
    }

    /// Checks every 3 s, and returns the addresses that the node adopts.
    fn run(&mut self, seconds: u64, present: &[Address], reachable: &[Address]) -> Vec<IpAddr> {
        let mut adopted = Vec::new();
        for _ in 0..seconds / 3 {
            self.now_ms += 3_000;
            let reading = self.reading(present);
            for effect in self.core.step(at(self.now_ms), reading) {
                match effect {
                    Effect::RequestConnections { .. } => {
                        self.step(Input::ReachedAt(reachable.iter().map(|(_, ip)| *ip).collect()));
                    }
                    Effect::Adopt(kept) => {
                        adopted.push(kept.ip);
                        self.kept = kept;
                    }
                    _ => {}
                }
            }
        }
        adopted
    }
}

#[test]
fn an_address_at_which_no_peer_arrives_is_never_adopted() {
    let mut node = Node::among(&TWO);
    assert!(node.run(3_600, &[LEASED, VPN], &[]).is_empty());
    assert!(node.step(node.reading(&[LAN, VPN])).starts_with("listen on []"));
    assert!(node.run(600, &[VPN, LEASED, LAN], &[VPN, LEASED]).is_empty());
}

#[test]
fn a_connection_that_follows_the_return_of_the_address_changes_nothing() {
    let mut node = Node::among(&TWO);
    node.run(60, &[VPN], &[]);
    assert!(node.run(3, &[VPN], &[VPN]).is_empty());
    assert!(node.run(60, &[LAN, VPN], &[VPN]).is_empty());
}

#[test]
fn a_new_lease_is_adopted_at_the_second_check_and_before_a_vpn() {
    for members in [&TWO[..1], &TWO[..]] {
        for seconds_without in [0, 600] {
            let mut node = Node::among(members);
            node.run(seconds_without, &[], &[]);
            assert_eq!(node.run(6, &[VPN, LEASED], &[VPN, LEASED]), [LEASED.1]);
        }
    }
}

#[test]
fn another_interface_is_used_late_and_only_until_the_address_returns() {
    for (members, seconds) in [(&TWO[..1], 300), (&TWO[..], 30)] {
        let mut node = Node::among(members);
        assert!(node.run(seconds, &[VPN], &[VPN]).is_empty());
        assert_eq!(node.run(60, &[VPN], &[VPN]), [VPN.1]);
        assert_eq!(node.run(600, &[LAN, VPN], &[LAN, VPN]), [LAN.1]);
    }
}

#[test]
fn a_node_returns_to_its_interface_at_a_new_address_that_a_peer_reaches() {
    let renumbered = (VPN.0, IpAddr::from([100, 64, 0, 2]));
    let wireless = ("wlan0", IpAddr::from([192, 168, 0, 1]));
    let ipv6: Address = (LAN.0, "fd00::1".parse().unwrap());
    for detour in [&[VPN][..], &[renumbered, VPN], &[wireless, VPN]] {
        let mut node = Node::among(&TWO);
        for address in detour {
            assert_eq!(node.run(60, &[*address], &[*address]), [address.1]);
        }
        assert!(node.run(60, &[VPN, LEASED, LINK_LOCAL, ipv6], &[LINK_LOCAL, ipv6]).is_empty());
        let all = [VPN, wireless, renumbered, LEASED];
        assert_eq!(node.run(600, &all, &all), [LEASED.1], "{detour:?}");
    }
}

#[test]
fn a_link_local_address_replaces_no_lease() {
    assert!(Node::among(&TWO).run(600, &[LINK_LOCAL], &[LINK_LOCAL]).is_empty());
}

#[test]
fn a_leader_states_its_address_until_the_peer_lists_it_and_again_after_an_outage() {
    let mut node = Node::among(&TWO);
    for port in [3, 1] {
        assert_eq!(node.step(node.reading(&[LAN])), "query the members of b");
        let list = MemberList::new(7, vec![record("a1", port)]);
        node.step(Input::MembersReported("b".into(), Some(list)));
    }
    assert_eq!(node.step(node.reading(&[LAN])), "");
    assert_eq!(node.step(node.reading(&[])), "");
    assert_eq!(node.step(node.reading(&[LAN])), "query the members of b");
}

#[test]
fn a_peer_is_dialled_where_it_has_last_answered() {
    let mut node = Node::among(&TWO);
    for address in ["b:4", "b:5", "b:1"] {
        let roster = node.step(Input::PeerMoved("b".into(), address.to_owned()));
        assert_eq!(roster, format!("roster a1 at a:1 [aa], b2 at {address} [bb]"));
    }
}

#[test]
fn a_node_that_has_gone_back_answers_at_its_listed_address_until_the_log_has_the_move() {
    let mut node = Node::among(&TWO);
    for (listed, effects) in [(VPN, "listen on [100.64.0.1]"), (LAN, "listen on []")] {
        let mut leaderless = view(9, &TWO, true, None);
        let own = &mut Arc::make_mut(&mut leaderless.state).nodes[&leaderless.me];
        Arc::make_mut(own).facts.address = format!("{}:7001", listed.1);
        node.step(Input::Observed(leaderless));
        assert_eq!(node.step(node.reading(&[LAN, VPN])), effects);
    }
}

#[test]
fn a_single_node_starts_with_a_new_lease_or_on_another_host_but_waits_for_its_carrier() {
    let at_start = |present: &[Address], has_interface| {
        let present = present.iter().map(|(name, ip)| ((*name).to_owned(), *ip)).collect();
        let check = AddressCheck { kept: Node::among(&TWO[..1]).kept, present };
        check.successor_at_start(has_interface).map(|next| next.ip)
    };
    assert_eq!(at_start(&[VPN, LEASED], true), Some(LEASED.1));
    assert_eq!(at_start(&[VPN], false), Some(VPN.1));
    assert_eq!(at_start(&[VPN], true), None);
    assert_eq!(at_start(&[VPN, ("renamed0", LAN.1)], false), None);
}
