//! The leader's judgement of the paths between three voters.

use jaco_kit_core::Mono;
use jaco_liveness_core::Heartbeat;
use jaco_liveness_core::health::PathJudge;
use jaco_model::NodeId;
use jaco_model::entity::PathTraffic::{self, Control, Mesh};
use jaco_model::entity::{BrokenPath, Node, NodeStatus};
use std::collections::BTreeSet;

/// The leader `a`, whose proposals are all accepted.
struct Leader {
    judge: PathJudge,
    nodes: [Node; 3],
    now: Mono,
    listed: BTreeSet<BrokenPath>,
    n_entries: u32,
}

impl Leader {
    fn new() -> Leader {
        Leader {
            judge: PathJudge::default(),
            nodes: ["a", "b", "c"].map(|name| jaco_fixtures::node(name, name, 1)),
            now: Mono(0),
            listed: BTreeSet::new(),
            n_entries: 0,
        }
    }

    /// Receives these heartbeats of `a`, `b` and `c` each second. A node without one is silent.
    fn run(&mut self, seconds: u32, heartbeats: &[Heartbeat]) {
        for _ in 0..seconds {
            self.now = Mono(self.now.0 + 1_000);
            for (node, heartbeat) in self.nodes.iter().zip(heartbeats) {
                self.judge.observe(self.now, &node.id, heartbeat);
            }
            let broken = self.judge.broken_paths(self.now, &self.nodes.each_ref(), &self.listed);
            self.n_entries += u32::from(broken != self.listed);
            self.listed = broken;
        }
    }
}

fn well() -> Heartbeat {
    Heartbeat::default()
}

fn missing(traffic: PathTraffic, peer: &str) -> Heartbeat {
    let peers = BTreeSet::from([NodeId::from(peer)]);
    match traffic {
        Mesh => Heartbeat { mesh_failures: peers, ..well() },
        Control => Heartbeat { suspects: peers, ..well() },
    }
}

fn path(one: &str, other: &str, traffic: PathTraffic) -> BTreeSet<BrokenPath> {
    BTreeSet::from([BrokenPath::new(&one.into(), &other.into(), traffic)])
}

#[test]
fn a_path_that_one_end_reports_is_listed_until_it_works_again() {
    for traffic in [Mesh, Control] {
        let mut leader = Leader::new();
        leader.run(25, &[well(), well(), missing(traffic, "b")]);
        assert_eq!(leader.listed, path("b", "c", traffic));
        // Another node takes the lead.
        leader.judge = PathJudge::default();
        leader.run(25, &[well(), well(), well()]);
        assert_eq!(leader.n_entries, 1);
        leader.run(10, &[well(), well(), well()]);
        assert!(leader.listed.is_empty());
    }
}

#[test]
fn a_path_of_the_leader_is_listed_while_its_other_end_is_up() {
    let mut leader = Leader::new();
    leader.run(25, &[missing(Control, "c"), well()]);
    assert_eq!(leader.listed, path("a", "c", Control));
    leader.nodes[2].status = NodeStatus::Down;
    leader.run(1, &[missing(Control, "c"), missing(Control, "c")]);
    assert!(leader.listed.is_empty());
}

#[test]
fn a_node_that_only_the_leader_misses_shows_within_seconds() {
    for (seconds, heartbeats, is_cut) in [
        (2, vec![missing(Control, "c"), well()], true),
        (1, vec![missing(Control, "c"), well()], false),
        (2, vec![missing(Control, "c"), missing(Control, "c")], false),
        (2, vec![missing(Mesh, "c"), well(), well()], false),
        (5, vec![missing(Control, "c")], false),
    ] {
        let mut leader = Leader::new();
        leader.run(3, &[well(), well(), well()]);
        leader.run(seconds, &heartbeats);
        let found =
            leader.judge.is_cut_from_leader(&"c".into(), &"a".into(), &leader.nodes.each_ref());
        assert_eq!(found, is_cut, "{seconds} s of {heartbeats:?}");
    }
}

#[test]
fn a_dead_restarting_or_starved_node_breaks_no_path() {
    let starved = Heartbeat { impaired: true, ..well() };
    for heartbeats in [
        vec![missing(Control, "c"), missing(Control, "c")],
        vec![missing(Mesh, "c"), missing(Mesh, "c")],
        // Only `b` has got the announcement of the restart.
        vec![missing(Control, "c"), missing(Mesh, "c")],
        vec![missing(Control, "c"), starved.clone()],
        vec![well(), missing(Control, "c"), starved],
    ] {
        let mut leader = Leader::new();
        leader.run(120, &heartbeats);
        assert_eq!(leader.n_entries, 0, "{heartbeats:?}");
    }
}

#[test]
fn a_node_that_stalls_again_and_again_breaks_no_path() {
    let mut leader = Leader::new();
    for _ in 0..50 {
        leader.run(1, &[well(), well(), well()]);
        leader.run(6, &[missing(Control, "c"), missing(Control, "c")]);
    }
    assert_eq!(leader.n_entries, 0);
}

#[test]
fn short_losses_are_not_listed_and_a_flapping_path_stays_listed() {
    for (failing, working, n_entries) in [(2, 10, 0), (10, 10, 1), (30, 100, 5)] {
        let mut leader = Leader::new();
        for _ in 0..50 {
            leader.run(failing, &[well(), missing(Mesh, "c"), well()]);
            leader.run(working, &[well(), well(), well()]);
        }
        assert_eq!(leader.n_entries, n_entries, "{failing} s of failure, {working} s without");
    }
}

#[test]
fn the_paths_of_one_fault_are_listed_together() {
    let mut leader = Leader::new();
    leader.run(4, &[missing(Mesh, "b"), well(), well()]);
    leader.run(60, &[missing(Mesh, "b"), missing(Mesh, "c"), missing(Mesh, "a")]);
    assert_eq!((leader.listed.len(), leader.n_entries), (3, 1));
}
