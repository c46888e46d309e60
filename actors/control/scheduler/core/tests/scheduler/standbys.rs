//! Tests of standbys: their place, their fate among other changes, and their promotion.

mod bad_days;
mod forecasts;
mod kept;
mod losses;
mod places;
mod planned_stops;
mod plans;
mod services;
mod survival;
mod sync;
mod sync_outlook;
mod takeovers;
mod unclean_boots;
mod upgrades;

use crate::world::{World, data, moves, shop, specs, standbys};
use jaco_fixtures::data::{self as fixtures, group_key};
use jaco_model::command::{Command, DataReport, FoundCopy, NodeAction, StandbyReport};
use jaco_model::entity::{DataPhase, Drain, Marker, Node, Role};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, WallMs};
use jaco_queries::{awaited_promotion, may_refresh};
use jaco_state::host_of;
use std::time::Duration;

const AUTO: &str = "db volume=data standby=auto";
const MANUAL: &str = "db volume=data standby=manual";

/// Three nodes, with `shop/db` on `a`.
struct Cluster {
    world: World,
    spec: DeploymentSpec,
}

fn revision(services: &str) -> DeploymentSpec {
    let mut spec = specs::deployment("shop");
    services.split("; ").for_each(|service| specs::add(&mut spec, service));
    spec
}

impl Cluster {
    /// Starts the services on `a`, and leaves their standby unplaced.
    fn started(services: &str) -> Cluster {
        let mut cluster = Cluster { world: World::new(3), spec: revision(services) };
        cluster.set_schedulable(false);
        cluster.world.apply(cluster.spec.clone()).unwrap();
        cluster.world.converge();
        cluster.set_schedulable(true);
        cluster
    }

    /// Also fills the standby on `b`, and takes the leases.
    fn protected(services: &str) -> Cluster {
        let mut cluster = Cluster::started(services);
        cluster.wait(60);
        cluster.standby("leases");
        cluster.world.advance(Duration::from_secs(60));
        cluster
    }

    fn set_schedulable(&mut self, is_schedulable: bool) {
        for host in ["b", "c"] {
            self.world.change_node(host, |node| node.schedulable = is_schedulable);
        }
    }

    /// Lets the time pass, and then the leader and the nodes do all that they can.
    fn wait(&mut self, seconds: u64) {
        self.world.advance(Duration::from_secs(seconds));
        self.world.converge();
        while data::work(&mut self.world, false) {
            self.world.converge();
        }
        // The harness writes nodes directly, which breaks these two.
        let violation = self.world.state.check().err();
        assert_eq!(violation.filter(|violation| ![6, 14].contains(&violation.number)), None);
    }

    fn apply(&mut self, services: &str) {
        self.spec = revision(services);
        self.world.apply(self.spec.clone()).unwrap();
    }

    fn lose(&mut self, host: &str) {
        self.world.set_alive(host, false);
        self.wait(0);
    }

    fn standby(&mut self, text: &str) -> String {
        standbys::run(&mut self.world, &self.spec, text).trim_end().to_owned()
    }

    fn data(&mut self, text: &str) -> String {
        data::run(&mut self.world, &self.spec, text)
    }

    fn moves(&mut self, text: &str) -> String {
        moves::run(&mut self.world, &self.spec, text)
    }

    fn primary(&self) -> String {
        let group = self.world.state.group(&group_key("shop", "db", 0)).unwrap();
        host_of(&self.world.state, &group.node.unwrap())
    }

    /// Returns the volume copies as `a.0 diverged`, with host and number.
    fn copies(&self) -> Vec<String> {
        let state = &self.world.state;
        let copies = state.volume_copies.values().map(|copy| {
            format!("{}.{} {}", host_of(state, &copy.key.node), copy.key.number, copy.role.as_str())
        });
        copies.collect()
    }

    fn last_phase(&self) -> DataPhase {
        self.world.state.data_operations.values().next_back().unwrap().phase
    }

