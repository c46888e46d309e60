//! Tests of the clones that keep a standby's data from before an unclean boot of its source.

use super::{Cluster, MANUAL};
use crate::world::{data, fault, shop};
use jaco_fixtures::data::{self as fixtures, group_key};
use jaco_model::WallMs;
use jaco_model::command::{Command, DataReport, FoundCopy, StandbyReport};
use jaco_model::entity::{DataPhase, InstanceState, Marker, Role};
use jaco_queries::may_refresh;
use jaco_reports::Goal;
use jaco_views::WaitFor;
use std::sync::Arc;

const DAY: u64 = 86_400;

impl Cluster {
    fn boot_uncleanly(&mut self, host: &str, boot_id: &str) {
        let report = DataReport::UncleanBoot { boot_id: boot_id.to_owned() };
        self.world.send(fixtures::report(&self.world.node_id(host), report)).unwrap();
    }

    fn report_of_holder(&mut self, step: StandbyReport) {
        let place = self.world.state.placed_standbys().next().unwrap().1.clone();
        let report = DataReport::Standby { id: place.id, step };
        self.world.send(fixtures::report(&place.node, report)).unwrap();
        self.wait(0);
    }

    /// All clones get one time, as they do while no refresh comes between them.
    fn boot_and_clone(&mut self, boot_id: &str) {
        self.boot_uncleanly("a", boot_id);
        self.report_of_holder(StandbyReport::Cloned { data_as_of: WallMs(1) });
    }

    fn is_refreshed(&self) -> bool {
        let state = &self.world.state;
        state.standbys.values().all(|standby| may_refresh(state, standby))
    }

    /// Runs the leader and the nodes until an instance of `revision` exists.
    fn start_until_placed(&mut self, revision: u64) {
        for _ in 0..20 {
            self.world.pass();
            if self.world.state.instances.values().any(|new| new.revision.0 == revision) {
                return;
            }
            self.world.simulate_nodes();
        }
        panic!("revision {revision} is not placed");
    }

    /// Lets the database fail and recover, and changes nothing else in the state.
    fn interrupt_service(&mut self) {
        let now = WallMs(self.world.clock().wall.0);
        let id = self.world.state.instances.keys().next().unwrap().clone();
        let instance = Arc::make_mut(self.world.state.instances.get_mut(&id).unwrap());
        assert_eq!(instance.status.state, InstanceState::Running);
        instance.status.since = now;
    }
}

#[test]
fn a_standby_waits_for_its_clone_which_stays_for_a_day_of_readiness() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.boot_uncleanly("b", "of the standby's host");
    assert!(cluster.is_refreshed());
    cluster.boot_uncleanly("a", "one");
    cluster.wait(3_600);
    assert_eq!(cluster.copies(), ["b.1 standby", "b.2 filling"]);
    assert!(!cluster.is_refreshed());
    assert!(cluster.data("rm jaco_shop_data b 2").contains("from before an unclean boot"));

    cluster.boot_and_clone("one");
    cluster.boot_uncleanly("a", "one");
    assert!(cluster.is_refreshed(), "a repeated report changes nothing");
    cluster.wait(DAY - 60);
    cluster.interrupt_service();
    cluster.wait(DAY - 60);
    assert_eq!(cluster.copies(), ["b.1 standby", "b.2 retired"]);
    cluster.wait(120);
    assert_eq!(cluster.copies(), ["b.1 standby"]);
}

#[test]
fn a_clone_outlasts_any_time_in_which_its_service_is_stopped_or_lost() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.boot_and_clone("one");
    cluster.lose("a");
    cluster.wait(30 * DAY);
    assert_eq!(cluster.copies(), ["b.1 standby", "b.2 retired"]);

    let mut cluster = Cluster::protected(MANUAL);
    cluster.boot_and_clone("one");
    let scale = Command::Scale { deployment: shop(), services: [("db".into(), 0)].into() };
    cluster.world.send(scale).unwrap();
    cluster.wait(0);
    cluster.wait(30 * DAY);
    assert!(cluster.copies().contains(&"b.2 retired".to_owned()), "{:?}", cluster.copies());
}

#[test]
fn a_host_that_keeps_crashing_leaves_the_two_oldest_clones_and_the_newest() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.boot_uncleanly("a", "before the first clone");
    for boot_id in ["one", "two", "three", "four", "five"] {
        cluster.boot_and_clone(boot_id);
    }
    assert_eq!(cluster.copies(), ["b.1 standby", "b.2 retired", "b.3 retired", "b.6 retired"]);

    assert_eq!(cluster.data("promote db 2"), "");
    cluster.wait(0);
    cluster.assert_serves_on("b");
    let state = &cluster.world.state;
    let primary = state.primary_copy("jaco_shop_data", &cluster.world.node_id("b")).unwrap();
    assert_eq!((primary.key.number, primary.precedes_unclean_boot), (2, false));
}

