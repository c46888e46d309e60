//! Stands in for the agent of one local backup, around the product's [`LocalAttempt`].
//!
//! Each round goes through the steps `Measure`, `Reserve`, `Pause` and `Store`, and may fail in each.

use super::Daemon;
use super::directory::{Snapshot, file_system};
use crate::backups::holds::{
    RESERVE_MAX, begin_hold, is_held_beside, new_hold_id, release_hold, reserve_hold,
    take_hold_notice,
};
use crate::backups::pauses::admit_backup;
use crate::backups::records::backup_of;
use crate::engine::Mode;
use crate::event::HostId;
use crate::phase::Phase;
use crate::queue::{Micros, SECOND};
use crate::standbys::since_boot;
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::catalog::Member;
use jaco_model::entity::{Backup, Coverage, Part};
use jaco_model::local_backup::{LOCAL_MAX_PAUSE, RepositoryKey};
use jaco_model::new_code::{DeployBackup, NewCode, NoBackup};
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::memory::Disk;
use jaco_runtime_core::{HoldNotice, volume_location};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{LocalAttempt, LocalRecord, LocalRoom, PausePurpose, is_being_replaced};
use jaco_wire::agent::PartEstimate;
use std::collections::BTreeMap;
use std::sync::Arc;

const ESTIMATE: PartEstimate = PartEstimate {
    size: 1_000_000,
    files: 2,
    busy_bytes: 1_000,
    disk_used: 0,
    disk_available: 1 << 30,
};

/// Per mille of the steps of an agent that fail, and of those that take longer than new code waits.
const FAILURE_RATE: u64 = 40;
const SLOW_RATE: u64 = 30;

/// A backup that has begun.
#[derive(Debug)]
pub(super) struct Attempt {
    core: LocalAttempt,
    key: RepositoryKey,
    request: Option<u64>,
    /// For a deploy, it has the revision whose code the data fits.
    state: Arc<State>,
    step: Step,
    hold: Option<u64>,
    /// The pauses of the present round.
    n_pauses: u32,
}

#[derive(Debug)]
enum Step {
    Measure { ends_at: Micros },
    Reserve { began: Mono },
    Pause,
    Store { ends_at: Micros, snapshot: Box<Snapshot> },
}

/// The result of a step that has not failed.
enum Progress {
    GoesOn(Step),
    /// It has no coverage if all groups were left out.
    Ended(Option<Box<Coverage>>),
}

impl Attempt {
    /// Returns `None` if a deploy's backup has failed at once.
    pub(super) fn begin(
        world: &mut World,
        daemon: &Daemon,
        key: &RepositoryKey,
        request: Option<u64>,
    ) -> Option<Box<Attempt>> {
        let Some((state, code)) = state_to_back_up(&daemon.state, key, request) else {
            note_outcome(world, daemon.host, key, request, failure(changed()));
            return None;
        };
        let records = &mut world.host_mut(daemon.host).local_backups.store.records;
        let record = records.entry(key.clone()).or_insert_with(|| LocalRecord::new(key.clone()));
        let core =
            LocalAttempt::new(LocalAttempt::coverable(&state, key), record, code, daemon.now);
        record.begin(daemon.now);
        let step = Step::Measure { ends_at: end_of_step(world) };
        let key = key.clone();
        Some(Box::new(Attempt { core, key, request, state, step, hold: None, n_pauses: 0 }))
    }

    pub(super) fn holds(&self, hold: u64) -> bool {
        self.hold == Some(hold)
    }

    /// Returns false if it is too late to delay the pause.
    pub(super) fn delay(&mut self, until: Micros) -> bool {
        let Step::Measure { ends_at } = &mut self.step else { return false };
        *ends_at = until;
        true
    }

    /// Takes the next step. Returns `None` once the result is recorded.
    pub(super) fn advance(
        mut self: Box<Self>,
        world: &mut World,
        daemon: &Daemon,
    ) -> Option<Box<Attempt>> {
        let step = std::mem::replace(&mut self.step, Step::Pause);
        self.step = match self.take_step(world, daemon, step) {
            Ok(Progress::GoesOn(step)) => step,
            Ok(Progress::Ended(coverage)) => {
                self.end_round(world, daemon.host);
                self.finish(world, daemon.host, coverage.map(|coverage| *coverage));
                return None;
            }
            Err(fault) => {
                self.end_round(world, daemon.host);
                let this = world.host(daemon.host);
                let room = LocalRoom::free(&this.local_backups.store, file_system(this));
                self.core.round_failed(&fault, std::mem::take(&mut self.n_pauses), room);
                Step::Measure { ends_at: world.now }
            }
        };
        Some(self)
    }

