//! A daemon's work on volumes, in the steps of `actors/node/volumes`. Only a move and a standby
//! have files, a restore from a local backup, and in the scenario of sites also a backup.
//!
//! | work | steps |
//! |---|---|
//! | a backup | `Begin`, `Prepare`, `Reserve`, perhaps `Stop`, `Hold`, `Resume`, `Transfer`, `Done` |
//! | frequent backups | `Begin` for as long as its attempts go on, `Done` |
//! | a restore | `Begin`, `Prepare`, `Transfer`, `Done` |
//! | an upgrade | `Begin`, `Prepare`, `Transfer`, `Load` until the service has stopped, `Done` |
//! | a promotion | `Begin`, `Done` |
//! | a move | `Begin` for as long as its [`Transfer`] goes on, `Done` |
//! | a standby | `Begin` for as long as it is maintained, `Done` |
//! | any other | `Begin` until the engine is up, `Done` |

use super::checks::check_one_writer;
use super::holds::{begin_hold, release_hold, request_hold, reserve_hold, take_hold_notice};
use super::pauses::{GroupPauses, admit_backup};
use super::records::backup_of;
use super::{frequent, local, upgrades};
use crate::engine::{Mode, plan_of_copy};
use crate::event::HostId;
use crate::moves::{self, Transfer};
use crate::phase::Phase;
use crate::queue::{Micros, SECOND};
use crate::requests::{Owner, RequestKind, start_request};
use crate::standbys::{drive_standby_duties, maintain_standby};
use crate::sync::{Trouble, has_trouble};
use crate::world::World;
use crate::{sites, standbys, work};
use jaco_model::command::{Command, DataReport, Maintenance};
use jaco_model::entity::{CopyKey, DataOperation, DataPhase, DataWork, GroupKey, Role};
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::work::WorkKind;
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_runtime_core::{HoldKind, HoldNotice, HoldRequest};
use jaco_state::State;
use jaco_volumes_core::{PausePurpose, Work, group_to_back_up, is_backup, is_performed, next_work};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The part of a daemon that performs backups, restores and moves, and keeps standbys.
#[derive(Debug)]
pub(crate) struct Driver {
    jobs: BTreeMap<Work, Job>,
    last_job: u64,
    /// The runtime core's last notice about the hold of each operation.
    pub(super) notices: BTreeMap<u64, HoldNotice>,
    /// The moves to this node, by their ids.
    pub(crate) transfers: BTreeMap<u64, Transfer>,
    pub(crate) standbys: standbys::Memory,
    pub(super) frequent: BTreeMap<GroupKey, frequent::Attempt>,
    pub(super) pauses: BTreeMap<GroupKey, GroupPauses>,
    pub(super) local: local::Memory,
    /// The backup of the cluster that is being taken: its time in the schedule, and its end.
    pub(super) cluster_backup: Option<(WallMs, Micros)>,
    /// A state that all cores have processed.
    pub(super) state: Option<Arc<State>>,
}

#[derive(Clone, Copy, Debug)]
struct Job {
    /// Names its requests.
    number: u64,
    step: Step,
    /// The earliest time of the step.
    due: Micros,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Begin,
    Prepare,
    Reserve,
    Stop,
    Hold,
    Resume,
    Transfer,
    Done,
    Load,
}

/// The step that follows, and the report that must be in the state before it.
type Next = (Step, Option<DataReport>);

impl Driver {
    pub(crate) fn new() -> Driver {
        let jobs = [(Work::Recover, Job { number: 0, step: Step::Begin, due: 0 })].into();
        Driver {
            jobs,
            last_job: 0,
            notices: BTreeMap::new(),
            transfers: BTreeMap::new(),
            standbys: standbys::Memory::default(),
            frequent: BTreeMap::new(),
            pauses: BTreeMap::new(),
            local: local::Memory::default(),
            cluster_backup: None,
            state: None,
        }
    }