    fn assert_serves_on(&self, host: &str) {
        let placed = self.world.placed();
        assert_eq!(self.primary(), host);
        assert!(placed.len() == 1 && placed[0].ends_with(&format!("@{host}")), "{placed:?}");
    }
}

#[test]
fn a_standby_prefers_another_zone_and_needs_the_same_architecture() {
    for label in ["zone", "jaco.io/zone"] {
        let mut cluster = Cluster::started(MANUAL);
        cluster.world.change_node("c", |node| _ = node.labels.insert(label.into(), "west".into()));
        cluster.wait(0);
        assert_eq!(cluster.copies(), ["c.1 standby"], "{label}");
    }

    let mut cluster = Cluster::started(MANUAL);
    for host in ["b", "c"] {
        cluster.world.change_node(host, |node| node.facts.platform.arch = "arm64".to_owned());
    }
    cluster.wait(0);
    let reason = "no node can take the standby (b: other_architecture, c: other_architecture)";
    assert_eq!(cluster.standby("list"), format!("shop/db: {reason}"));
    assert_eq!(cluster.world.pass(), Vec::new(), "the reason is written once");
}

#[test]
fn data_that_cannot_follow_is_refused_without_a_trace() {
    for services in [
        "db replicas=2 volume=data per_replica standby=auto",
        "db volume=data external=data standby=auto",
        "db volume=data recreate=60 standby=auto",
        "db volume=data standby=auto; web volume=data standby=manual",
    ] {
        let mut world = World::new(3);
        let fault = world.apply(revision(services)).unwrap_err();
        assert_eq!(fault.detail("field"), Some("x-jaco.standby"), "{services}: {fault}");
        assert!(world.state.deployments.is_empty() && world.state.standbys.is_empty());
    }
    let mut cluster = Cluster::protected("db volume=data per_replica standby=auto");
    let scale = Command::Scale { deployment: shop(), services: [("db".into(), 2)].into() };
    assert_eq!(cluster.world.send(scale).unwrap_err().code, ErrorCode::ValidationFailed);
    assert!(cluster.world.state.deployments[&shop()].scale.is_empty());
}

#[test]
fn a_standby_outlasts_a_drain_and_a_reboot_but_not_fifteen_minutes() {
    let mut cluster = Cluster::protected(MANUAL);
    let node = cluster.world.node_id("b");
    let action = NodeAction::Drain { drain: Drain::Move };
    cluster.world.send(Command::ManageNode { node, action }).unwrap();
    cluster.lose("b");
    cluster.wait(840);
    assert_eq!(cluster.copies(), ["b.1 standby"]);
    cluster.wait(61);
    assert_eq!(cluster.copies(), ["b.1 removing", "c.2 standby"]);
}

#[test]
fn an_unwanted_standby_is_removed_only_while_the_primary_has_the_data() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.apply("db volume=data");
    assert_eq!(cluster.copies(), ["b.1 removing"]);

    let mut cluster = Cluster::protected(MANUAL);
    cluster.lose("a");
    cluster.apply("db volume=data");
    assert_eq!(cluster.copies(), ["b.1 retired"]);

    for (volumes, expected) in [(false, "b.1 retired"), (true, "b.1 removing")] {
        let mut cluster = Cluster::protected(MANUAL);
        cluster.lose("a");
        cluster.world.send(Command::Delete { deployment: shop(), volumes, purge: false }).unwrap();
        assert_eq!(cluster.copies(), [expected]);
        assert!(cluster.world.state.standbys.is_empty());
    }
}

#[test]
fn a_standby_follows_a_rename_and_is_filled_anew_for_a_new_volume() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.apply("store volume=data standby=manual");
    cluster.wait(0);
    assert!(cluster.standby("list").starts_with("shop/store: current on b from a"));
    assert_eq!(cluster.copies(), ["b.1 standby"]);
    cluster.apply("store volume=data volume=logs standby=manual");
    assert_eq!(cluster.copies(), ["b.1 removing"]);
}

