//! Tests of a roster that lists keys, against certificates of the cluster's own CA and of others.

use std::time::Duration;

use jaco_model::WallMs;
use jaco_peers::tls::RosterEntry;

use crate::admission::{DAY, MALFORMED_FRAME, client, exchange, expect_rejection, now};
use crate::support::{Ca, Files, Node, TIMEOUT, node_id};

const PAUSE: Duration = Duration::from_millis(10);

fn listed(node: &Node) -> RosterEntry {
    RosterEntry { key: Some(node.identity.id().key), ..node.entry() }
}

/// The node under test, whose roster has its own key, and node 2 with the serial of `member`.
fn server(ca: &Ca, member: &Files, key: Option<String>, is_current: bool) -> Node {
    let node = Node::start(1, ca.issue(1));
    let address = "127.0.0.1:1".into();
    let serials = vec![member.serial.clone()];
    let other = RosterEntry { node: node_id(2), raft_id: 2, address, key, serials, is_current };
    node.peers.set_roster(vec![listed(&node), other]);
    node
}

#[tokio::test]
async fn only_the_listed_key_is_accepted_even_by_a_stale_roster() {
    let ca = Ca::new();
    let long_ago = WallMs(now() - 91 * DAY);
    let member = ca.issue(2);
    let key = || Some(member.identity().id().key);
    let foreign = Files { root: member.root.clone(), ..Ca::new().renew(&member, WallMs(now())) };
    for is_current in [true, false] {
        // A renewal needs no entry in the roster, so a lost reply or a crash locks nobody out.
        let renewed = ca.renew(&member, WallMs(now()));
        for own in [member.clone(), renewed, ca.renew(&member, long_ago), foreign.clone()] {
            let node = server(&ca, &member, key(), is_current);
            exchange(client(&own, &node), &node, MALFORMED_FRAME).await.unwrap();
        }
        for (other, alert) in [
            (ca.forge(&member), "CertificateUnknown"),
            (ca.issue_at(2, long_ago), "CertificateUnknown"),
            (ca.issue(3), "CertificateUnknown"),
            (Files { root: member.root.clone(), ..Ca::new().forge(&member) }, "DecryptError"),
        ] {
            let node = server(&ca, &member, key(), is_current);
            expect_rejection(client(&other, &node), &node, alert).await;
        }
        // Among members with keys, a serial alone admits nobody.
        let node = server(&ca, &member, None, is_current);
        expect_rejection(client(&member, &node), &node, "CertificateUnknown").await;
    }
}

/// A member that was down while the cluster got a new CA has only the old one.
#[tokio::test]
async fn members_with_different_cas_call_each_other_once_their_keys_are_listed() {
    let old = Node::start(1, Ca::new().issue(1));
    let new = Node::start(2, Ca::new().issue(2));
    for end in [&old, &new] {
        end.peers.set_roster(vec![old.entry(), new.entry()]);
    }
    assert!(old.ping(2).await.is_err() && new.ping(1).await.is_err());
    for end in [&old, &new] {
        end.peers.set_roster(vec![listed(&old), listed(&new)]);
    }
    wait_for_calls(&old, &new, true).await;
}

#[tokio::test]
async fn listing_the_keys_ends_a_forgers_connections_in_both_directions() {
    let ca = Ca::new();
    let victim = ca.issue(2);
    let node = Node::start(1, ca.issue(1));
    let forger = Node::start(2, ca.forge(&victim));
    for end in [&node, &forger] {
        end.peers.set_roster(vec![node.entry(), forger.entry()]);
    }
    // Serials alone do not tell the forger from the member.
    wait_for_calls(&node, &forger, true).await;
    let real = RosterEntry { key: Some(victim.identity().id().key), ..forger.entry() };
    node.peers.set_roster(vec![listed(&node), real]);
    wait_for_calls(&node, &forger, false).await;
    // A connection for calls is opened only on demand.
    let redialled = async {
        while node.peers.counters().refused_handshakes == 0 {
            assert!(forger.ping(1).await.is_err() && node.ping(2).await.is_err());
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::time::timeout(TIMEOUT, redialled).await.expect("the handshake is rejected");
}

#[tokio::test]
async fn the_connections_of_a_removed_member_end() {
    let ca = Ca::new();
    let node = Node::start(1, ca.issue(1));
    let removed = Node::start(2, ca.issue(2));
    for end in [&node, &removed] {
        end.peers.set_roster(vec![listed(&node), listed(&removed)]);
    }
    wait_for_calls(&node, &removed, true).await;
    node.peers.set_roster(vec![listed(&node)]);
    wait_for_calls(&node, &removed, false).await;
}

/// Waits until calls between nodes 1 and 2 succeed, or fail, in both directions.
async fn wait_for_calls(first: &Node, second: &Node, succeed: bool) {
    let settled = async {
        while first.ping(2).await.is_ok() != succeed || second.ping(1).await.is_ok() != succeed {
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::time::timeout(TIMEOUT, settled).await.expect("the calls settle");
}