    /// Returns the id, the kind and the group of each backup and restore that is being performed.
    pub(crate) fn operations(&self) -> impl Iterator<Item = (u64, WorkKind, &GroupKey)> {
        let unfinished = self.jobs.iter().filter(|(_, job)| job.step != Step::Done);
        unfinished.filter_map(|(work, _)| {
            let Work::Operate(id, group) = work else { return None };
            let operation = self.state.as_ref()?.data_operations.get(id)?;
            let kind = if is_backup(operation) { WorkKind::Backup } else { WorkKind::Restore };
            Some((*id, kind, group))
        })
    }

    /// Returns true while an agent of a move may write to a copy of the group.
    pub(crate) fn is_moving(&self, group: &GroupKey) -> bool {
        self.jobs.keys().any(|work| matches!(work, Work::Move(_, moved) if moved == group))
    }

    /// Returns true while a backup or a standby needs the containers of a hold to stay paused.
    pub(super) fn holds(&self, hold: u64) -> bool {
        let mut holding = self.jobs.iter().filter(|(_, job)| job.step == Step::Hold);
        holding.any(|(work, _)| matches!(work, Work::Operate(id, _) if *id == hold))
            || self.frequent.values().any(|attempt| attempt.hold == hold)
            || self.standbys.holds(hold)
            || self.local.holds(hold)
    }
}

/// Takes the steps that are due, and starts the work that the daemon's state has.
pub(super) fn drive_volumes(world: &mut World, host: HostId) {
    if world.host(host).paused_until.is_some() {
        return;
    }
    let Some(process) = world.host(host).running() else { return };
    let Some(state) = process.published.clone() else { return };
    let (me, mut jobs) = (process.me.clone(), process.volumes.jobs.clone());
    drive_standby_duties(world, host, &state, &me);
    jobs.retain(|work, job| {
        let owner = Owner::Volumes(host, job.number);
        if world.requests.open().any(|request| request.owner == owner) {
            return true;
        }
        let goes_on = job.step != Step::Done;
        if goes_on && job.due <= world.now {
            take_step(world, host, (&state, &me), work, job);
        }
        goes_on
    });
    let Some(driver) = world.process_mut(host).map(|process| &mut process.volumes) else {
        return;
    };
    for work in next_work(&state, &me, &jobs.keys().cloned().collect()) {
        driver.last_job += 1;
        jobs.insert(work, Job { number: driver.last_job, step: Step::Begin, due: 0 });
    }
    let works = Vec::from_iter(jobs.keys().cloned());
    (driver.jobs, driver.state) = (jobs, Some(state));
    check_one_writer(world, host, &works);
}

fn take_step(world: &mut World, host: HostId, view: (&State, &NodeId), work: &Work, job: &mut Job) {
    let (state, me) = view;
    let failed = |operation: u64, cause: &str| {
        let fault = Fault::new(ErrorCode::BackupFailed, cause);
        (Step::Done, Some(DataReport::Failed { operation, fault }))
    };
    let (step, report) = match work {
        Work::Operate(id, _) => {
            operate(world, host, state, *id, job.step).unwrap_or_else(|cause| {
                release_hold(world, host, *id);
                failed(*id, cause)
            })
        }
        Work::Move(id, group) => {
            let (report, has_ended) = moves::drive_transfer(world, host, state, *id, group);
            (if has_ended { Step::Done } else { Step::Begin }, report)
        }
        Work::Maintain(id) => {
            let has_ended = maintain_standby(world, host, state, me, *id);
            (if has_ended { Step::Done } else { Step::Begin }, None)
        }
        Work::BackUpFrequently(key) => match group_to_back_up(state, me, key) {
            Some(group) => (Step::Begin, frequent::drive(world, host, state, &group)),
            None => {
                frequent::cancel(world, host, key);
                (Step::Done, None)
            }
        },
        Work::FailInterrupted(id) => failed(*id, "the daemon was restarted"),
        _ if world.host(host).engine.mode != Mode::Up => (Step::Begin, None),
        Work::Recover => (Step::Done, None),
        Work::Mark(name) => (Step::Done, mark_copy(world, host, state, name, me)),
        Work::Remove(key) => (Step::Done, remove_copy(world, host, state, key)),
    };
    if step != job.step || report.is_some() {
        world.trace.note(world.now, &[16, host.number(), step as u64], || {
            format!("{host}   volumes: {work:?} goes to {step:?}")
        });
    }
    if matches!(step, Step::Prepare | Step::Hold | Step::Transfer) {
        job.due = world.now + world.random.below(3 * SECOND);
    }
    job.step = step;
    if let Some(report) = report {
        let command = Command::ReportData { node: me.clone(), report: Box::new(report) };
        let owner = Owner::Volumes(host, job.number);
        start_request(world, owner, RequestKind::Command(command), Some(host));
    }
}

