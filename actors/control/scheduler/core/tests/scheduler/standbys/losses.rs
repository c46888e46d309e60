//! Tests of `auto` at awkward moments: during a rollout, beside other losses, and around a rescue.

use super::{AUTO, Cluster};
use crate::world::shop;
use jaco_model::command::{Command, Rescue};
use jaco_model::entity::{ClusterMeta, DataPhase, InstanceState, Node};
use jaco_queries::may_refresh;
use std::sync::Arc;
use std::time::Duration;

impl Cluster {
    /// Unlike `lose`, this goes through the state machine.
    fn declare_down(&mut self, host: &str) {
        let node = self.world.node_id(host);
        let epoch = self.world.state.nodes[&node].liveness_epoch + 1;
        let down = Command::SetLiveness { node, up: false, epoch, evidence: Vec::new() };
        self.world.send(down).unwrap();
    }

    /// Lets `auto` begin a promotion, which the standby's node has yet to settle.
    fn begin_auto(&mut self) {
        self.world.advance(Duration::from_secs(121));
        self.world.converge();
        assert_eq!(self.last_phase(), DataPhase::Waiting);
    }

    pub(super) fn pause(&mut self) {
        let meta = self.world.state.cluster.as_deref().unwrap().clone();
        self.world.state.cluster = Some(Arc::new(ClusterMeta { paused: true, ..meta }));
    }
}

#[test]
fn auto_acts_on_a_loss_at_which_the_group_has_no_instance() {
    let mut cluster = Cluster::protected(AUTO);
    let instance = cluster.world.state.instances.keys().next().unwrap().clone();
    cluster.world.report(&instance, InstanceState::Stopped, None, 0);
    assert!(cluster.world.state.instances.is_empty());
    cluster.declare_down("a");
    cluster.wait(60);
    assert!(cluster.world.state.data_operations.is_empty());
    cluster.wait(61);
    cluster.assert_serves_on("b");
}

#[test]
fn auto_remembers_an_unleased_container_whose_instance_is_dropped() {
    for (is_leased, primary) in [(true, "b"), (false, "a")] {
        let mut cluster = Cluster::protected(&format!("{AUTO}; reader volume=data read_only"));
        let reader = cluster.newest_instance("reader").clone();
        if !is_leased {
            let status = &reader.status;
            let unclaimed =
                jaco_fixtures::instance_report(reader.id.clone(), status.state, status.since);
            let node = reader.node.clone();
            let report = Command::Report { node, instances: vec![unclaimed], volumes: Vec::new() };
            cluster.world.send(report).unwrap();
        }
        cluster.declare_down("a");
        cluster.apply(AUTO);
        cluster.wait(0);
        assert!(!cluster.world.state.instances.contains_key(&reader.id));
        cluster.wait(600);
        assert_eq!(cluster.primary(), primary);
    }
}

#[test]
fn auto_acts_again_after_a_host_has_returned_without_its_engine() {
    let mut cluster = Cluster::protected(AUTO);
    let condition = Node::ENGINE_UNAVAILABLE.to_owned();
    cluster.world.change_node("a", |node| node.facts.conditions.push(condition));
    cluster.lose("a");
    cluster.begin_auto();
    cluster.moves("returned a");
    assert_eq!(cluster.last_phase(), DataPhase::Failed);
    cluster.standby("halted db");
    cluster.wait(121);
    cluster.assert_serves_on("b");
}

#[test]
fn auto_outlasts_a_short_outage_of_the_standby_but_not_a_cancel() {
    for (end, primary) in [("fail db", "b"), ("cancel db", "a")] {
        let mut cluster = Cluster::protected(AUTO);
        cluster.lose("a");
        cluster.begin_auto();
        cluster.world.set_alive("b", false);
        assert_eq!(cluster.data(end), "");
        cluster.world.set_alive("b", true);
        cluster.wait(600);
        assert_eq!(cluster.primary(), primary, "{end}");
    }
}

#[test]
fn of_two_lost_groups_one_gets_the_room_and_auto_comes_first() {
    for other in ["queue standby=auto@b", "cache standby=manual@b"] {
        let services =
            format!("db volume=data cpu=1500 standby=auto@b; {other} volume=more cpu=1500");
        let mut cluster = Cluster::protected(&services);
        cluster.world.change_node("b", |node| node.facts.capacity.cpu_milli = 2_000);
        cluster.lose("a");
        cluster.wait(121);
        assert_eq!(cluster.primary(), "b", "{other}");
        let placed = cluster.world.placed();
        assert!(placed.iter().any(|id| id.starts_with("shop-db-") && id.ends_with("@b")));
        assert_eq!(cluster.world.state.data_operations.len(), 1, "{other}");
    }
}

#[test]
fn a_switch_waits_for_the_lease_of_a_node_that_was_removed() {
    let mut cluster = Cluster::protected(AUTO);
    cluster.world.remove_node("a");
    assert_eq!(cluster.standby("promote db"), "");
    cluster.wait(0);
    assert_eq!(cluster.last_phase(), DataPhase::Stopping);
    cluster.wait(50);
    cluster.assert_serves_on("b");
}

#[test]
fn a_rescue_ends_a_promotion_and_leaves_the_next_one_to_a_user() {
    let mut cluster = Cluster::protected(AUTO);
    cluster.lose("a");
    cluster.begin_auto();
    let recovery = jaco_fixtures::first_rescue();
    let node = cluster.world.node_id("b");
    let reachable = [cluster.world.node_id("c")].into();
    let rescue = Rescue { node, raft_id: 9, recovery, reachable };
    cluster.world.send(Command::Rescue(Box::new(rescue))).unwrap();
    assert_eq!(cluster.last_phase(), DataPhase::Failed);
    for host in ["a", "c"] {
        cluster.world.change_node(host, |node| node.voter = true);
    }
    cluster.wait(600);
    assert!(cluster.standby("list").ends_with("lost before the cluster was rescued"));
    assert_eq!(cluster.world.state.data_operations.len(), 1);
    assert_eq!(cluster.standby("promote db"), "");
    cluster.wait(0);
    cluster.assert_serves_on("b");
}

#[test]
fn a_paused_cluster_neither_places_nor_refreshes_nor_promotes() {
    let mut cluster = Cluster::started(AUTO);
    cluster.pause();
    cluster.wait(600);
    assert!(cluster.copies().is_empty());

    let mut cluster = Cluster::protected(AUTO);
    cluster.pause();
    let state = &cluster.world.state;
    assert!(!may_refresh(state, state.standbys_of(&shop()).next().unwrap()));
    cluster.lose("a");
    cluster.wait(600);
    assert!(cluster.standby("list").ends_with("the cluster is paused"));
    assert!(cluster.world.state.data_operations.is_empty());
    cluster.world.send(Command::Resume).unwrap();
    cluster.wait(0);
    cluster.assert_serves_on("b");
}