#[test]
fn the_wait_after_a_promotion_ignores_a_rollout_that_the_damage_has_paused() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.boot_and_clone("one");
    cluster.apply("db volume=data standby=manual image=2 on_failure=pause");
    cluster.start_until_placed(2);
    let id = cluster.world.state.instances.keys().next_back().unwrap().clone();
    cluster.world.report(&id, InstanceState::Failed, Some(fault("container_exited", None)), 3);
    cluster.wait(60);
    let deployment = shop();
    let service = "db".into();
    let goal =
        Goal { deployment: &deployment, service: Some(&service), condition: WaitFor::Active };
    assert!(goal.paused_rollout(&cluster.world.state).is_some());

    assert_eq!(cluster.data("promote db 2"), "");
    for _ in 0..20 {
        if cluster.last_phase() != DataPhase::Succeeded {
            cluster.world.converge();
            data::work(&mut cluster.world, false);
        }
    }
    assert_eq!(cluster.last_phase(), DataPhase::Succeeded);
    for _ in 0..3 {
        assert_eq!(goal.paused_rollout(&cluster.world.state), None);
        assert_eq!(goal.failure(&cluster.world.state), None);
        cluster.world.pass();
        cluster.world.simulate_nodes();
    }
    cluster.wait(60);
    assert!(goal.is_reached(&cluster.world.state));
}

#[test]
fn a_standby_without_room_is_held_for_ten_minutes_of_readiness() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.wait(3_600);
    cluster.boot_uncleanly("a", "one");
    let no_room = || StandbyReport::NotCloned { cause: fault("no_space", None) };
    for _ in 0..2 {
        cluster.wait(590);
        cluster.report_of_holder(no_room());
        assert!(!cluster.is_refreshed());
        cluster.interrupt_service();
    }
    cluster.wait(601);
    cluster.report_of_holder(no_room());
    assert!(cluster.is_refreshed());
    assert_eq!(cluster.copies(), ["b.1 standby"]);
}

#[test]
fn no_move_overwrites_a_standby_that_has_no_clone_yet() {
    let mut cluster = Cluster::protected(MANUAL);
    assert_eq!(cluster.moves("db to b"), "");
    cluster.boot_uncleanly("a", "one");
    assert_eq!(cluster.last_phase(), DataPhase::Failed);
    assert!(cluster.moves("db to b").contains("cannot move to its standby yet"));

    assert_eq!(cluster.moves("db to c"), "");
    cluster.wait(0);
    cluster.assert_serves_on("c");
    assert!(!cluster.is_refreshed());
    cluster.report_of_holder(StandbyReport::Cloned { data_as_of: WallMs(1) });
    assert_eq!(cluster.moves("db to b"), "");
    cluster.wait(0);
    cluster.assert_serves_on("b");
    assert!(cluster.copies().contains(&"b.2 retired".to_owned()), "{:?}", cluster.copies());
}

#[test]
fn a_standby_that_ends_before_its_clone_is_kept_in_its_place() {
    for services in ["db volume=data", "db volume=data volume=more standby=manual"] {
        let mut cluster = Cluster::protected(MANUAL);
        cluster.boot_uncleanly("a", "one");
        cluster.apply(services);
        assert_eq!(cluster.copies(), ["b.1 retired", "b.2 removing"], "{services}");
    }

    let mut cluster = Cluster::protected(MANUAL);
    cluster.boot_uncleanly("a", "one");
    cluster.lose("a");
    assert_eq!(cluster.standby("promote db"), "");
    cluster.wait(0);
    assert_eq!(cluster.primary(), "b");
}

#[test]
fn a_clone_that_a_rescue_has_forgotten_is_not_filled_again() {
    let mut cluster = Cluster::protected(MANUAL);
    cluster.boot_uncleanly("a", "one");
    let clone = cluster.world.state.volume_copies.values().next_back().unwrap().clone();
    let found = FoundCopy {
        key: clone.key.clone(),
        group: group_key("shop", "db", 0),
        part: clone.part.clone(),
        marker: Marker { role: Role::Retired, epoch: 0 },
        data_as_of: WallMs(1),
    };
    let report = DataReport::Found { copies: vec![found] };
    cluster.world.send(fixtures::report(&clone.key.node, report)).unwrap();
    cluster.wait(0);
    assert_eq!(cluster.copies(), ["b.1 standby", "b.2 diverged"]);
    assert!(cluster.is_refreshed());
}
