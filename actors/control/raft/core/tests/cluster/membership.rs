//! Clusters that grow, shrink and replace members by their roster.

use std::assert_matches;
use std::time::Duration;

use jaco_kit_core::{Core, OpId};
use jaco_raft_core::eraftpb::{Message, MessageType};
use jaco_raft_core::{Input, MemberChange, MemberStatus, Role};
use proptest::prelude::*;

use crate::support::{Cluster, many_snapshots};

fn grown(ids: &[u64]) -> Cluster {
    let mut cluster = Cluster::new(&[1], 3, |_| {});
    cluster.set_status(1, MemberStatus::Ready);
    ids.iter().for_each(|id| cluster.join(*id));
    cluster.advance(Duration::from_secs(15));
    cluster
}

/// Returns voters and learners, and asserts that all members agree on them.
fn list(cluster: &Cluster) -> (Vec<u64>, Vec<u64>) {
    let mut lists = cluster.nodes.values().map(|node| node.core.members().clone());
    let first = lists.next().expect("a member");
    assert!(lists.all(|other| other == first), "lists differ");
    (first.voters, first.learners)
}

#[test]
fn a_roster_of_one_costs_nothing() {
    let mut cluster = grown(&[]);
    assert_eq!(cluster.node(1).core.deadline(), None);
    let before = cluster.node(1).persists;
    cluster.advance(Duration::from_secs(60));
    assert_eq!(cluster.node(1).persists, before);
}

#[test]
fn joiners_get_in_and_vote_without_any_write_to_wait_for() {
    let mut cluster = grown(&[2]);
    assert_eq!(list(&cluster), (vec![1], vec![2]), "two members, one voter");
    cluster.join(3);
    // A broken connection moves the peer to `Probe`, where it stays while the log is idle.
    cluster.advance(Duration::from_secs(1));
    cluster.step(1, Input::PeerUnreachable { peer: 2 });
    cluster.step(1, Input::PeerUnreachable { peer: 3 });
    cluster.advance(Duration::from_secs(10));
    assert_eq!(list(&cluster), (vec![1, 2, 3], vec![]));
    let commit = cluster.node(1).core.commit_index();
    assert!(cluster.nodes.values().all(|node| node.core.commit_index() == commit));
    let before: usize = cluster.nodes.values().map(|node| node.persists).sum();
    cluster.advance(Duration::from_secs(60));
    let after: usize = cluster.nodes.values().map(|node| node.persists).sum();
    assert_eq!(before, after, "at rest nothing is written");
}

/// Adds a joining member that starts only after the leader's first message to it was lost.
fn join_late(cluster: &mut Cluster, id: u64) {
    cluster.cut.insert(id);
    cluster.join(id);
    cluster.set_status(id, MemberStatus::Joining);
    cluster.settle();
    cluster.cut.clear();
    cluster.step(1, Input::PeerConnected);
}

#[test]
fn joiners_of_a_new_cluster_get_the_state_without_any_time_passing() {
    let mut cluster = Cluster::new(&[1], 3, |_| {});
    cluster.set_status(1, MemberStatus::Ready);
    cluster.settle();
    cluster.propose(1, "before");
    for id in [2, 3, 4] {
        join_late(&mut cluster, id);
        cluster.settle();
        assert_eq!(cluster.node(id).applied, ["before"], "member {id}");
    }
    assert_eq!(list(&cluster), (vec![1], vec![2, 3, 4]));
}

/// Runs members 1 and 2 for a tick. Returns the leader's new snapshots instead of finishing them.
fn tick_without_snapshots(cluster: &mut Cluster) -> Vec<Input> {
    cluster.now = cluster.now.plus(Duration::from_millis(100));
    cluster.wake(1);
    for id in [1, 2].repeat(5) {
        let written = cluster.node(id).finish_write();
        cluster.step_all(id, written.into_iter().collect());
        while let Some(message) = cluster.network.pop_front() {
            cluster.deliver(message);
        }
    }
    Vec::from(std::mem::take(&mut cluster.node(1).replies))
}

#[test]
fn a_joiner_causes_one_snapshot_at_a_time_and_a_failed_one_is_repeated_later() {
    let begun = |cluster: &mut Cluster| {
        cluster.propose(1, "x");
        tick_without_snapshots(cluster)
    };
    let mut cluster = grown(&[]);
    cluster.join(2);
    let [Input::SnapshotTaken { at, .. }] = begun(&mut cluster)[..] else { panic!("no snapshot") };
    cluster.step(1, Input::SnapshotFailed { at });
    assert!((0..9).all(|_| begun(&mut cluster).is_empty()), "repeated within a second");
    let second = begun(&mut cluster);
    assert_matches!(second[..], [Input::SnapshotTaken { .. }]);
    assert!(begun(&mut cluster).is_empty());
    cluster.step_all(1, second);
    assert_matches!(begun(&mut cluster)[..], [Input::SnapshotLoaded { .. }]);
}

