//! The times that the scheduler proposes to record, as a clock runs and steps.

use crate::world::{World, shop, specs};
use jaco_kit_core::{Core, Now, Wall};
use jaco_model::command::{Command, RunChange, RunStep, Step};
use jaco_model::entity::{RunState, ScheduleKey};
use jaco_model::spec::{Concurrency, JobSpec, Schedule, ServiceMode};
use jaco_model::{Millis, WallMs};
use jaco_scheduler::{Dirty, Effect, Input};
use proptest::prelude::*;

const MINUTE: u64 = 60_000;
const HISTORY: u32 = 4;

/// Returns a settled cluster with that many services that run every minute.
fn cluster(n_services: usize) -> World {
    let mut spec = specs::deployment("shop");
    for number in 0..n_services {
        let mut service = specs::service(&format!("s{number}"));
        service.mode = ServiceMode::Replicated { replicas: 0 };
        service.job = Some(JobSpec { history: HISTORY, ..JobSpec::default() });
        service.schedules.push(Schedule {
            concurrency: Concurrency::Allow,
            starting_deadline: Some(Millis(60 * MINUTE)),
            ..jaco_fixtures::every_minute()
        });
        spec.services.insert(service.name.clone(), service);
    }
    let mut world = World::new(1);
    world.apply(spec).unwrap();
    while !world.pass().is_empty() {}
    world
}

fn next_minute(world: &World) -> u64 {
    (world.clock().wall.0 / MINUTE + 1) * MINUTE
}

fn times(commands: &[Command]) -> Vec<u64> {
    let steps = commands.iter().flat_map(|command| match command {
        Command::Schedule { steps, .. } => &steps[..],
        _ => &[],
    });
    let time = |step: &Step| match step {
        Step::Run { change: RunStep::Record { time, .. } } => Some(time.0),
        _ => None,
    };
    steps.filter_map(time).collect()
}

/// Wakes the scheduler at its deadlines until it proposes something.
fn sleep_until_proposal(world: &mut World) -> Vec<Effect> {
    loop {
        world.now = world.now.max(world.scheduler.deadline().unwrap().0);
        let effects = world.scheduler.wake(world.clock());
        if !effects.is_empty() {
            return effects;
        }
    }
}

/// Runs passes until there is nothing to propose, and returns the recorded times.
fn record(world: &mut World) -> Vec<u64> {
    let passes =
        std::iter::repeat_with(|| world.pass()).take_while(|commands| !commands.is_empty());
    passes.flat_map(|commands| times(&commands)).collect()
}

#[test]
fn the_first_proposal_is_the_record_at_its_time() {
    let mut world = cluster(1);
    let time = next_minute(&world);
    let effects = sleep_until_proposal(&mut world);
    assert_eq!(world.clock().wall.0, time);
    assert_eq!(times(&world.run(effects)), [time]);
}

#[test]
fn a_step_of_the_clock_is_noticed_within_two_seconds() {
    let mut world = cluster(1);
    let mono = world.scheduler.deadline().unwrap();
    assert!(mono.0 <= world.now + 2_000);
    let effects = world.scheduler.wake(Now { mono, wall: Wall(next_minute(&world)) });
    assert_eq!(effects.len(), 1);
}

#[test]
fn a_record_without_effect_is_repeated_after_a_second() {
    let mut world = cluster(1);
    let Effect::Propose { op, .. } = sleep_until_proposal(&mut world).remove(0);
    let first = world.now;
    world.scheduler.step(world.clock(), Input::Proposed { op, result: Ok(()) });
    world.send(jaco_fixtures::schedule(Vec::new())).unwrap();
    assert!(world.pass_over(Dirty::Deployments([].into())).is_empty());
    sleep_until_proposal(&mut world);
    assert_eq!(world.now, first + 1_000);
}

#[test]
fn a_follower_has_no_timer_and_a_new_leader_continues() {
    let mut world = cluster(1);
    let time = next_minute(&world);
    world.scheduler.step(world.clock(), Input::Leadership(false));
    assert_eq!(world.scheduler.deadline(), None);
    world.now += MINUTE;
    let effects = world.scheduler.step(world.clock(), Input::Leadership(true));
    assert_eq!(times(&world.run(effects)), [time]);
}

#[test]
fn a_paused_or_stopped_schedule_has_no_timer_and_does_not_catch_up() {
    let key = ScheduleKey { deployment: shop(), service: "s0".into(), name: String::new() };
    let pause = |paused| Command::ChangeRuns {
        change: Box::new(RunChange::Pause { schedules: vec![key.clone()], paused }),
    };
    let stop = Command::Stop { deployment: shop(), services: [key.service.clone()].into() };
    let start = Command::Start { deployment: shop(), services: [key.service.clone()].into() };
    for (off, on) in [(pause(true), pause(false)), (stop, start)] {
        let mut world = cluster(1);
        world.send(off).unwrap();
        world.now += 3 * MINUTE;
        assert!(record(&mut world).is_empty());
        assert_eq!(world.scheduler.deadline(), None);
        world.send(on).unwrap();
        assert!(record(&mut world).is_empty());
        let time = next_minute(&world);
        world.now += MINUTE;
        assert_eq!(record(&mut world), [time]);
    }
}

#[test]
fn more_times_than_fit_into_a_command_are_all_recorded() {
    let mut world = cluster(130);
    world.now += 10 * MINUTE;
    let first = world.pass();
    assert_eq!(times(&first).len(), 500);
    assert_eq!(record(&mut world).len(), 20);
}

#[test]
fn a_time_that_was_started_early_is_left_out() {
    let mut world = cluster(1);
    let before = world.clock();
    let minute = next_minute(&world);
    world.now += 20 * MINUTE;
    assert_eq!(record(&mut world).last(), Some(&(minute + 19 * MINUTE)));
    world.send(Command::SetClockBack { to: WallMs(before.wall.0) }).unwrap();
    world.now += MINUTE;
    let again = record(&mut world);
    assert_eq!(again.last(), Some(&(minute + 20 * MINUTE)));
    assert!(!again.contains(&(minute + 19 * MINUTE)), "{again:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_gap_records_its_last_times_and_starts_one(
        gaps in prop::collection::vec(prop_oneof![1..8_u64, 8..6_000_000_u64], 1..5),
    ) {
        let mut world = cluster(1);
        for minutes in gaps {
            let n_started = |world: &World| {
                world.state.runs.values().filter(|run| run.state != RunState::Missed).count()
            };
            let first = next_minute(&world);
            let before = n_started(&world);
            world.now += minutes * MINUTE;
            let recorded = minutes.saturating_sub(HISTORY.into())..minutes;
            let expected = Vec::from_iter(recorded.map(|minute| first + minute * MINUTE));
            prop_assert_eq!(record(&mut world), expected);
            prop_assert_eq!(n_started(&world), before + 1);
        }
    }
}