/// As in valkey#579, where a primary that came back empty wiped its replicas.
#[test]
fn a_diverged_standby_is_kept_and_ignores_late_reports() {
    let mut cluster = Cluster::protected(MANUAL);
    let old = cluster.world.state.placed_standbys().next().unwrap().1.clone();
    cluster.standby("diverged db");
    cluster.wait(0);
    let late = DataReport::Standby { id: old.id, step: StandbyReport::Gone };
    cluster.world.send(fixtures::report(&old.node, late)).unwrap();
    assert_eq!(cluster.copies(), ["b.1 diverged", "b.2 standby"]);
    assert!(cluster.data("rm jaco_shop_data b 2").contains("is the standby"));
    cluster
        .world
        .send(Command::Delete { deployment: shop(), volumes: true, purge: false })
        .unwrap();
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["b.1 diverged"]);
}

#[test]
fn a_restore_retires_the_standby() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.data("target");
    assert_eq!(cluster.data("restore db a data"), "");
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["a.0 retired", "a.2 primary", "b.1 retired", "b.3 standby"]);
}

#[test]
fn a_user_promotes_onto_a_cordoned_node_and_the_old_data_diverges() {
    let mut cluster = Cluster::protected(MANUAL);
    assert!(cluster.standby("promote db").contains("is up and has its data"));
    cluster.lose("a");
    cluster.wait(3_600);
    assert_eq!(cluster.primary(), "a");
    cluster.world.change_node("b", |node| node.schedulable = false);
    assert_eq!(cluster.standby("promote db"), "");
    cluster.wait(0);
    cluster.assert_serves_on("b");
    assert_eq!(cluster.copies(), ["a.0 diverged", "b.1 primary", "c.2 standby"]);
    assert_eq!(cluster.data("undo"), "jaco promote shop/db --copy 0\n");
}

#[test]
fn a_standby_that_is_not_whole_is_not_promoted() {
    let mut cluster = Cluster::started(MANUAL);
    cluster.world.converge();
    cluster.data("work");
    cluster.lose("a");
    assert_eq!(cluster.copies(), ["b.1 filling"]);
    assert!(cluster.standby("promote db").contains("is not complete yet"));
}

#[test]
fn a_promotion_fails_if_the_primary_returns_before_the_switch() {
    for has_settled in [false, true] {
        let mut cluster = Cluster::protected(MANUAL);
        cluster.lose("a");
        cluster.standby("promote db");
        if has_settled {
            cluster.data("work");
        }
        assert_eq!(cluster.moves("returned a"), "");
        assert_eq!(cluster.last_phase(), DataPhase::Failed);
        assert_eq!(
            (cluster.primary().as_str(), cluster.copies()),
            ("a", vec!["b.1 standby".to_owned()])
        );
    }
}

#[test]
fn a_switch_waits_for_the_lease_from_the_loss_and_not_from_the_command() {
    // Unlike `wait`, this skips to no timer.
    let pass_after = |cluster: &mut Cluster, seconds| {
        cluster.world.advance(Duration::from_secs(seconds));
        for _ in 0..3 {
            cluster.world.pass();
        }
    };
    let mut cluster = Cluster::protected(AUTO);
    cluster.world.set_alive("a", false);
    pass_after(&mut cluster, 0);
    pass_after(&mut cluster, 30);
    assert_eq!(cluster.standby("promote db"), "");
    cluster.data("work");
    pass_after(&mut cluster, 18);
    assert_eq!(cluster.last_phase(), DataPhase::Stopping);
    pass_after(&mut cluster, 3);
    assert_eq!(cluster.primary(), "b");
}