    /// Frees the hold and the room that a round has taken.
    pub(super) fn end_round(&mut self, world: &mut World, host: HostId) {
        if let Some(hold) = self.hold.take() {
            release_hold(world, host, hold);
        }
        world.host_mut(host).local_backups.store.reserved.remove(&self.key);
    }

    fn take_step(
        &mut self,
        world: &mut World,
        daemon: &Daemon,
        step: Step,
    ) -> Result<Progress, Fault> {
        let host = daemon.host;
        if matches!(step, Step::Measure { .. }) {
            self.core.yield_to_operations(&daemon.state);
        }
        if self.core.groups().is_empty() {
            return Ok(Progress::Ended(None));
        }
        self.check_can_go_on(world, daemon)?;
        let notice = self.hold.and_then(|hold| take_hold_notice(world, host, hold));
        if let Step::Measure { ends_at } | Step::Store { ends_at, .. } = &step
            && world.now < *ends_at
        {
            return Ok(Progress::GoesOn(step));
        }
        match (step, self.hold.zip(notice)) {
            (Step::Measure { .. }, _) => self.measure(world, daemon),
            (Step::Reserve { .. }, Some((hold, HoldNotice::Reserved(members)))) => {
                begin_hold(world, host, hold, &self.joined(), &members, self.purpose());
                self.n_pauses += 1;
                Ok(Progress::GoesOn(Step::Pause))
            }
            (Step::Reserve { began }, None) if since_boot(world).since(began) < RESERVE_MAX => {
                Ok(Progress::GoesOn(Step::Reserve { began }))
            }
            (Step::Pause, None) => self.capture(world, daemon),
            (Step::Reserve { .. } | Step::Pause, _) => {
                Err(Fault::new(ErrorCode::BackupFailed, "the hold was broken"))
            }
            (Step::Store { snapshot, .. }, _) => self.store(world, host, *snapshot),
        }
    }

    fn check_can_go_on(&self, world: &World, daemon: &Daemon) -> Result<(), Fault> {
        let this = world.host(daemon.host);
        let is_replaced = |group: &DataGroup| is_being_replaced(&daemon.state, &group.key);
        if daemon.state.live_spec(&self.key.deployment).is_none()
            || self.core.groups().iter().any(is_replaced)
        {
            return Err(changed());
        }
        if !this.local_backups.store.records.contains_key(&self.key) {
            return Err(removed());
        }
        if this.engine.mode != Mode::Up {
            return Err(Fault::new(ErrorCode::DockerError, "the engine does not answer"));
        }
        Ok(())
    }

    /// Chooses the groups, and reserves their hold.
    fn measure(&mut self, world: &mut World, daemon: &Daemon) -> Result<Progress, Fault> {
        let host = daemon.host;
        let again = Progress::GoesOn(Step::Measure { ends_at: world.now });
        if is_held_beside(world, host, &self.key.deployment) {
            return Ok(again);
        }
        for group in self.core.groups() {
            let parts = self.files_of(world, host, &group).into_keys();
            let estimates = Vec::from_iter(parts.map(|part| (part, ESTIMATE)));
            if estimates.is_empty() {
                self.core.leave_out(&group, None);
            } else {
                self.core.measured(&group, &estimates);
            }
        }
        let this = world.host(host);
        let admission =
            self.core.admit(LocalRoom::free(&this.local_backups.store, file_system(this)));
        if self.core.groups().is_empty() {
            return Ok(Progress::Ended(None));
        }
        let group = self.joined();
        if self.request.is_none() {
            let permission = admit_backup(world, host, &self.state, &group, self.purpose());
            let Some(permission) = permission else { return Ok(again) };
            permission?;
        }
        let reserved = &mut world.host_mut(host).local_backups.store.reserved;
        reserved.insert(self.key.clone(), admission.work_bytes());
        let hold = new_hold_id(world);
        self.hold = Some(hold);
        reserve_hold(world, host, &daemon.state, hold, &group);
        Ok(Progress::GoesOn(Step::Reserve { began: since_boot(world) }))
    }