#[test]
fn a_request_during_a_snapshot_leaves_no_work_behind() {
    let mut cluster = grown(&[]);
    cluster.join(2);
    // The joiner replies to each heartbeat, and each reply requests the snapshot again.
    let taken: Vec<Input> = (0..5).flat_map(|_| tick_without_snapshots(&mut cluster)).collect();
    assert_matches!(taken[..], [Input::SnapshotTaken { .. }]);
    cluster.step_all(1, taken);
    let is_taken = |reply: &Input| matches!(reply, Input::SnapshotTaken { .. });
    assert!(!cluster.node(1).replies.iter().any(is_taken), "the same snapshot is taken again");

    // Each wake asserts that the timer moves on, although no newer snapshot is possible.
    cluster.advance(Duration::from_secs(3));
    let leader = cluster.node(1);
    assert_eq!(leader.disk.snapshot.at, leader.core.applied());
    assert_eq!(list(&cluster), (vec![1], vec![2]));
}

#[test]
fn a_new_leader_waits_before_it_adds_a_member_that_is_not_joining() {
    let mut cluster = Cluster::new(&[1], 3, |_| {});
    cluster.set_status(1, MemberStatus::Ready);
    cluster.join(2);
    cluster.advance(Duration::from_secs(2));
    assert!(!cluster.node(1).core.members().contains(2));
    cluster.advance(Duration::from_secs(3));
    assert_eq!(list(&cluster), (vec![1], vec![2]));
}

/// A rejection from when the member's log was empty arrives after it has caught up.
#[test]
fn a_late_rejection_does_not_stall_replication() {
    let mut cluster = Cluster::new(&[1], 3, many_snapshots);
    cluster.set_status(1, MemberStatus::Ready);
    cluster.join(2);
    cluster.advance(Duration::from_secs(15));
    for _ in 0..20 {
        cluster.propose(1, "x");
        cluster.settle();
    }
    let last = cluster.node(1).core.commit_index();
    let rejection = Message {
        msg_type: MessageType::MsgAppendResponse as i32,
        from: 2,
        to: 1,
        term: cluster.node(1).core.status().term,
        index: last,
        reject: true,
        ..Message::default()
    };
    cluster.step(1, Input::PeerUnreachable { peer: 2 });
    cluster.step(1, Input::PeerMessage(Box::new(rejection)));
    cluster.advance(Duration::from_secs(5));
    cluster.propose(1, "after");
    cluster.advance(Duration::from_secs(5));
    assert_eq!(cluster.node(2).applied.last().map(String::as_str), Some("after"));
}

#[test]
fn a_member_that_may_not_vote_yet_does_not() {
    let mut cluster = grown(&[2, 3]);
    cluster.join(4);
    cluster.join(5);
    cluster.set_status(5, MemberStatus::Joining);
    cluster.advance(Duration::from_secs(30));
    assert_eq!(list(&cluster), (vec![1, 2, 3], vec![4, 5]), "never an even number");
    cluster.set_status(5, MemberStatus::Ready);
    cluster.advance(Duration::from_secs(10));
    assert_eq!(list(&cluster), (vec![1, 2, 3, 4, 5], vec![]));
}

#[test]
fn a_joiner_with_an_empty_log_waits_and_remembers_its_term() {
    let mut cluster = grown(&[2, 3]);
    cluster.cut.insert(4);
    cluster.join(4);
    cluster.advance(Duration::from_secs(20));
    let node = cluster.node(4);
    assert_eq!((node.core.status().role, node.core.deadline()), (Role::Follower, None));
    cluster.cut.clear();
    // Run only until the first message from the leader arrives.
    while cluster.node(4).writing.is_none() {
        cluster.now = cluster.now.plus(Duration::from_millis(100));
        cluster.wake(1);
        while let Some(message) = cluster.network.pop_front() {
            cluster.deliver(message);
        }
    }
    cluster.restart(4, true);
    assert_eq!(cluster.node(4).core.status().term, cluster.node(1).core.status().term);
    assert_eq!(cluster.node(4).disk.last_index(), 0);
    cluster.advance(Duration::from_secs(10));
    assert_eq!(list(&cluster), (vec![1, 2, 3], vec![4]));
    assert_eq!(cluster.node(4).violations, Vec::<&str>::new());
}

