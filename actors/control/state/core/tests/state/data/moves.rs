//! Tests of moves: rights, stale steps, and storage. The scripts of the scheduler show whole moves.

use crate::data::backups::{World, backed_up};
use crate::feature_level::raise_level;
use crate::fixture::{self, START};
use jaco_fixtures::data::{self as data, change, group_key, mount};
use jaco_fixtures::{self as fixtures, bind};
use jaco_model::command::{Command, DataChange, DataReport, DataStep, MoveReport, NewMove};
use jaco_model::entity::{DataOperation, DataPhase, InstanceState, MoveEstimate, MoveOptions};
use jaco_model::spec::Mount;
use jaco_model::{ErrorCode, Millis, WallMs, level};
use jaco_state::State;

/// Runs `shop` and `blog` on `n1`, beside the empty node `n2`.
fn two_nodes(mount: Mount, scope: &str) -> World {
    let mut world = World::running(mount, scope);
    raise_level(&mut world.0, level::FLOOR);
    world.0.add_node("n2", 2);
    world
}

fn start_move(deployment: &str) -> Command {
    let group = group_key(deployment, "db", 0);
    change(DataChange::Move(NewMove { group, node: "n2".into(), options: MoveOptions::default() }))
}

fn report(node: &str, step: MoveReport) -> Command {
    data::report(&node.into(), DataReport::Move { operation: 1, step })
}

fn close() -> MoveReport {
    let estimate = MoveEstimate { size: 1_000, downtime: Millis::secs(5) };
    MoveReport::Close { estimate, anonymous: Vec::new() }
}

fn the_move(world: &World) -> &DataOperation {
    &world.state().data_operations[&1]
}

/// Returns a move of `shop` in the phase `stopping`.
fn stopping() -> World {
    let mut world = two_nodes(mount("data"), "read");
    world.local(start_move("shop"));
    world.local(report("n2", MoveReport::Listed { parts: Vec::new() }));
    world.local(report("n2", close()));
    world.step(DataStep::Stop { operation: 1 });
    assert_eq!(the_move(&world).phase, DataPhase::Stopping);
    world
}

#[test]
fn a_token_moves_only_its_own_unprivileged_services() {
    let mut world = two_nodes(mount("data"), "deploy:shop");
    assert_eq!(world.token(start_move("shop")), Ok(()));
    assert_eq!(world.token(start_move("blog")), Err(ErrorCode::Forbidden));
    world.local(fixtures::apply(backed_up("shop", bind("/srv/shop"), "offsite")));
    assert_eq!(world.token(start_move("shop")), Err(ErrorCode::PrivilegedRequired));
}

#[test]
fn the_services_do_not_stop_before_the_copies_are_close() {
    let mut world = two_nodes(mount("data"), "read");
    world.local(start_move("shop"));
    world.step(DataStep::Stop { operation: 1 });
    world.report(DataReport::Phase { operation: 1, phase: DataPhase::Filling });
    world.local(report("n1", MoveReport::Listed { parts: Vec::new() }));
    assert_eq!(the_move(&world).phase, DataPhase::Waiting, "only the new node reports");
    world.local(report("n2", MoveReport::Listed { parts: Vec::new() }));
    world.step(DataStep::Stop { operation: 1 });
    world.step(DataStep::Finish { operation: 1 });
    assert_eq!(the_move(&world).phase, DataPhase::Filling);
}

#[test]
fn only_the_last_pass_over_stopped_services_switches() {
    let mut world = stopping();
    world.step(DataStep::Finish { operation: 1 });
    assert_eq!(the_move(&world).phase, DataPhase::Stopping, "the instance still runs");
    world.local(fixture::report("n1", &[("shop-db-0.g1", InstanceState::Stopped)], 0));
    world.step(DataStep::Switch { operation: 1 });
    world.local(report("n2", MoveReport::Finished));
    assert_eq!(the_move(&world).phase, DataPhase::Stopping, "no pass has followed the stop");

    world.step(DataStep::Finish { operation: 1 });
    world.step(DataStep::Switch { operation: 1 });
    world.local(fixture::schedule(vec![fixture::place("shop-db-0", 2, "n1", 1)]));
    assert_eq!(the_move(&world).phase, DataPhase::Finishing);
    assert_eq!(world.state().instances_in(&"shop".into()).count(), 0);

    world.local(report("n2", MoveReport::Finished));
    assert_eq!(the_move(&world).phase, DataPhase::Switched);
    let copy = &world.state().volume_copies[the_move(&world).incoming()[0]];
    assert_eq!((copy.epoch, copy.data_as_of), (1, the_move(&world).changed_at));
}

#[test]
fn the_limits_follow_a_clock_that_is_set_back() {
    let mut world = stopping();
    let to = WallMs(START - 86_400_000);
    world.local(Command::SetClockBack { to });
    let work = the_move(&world).as_move().unwrap();
    assert!(work.close_at.unwrap() < work.stopped_at.unwrap());
    assert!(work.stopped_at.unwrap() <= to);
}

#[test]
fn a_snapshot_keeps_a_move() {
    let world = stopping();
    let read = State::from_sections(&world.state().to_sections()).unwrap();
    assert_eq!(read.hash(), world.state().hash());
    assert_eq!(*read.data_operations[&1], *the_move(&world));
}
