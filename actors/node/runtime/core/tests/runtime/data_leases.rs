//! The lease of a data group with `standby: auto`, from the node's reports to the leader's query.

use crate::script::{Script, instance};
use crate::world::World;
use jaco_model::lease::{DataLease, LeaseClaim};
use jaco_state::NoLease;
use proptest::prelude::*;

pub(crate) const DB: &str = "shop-db-0.g1";

/// Disturbances that a lease must outlast without a stop.
const DISTURBANCES: [&str; 14] = [
    "standby current",
    "standby stale",
    "voter voter1 down",
    "voter voter1 up",
    "voter voter2 down",
    "voter voter2 up",
    "daemon plans replace",
    "daemon plans run",
    "daemon restart",
    "engine down",
    "engine up",
    "fail propose 2",
    "fail answer 2",
    "fail lease 1",
];

pub(crate) fn play(script: &mut Script, commands: &str) {
    commands.split("; ").for_each(|command| script.run_command(command));
}

/// Returns a cluster of three whose database runs here, with a current standby.
pub(crate) fn cluster(db: &str) -> Script {
    let mut script = Script::new();
    play(&mut script, &format!("engine up; node joins; node joins; service db volume=data {db}"));
    play(&mut script, &format!("apply; place {DB}; run 10; standby current; run 10"));
    script.world.lines.clear();
    script
}

fn check(world: &World) -> Result<(), NoLease> {
    let group = world.state.find_group(&"shop".into(), &"db".into(), None).expect("a group");
    world.state.check_data_lease(&group)
}

pub(crate) fn running(world: &World) -> Vec<&String> {
    let containers = world.engine.containers.iter();
    containers.filter(|(_, container)| container.facts.running).map(|(id, _)| id).collect()
}

pub(crate) fn count(world: &World, effect: &str) -> usize {
    world.lines.iter().filter(|line| line.contains(effect)).count()
}

/// In patroni/patroni#2375 and #2379, a healthy primary stops because other nodes have failed.
#[test]
fn a_group_that_nothing_could_replace_outlasts_the_loss_of_the_majority() {
    for (change, reason) in [
        ("service db volume=data standby=manual; apply", NoLease::Manual),
        ("voter voter2 learner", NoLease::FewVoters),
        ("voter voter2 down", NoLease::ThinMajority),
        ("node joins; voter n1 learner; voter voter2 down", NoLease::ThinMajority),
        ("standby filling", NoLease::NoWholeStandby),
        ("standby stale", NoLease::StaleStandby),
        ("voter voter1 down", NoLease::StandbyDown),
        ("voter voter1 drained", NoLease::StandbyDrained),
        ("daemon plans replace", NoLease::NotHeld),
    ] {
        let mut script = cluster("standby=auto");
        assert_eq!(check(&script.world), Ok(()), "{change}");
        play(&mut script, &format!("{change}; run 10; fail lease 999; fail propose 999; run 120"));
        let world = &script.world;
        assert_eq!(check(world), Err(reason), "{change}");
        assert!(world.kill_list.is_empty(), "{change}");
        assert_eq!((running(world).len(), count(world, "  start ")), (1, 0), "{change}");
    }
}

/// In patroni/patroni#3522 and #3022, the old primary hangs in its shutdown.
#[test]
fn a_node_that_is_cut_off_signals_after_30_s_and_kills_after_45_s() {
    let mut script = cluster("standby=auto grace=600");
    script.world.may_stop = true;
    let cut_at = script.world.now;
    play(&mut script, "fail stubborn 1; fail lease 999; fail propose 999; run 28");
    assert_eq!(count(&script.world, "  stop "), 0);
    play(&mut script, "run 3");
    assert_eq!(count(&script.world, "  stop "), 1);
    let kill_after = script.world.kill_list[running(&script.world)[0]].0 - cut_at;
    assert!((43_000..=45_000).contains(&kill_after), "{kill_after}");
}

#[test]
fn the_leases_of_a_node_that_is_down_stay_as_they_were_at_its_loss() {
    let mut held = cluster("standby=auto");
    play(&mut held, "node down; standby stale; daemon plans replace; run 20");
    assert_eq!(check(&held.world), Ok(()));
    let mut withdrawn = cluster("standby=auto");
    play(&mut withdrawn, "standby stale; run 10; node down; standby current; run 20");
    assert_eq!(check(&withdrawn.world), Err(NoLease::NotHeld));
}

#[test]
fn a_node_that_returns_renews_its_lease_before_a_group_takes_it_up() {
    let mut script = cluster("standby=auto");
    play(&mut script, "service web partition=600; apply; place shop-web-0.g1; run 10");
    play(&mut script, "standby stale; run 10; node down; standby current; run 60");
    play(&mut script, "fail lease 2; node up; run 10");
    let world = &script.world;
    assert_eq!((count(world, "stop ctr"), count(world, " in 0 ms")), (0, 0));
    assert_eq!(check(world), Ok(()));
}

#[test]
fn a_run_on_the_data_has_the_lease_from_its_placement_and_gets_no_second_attempt() {
    let mut script = cluster("standby=auto");
    script.world.may_stop = true;
    play(&mut script, "start db command");
    let instances = &script.world.state.instances;
    assert_eq!(instances.values().filter(|placed| placed.status.holds_data_lease()).count(), 2);
    play(&mut script, "run 10");
    assert_eq!(script.world.kill_list.len(), running(&script.world).len());
    play(&mut script, "fail lease 999; run 40");
    assert!(running(&script.world).is_empty());
    play(&mut script, "fail lease 0; run 20");
    let db = script.world.engine.by_instance(&instance(DB)).unwrap();
    assert_eq!(running(&script.world), [&db]);
}