fn operate(
    world: &mut World,
    host: HostId,
    state: &State,
    id: u64,
    step: Step,
) -> Result<Next, &'static str> {
    let operation = state.data_operations.get(&id);
    let operation = operation
        .filter(|operation| operation.phase == DataPhase::Waiting || is_performed(operation));
    let operation = operation.ok_or("the cluster has ended the operation")?;
    if world.host(host).engine.mode != Mode::Up {
        return Err("the engine does not answer");
    }
    if step == Step::Transfer && work::is_transfer_slow(world) {
        return Ok((Step::Transfer, None));
    }
    let may_fail =
        (world.backups.is_some() || world.undos.is_some()) && world.phase == Phase::Chaos;
    if step == Step::Transfer && may_fail && world.random.chance(100) {
        return Err("the target does not answer");
    }
    if is_backup(operation) {
        back_up(world, host, state, operation, step)
    } else {
        fill(world, host, state, operation, step)
    }
}

fn back_up(
    world: &mut World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
    step: Step,
) -> Result<Next, &'static str> {
    let (id, group) = (operation.id, state.group(&operation.group).ok_or("no such group")?);
    let phase = |phase| Some(DataReport::Phase { operation: id, phase });
    let purpose = PausePurpose::of_backup(state, operation);
    let notice = take_hold_notice(world, host, id);
    Ok(match (step, notice) {
        (Step::Begin, _) => (Step::Prepare, phase(DataPhase::Capturing)),
        (Step::Prepare, _) => {
            let Some(admission) = admit_backup(world, host, state, &group, purpose) else {
                return Ok((step, None));
            };
            admission.map_err(|_| "the pause waits for a health check")?;
            reserve_hold(world, host, state, id, &group);
            (Step::Reserve, None)
        }
        (Step::Reserve, Some(HoldNotice::Reserved(members))) => {
            match begin_hold(world, host, id, &group, &members, purpose) {
                HoldKind::Pause => (Step::Hold, None),
                HoldKind::Stop => {
                    request_hold(world, host, id, HoldRequest::Stop);
                    (Step::Stop, None)
                }
            }
        }
        (Step::Stop, Some(HoldNotice::Stopped)) => (Step::Hold, None),
        (Step::Hold, None) => {
            sites::capture_backup(world, host, state, id, &group)?;
            release_hold(world, host, id);
            (Step::Resume, None)
        }
        (Step::Resume, Some(HoldNotice::Ended)) => (Step::Transfer, phase(DataPhase::Uploading)),
        (Step::Transfer, _) => {
            let backup = sites::store_backup(world, id).unwrap_or_else(|| backup_of(state, &group));
            let maintenance = Maintenance::default();
            (Step::Done, Some(DataReport::BackedUp { operation: id, backup, maintenance }))
        }
        (_, Some(_)) => return Err("the hold was broken"),
        (_, None) => (step, None),
    })
}