#[test]
fn the_removal_of_a_lost_primary_keeps_the_standby_for_a_user() {
    let mut cluster = Cluster::protected(AUTO);
    cluster.lose("a");
    cluster.world.remove_node("a");
    cluster.wait(3_600);
    assert!(cluster.standby("list").ends_with("its node was removed"));
    assert_eq!(cluster.standby("promote db"), "");
    cluster.wait(0);
    cluster.assert_serves_on("b");
}

/// As in kubeblocks-addons#3147, where a lag that could only grow after the loss blocked the failover.
#[test]
fn auto_waits_for_after_and_judges_the_age_at_the_loss() {
    let mut cluster = Cluster::protected(AUTO);
    assert_eq!(cluster.standby("list"), "shop/db: current on b from a; auto");
    cluster.lose("a");
    cluster.wait(60);
    cluster.standby("stale db");
    assert!(cluster.world.state.data_operations.is_empty());
    cluster.wait(61);
    cluster.assert_serves_on("b");
}

/// The first case is that of orchestrator#1050, which promoted a replica that was two days old.
#[test]
fn auto_says_why_it_does_not_act() {
    type Trouble = fn(&mut Cluster);
    let cases: [(Trouble, &str); 4] = [
        (|cluster| drop(cluster.standby("stale db")), "its standby is stale"),
        (|cluster| cluster.world.change_node("c", |node| node.voter = false), "three voters"),
        (
            |cluster| cluster.world.change_node("b", |node| node.drain = Some(Drain::Move)),
            "drained",
        ),
        (
            |cluster| cluster.world.change_node("b", |node| node.facts.capacity.cpu_milli = 1),
            "not fit",
        ),
    ];
    for (trouble, reason) in cases {
        let mut cluster = Cluster::protected("db volume=data cpu=500 standby=auto");
        trouble(&mut cluster);
        cluster.lose("a");
        cluster.wait(600);
        assert!(cluster.standby("list").contains(reason), "{}", cluster.standby("list"));
        assert!(cluster.world.state.data_operations.is_empty(), "{reason}");
    }
}

#[test]
fn auto_needs_the_lease_and_does_not_repeat_a_failure() {
    let mut cluster = Cluster::started(AUTO);
    cluster.wait(0);
    for host in ["a", "b", "c"] {
        cluster.world.change_node(host, |node| node.voter = true);
    }
    cluster.lose("a");
    cluster.wait(600);
    assert!(cluster.world.state.data_operations.is_empty());

    let mut cluster = Cluster::protected(AUTO);
    cluster.lose("a");
    cluster.world.advance(Duration::from_secs(121));
    cluster.world.converge();
    cluster.data("fail db");
    cluster.wait(600);
    assert_eq!(cluster.world.state.data_operations.len(), 1);
    assert!(cluster.standby("list").contains("its promotion has failed"));
}

#[test]
fn auto_waits_ten_minutes_for_a_host_that_announced_its_shutdown() {
    let mut cluster = Cluster::protected(AUTO);
    let node = cluster.world.node_id("a");
    let down = Command::SetLiveness { node, up: false, epoch: 1, evidence: vec!["a".into()] };
    cluster.world.send(down).unwrap();
    cluster.wait(540);
    assert!(cluster.world.state.data_operations.is_empty());
    cluster.wait(61);
    cluster.assert_serves_on("b");
}

#[test]
fn auto_leaves_a_hanging_engine_alone_until_its_processes_have_ended() {
    let mut cluster = Cluster::protected(AUTO);
    let condition = Node::ENGINE_UNAVAILABLE.to_owned();
    cluster.world.change_node("a", |node| node.facts.conditions.push(condition));
    cluster.wait(600);
    assert!(cluster.standby("list").contains("may still run"));
    cluster.standby("halted db");
    cluster.wait(60);
    assert!(cluster.world.state.data_operations.is_empty());
    cluster.wait(61);
    cluster.assert_serves_on("b");
}

