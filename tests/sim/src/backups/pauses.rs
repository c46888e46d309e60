//! Runs the real [`Pauses`] of each group for its standby and its backups, and checks invariants 257 and
//! 345 by a record of its own.

use super::holds::is_paused;
use crate::bug::Bug;
use crate::event::HostId;
use crate::phase::Phase;
use crate::standbys::since_boot;
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::entity::{GroupKey, Instance};
use jaco_model::{Fault, WallMs};
use jaco_runtime_core::Health;
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{PausePurpose, Pauses, SuspendedCheck};
use std::collections::BTreeMap;
use std::time::Duration;

/// Per mille of the daemon's own runs of a health check that fail.
const CHECK_FAILURE_RATE: u64 = 100;

/// The longest time from the admission of a pause until the pause.
const ADMISSION_AGE_MAX: Duration = Duration::from_secs(10);

/// One pause may be urgent, and one may have been overtaken by the pause for another purpose.
const UNCHECKED_PAUSES_MAX: u32 = 2;

/// The time for which the holds of other purposes count.
const WINDOW: Duration = Duration::from_mins(10);

/// A replica's own time in each interval may be this much before the end of its wait.
const EARLINESS_MAX: Duration = Duration::from_secs(5);

/// One daemon's memory of the pauses of a group.
#[derive(Debug, Default)]
pub(super) struct GroupPauses {
    core: Pauses,
    /// For each container, the last run of its health check by the daemon, unless that has failed.
    checks_passed_at: BTreeMap<String, Mono>,
    /// The pauses that have met a check which nobody runs, since there last was no such check.
    n_unchecked: BTreeMap<PausePurpose, u32>,
    /// The end and the length of each hold for another purpose than a frequent backup.
    other_holds: Vec<(Mono, Duration)>,
    /// The start of the last frequent backup, and the least time from there to the next.
    frequent_wait: Option<(WallMs, Duration)>,
}

/// The daemon must be running.
pub(crate) fn pauses_of<'a>(world: &'a mut World, host: HostId, key: &GroupKey) -> &'a mut Pauses {
    &mut memory(world, host, key).core
}

fn memory<'a>(world: &'a mut World, host: HostId, key: &GroupKey) -> &'a mut GroupPauses {
    let process = world.process_mut(host).expect("only a running daemon pauses");
    process.volumes.pauses.entry(key.clone()).or_default()
}

/// Returns `None` while the backup has to wait for the pause of another purpose.
pub(super) fn admit_backup(
    world: &mut World,
    host: HostId,
    state: &State,
    group: &DataGroup,
    purpose: PausePurpose,
) -> Option<Result<(), Fault>> {
    if world.plan.bug != Some(Bug::UncheckedBackups) {
        run_suspended_checks(world, host, state, group)?;
    }
    let admission = pauses_of(world, host, &group.key).admit_backup(purpose);
    if admission.is_ok() && purpose != PausePurpose::RequestedBackup {
        check_no_starved_check(world, host, state, group, purpose);
    }
    Some(admission)
}

/// Runs those that are due. Returns `None` while it has to wait for the end of a pause.
pub(crate) fn run_suspended_checks(
    world: &mut World,
    host: HostId,
    state: &State,
    group: &DataGroup,
) -> Option<()> {
    if is_paused(world, host, &group.key) {
        return None;
    }
    let now = since_boot(world);
    let suspended = suspended_checks(world, host, state, group);
    for container in pauses_of(world, host, &group.key).observe_checks(suspended, now) {
        let has_failed = world.phase == Phase::Chaos && world.random.chance(CHECK_FAILURE_RATE);
        let memory = memory(world, host, &group.key);
        if has_failed {
            memory.checks_passed_at.remove(&container);
        } else {
            memory.checks_passed_at.insert(container.clone(), now);
        }
        memory.core.check_ran(container, now, !has_failed);
    }
    Some(())
}

fn suspended_checks(
    world: &World,
    host: HostId,
    state: &State,
    group: &DataGroup,
) -> Vec<SuspendedCheck> {
    let engine = &world.host(host).engine;
    let check = |instance: &Instance| {
        let facts = engine.by_instance(&instance.id)?;
        if !facts.running || facts.paused || facts.health != Health::Suspended {
            return None;
        }
        Some(SuspendedCheck {
            container: facts.id.clone(),
            service: instance.service.clone(),
            interval: Duration::from_micros(engine.check_interval(&facts.id)?),
            is_ready: SuspendedCheck::is_run_ready(instance, facts.started_at_ms.map(WallMs)),
        })
    };
    state.group_instances(group).into_iter().filter_map(check).collect()
}

/// Records a hold that ends now.
pub(super) fn charge_hold(
    world: &mut World,
    host: HostId,
    key: &GroupKey,
    purpose: PausePurpose,
    length: Duration,
) {
    let now = since_boot(world);
    let memory = memory(world, host, key);
    memory.core.held(purpose, length, now);
    if purpose != PausePurpose::FrequentBackup {
        memory.other_holds.push((now, length));
    }
}

/// Invariant 257, checked before each pause that no user waits for.
pub(crate) fn check_no_starved_check(
    world: &mut World,
    host: HostId,
    state: &State,
    group: &DataGroup,
    purpose: PausePurpose,
) {
    let now = since_boot(world);
    let suspended = suspended_checks(world, host, state, group);
    let memory = memory(world, host, &group.key);
    let has_passed_lately = |check: &SuspendedCheck| {
        let passed_at = memory.checks_passed_at.get(&check.container);
        passed_at.is_some_and(|at| now.since(*at) < check.interval + ADMISSION_AGE_MAX)
    };
    if suspended.iter().all(has_passed_lately) {
        memory.n_unchecked.clear();
        return;
    }
    let n_unchecked = memory.n_unchecked.entry(purpose).or_default();
    *n_unchecked += 1;
    if *n_unchecked > UNCHECKED_PAUSES_MAX {
        let key = &group.key;
        world.violate(format!("invariant 257: pauses for {purpose:?} starve a check of {key}"));
    }
}

/// Notes the wait that invariant 345 demands after a frequent backup with this pause.
pub(super) fn note_frequent_pause(
    world: &mut World,
    host: HostId,
    key: &GroupKey,
    began_at: WallMs,
    pause: Duration,
) {
    let now = since_boot(world);
    let memory = memory(world, host, key);
    let recent = memory.other_holds.iter().filter(|(end, _)| now.since(*end) < WINDOW);
    let taken = recent.map(|(_, length)| *length).sum::<Duration>().div_duration_f64(WINDOW);
    let left = 1.0 / 30.0 - taken.min(1.0 / 60.0);
    memory.frequent_wait = Some((began_at, pause.div_f64(left)));
}

/// Invariant 345, checked when a frequent backup begins. A backup whose report was lost does not count.
pub(super) fn check_within_budget(
    world: &mut World,
    host: HostId,
    key: &GroupKey,
    last_attempt: WallMs,
    now: WallMs,
) {
    let Some((began_at, wait)) = memory(world, host, key).frequent_wait else { return };
    if began_at != last_attempt || now < began_at {
        return;
    }
    let waited = Duration::from_millis(now.0 - began_at.0);
    // The product rounds the wait down to a millisecond.
    if waited + EARLINESS_MAX + Duration::from_millis(1) < wait {
        world.violate(format!("invariant 345: {key} is paused after {waited:?}, not {wait:?}"));
    }
}