    /// Reads the files, and ends the pause.
    fn capture(&mut self, world: &mut World, daemon: &Daemon) -> Result<Progress, Fault> {
        let group = self.joined();
        let files = self.files_of(world, daemon.host, &group);
        let pause = self.hold.take().and_then(|hold| release_hold(world, daemon.host, hold));
        if pause > Some(LOCAL_MAX_PAUSE.std()) || has_bad_luck(world, FAILURE_RATE) {
            return Err(Fault::new(ErrorCode::PauseTooLong, "the pause was too long"));
        }
        let id = format!("{:064x}", world.random.id());
        let mut backup = Backup { id, time: daemon.now, ..backup_of(&self.state, &group) };
        let revision = self.state.current(&self.key.deployment);
        backup.contents.revision = revision.map_or(0, |record| record.number.0);
        backup.contents.parts = files.keys().cloned().collect();
        for service in group.members() {
            let mut linked = self.state.subgroup(&group, service).services;
            linked.retain(|other| other != service);
            backup.contents.members.insert(service.clone(), Member { linked, ..Member::default() });
        }
        let snapshot = Box::new(Snapshot { backup, files });
        Ok(Progress::GoesOn(Step::Store { ends_at: end_of_step(world), snapshot }))
    }

    fn store(
        &self,
        world: &mut World,
        host: HostId,
        snapshot: Snapshot,
    ) -> Result<Progress, Fault> {
        if has_bad_luck(world, FAILURE_RATE) {
            let codes = [ErrorCode::BackupFailed, ErrorCode::NoSpace, ErrorCode::DockerError];
            let code = codes[world.random.weighted(&[2, 1, 1])];
            return Err(Fault::new(code, "the agent has failed"));
        }
        let until = snapshot.backup.time;
        let newest = world.host_mut(host).local_backups.add(&self.key, snapshot);
        let coverage = Coverage { oldest: newest.time, newest, until, full_backup_cause: None };
        Ok(Progress::Ended(Some(Box::new(coverage))))
    }

    fn finish(self, world: &mut World, host: HostId, coverage: Option<Coverage>) {
        let outcome = match world.host_mut(host).local_backups.store.records.get_mut(&self.key) {
            Some(record) => self.core.finish(record, coverage),
            None => failure(removed()),
        };
        note_outcome(world, host, &self.key, self.request, outcome);
    }

    /// Copies those parts of a group that exist.
    fn files_of(&self, world: &World, host: HostId, group: &DataGroup) -> BTreeMap<Part, Disk> {
        let mut files = BTreeMap::new();
        for (part, source) in &group.parts {
            let volume = volume_location(&self.state, &source.copy_name(part), &self.key.node);
            let disk = volume.and_then(|volume| world.host(host).engine.files.get(&volume));
            files.extend(disk.map(|disk| (part.clone(), disk.clone())));
        }
        files
    }

    fn joined(&self) -> DataGroup {
        let groups = self.core.groups();
        self.state.joined_group(&self.key.deployment, &Vec::from_iter(&groups))
    }

    fn purpose(&self) -> PausePurpose {
        match self.request {
            Some(_) => PausePurpose::AwaitedLocalBackup,
            None => PausePurpose::NightlyBackup,
        }
    }
}

fn state_to_back_up<'a>(
    state: &'a Arc<State>,
    key: &RepositoryKey,
    request: Option<u64>,
) -> Option<(Arc<State>, Option<&'a NewCode>)> {
    if request.is_none() {
        return Some((state.clone(), None));
    }
    let code = state.pending_code(&key.deployment)?;
    Some((Arc::new(state.at_revision(&key.deployment, code.previous)?), Some(code)))
}

fn note_outcome(
    world: &mut World,
    host: HostId,
    key: &RepositoryKey,
    request: Option<u64>,
    outcome: DeployBackup,
) {
    world.trace.note(world.now, &[42, host.number()], || {
        format!("{host}   the local backup of {} for {request:?} is {outcome:?}", key.deployment)
    });
    if let Some(request) = request {
        let outcomes = &mut world.host_mut(host).local_backups.store.outcomes;
        outcomes.insert((key.deployment.clone(), request), outcome);
    }
}

fn end_of_step(world: &mut World) -> Micros {
    if has_bad_luck(world, SLOW_RATE) {
        return world.now + world.random.between(10 * SECOND, 45 * SECOND);
    }
    world.now + world.random.below(SECOND)
}

fn has_bad_luck(world: &mut World, rate: u64) -> bool {
    world.phase == Phase::Chaos && world.random.chance(rate)
}

fn failure(fault: Fault) -> DeployBackup {
    DeployBackup::Missing(NoBackup::Failed(fault))
}

fn changed() -> Fault {
    Fault::new(ErrorCode::Conflict, "the deployment or its data has changed meanwhile")
}

fn removed() -> Fault {
    Fault::new(ErrorCode::TargetMissing, "the host has removed these local backups")
}