#[test]
fn the_room_of_a_lost_group_is_set_aside_before_other_replicas_are_placed() {
    let mut cluster = Cluster::protected("db volume=data cpu=2500 standby=auto");
    cluster.world.change_node("c", |node| node.schedulable = false);
    cluster.lose("a");
    let mut blog = specs::deployment("blog");
    specs::add(&mut blog, "web cpu=2500");
    cluster.world.apply(blog).unwrap();
    cluster.wait(0);
    cluster.wait(121);
    cluster.assert_serves_on("b");
}

#[test]
fn a_move_to_the_standby_reverses_the_direction_and_one_elsewhere_keeps_it() {
    let mut cluster = Cluster::protected(MANUAL);
    assert_eq!(cluster.moves("db to b"), "");
    cluster.wait(0);
    cluster.assert_serves_on("b");
    assert_eq!(cluster.copies(), ["a.0 standby", "b.1 primary"]);
    let state = &cluster.world.state;
    assert!(state.standbys.values().all(|standby| may_refresh(state, standby)));

    cluster.world.advance(Duration::from_secs(60));
    assert_eq!(cluster.moves("db to c"), "");
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["a.0 standby", "b.1 retired", "c.2 primary"]);
    let place = cluster.world.state.placed_standbys().next().unwrap().1;
    assert_eq!(place.source, cluster.world.node_id("c"));
}

#[test]
fn the_standby_is_promoted_when_the_source_of_a_move_to_it_dies() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.moves("db to b");
    cluster.moves("listed db");
    cluster.world.set_alive("a", false);
    assert_eq!(cluster.standby("promote db"), "");
    cluster.wait(0);
    cluster.assert_serves_on("b");
}

#[test]
fn a_promotion_returns_to_the_source_when_the_new_node_dies_after_the_switch() {
    let mut cluster = Cluster::protected("db volume=data");
    for step in ["db to b", "listed db", "close db 5"] {
        assert_eq!(cluster.moves(step), "");
    }
    cluster.world.converge();
    cluster.moves("finished db");
    cluster.lose("b");
    assert_eq!(cluster.last_phase(), DataPhase::Switched);
    assert_eq!(cluster.data("promote db 0"), "");
    cluster.wait(1);
    cluster.assert_serves_on("a");
    assert_eq!(cluster.copies(), ["a.0 primary", "b.1 retired"]);
}

#[test]
fn a_marker_that_is_ahead_of_the_state_makes_its_copy_diverge() {
    let mut cluster = Cluster::protected(MANUAL);
    let standby = cluster.world.state.volume_copies.values().next().unwrap().clone();
    let report = |host: &str, number, role, epoch, cluster: &mut Cluster| {
        let mut key = standby.key.clone();
        key.node = cluster.world.node_id(host);
        key.number = number;
        let found = FoundCopy {
            key: key.clone(),
            group: standby.group.clone(),
            part: standby.part.clone(),
            marker: Marker { role, epoch },
            data_as_of: WallMs(1),
        };
        let command = fixtures::report(&key.node, DataReport::Found { copies: vec![found] });
        cluster.world.send(command).unwrap();
    };
    report("b", 1, Role::Standby, 0, &mut cluster);
    assert_eq!(cluster.copies(), ["b.1 standby"]);

    // These are the markers after a promotion that a rescue has forgotten.
    report("b", 1, Role::Primary, 1, &mut cluster);
    report("a", 0, Role::Diverged, 0, &mut cluster);
    assert_eq!(cluster.copies(), ["a.0 diverged", "b.1 diverged"]);
    let state = &cluster.world.state;
    let service = cluster.spec.services.values().next().unwrap();
    assert!(awaited_promotion(state, &shop(), service, &standby.group.slot).is_some());
    cluster.world.advance(Duration::from_secs(1));
    cluster.data("work");
    assert_eq!(cluster.data("promote db 1"), "");
    cluster.wait(0);
    cluster.assert_serves_on("b");
}
