//! Tests of standbys: rights, senders and storage. The scheduler's tests show their lives.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::data::backups::{World, backed_up};
use crate::feature_level::raise_level;
use crate::fixture::START;
use jaco_fixtures::data::{self as data, group_key, mount};
use jaco_fixtures::{self as fixtures, bind};
use jaco_model::command::{Command, DataReport, DataStep, StandbyReport, StandbyStep};
use jaco_model::entity::{StandbyPhase, StandbyPlace};
use jaco_model::spec::{Failover, Mount, StandbySpec};
use jaco_model::{ErrorCode, WallMs, level};
use jaco_state::State;

fn apply_standby(mount: Mount) -> Command {
    let mut spec = backed_up("shop", mount, "offsite");
    spec.services.get_mut("db").unwrap().standby = Some(StandbySpec::new(Failover::Manual));
    fixtures::apply(spec)
}

/// Returns a cluster in which `n2` has yet to list the standby of `shop/db`.
fn placed() -> World {
    let mut world = World::running(mount("data"), "read");
    raise_level(&mut world.0, level::FLOOR);
    world.0.add_node("n2", 2);
    world.local(apply_standby(mount("data")));
    let step = StandbyStep::Place { node: "n2".into() };
    world.step(DataStep::Standby { group: group_key("shop", "db", 0), step });
    world
}

fn place(world: &World) -> &StandbyPlace {
    world.state().placed_standbys().next().unwrap().1
}

fn report(world: &mut World, node: &str, step: StandbyReport) {
    let id = place(world).id;
    world.local(data::report(&node.into(), DataReport::Standby { id, step }));
}

#[test]
fn the_standby_of_a_host_directory_needs_the_privileged_right() {
    let mut world = World::running(bind("/srv/shop"), "deploy:shop");
    raise_level(&mut world.0, level::FLOOR);
    assert_eq!(world.token(apply_standby(bind("/srv/shop"))), Err(ErrorCode::PrivilegedRequired));
    world.local(apply_standby(bind("/srv/shop")));
    assert_eq!(world.token(apply_standby(bind("/srv/shop"))), Ok(()));
}

#[test]
fn only_its_own_node_advances_a_standby_and_skips_no_phase() {
    let mut world = placed();
    let whole = StandbyReport::Whole { data_as_of: WallMs(START) };
    report(&mut world, "n1", StandbyReport::Listed { parts: Vec::new() });
    report(&mut world, "n2", whole.clone());
    assert_eq!(place(&world).phase, StandbyPhase::Waiting);
    report(&mut world, "n2", StandbyReport::Listed { parts: Vec::new() });
    report(&mut world, "n2", StandbyReport::Current);
    assert_eq!(place(&world).phase, StandbyPhase::Filling);
    report(&mut world, "n2", whole);
    assert_eq!(place(&world).phase, StandbyPhase::Current);
}

#[test]
fn a_snapshot_keeps_a_standby_and_its_times_follow_the_clock() {
    let mut world = placed();
    let to = WallMs(START - 86_400_000);
    world.local(Command::SetClockBack { to });
    assert!(place(&world).changed_at <= to);
    let read = State::from_sections(&world.state().to_sections()).unwrap();
    assert_eq!(read.hash(), world.state().hash());
    assert_eq!(read.standbys, world.state().standbys);
}
