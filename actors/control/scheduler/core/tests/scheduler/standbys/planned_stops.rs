//! Tests that a service is away in each state of a planned stop, and in none after a crash.

use super::bad_days::{database, declare, report};
use super::sync::SYNC;
use super::{AUTO, Cluster, MANUAL};
use crate::world::availability::HELD_THROUGHOUT;
use crate::world::{World, fault, shop};
use jaco_model::InstanceId;
use jaco_model::command::{Command, NodeAction, RestartTarget, StandbyReport, Step};
use jaco_model::entity::InstanceState::{self, Completed, Degraded, Failed, Pending, Starting};
use jaco_model::entity::{Desired, Drain};
use jaco_queries::{awaited_services, services_to_quiesce, takes_requests};

const SITE: &str = "db volume=data; web after=db visited";
const STOP_FIRST: &str = "web order=stop-first visited";

fn id(text: &str) -> InstanceId {
    format!("shop-{text}").parse().unwrap()
}

impl Cluster {
    fn recorded(services: &str) -> Cluster {
        let mut cluster = Cluster::started(services);
        cluster.wait(60);
        cluster.world.record_states();
        cluster
    }

    /// Reports states of an instance, each with the code of its fault or with `""`.
    fn pass_through(&mut self, instance: &str, steps: &[(InstanceState, &str)]) {
        for &(state, code) in steps {
            let reported = if code.is_empty() { None } else { Some(fault(code, None)) };
            self.world.report(&id(instance), state, reported, 0);
        }
    }

    /// Updates a stop-first `web` until its first instance is retired.
    fn retire_for(&mut self, services: &str) {
        self.apply(services);
        self.world.pass();
        self.world.simulate_nodes();
        self.world.pass();
        assert_eq!(self.world.state.instances[&id("web-0.g1")].desired, Desired::Stop);
    }

    fn drain(&mut self, drain: Drain) {
        let node = self.world.node_id("a");
        self.world.send(Command::ManageNode { node, action: NodeAction::Drain { drain } }).unwrap();
    }

    fn restart(&mut self, in_place: bool) {
        let target = RestartTarget::Deployment { deployment: shop() };
        self.world.send(Command::Restart { target, in_place }).unwrap();
    }

    /// Lets the cluster settle, and returns the availability of a service since the last such call.
    fn outcome(&mut self, service: &str) -> String {
        self.wait(0);
        self.wait(60);
        let availability = self.world.availability(service);
        self.world.record_states();
        availability
    }
}

fn takers(world: &World) -> Vec<String> {
    let taking = world.state.instances.values().filter(|own| takes_requests(&world.state, own));
    taking.map(|own| own.id.to_string()).collect()
}

#[test]
fn an_update_a_restart_and_each_kind_of_move_leave_no_gap() {
    let mut cluster = Cluster::recorded(SITE);
    cluster.apply("db volume=data env=a:b; web after=db visited");
    assert_eq!(cluster.outcome("db"), HELD_THROUGHOUT, "update");
    cluster.restart(false);
    assert_eq!(cluster.outcome("db"), HELD_THROUGHOUT, "restart");
    assert_eq!(cluster.moves("db to b"), "");
    assert_eq!(cluster.outcome("db"), HELD_THROUGHOUT, "move");
    assert_eq!(cluster.moves("drain b db:c"), "");
    assert_eq!(cluster.outcome("db"), HELD_THROUGHOUT, "drain with data");

    let mut cluster = Cluster::protected(MANUAL);
    cluster.world.record_states();
    assert_eq!(cluster.moves("db to b"), "");
    assert_eq!(cluster.outcome("db"), HELD_THROUGHOUT, "switchover");
}

#[test]
fn a_restore_and_a_promotion_leave_no_gap_for_any_service_of_the_group() {
    for service in ["db", "web"] {
        let mut cluster = Cluster::started("db volume=data; web volume=data after=db:healthy");
        assert_eq!(cluster.data("target"), "");
        cluster.apply("db volume=data backup=offsite; web volume=data after=db:healthy");
        cluster.wait(60);
        assert_eq!(cluster.data("backup db"), "");
        cluster.outcome(service);
        for command in ["restore db a", "promote db 0"] {
            assert_eq!(cluster.data(command), "");
            assert_eq!(cluster.outcome(service), HELD_THROUGHOUT, "{service}: {command}");
        }
    }
}

