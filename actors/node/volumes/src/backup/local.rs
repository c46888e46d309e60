//! Takes one local backup of a deployment: it measures, admits and captures with one agent.

use super::session::{BackupSession, SessionWork};
use super::{Results, places, plain_task};
use crate::agent::{Agent, IdleAgent, Mounts, unexpected};
use crate::local::{LocalBackups, Writing, repository};
use crate::parts::{self, Found};
use crate::pauses::refusal_of_backup;
use crate::purpose::Purpose;
use crate::volumes::{Volumes, id_shift_of};
use jaco_agents::engine_fault;
use jaco_model::entity::{Coverage, GroupKey, Part};
use jaco_model::local_backup::{OmissionReason, RepositoryKey};
use jaco_model::new_code::NewCode;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::{AgentSource, Engine, ScratchVolume, VolumeLayout};
use jaco_state::{DataGroup, State};
use jaco_targets::Patience;
use jaco_volumes_core::{
    Admission, LocalAttempt, LocalRecord, LocalRoom, LocalSubject, PausePurpose, is_being_replaced,
    removal_for_room,
};
use jaco_wire::agent::{
    BackUpTask, FrequentOptions, MaintenanceLevel, Outcome, PartEstimate, Place, Task,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A history of PostgreSQL ends at night once its WAL exceeds both this and the database.
const WAL_BYTES_ALLOWED: u64 = 64 << 20;

/// The constants of an attempt.
struct Job<'a> {
    volumes: &'a Volumes,
    key: &'a RepositoryKey,
    /// For a deploy, it has the revision whose code the data fits.
    state: &'a State,
    purpose: PausePurpose,
}

/// Room in the budget for the work files of a backup. Dropping it frees the room.
struct Reservation<'a>(&'a LocalBackups, &'a RepositoryKey);

/// Takes the backup for a deploy's `request`, or else a nightly one, and records its result.
pub(crate) async fn run(
    volumes: &Volumes,
    key: &RepositoryKey,
    request: Option<u64>,
) -> Result<(), Fault> {
    let local = &volumes.local;
    let _shared = local.lock(key).read_owned().await;
    let (state, new_code) = state_to_back_up(volumes.state(), key, request)?;
    let now = volumes.cluster.now();
    let before = local.record(key).unwrap_or_else(|| LocalRecord::new(key.clone()));
    let requested_at = state.local_backup_requested_at(&key.deployment, &key.node);
    // A user waits for a requested backup as for a deploy's, so the budget for pauses refuses neither.
    let is_awaited = request.is_some() || requested_at > Some(before.repository.attempted_at);
    let groups = LocalAttempt::coverable(&state, key);
    let mut attempt = LocalAttempt::new(groups, &before, new_code.as_ref(), now);
    local.change_quietly(|store| _ = store.records.entry(key.clone()).or_insert(before));
    if let Err(fault) = local.save(key, |record| record.begin(now)).await {
        attempt.give_up(&OmissionReason::Failed(fault));
    }
    let purpose =
        if is_awaited { PausePurpose::AwaitedLocalBackup } else { PausePurpose::NightlyBackup };
    let coverage = Job { volumes, key, state: &state, purpose }.rounds(&mut attempt).await?;

    local.measure(key).await;
    let mut outcome = None;
    local.save(key, |record| outcome = Some(attempt.finish(record, coverage))).await?;
    if let Some((request, outcome)) = request.zip(outcome) {
        let name = key.deployment.clone();
        local.store.send_modify(|store| _ = store.outcomes.insert((name, request), outcome));
    }
    Ok(())
}

/// Removes the spools that a killed agent may have left beside these volumes. The caller has the
/// repository alone.
pub(crate) async fn remove_spools(
    volumes: &Volumes,
    key: &RepositoryKey,
    spooled: &BTreeSet<String>,
) -> Result<(), Fault> {
    let engine = volumes.engine().await?;
    let mut mounts = Mounts::default();
    let mut work = Vec::new();
    for volume in spooled {
        let layout = engine.volume_layout(volume).await.map_err(engine_fault)?;
        if let Some(VolumeLayout::Below(above)) = layout {
            work.push(mounts.writable(AgentSource::Path(above)).join(places::WORK));
        }
    }
    if !work.is_empty() {
        let task = Task::RemoveSpools { group: spool_name(key), work };
        Agent::start(volumes, mounts, task).await?.run(None, &()).await?;
    }
    volumes.local.save(key, |record| record.spooled_volumes.clear()).await
}

/// Names the spools, which no other capture therefore shares.
fn spool_name(key: &RepositoryKey) -> String {
    format!("{}/@local", key.deployment)
}

fn has_spool_beside(found: &Found) -> bool {
    matches!(found.layout, Some(VolumeLayout::Below(_)))
}