#[test]
fn a_leased_group_starts_only_with_a_leader() {
    let mut script = cluster("standby=auto");
    play(&mut script, "engine dies; fail lease 999; daemon restart; engine up; run 120");
    assert!(running(&script.world).is_empty());
    play(&mut script, "fail lease 0; run 10");
    assert_eq!(running(&script.world).len(), 1);
}

#[test]
fn a_group_that_auto_may_replace_starts_only_once_its_halt_is_withdrawn() {
    for (db, n_running) in [("standby=auto", 0), ("standby=manual", 1)] {
        let mut script = cluster(db);
        play(&mut script, "engine dies; run 15; standby halted; engine up; run 20");
        assert_eq!(running(&script.world).len(), n_running, "{db}");
        play(&mut script, "standby current; run 10");
        assert_eq!(running(&script.world).len(), 1, "{db}");
    }
}

#[test]
fn a_planned_stop_ends_only_leased_containers_and_the_next_daemon_starts_them_again() {
    let mut script = cluster("standby=auto");
    script.world.may_stop = true;
    play(&mut script, "service web; apply; place shop-web-0.g1; run 10; daemon plans stop; run 20");
    let web = script.world.engine.by_instance(&instance("shop-web-0.g1")).unwrap();
    assert_eq!(running(&script.world), [&web]);
    assert_eq!(check(&script.world), Ok(()), "the host may not return");
    play(&mut script, "daemon restart; run 20");
    assert_eq!(running(&script.world).len(), 2);
    assert_eq!(script.world.engine.containers.len(), 2);
}

#[test]
fn a_planned_stop_is_no_exit_for_any_restart_policy() {
    for policy in ["no", "on-failure", "unset", "always"] {
        let mut script = cluster(&format!("standby=auto restart={policy}"));
        script.world.may_stop = true;
        play(&mut script, "daemon plans stop; run 20; daemon restart; run 20");
        assert_eq!(running(&script.world).len(), 1, "{policy}");
        let status = &script.world.state.instances[&instance(DB)].status;
        assert_eq!((status.restarts, &status.fault), (0, &None), "{policy}");
    }
}

#[test]
fn a_container_that_was_given_up_stops_without_a_drain() {
    let mut script = Script::new();
    play(&mut script, "engine up; service web published=80; apply; place shop-web-0.g1; run 10");
    assert_eq!(running(&script.world).len(), 1);
    play(&mut script, "give-up shop-web-0.g1; run 0.1");
    assert!(running(&script.world).is_empty(), "{:?}", script.world.lines);
}

/// A step of the leader, the node or the network between them.
#[derive(Clone, Copy, Debug)]
enum Exchange {
    /// The node reports by the last state that it has seen.
    Report { is_needed: bool },
    /// Any report that was ever sent reaches the log, perhaps once more.
    Commit(prop::sample::Index),
    /// The node sees one more entry.
    CatchUp,
}

fn exchange() -> impl Strategy<Value = Exchange> {
    prop_oneof![
        any::<bool>().prop_map(|is_needed| Exchange::Report { is_needed }),
        any::<prop::sample::Index>().prop_map(Exchange::Commit),
        Just(Exchange::CatchUp),
    ]
}

proptest! {
    /// The node may be cut off at any entry from the one that it has seen.
    #[test]
    fn no_late_or_repeated_report_makes_the_leader_count_on_a_lease_that_the_node_lacks(
        steps in prop::collection::vec(exchange(), 0..300),
    ) {
        let mut log: Vec<Option<DataLease>> = vec![None];
        let mut seen = 0;
        let mut sent = vec![None];
        for step in steps {
            match step {
                Exchange::Report { is_needed: false } => sent.push(None),
                Exchange::Report { is_needed: true } => {
                    let confirmed = log[seen].map(|lease| LeaseClaim::Held(lease.number));
                    sent.push(confirmed.or(Some(LeaseClaim::Wanted)));
                }
                Exchange::Commit(report) => {
                    let index = u64::try_from(log.len()).unwrap();
                    let stored = log[log.len() - 1];
                    log.push(DataLease::after_report(stored, *report.get(&sent), index));
                }
                Exchange::CatchUp => seen = (seen + 1).min(log.len() - 1),
            }
            if log[log.len() - 1].is_some_and(|lease| lease.is_held) {
                prop_assert!(log[seen..].iter().all(Option::is_some), "{:?}", &log[seen..]);
            }
        }
    }

    /// The world fails if a wanted container is stopped.
    #[test]
    fn the_watchdog_has_each_held_lease_and_no_change_of_a_lease_stops_a_container(
        steps in prop::collection::vec((prop::sample::select(&DISTURBANCES[..]), 0..3_000_u64), 0..40),
    ) {
        let mut script = cluster("standby=auto");
        let container = script.world.engine.by_instance(&instance(DB)).unwrap();
        for (command, pause_ms) in steps {
            script.run_command(command);
            for _ in 0..pause_ms / 10 {
                script.world.run(10);
                let world = &script.world;
                let is_held = world.state.instances[&instance(DB)].status.holds_data_lease();
                let latest = world.now + 45_000;
                let is_watched = world.kill_list.get(&container).is_some_and(|at| at.0 <= latest);
                prop_assert!(is_watched || !is_held, "after {}", command);
            }
        }
        play(&mut script, "engine up; daemon plans run; standby current");
        play(&mut script, "voter voter1 up; voter voter2 up; run 60");
        prop_assert_eq!(check(&script.world), Ok(()));
        prop_assert_eq!(running(&script.world), vec![&container]);
    }
}