#[test]
fn an_upgrade_of_the_data_leaves_no_gap() {
    let mut cluster = Cluster::recorded("db volume=data");
    cluster.upgrade().unwrap();
    assert_eq!(cluster.outcome("db"), HELD_THROUGHOUT);
}

#[test]
fn a_drain_holds_requests_only_for_a_replica_that_comes_back() {
    for (services, drain, expected) in [
        ("web visited", Drain::Move, "serves"),
        ("web singleton visited", Drain::Move, HELD_THROUGHOUT),
    ] {
        let mut cluster = Cluster::recorded(services);
        cluster.drain(drain);
        assert_eq!(cluster.outcome("web"), expected, "{services}");
    }
    let mut cluster = Cluster::recorded("web volume=data visited");
    cluster.drain(Drain::Stop);
    let outcome = cluster.outcome("web");
    assert!(outcome.ends_with("down"), "{outcome}");
}

/// A node reports the same states for `capture: stop`.
#[test]
fn a_restart_in_place_outlasts_the_faults_of_a_start_that_succeeds() {
    let mut cluster = Cluster::recorded(SITE);
    let waits = ["", "depends_on_unmet", "in_use", "quorum_lost", "isolation_unavailable"];
    cluster.restart(true);
    cluster.pass_through("db-0.g1", &waits.map(|code| (Pending, code)));
    cluster.pass_through("db-0.g1", &[(Starting, "volume_waiting"), (Starting, "unhealthy")]);
    let state = &cluster.world.state;
    let awaited = awaited_services(state, &cluster.spec, &"web".into());
    assert_eq!(awaited, ["db".into()].into());
    assert_eq!(cluster.outcome("db"), HELD_THROUGHOUT);
}

#[test]
fn a_service_that_fails_by_itself_is_not_away() {
    let exited = (Pending, "container_exited");
    let failing = (Starting, "unhealthy");
    for (steps, expected) in [
        (vec![exited, (Starting, "container_exited"), failing], "serves down serves"),
        (vec![(Degraded, "unhealthy"), (Pending, "unhealthy"), failing], "serves down serves"),
        (vec![(Pending, ""), (Starting, ""), exited, failing], "serves away down serves"),
        (vec![(Completed, "")], "serves down"),
    ] {
        let mut cluster = Cluster::recorded(SITE);
        cluster.pass_through("db-0.g1", &steps);
        cluster.world.simulate_nodes();
        assert_eq!(cluster.world.availability("db"), expected, "{steps:?}");
    }
}

#[test]
fn a_failed_update_is_away_only_while_it_may_go_back() {
    for (action, expected) in [("rollback", HELD_THROUGHOUT), ("pause", "serves away down")] {
        let mut cluster = Cluster::recorded(STOP_FIRST);
        cluster.retire_for(&format!("{STOP_FIRST} image=2 on_failure={action}"));
        cluster.pass_through("web-0.g1", &[(InstanceState::Stopped, "")]);
        let exits = [(Starting, ""), (Pending, "container_exited"), (Failed, "restart_exhausted")];
        cluster.pass_through("web-0.g2", &exits);
        assert_eq!(cluster.outcome("web"), expected, "{action}");
    }
}

#[test]
fn a_service_is_not_away_before_its_first_start_or_while_it_is_stopped() {
    let mut cluster = Cluster::recorded("web visited");
    cluster.apply("cache; web after=cache visited");
    assert_eq!(cluster.outcome("cache"), "down serves");
    let services = || ["web".into()].into();
    cluster.world.send(Command::Stop { deployment: shop(), services: services() }).unwrap();
    assert_eq!(cluster.outcome("web"), "serves down");
    cluster.world.send(Command::Start { deployment: shop(), services: services() }).unwrap();
    assert_eq!(cluster.outcome("web"), "down away serves");
    let delete = Command::Delete { deployment: shop(), volumes: false, purge: false };
    cluster.world.send(delete).unwrap();
    assert_eq!(cluster.outcome("web"), "serves down");
}

#[test]
fn a_takeover_in_sync_is_awaited_from_the_loss() {
    let mut cluster = Cluster::in_sync(SYNC);
    cluster.world.record_states();
    declare(&mut cluster, 0, false);
    cluster.wait(3);
    assert_eq!(cluster.outcome("db"), HELD_THROUGHOUT);
}