#[test]
fn a_leader_that_is_to_leave_hands_over_first() {
    let mut cluster = grown(&[2, 3]);
    let leader = cluster.leader().unwrap();
    cluster.set_status(leader, MemberStatus::Leaving);
    cluster.advance(Duration::from_secs(15));
    let next = cluster.leader().expect("a leader");
    assert_ne!(next, leader);
    let rest: Vec<u64> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
    let members = cluster.node(next).core.members().clone();
    let (voters, learners): (Vec<u64>, Vec<u64>) = rest.into_iter().partition(|id| *id == next);
    assert_eq!((members.voters, members.learners), (voters, learners));
}

#[test]
fn a_sole_voter_that_is_to_leave_makes_another_one_first() {
    let mut cluster = grown(&[2]);
    cluster.set_status(1, MemberStatus::Leaving);
    cluster.advance(Duration::from_secs(15));
    assert_eq!(cluster.leader(), Some(2));
    assert_eq!(cluster.node(2).core.members().voters, [2]);
    assert!(!cluster.node(2).core.members().contains(1));
    cluster.destroy(1);
    cluster.advance(Duration::from_secs(5));
    let op = cluster.propose(2, "alone");
    cluster.settle();
    assert_eq!(cluster.node(2).done, [op]);
}

#[test]
fn a_planned_stop_hands_over_within_a_moment() {
    let mut cluster = grown(&[2, 3]);
    let leader = cluster.leader().unwrap();
    cluster.step(leader, Input::TransferLeadership);
    let refused = cluster.propose(leader, "late");
    cluster.settle();
    let next = cluster.leader().expect("a new leader without any time passing");
    assert_ne!(next, leader);
    assert!(cluster.node(leader).failed.iter().any(|(op, _)| *op == refused));
    // Without a successor nothing happens.
    let mut alone = grown(&[]);
    alone.step(1, Input::TransferLeadership);
    alone.settle();
    assert_eq!(alone.leader(), Some(1));
}

#[test]
fn a_dead_voter_is_replaced_after_its_time_only() {
    let mut cluster = grown(&[2, 3, 4]);
    assert_eq!(list(&cluster), (vec![1, 2, 3], vec![4]));
    let dead = if cluster.leader() == Some(2) { 3 } else { 2 };
    cluster.roster.voter_replace_after = Duration::from_secs(60);
    cluster.cut.insert(dead);
    cluster.set_status(dead, MemberStatus::Down);
    cluster.advance(Duration::from_secs(55));
    let leader = cluster.leader().unwrap();
    assert!(cluster.node(leader).core.members().voters.contains(&dead));
    cluster.advance(Duration::from_secs(10));
    let members = cluster.node(leader).core.members().clone();
    assert_eq!(members.learners, [dead]);
    assert!(members.voters.contains(&4) && members.voters.len() == 3);
}

/// A member may commit its own demotion as leader. raft-rs would then panic at the next commit.
#[test]
fn a_leader_that_commits_its_own_removal_steps_down() {
    for change in [MemberChange::Remove as fn(u64) -> MemberChange, MemberChange::AddLearner] {
        let mut cluster = Cluster::new(&[1, 2, 3], 7, |_| {});
        cluster.advance(Duration::from_secs(4));
        let old = cluster.leader().unwrap();
        let next = if old == 1 { 2 } else { 1 };
        let third = 6 - old - next;
        cluster.cut.insert(third);
        cluster.step(old, Input::ChangeMembers { op: OpId(900), change: change(next) });
        // The next leader persists the entry, but the old leader never gets the acknowledgement.
        while let Some(message) = cluster.network.pop_front() {
            cluster.deliver(message);
        }
        cluster.cut.insert(old);
        cluster.cut.remove(&third);
        let mut has_led = false;
        for _ in 0..200 {
            cluster.advance(Duration::from_millis(50));
            let node = cluster.node(next);
            let leads = node.core.status().role == Role::Leader;
            assert!(!leads || node.core.members().voters.contains(&next), "leads without a vote");
            has_led |= cluster.leaders.values().any(|id| *id == next);
            // Keep unpersisted entries in the log.
            for _ in 0..3 {
                cluster.propose(next, "x");
            }
        }
        assert!(has_led, "the one with the longer log wins");
        assert!(!cluster.node(next).core.members().voters.contains(&next));
        cluster.cut.clear();
        cluster.advance(Duration::from_secs(10));
        let leader = cluster.leader().expect("a leader among the rest");
        assert_ne!(leader, next);
        let op = cluster.propose(leader, "after");
        cluster.advance(Duration::from_secs(1));
        assert!(cluster.node(leader).done.contains(&op));
    }
}

