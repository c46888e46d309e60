//! Leadership while disk writes stall, or the leader is silent.

use std::time::Duration;

use jaco_raft_core::eraftpb::{Message, MessageType};
use jaco_raft_core::{Input, MemberStatus};

use crate::support::Cluster;

const SECOND: Duration = Duration::from_secs(1);

/// Returns clusters with different election timeouts, each with its leader.
fn clusters() -> impl Iterator<Item = (Cluster, u64)> {
    (0..8).map(|seed| {
        let mut cluster = Cluster::new(&[1, 2, 3], seed, |_| {});
        cluster.advance(8 * SECOND);
        let leader = cluster.leader().expect("a leader");
        (cluster, leader)
    })
}

#[test]
fn stalls_of_a_few_seconds_cause_no_election_and_confirm_nothing() {
    for (mut cluster, leader) in clusters() {
        let status = cluster.node(leader).core.status();
        let followers = (1..=3).filter(|id| *id != leader).collect();
        for stalled in [vec![leader], followers, vec![1, 2, 3]] {
            cluster.stalled.extend(stalled);
            let write = cluster.propose(leader, "a");
            let read = cluster.read(leader);
            cluster.advance(4 * SECOND);
            let node = cluster.node(leader);
            assert!(!node.done.contains(&write) && !node.reads.contains_key(&read));
            cluster.stalled.clear();
            cluster.advance(5 * SECOND);
            assert_eq!(cluster.node(leader).core.status(), status);
            assert!(cluster.node(leader).done.contains(&write));
        }
        assert!(cluster.nodes.values().all(|node| node.violations.is_empty()));
    }
}

#[test]
fn a_leader_whose_disk_hangs_is_replaced_before_leases_expire() {
    for (mut cluster, old) in clusters() {
        cluster.stalled.insert(old);
        cluster.propose(old, "a");
        cluster.advance(8 * SECOND);
        let new = cluster.leader().expect("a leader");
        assert_ne!(new, old);
        cluster.propose(new, "b");
        cluster.stalled.clear();
        cluster.advance(SECOND);
        assert!(cluster.nodes.values().all(|node| node.applied == ["a", "b"]));
    }
}

#[test]
fn a_leader_whose_every_write_stalls_is_replaced() {
    for (mut cluster, old) in clusters() {
        cluster.stalled.insert(old);
        for _ in 0..4 {
            cluster.propose(old, "a");
            cluster.advance(3 * SECOND);
            let written = cluster.node(old).finish_write();
            cluster.step_all(old, written.into_iter().collect());
        }
        assert!(cluster.leader().is_some_and(|new| new != old));
    }
}

/// Returns a cluster of two: the voter 1 and the learner 2.
fn pair(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(&[1], seed, |_| {});
    cluster.set_status(1, MemberStatus::Ready);
    cluster.join(2);
    cluster.advance(8 * SECOND);
    assert_eq!(cluster.node(2).core.members().learners, [2]);
    cluster
}

#[test]
fn a_learner_has_no_leader_while_the_only_voter_is_silent() {
    for mut cluster in (0..8).map(pair) {
        assert_eq!(cluster.node(2).core.status().leader, Some(1));
        cluster.cut.insert(1);
        cluster.advance(3 * SECOND);
        assert_eq!(cluster.node(2).core.status().leader, None);
        cluster.cut.clear();
        cluster.advance(SECOND);
        assert_eq!(cluster.node(2).core.status().leader, Some(1));
    }
}

#[test]
fn a_learner_keeps_a_leader_whose_disk_is_slow() {
    for mut cluster in (0..8).map(pair) {
        cluster.stalled.insert(1);
        cluster.propose(1, "a");
        cluster.advance(4 * SECOND);
        assert_eq!(cluster.node(2).core.status().leader, Some(1));
    }
}

#[test]
fn a_term_is_not_sent_before_it_is_durable() {
    let mut cluster = Cluster::new(&[1, 2, 3], 1, |_| {});
    let msg_type = MessageType::MsgHeartbeat as i32;
    let heartbeat = Message { msg_type, from: 2, to: 1, term: 5, ..Message::default() };
    cluster.step(1, Input::PeerMessage(Box::new(heartbeat)));
    for _ in 0..3 {
        cluster.now = cluster.now.plus(SECOND);
        cluster.wake(1);
    }
    assert_eq!(cluster.network, []);
}

#[test]
fn a_commit_on_a_slow_disk_waits_for_only_one_write() {
    for (mut cluster, leader) in clusters() {
        let writes_before = cluster.node(leader).persists;
        cluster.stalled.insert(leader);
        let write = cluster.propose(leader, "a");
        cluster.advance(3 * SECOND);
        cluster.stalled.clear();
        cluster.settle();
        let node = cluster.node(leader);
        assert!(node.done.contains(&write));
        assert_eq!(node.persists - writes_before, 1);
    }
}
