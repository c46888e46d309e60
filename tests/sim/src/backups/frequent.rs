//! Stands in for the agent of frequent backups, with the product's choice of their times. Each finds a
//! change, and so asks for a pause.

use super::holds::{
    RESERVE_MAX, begin_hold, new_hold_id, release_hold, reserve_hold, take_hold_notice,
};
use super::pauses::{admit_backup, check_within_budget, note_frequent_pause, pauses_of};
use super::records::backup_of;
use crate::engine::Mode;
use crate::event::HostId;
use crate::phase::Phase;
use crate::standbys::since_boot;
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::command::DataReport;
use jaco_model::entity::{Coverage, FrequentBackups, GroupKey};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_runtime_core::HoldNotice;
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{FrequentAttempt, FrequentTimes, PausePurpose, due_maintenance};
use std::time::Duration;

const PURPOSE: PausePurpose = PausePurpose::FrequentBackup;

/// The longest pause and the longest upload, in milliseconds.
const PAUSE_MAX_MS: u64 = 1_000;
const UPLOAD_MAX_MS: u64 = 3_000;

/// A frequent backup that has begun.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub(super) hold: u64,
    began_at: WallMs,
    began: Mono,
    step: Step,
    pause: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Reserve,
    Pause { until: Mono },
    Upload { until: Mono },
}

/// Takes the next step of a group's frequent backups. Returns the report of an attempt that ends.
pub(super) fn drive(
    world: &mut World,
    host: HostId,
    state: &State,
    group: &DataGroup,
) -> Option<DataReport> {
    let (attempt, result) = match take_attempt(world, host, &group.key) {
        Some(mut attempt) => {
            let result = advance(world, host, group, &mut attempt);
            (attempt, result)
        }
        None => begin(world, host, state, group)?,
    };
    let Some(result) = result else {
        world.process_mut(host)?.volumes.frequent.insert(group.key.clone(), attempt);
        return None;
    };
    end(world, host, state, group, attempt, result)
}

/// Drops the attempt of a group that shall have none now.
pub(super) fn cancel(world: &mut World, host: HostId, key: &GroupKey) {
    if let Some(attempt) = take_attempt(world, host, key) {
        release_hold(world, host, attempt.hold);
    }
}

fn take_attempt(world: &mut World, host: HostId, key: &GroupKey) -> Option<Attempt> {
    world.process_mut(host)?.volumes.frequent.remove(key)
}

/// The result of an attempt, or `None` while it goes on.
type Progress = Option<Result<(), Fault>>;

/// Returns `None` unless an attempt is due.
fn begin(
    world: &mut World,
    host: HostId,
    state: &State,
    group: &DataGroup,
) -> Option<(Attempt, Progress)> {
    let last = record_of(state, &group.key);
    let now = cluster_now(world, host)?;
    if FrequentTimes::of(state, group)?.next_at(last, now) > now {
        return None;
    }
    let admission = admit_backup(world, host, state, group, PURPOSE)?;
    if let Some(last) = last {
        check_within_budget(world, host, &group.key, last.attempted_at, now);
    }
    let hold = new_hold_id(world);
    let began = since_boot(world);
    let attempt = Attempt { hold, began_at: now, began, step: Step::Reserve, pause: None };
    if admission.is_err() {
        return Some((attempt, Some(admission)));
    }
    reserve_hold(world, host, state, hold, group);
    Some((attempt, None))
}

fn advance(world: &mut World, host: HostId, group: &DataGroup, attempt: &mut Attempt) -> Progress {
    if world.host(host).engine.mode != Mode::Up {
        return failure("the engine does not answer");
    }
    let now = since_boot(world);
    let notice = take_hold_notice(world, host, attempt.hold);
    match (attempt.step, notice) {
        (Step::Reserve, Some(HoldNotice::Reserved(members))) => {
            begin_hold(world, host, attempt.hold, group, &members, PURPOSE);
            let length = Duration::from_millis(world.random.between(1, PAUSE_MAX_MS));
            attempt.step = Step::Pause { until: now.plus(length) };
        }
        (Step::Reserve, None) if now.since(attempt.began) < RESERVE_MAX => {}
        (Step::Pause { until }, None) if now < until => {}
        (Step::Pause { .. }, None) => {
            attempt.pause = release_hold(world, host, attempt.hold);
            let length = Duration::from_millis(world.random.below(UPLOAD_MAX_MS));
            attempt.step = Step::Upload { until: now.plus(length) };
        }
        (Step::Reserve | Step::Pause { .. }, _) => return failure("the hold was broken"),
        (Step::Upload { until }, _) if now < until => {}
        (Step::Upload { .. }, _) => {
            if world.phase == Phase::Chaos && world.random.chance(100) {
                return failure("the target does not answer");
            }
            return Some(Ok(()));
        }
    }
    None
}

fn end(
    world: &mut World,
    host: HostId,
    state: &State,
    group: &DataGroup,
    attempt: Attempt,
    result: Result<(), Fault>,
) -> Option<DataReport> {
    let Attempt { hold, began_at, began, .. } = attempt;
    let pause = release_hold(world, host, hold).or(attempt.pause);
    note_frequent_pause(world, host, &group.key, began_at, pause.unwrap_or_default());
    let now = since_boot(world);
    let last = record_of(state, &group.key);
    let coverage = Coverage {
        oldest: began_at,
        newest: backup_of(state, group),
        until: began_at,
        full_backup_cause: None,
    };
    let attempt = FrequentAttempt {
        began_at,
        length: now.since(began).into(),
        pause: pause.map(Millis::from),
        share: pauses_of(world, host, &group.key).share(PURPOSE, now),
        maintenance: due_maintenance(last, began_at),
        coverage: result.is_ok().then_some(coverage),
        fault: result.err(),
    };
    let target = group.backup.as_ref()?.to.clone();
    let progress = FrequentTimes::of(state, group)?.after(last, attempt);
    Some(DataReport::FrequentBackup { group: group.key.clone(), target, progress })
}

fn failure(cause: &str) -> Progress {
    Some(Err(Fault::new(ErrorCode::BackupFailed, cause)))
}

fn record_of<'a>(state: &'a State, key: &GroupKey) -> Option<&'a FrequentBackups> {
    state.data_groups.get(key)?.frequent.as_ref()
}

/// The time of the state advances only with a commit, so it would pass over a replica's own second.
pub(super) fn cluster_now(world: &World, host: HostId) -> Option<WallMs> {
    let process = world.host(host).running()?;
    Some(WallMs(process.member.cluster_now(world.clock(host)).wall.0))
}