#[test]
fn a_takeover_with_other_writers_is_awaited_from_the_loss() {
    let mut cluster = Cluster::in_sync("db volume=data standby=sync; web volume=data");
    cluster.world.record_states();
    declare(&mut cluster, 0, false);
    let lost_since = cluster.world.state.lost_primary(&database(&cluster)).unwrap().since;
    report(&mut cluster, StandbyReport::FreshFiles { lost_since });
    cluster.wait(3);
    cluster.wait(30);
    for service in ["db", "web"] {
        assert_eq!(cluster.world.availability(service), HELD_THROUGHOUT, "{service}");
    }
}

#[test]
fn a_report_of_old_files_ends_that_wait_but_only_for_its_own_loss() {
    let mut cluster = Cluster::in_sync("db volume=data standby=sync; web volume=data");
    cluster.world.record_states();
    declare(&mut cluster, 0, false);
    let lost_since = cluster.world.state.lost_primary(&database(&cluster)).unwrap().since;
    report(&mut cluster, StandbyReport::OldFiles { lost_since });
    assert_eq!(cluster.world.availability("db"), "serves away down");

    declare(&mut cluster, 1, true);
    declare(&mut cluster, 600, false);
    cluster.world.record_states();
    report(&mut cluster, StandbyReport::OldFiles { lost_since });
    assert_eq!(cluster.world.availability("db"), "away");
}

#[test]
fn a_failover_after_two_minutes_is_awaited_only_once_it_begins() {
    let mut cluster = Cluster::protected(AUTO);
    cluster.world.record_states();
    declare(&mut cluster, 0, false);
    cluster.wait(0);
    assert_eq!(cluster.world.availability("db"), "serves down");
    cluster.wait(121);
    assert_eq!(cluster.outcome("db"), "serves down away serves");
}

#[test]
fn the_last_replica_takes_requests_after_its_retirement_unless_its_node_is_down() {
    let mut cluster = Cluster::recorded(STOP_FIRST);
    cluster.retire_for(&format!("{STOP_FIRST} image=2"));
    assert_eq!(takers(&cluster.world), ["shop-web-0.g1"]);
    cluster.world.set_alive("a", false);
    assert!(takers(&cluster.world).is_empty());
}

#[test]
fn replicas_that_a_lock_retires_together_each_quiesce_and_serve() {
    let mut cluster = Cluster::recorded("db volume=data; web replicas=2 volume=data visited");
    for command in ["db to b", "listed db", "close db 5"] {
        assert_eq!(cluster.moves(command), "");
    }
    cluster.world.pass();
    cluster.world.pass();
    let state = &cluster.world.state;
    for instance in ["web-0.g1", "web-1.g1"].map(|name| &state.instances[&id(name)]) {
        assert_eq!(instance.desired, Desired::Stop);
        assert_eq!(services_to_quiesce(state, instance), ["web".into()].into());
    }
    assert_eq!(takers(&cluster.world), ["shop-web-0.g1", "shop-web-1.g1"]);
    assert_eq!(cluster.outcome("web"), HELD_THROUGHOUT);
}

#[test]
fn an_instance_that_was_given_up_takes_no_requests_when_its_node_returns() {
    let mut cluster = Cluster::recorded("web visited");
    cluster.world.set_alive("a", false);
    cluster.wait(600);
    cluster.world.set_alive("a", true);
    cluster.pass_through("web-0.g2", &[(Pending, "")]);
    assert!(takers(&cluster.world).is_empty());
}

#[test]
fn a_change_of_the_waiting_reason_alone_reaches_only_the_nodes_of_the_deployment() {
    let mut cluster = Cluster::recorded("db volume=data");
    // A network of the deployment, which has its only block on `a`.
    let mut spec = cluster.spec.clone();
    spec.networks.entry("_default".to_owned()).or_default();
    spec.services.insert("web".into(), jaco_fixtures::service("web", &["_default"]));
    cluster.set_schedulable(false);
    cluster.world.apply(spec).unwrap();
    cluster.wait(60);

    let before = cluster.world.state.clone();
    let waiting = Some(fault("node_lost", None));
    let explain = Step::Explain { replica: "shop-db-0".into(), waiting };
    cluster.world.send(jaco_fixtures::schedule(vec![explain])).unwrap();
    let state = &cluster.world.state;
    assert!(!state.has_same_network(&before));
    let is_same = |host| state.has_same_stops_near(&before, &cluster.world.node_id(host));
    assert_eq!([is_same("a"), is_same("b")], [false, true]);
}