fn fill(
    world: &mut World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
    step: Step,
) -> Result<Next, &'static str> {
    let id = operation.id;
    Ok(match (step, &operation.work) {
        (_, DataWork::Promote(promotion)) => {
            let engine = &world.host(host).engine;
            let mut copies = promotion.copies.iter().map(|key| state.volume_copies.get(key));
            if !copies.all(|copy| copy.is_some_and(|copy| engine.has_volume(&copy.location()))) {
                return Err("the copy is gone");
            }
            let Some(report) = confirm_promotion(world, host, state, operation).transpose() else {
                return Ok((step, None));
            };
            if has_trouble(world, host, Trouble::SlowPromotion) {
                return Ok((step, None));
            }
            let failed = |fault| DataReport::Failed { operation: id, fault };
            (Step::Done, Some(report.unwrap_or_else(failed)))
        }
        (Step::Begin, _) => {
            (Step::Prepare, Some(DataReport::Phase { operation: id, phase: DataPhase::Filling }))
        }
        (Step::Prepare, DataWork::Restore(restore)) => {
            create_copies(world, host, state, operation)?;
            if operation.target == LOCAL_TARGET {
                local::restore_files(world, host, state, restore)?;
            } else {
                sites::restore_files(world, host, restore);
            }
            (Step::Transfer, None)
        }
        (Step::Prepare, DataWork::Upgrade(_)) => {
            create_copies(world, host, state, operation)?;
            (Step::Transfer, None)
        }
        (Step::Transfer, DataWork::Upgrade(_)) => {
            (Step::Load, Some(DataReport::Filled { operation: id, anonymous: Vec::new() }))
        }
        (_, DataWork::Upgrade(work)) => match upgrades::load(world, host, state, operation, work) {
            Some(report) => (Step::Done, Some(report)),
            None => (Step::Load, None),
        },
        _ => (Step::Done, Some(DataReport::Filled { operation: id, anonymous: Vec::new() })),
    })
}

fn create_copies(
    world: &mut World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
) -> Result<(), &'static str> {
    let engine = &mut world.host_mut(host).engine;
    for key in operation.incoming() {
        let plan = state.volume_copies.get(key).and_then(|copy| plan_of_copy(state, copy));
        let plan = plan.filter(|plan| !engine.has_volume(&plan.name));
        engine.create_copy(plan.ok_or("the copy cannot be created")?);
    }
    Ok(())
}

/// Makes copies that are or were a standby one whole point.
fn confirm_promotion(
    world: &mut World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
) -> Result<Option<DataReport>, Fault> {
    if operation.takes_standby() {
        return standbys::settle_for_promotion(world, host, state, operation);
    }
    for key in operation.incoming() {
        world.host_mut(host).engine.close_work(state, key)?;
    }
    Ok(Some(DataReport::Filled { operation: operation.id, anonymous: Vec::new() }))
}

/// Marks one copy, the primary last. The work is chosen again for the others.
fn mark_copy(
    world: &mut World,
    host: HostId,
    state: &State,
    name: &str,
    me: &NodeId,
) -> Option<DataReport> {
    let unmarked = state.copies_named(name).filter(|copy| {
        copy.key.node == *me
            && !copy.is_marked
            && !matches!(copy.role, Role::Filling | Role::Removing)
    });
    let copy = unmarked.min_by_key(|copy| copy.role == Role::Primary)?;
    let engine = &mut world.host_mut(host).engine;
    if engine.notes.contradict(state, copy) {
        return None;
    }
    if copy.is_directory() {
        engine.rename_copies(state, name, me);
    }
    let mut role = copy.role;
    if engine.has_volume(&copy.location()) {
        engine.mark(state, copy);
    } else if role.is_set_aside() {
        role = Role::Removing;
    }
    Some(DataReport::Marked { copy: copy.key.clone(), role })
}

/// Removes a copy, unless a container has it. The work is then chosen again.
fn remove_copy(
    world: &mut World,
    host: HostId,
    state: &State,
    key: &CopyKey,
) -> Option<DataReport> {
    let copy = state.volume_copies.get(key).filter(|copy| copy.role == Role::Removing)?;
    let name = copy.location();
    let engine = &mut world.host_mut(host).engine;
    if engine.notes.contradict(state, copy) {
        return None;
    }
    // The record of a copy that was never the primary does not prove that its name was free.
    let needs_note = copy.epoch == 0 && key.number > 0;
    if !needs_note || engine.notes.own.contains(&name) {
        engine.close_before_removal(state, key).ok()?;
        engine.remove_unused_volume(&name).ok()?;
        engine.notes.forget(&name);
        standbys::note_copy_removal(world, key);
    }
    Some(DataReport::Marked { copy: key.clone(), role: Role::Removing })
}