fn state_to_back_up(
    state: Arc<State>,
    key: &RepositoryKey,
    request: Option<u64>,
) -> Result<(Arc<State>, Option<NewCode>), Fault> {
    let Some(request) = request else { return Ok((state, None)) };
    let pending = state.pending_deploy_backups(&key.node);
    let found =
        pending.iter().find(|(name, code)| **name == key.deployment && code.request == request);
    let Some((_, code)) = found else { return Err(changed()) };
    let earlier = state.at_revision(&key.deployment, code.previous).ok_or_else(changed)?;
    Ok((Arc::new(earlier), Some((*code).clone())))
}

fn changed() -> Fault {
    Fault::new(ErrorCode::Conflict, "the deployment or its data has changed meanwhile")
}

impl Job<'_> {
    /// Returns `None` if all groups were left out.
    async fn rounds(&self, attempt: &mut LocalAttempt) -> Result<Option<Coverage>, Fault> {
        let Job { volumes, key, .. } = *self;
        loop {
            attempt.yield_to_operations(&volumes.state());
            let groups = attempt.groups();
            if groups.is_empty() {
                return Ok(None);
            }
            let must_yield = |state: &State| {
                state.live_spec(&key.deployment).is_none()
                    || groups.iter().any(|group| is_being_replaced(state, &group.key))
            };
            let results = Results::default();
            let ended = tokio::select! {
                biased;
                () = volumes.until(must_yield) => Err(changed()),
                ended = self.round(attempt, &results) => ended,
            };
            let coverage = results.coverage.into_inner();
            let fault = match ended {
                Ok(()) => return Ok(coverage),
                Err(_) if coverage.is_some() => {
                    attempt.failed_after_snapshot();
                    return Ok(coverage);
                }
                Err(fault) => fault,
            };
            tracing::warn!(deployment = %key.deployment, %fault, "a local backup has met an error");
            if matches!(fault.code, ErrorCode::BackupInvalid | ErrorCode::TargetMissing) {
                volumes.local.save(key, |record| record.is_damaged = true).await?;
            }
            let disk = volumes.local.disk().await?;
            let room = LocalRoom::free(&volumes.local.store.borrow(), disk);
            attempt.round_failed(&fault, results.n_pauses.into_inner(), room);
        }
    }

    async fn round(&self, attempt: &mut LocalAttempt, results: &Results) -> Result<(), Fault> {
        let Job { volumes, key, state, purpose } = *self;
        let engine = volumes.engine().await?;
        let mut parts = self.find_parts(&engine, attempt).await;
        if parts.is_empty() {
            return Ok(());
        }
        let mut mounts = Mounts::default();
        let (mut places, _scratch) = self.mount(&engine, &parts, &mut mounts).await?;
        let store = volumes.open_local_to_write(key, Writing::Backup).await?;
        let estimate = Task::Estimate(self.task(&engine, &attempt.groups(), places.clone()).await?);
        let agent = IdleAgent::start(volumes, mounts, &estimate).await?;
        let (outcome, agent) = agent.read(estimate, &*store).await?;
        let Outcome::Estimated(estimates) = outcome else { return Err(unexpected(&outcome)) };
        note_estimates(attempt, &places, &estimates);
        let (admission, _reservation) = self.admit(attempt).await?;

        let groups = attempt.groups();
        let group = self.joined(&groups);
        parts.retain(|found| group.services.contains(&found.part.service));
        places.retain(|place| group.services.contains(&place.part.service));
        let Some(first) = places.first() else { return Ok(()) };
        // Neither a deploy nor a user waits for a full backup that only shortens a later recovery.
        let is_awaited = purpose == PausePurpose::AwaitedLocalBackup;
        let options = FrequentOptions {
            cache: first.work.join("local-wal"),
            maintenance: MaintenanceLevel::None,
            wal_bytes_allowed: if is_awaited { u64::MAX } else { WAL_BYTES_ALLOWED },
        };
        let mut task = self.task(&engine, &groups, places).await?;
        task.local_limits = Some(admission.limits);
        let pause_refusal = if is_awaited {
            None
        } else {
            refusal_of_backup(volumes, &group, &parts, purpose).await?
        };
        let work = SessionWork {
            unopened: None,
            group: &group,
            parts: &parts,
            purpose,
            pause_refusal,
            patience: &Patience::brief(),
            results,
        };
        let turns =
            if is_awaited { None } else { LocalSubject::find(state, &key.node, &key.deployment) };
        let session = BackupSession::new(volumes, work, task.now)
            .limited(attempt.pauses_left(), admission.limits.wal_bytes)
            .taking_turns(turns);
        let beside = parts.iter().filter(|found| has_spool_beside(found));
        let spooled = BTreeSet::from_iter(beside.map(|found| found.source.clone()));
        volumes.local.save(key, |record| record.spooled_volumes.extend(spooled.clone())).await?;
        let agent = agent.assign(Task::BackUpFrequently(task, options)).await?;
        session.serve(agent, &*store).await?;
        // The end of the attempt stores this.
        volumes.local.change_quietly(|store| {
            if let Some(record) = store.records.get_mut(key) {
                record.spooled_volumes.retain(|volume| !spooled.contains(volume));
            }
        });
        Ok(())
    }

    /// Returns a volume too if a part has no room for a spool beside it. It ends with the round.
    async fn mount(
        &self,
        engine: &Engine,
        parts: &[Found],
        mounts: &mut Mounts,
    ) -> Result<(Vec<Place>, Option<ScratchVolume>), Fault> {
        let mut scratch = None;
        if !parts.iter().all(has_spool_beside) {
            scratch = Some(ScratchVolume::create(engine).await.map_err(engine_fault)?);
        }
        let owner = scratch.as_ref().map_or("", ScratchVolume::owner);
        let project = GroupKey::of_project(self.key.deployment.clone());
        let places = places::mount(engine, self.state, &project, owner, parts, mounts).await?;
        Ok((places, scratch))
    }

    /// Looks each group up by itself, so that a missing volume costs only its own group the backup.
    async fn find_parts(&self, engine: &Engine, attempt: &mut LocalAttempt) -> Vec<Found> {
        let Job { key, state, .. } = *self;
        let mut all = Vec::new();
        for group in attempt.groups() {
            let alone = self.joined(std::slice::from_ref(&group));
            match parts::find_existing(engine, state, &alone, &key.node, Purpose::Backup).await {
                Ok(found) if found.is_empty() => attempt.leave_out(&group, None),
                Ok(found) => {
                    attempt.located(&group, found.iter().map(|own| own.source.clone()).collect());
                    all.extend(found);
                }
                Err(fault) => attempt.leave_out(&group, Some(OmissionReason::Failed(fault))),
            }
        }
        all
    }

    /// Chooses the groups, and removes the repositories of deleted deployments that are in their way.
    async fn admit(
        &self,
        attempt: &mut LocalAttempt,
    ) -> Result<(Admission, Reservation<'_>), Fault> {
        let local = &*self.volumes.local;
        let state = self.volumes.state();
        let disk = local.disk().await?;
        let room = LocalRoom::attainable(&state, &local.store.borrow(), disk);
        let admission = attempt.admit(room);
        local.change_quietly(|store| {
            store.reserved.insert(self.key.clone(), admission.work_bytes());
            if attempt.is_lengthy() {
                store.lengthy.insert(self.key.clone());
            }
        });
        let reservation = Reservation(local, self.key);
        loop {
            let disk = local.disk().await?;
            let free = LocalRoom::free(&local.store.borrow(), disk).bytes();
            let removal = removal_for_room(&state, &local.store.borrow());
            match removal {
                Some(removal) if free <= admission.growth => local.perform(removal).await,
                Some(_) | None => return Ok((admission, reservation)),
            }
        }
    }

    async fn task(
        &self,
        engine: &Engine,
        groups: &[DataGroup],
        places: Vec<Place>,
    ) -> Result<BackUpTask, Fault> {
        let Job { volumes, key, state, .. } = *self;
        let joined = self.joined(groups);
        let shift =
            id_shift_of(engine, state, &joined.key, joined.services.iter().collect()).await?;
        let must_exist =
            volumes.local.record(key).is_some_and(|record| !record.repository.backups.is_empty());
        let now = volumes.cluster.now();
        let mut task = plain_task(state, &joined, repository(must_exist), places, shift, now);
        task.group = spool_name(key);
        for group in groups {
            for service in &group.services {
                let specs = group.backup.iter().chain(group.member_backups.get(service));
                let patterns = specs.flat_map(|spec| spec.exclude.clone()).collect();
                task.member_excludes.insert(service.clone(), patterns);
            }
        }
        Ok(task)
    }

    fn joined(&self, groups: &[DataGroup]) -> DataGroup {
        self.state.joined_group(&self.key.deployment, &Vec::from_iter(groups))
    }
}

fn note_estimates(
    attempt: &mut LocalAttempt,
    places: &[Place],
    estimates: &[Result<PartEstimate, Fault>],
) {
    for group in attempt.groups() {
        let all = places.iter().zip(estimates);
        let own = all.filter(|(place, _)| group.services.contains(&place.part.service));
        let parts: Result<Vec<(Part, PartEstimate)>, Fault> =
            own.map(|(place, estimate)| Ok((place.part.clone(), estimate.clone()?))).collect();
        match parts {
            Ok(parts) => attempt.measured(&group, &parts),
            Err(fault) => attempt.leave_out(&group, Some(OmissionReason::Failed(fault))),
        }
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.0.change_quietly(|store| {
            store.reserved.remove(self.1);
            store.lengthy.remove(self.1);
        });
    }
}