/// Injects random faults, heals the cluster, and waits for the expected number of voters.
fn phase(cluster: &mut Cluster, fault_rarity: usize, voters: usize) {
    for _ in 0..1_200 {
        cluster.random_step_with(fault_rarity);
        cluster.check_agreement();
    }
    cluster.cut.clear();
    for _ in 0..60 {
        cluster.advance(Duration::from_secs(1));
        let leader = cluster.leader();
        let members = leader.map(|id| cluster.node(id).core.members().clone());
        let roster = cluster.roster.members.iter();
        let mut staying = roster.filter(|member| member.status != MemberStatus::Leaving);
        let is_right = members.is_some_and(|members| {
            members.voters.len() == voters && staying.all(|member| members.contains(member.raft_id))
        });
        if is_right {
            return cluster.check_agreement();
        }
    }
    let cores: Vec<_> = cluster.nodes.values().map(|node| &node.core).collect();
    panic!("not {voters} voters after a minute: {cores:?}");
}

/// Removes members gracefully.
fn retire(cluster: &mut Cluster, ids: &[u64], fault_rarity: usize, voters: usize) {
    ids.iter().for_each(|id| cluster.set_status(*id, MemberStatus::Leaving));
    phase(cluster, fault_rarity, voters);
    for _ in 0..30 {
        let leader = cluster.leader().expect("a healed cluster has a leader");
        let members = cluster.node(leader).core.members();
        if ids.iter().all(|id| !members.contains(*id)) {
            return ids.iter().for_each(|id| cluster.destroy(*id));
        }
        cluster.advance(Duration::from_secs(1));
    }
    panic!("{ids:?} are still members");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]

    /// One, three, five, three members; one of them loses its disk and comes back under a new id.
    /// All of it with loss, reordering, cuts and crashes.
    #[test]
    fn members_come_and_go_through_chaos(seed: u64, fault_rarity in prop::sample::select(vec![2, 10, 40])) {
        let mut cluster = Cluster::new(&[1], seed, many_snapshots);
        cluster.set_status(1, MemberStatus::Ready);
        phase(&mut cluster, fault_rarity, 1);
        [2, 3].into_iter().for_each(|id| cluster.join(id));
        phase(&mut cluster, fault_rarity, 3);
        [4, 5].into_iter().for_each(|id| cluster.join(id));
        phase(&mut cluster, fault_rarity, 5);
        // A member that lost its disk must use a new raft id.
        let wiped = 1 + seed % 5;
        cluster.destroy(wiped);
        cluster.join(6);
        phase(&mut cluster, fault_rarity, 5);
        let leave: Vec<u64> = cluster.nodes.keys().copied().filter(|id| *id % 2 == 0).take(2).collect();
        retire(&mut cluster, &leave, fault_rarity, 3);
        phase(&mut cluster, fault_rarity, 3);

        let leader = cluster.leader().expect("a healed cluster has a leader");
        cluster.propose(leader, "last");
        cluster.advance(Duration::from_secs(2));
        let (voters, learners) = list(&cluster);
        prop_assert_eq!((voters.len(), learners.len()), (3, 0));
        for node in cluster.nodes.values() {
            prop_assert_eq!(node.applied.last().map(String::as_str), Some("last"));
            prop_assert_eq!(&node.violations, &Vec::<&str>::new());
            for text in &cluster.acknowledged {
                let times = node.applied.iter().filter(|applied| *applied == text).count();
                prop_assert_eq!(times, 1, "{}", text);
            }
        }
    }
}

/// The last entry of an idle cluster is a promotion. Restarted members must recover it without the
/// old leader, or three voters would not survive the loss of one.
#[test]
fn a_vote_given_last_counts_after_everybody_was_restarted_and_one_disk_was_lost() {
    for lost in [1, 2, 3] {
        let mut cluster = grown(&[2, 3]);
        assert_eq!(list(&cluster), (vec![1, 2, 3], vec![]));
        cluster.advance(Duration::from_secs(60));
        cluster.destroy(lost);
        let left: Vec<u64> = cluster.nodes.keys().copied().collect();
        left.iter().for_each(|id| cluster.restart(*id, true));
        cluster.advance(Duration::from_secs(20));
        assert!(cluster.leader().is_some(), "no leader without {lost}");
    }
}
