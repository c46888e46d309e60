//! Sets the volumes of retired deployments aside, brings them back, and erases them (ADR 0136).
//!
//! One loop performs the work that `jaco-volumes-core` chooses, and needs a leader. The other watches
//! the disk, and needs none. Each step can be repeated after a crash.

use crate::agent::Mounts;
use crate::copies;
use crate::local::disk_of;
use crate::standbys::lock;
use crate::volumes::{Volumes, cluster_id};
use jaco_agents::engine_fault;
use jaco_kit::task;
use jaco_model::command::DataReport;
use jaco_model::retired_deployment::{RetiredKey, RetiredReport, RetiredTask, SetAsideVolume};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_runtime::{Engine, FileSystem, VolumeLayout, VolumeTransfer};
use jaco_state::State;
use jaco_volumes_core::{
    RetiredWork, due_retired_work, is_short_of_space, next_eviction, removal_for_room,
};
use jaco_wire::agent::CopyAction;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The time between two looks at the engine and the disk, while anything is set aside.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The wait after a failure, unless the state has other work.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A task is reported as hindered after these. A node that has returned first stops its orphans.
const FAILURES_TOLERATED: u32 = 4;

/// The looks after which a daemon without a membership is no longer taken to be starting.
const LOOKS_UNTIL_LEFT: u32 = 60;

/// Runs for the life of the daemon.
pub(crate) async fn run(volumes: &Volumes) -> ! {
    tokio::select! {
        never = follow_state(volumes) => match never {},
        never = watch_disk(volumes) => match never {},
    }
}

async fn follow_state(volumes: &Volumes) -> ! {
    let mut failures = BTreeMap::new();
    loop {
        let Some(me) = volumes.cluster.me() else {
            // The node may become a member after its first state.
            volumes.until(|state| state.cluster.is_some()).await;
            sleep(Duration::from_secs(1)).await;
            continue;
        };
        let before = volumes.state();
        if let Err(fault) = await_and_perform(volumes, &me, &mut failures).await {
            tracing::debug!(%fault, "work on retired volumes is tried again");
            let _ = timeout(RETRY_DELAY, until_other_records(volumes, &before)).await;
        }
    }
}

async fn until_other_records(volumes: &Volumes, before: &State) {
    volumes.until(|state| state.retired_deployments != before.retired_deployments).await;
}

/// `failures` counts those of each task since its last success.
async fn await_and_perform(
    volumes: &Volumes,
    me: &NodeId,
    failures: &mut BTreeMap<RetiredKey, u32>,
) -> Result<(), Fault> {
    let found = list(&volumes.engine().await?).await?;
    let now = volumes.cluster.now();
    let is_due = |state: &State| {
        volumes.cluster.me().as_ref() != Some(me)
            || !due_retired_work(state, me, &found, now).is_empty()
    };
    if found.is_empty() {
        volumes.until(is_due).await;
    } else if timeout(CHECK_INTERVAL, volumes.until(is_due)).await.is_err() {
        return Ok(());
    }
    // The state of a daemon that has just started may have a task that was done long ago. It would
    // then take the volumes of a later deployment.
    volumes.catch_up().await?;
    if volumes.cluster.me().as_ref() != Some(me) {
        return Ok(());
    }
    let state = volumes.state();
    let engine = volumes.engine().await?;
    let found = list(&engine).await?;
    let node = Node { volumes, engine, state: &state, me };
    let mut result = Ok(());
    for work in due_retired_work(&state, me, &found, volumes.cluster.now()) {
        result = result.and(node.perform(work, failures).await);
    }
    result
}

/// This node in one current state.
struct Node<'a> {
    volumes: &'a Volumes,
    engine: Engine,
    state: &'a State,
    me: &'a NodeId,
}

impl Node<'_> {
    async fn perform(
        &self,
        work: RetiredWork,
        failures: &mut BTreeMap<RetiredKey, u32>,
    ) -> Result<(), Fault> {
        match work {
            RetiredWork::Remove(volume) => self.remove(&volume.location()).await,
            RetiredWork::ReportGone(key, volumes) => {
                let send = |is_for_space| {
                    self.report(key.clone(), RetiredReport::Gone { volumes, is_for_space })
                };
                report_with_mark(&self.volumes.evicted_deployments, &key, send).await
            }
            RetiredWork::Perform(key, task) => match self.perform_task(&key, task).await {
                Ok(volumes) => {
                    failures.remove(&key);
                    self.report(key, RetiredReport::Done { task, volumes }).await
                }
                Err(fault) => {
                    let n_failures = failures.entry(key.clone()).or_default();
                    *n_failures = n_failures.saturating_add(1);
                    if *n_failures > FAILURES_TOLERATED {
                        self.report_hindrance(key, task, &fault).await?;
                    }
                    Err(fault)
                }
            },
        }
    }

    /// Returns the names of the volumes that are set aside afterwards.
    async fn perform_task(
        &self,
        key: &RetiredKey,
        task: RetiredTask,
    ) -> Result<BTreeSet<String>, Fault> {
        match task {
            RetiredTask::SetAside => self.set_aside(key).await?,
            RetiredTask::Return => {
                for volume in self.list_of(key).await? {
                    let transfer = self.engine.prepare_return(&volume).await;
                    self.complete(transfer.map_err(engine_fault)?).await?;
                }
            }
            RetiredTask::Erase | RetiredTask::EraseUnmoved => {
                let mut names = Vec::new();
                names.extend(self.list_of(key).await?.iter().map(SetAsideVolume::location));
                if task == RetiredTask::EraseUnmoved {
                    names.extend(self.unrecorded_anonymous(key).await?);
                }
                for name in names {
                    self.remove(&name).await?;
                }
            }
        }
        Ok(self.list_of(key).await?.into_iter().map(|volume| volume.name).collect())
    }

    async fn set_aside(&self, key: &RetiredKey) -> Result<(), Fault> {
        let retired = &self.state.retired_deployments[key];
        let mut sources = BTreeMap::new();
        for name in self.unrecorded_anonymous(key).await? {
            sources.insert(name.clone(), name);
        }
        // A primary takes the place of the original that it has replaced.
        for volume in retired.volumes.iter().filter(|volume| volume.node == *self.me) {
            sources.insert(volume.name.clone(), volume.source.clone());
        }
        let cluster = cluster_id(self.state);
        for (name, source) in sources {
            // The engine refuses to remove the volume of a stopped container too, but would not notice
            // the rename of its files.
            if self.engine.is_volume_mounted(&source).await.map_err(engine_fault)? {
                let message = format!("a container still has volume {source}");
                return Err(Fault::new(ErrorCode::InUse, message));
            }
            let volume = SetAsideVolume { key: key.clone(), name, expires_at: retired.expires_at };
            let transfer = self.engine.prepare_set_aside(&cluster, &source, volume).await;
            self.complete(transfer.map_err(engine_fault)?).await?;
        }
        Ok(())
    }

    /// Leaves out the originals that the state has as retired or diverged copies.
    async fn unrecorded_anonymous(&self, key: &RetiredKey) -> Result<Vec<String>, Fault> {
        let cluster = cluster_id(self.state);
        let listed = self.engine.anonymous_volumes_of(&cluster, key.deployment.as_str()).await;
        let mut names = listed.map_err(engine_fault)?;
        names.retain(|name| {
            let mut copies = self.state.copies_named(name);
            !copies.any(|copy| copy.key.node == *self.me && copy.key.number == 0)
        });
        Ok(names)
    }

    /// Renames the files, and only then removes the volume that has had them.
    async fn complete(&self, transfer: Option<VolumeTransfer>) -> Result<(), Fault> {
        let Some(VolumeTransfer { from, to, directory }) = transfer else { return Ok(()) };
        if let Some(directory) = directory {
            // A rename cannot cross two mounts.
            let mut mounts = Mounts::default();
            let directory = mounts.in_place(directory);
            let files_of = |name: &str| directory.join(name).join(VolumeLayout::FILES);
            let action = CopyAction::Transfer { from: files_of(&from), to: files_of(&to) };
            copies::change(self.volumes, mounts, vec![action]).await?;
        }
        self.remove(&from).await
    }

    async fn remove(&self, name: &str) -> Result<(), Fault> {
        self.engine.remove_volume(name).await.map_err(engine_fault)
    }

    async fn list_of(&self, key: &RetiredKey) -> Result<Vec<SetAsideVolume>, Fault> {
        let mut found = list(&self.engine).await?;
        found.retain(|volume| volume.key == *key);
        Ok(found)
    }

    /// Reports only the first cause, because the words of the next may differ each time.
    async fn report_hindrance(
        &self,
        key: RetiredKey,
        task: RetiredTask,
        fault: &Fault,
    ) -> Result<(), Fault> {
        let pending = self.state.retired_deployments[&key].pending.get(self.me);
        if pending.is_some_and(|pending| pending.fault.is_some()) {
            return Ok(());
        }
        tracing::warn!(deployment = %key.deployment, ?task, %fault, "cannot move retired volumes");
        self.report(key, RetiredReport::Hindered { task, fault: fault.clone() }).await
    }

    async fn report(&self, key: RetiredKey, report: RetiredReport) -> Result<(), Fault> {
        let retired_at = self.state.retired_deployments[&key].retired_at;
        self.volumes.report(DataReport::Retired { key, retired_at, report }).await
    }
}

/// Tells `send` whether volumes of `key` were erased for space, and keeps that mark if it fails. The mark
/// is taken first, because an eviction during the report sets it for the next one.
async fn report_with_mark<Sending: Future<Output = Result<(), Fault>>>(
    evicted: &Mutex<BTreeSet<RetiredKey>>,
    key: &RetiredKey,
    send: impl FnOnce(bool) -> Sending,
) -> Result<(), Fault> {
    let is_for_space = lock(evicted).remove(key);
    let sent = send(is_for_space).await;
    if is_for_space && sent.is_err() {
        lock(evicted).insert(key.clone());
    }
    sent
}

async fn list(engine: &Engine) -> Result<Vec<SetAsideVolume>, Fault> {
    engine.set_aside_volumes().await.map_err(engine_fault)
}

async fn watch_disk(volumes: &Volumes) -> ! {
    let mut looks_without_membership = 0;
    loop {
        let before = volumes.state();
        let found = match volumes.engine().await {
            Ok(engine) => list(&engine).await.map(|found| (engine, found)),
            Err(fault) => Err(fault),
        };
        if let Ok((engine, found)) = found {
            if found.is_empty() {
                until_other_records(volumes, &before).await;
                continue;
            }
            let is_member = volumes.cluster.me().is_some();
            looks_without_membership = if is_member { 0 } else { looks_without_membership + 1 };
            if looks_without_membership > LOOKS_UNTIL_LEFT {
                remove_expired(volumes, &engine, &found).await;
            }
            while !has_local_backups_to_evict(volumes).await && make_room(volumes).await {}
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// No state decides for a host that has left its cluster.
async fn remove_expired(volumes: &Volumes, engine: &Engine, found: &[SetAsideVolume]) {
    for volume in found.iter().filter(|volume| volume.expires_at <= volumes.cluster.now()) {
        if let Err(fault) = engine.remove_volume(&volume.location()).await {
            tracing::warn!(reason = fault.reason, "cannot remove an expired volume");
        }
    }
}

/// Returns true while the local backups of deleted deployments are about to go, which go first.
async fn has_local_backups_to_evict(volumes: &Volumes) -> bool {
    let is_full = volumes.local.disk().await.is_ok_and(|disk| disk.is_under_pressure());
    is_full && removal_for_room(&volumes.state(), &volumes.local.store.borrow()).is_some()
}

/// Erases one volume if the volumes' file system is short of space, and returns true if it has. It
/// needs no leader, no agent and no write.
pub(crate) async fn make_room(volumes: &Volumes) -> bool {
    let Some(engine) = volumes.driver().ok().and_then(|driver| driver.engine()) else {
        return false;
    };
    evict(volumes, &engine).await.unwrap_or_else(|fault| {
        tracing::warn!(%fault, "cannot erase retired volumes to make room");
        false
    })
}

async fn evict(volumes: &Volumes, engine: &Engine) -> Result<bool, Fault> {
    let directory = engine.volumes_directory().await.map_err(engine_fault)?;
    let file_system = task::blocking(move || FileSystem::at(Path::new(&directory))).await;
    if !file_system.is_ok_and(|file_system| is_short_of_space(disk_of(&file_system))) {
        return Ok(false);
    }
    let mut found = engine.set_aside_volumes_with_files().await.map_err(engine_fault)?;
    let me = volumes.cluster.me();
    let mut result = Ok(false);
    // A volume that the engine refuses to remove must not keep the others from making room.
    while let Some(volume) = next_eviction(&volumes.state(), me.as_ref(), &found).cloned() {
        let location = volume.location();
        // The other loop may report the volume as gone before the engine has answered.
        let is_first = lock(&volumes.evicted_deployments).insert(volume.key.clone());
        match engine.remove_volume(&location).await {
            Ok(()) => {
                tracing::warn!(volume = location, "erased a retired volume to make room");
                return Ok(true);
            }
            Err(fault) => result = Err(engine_fault(fault)),
        }
        if is_first {
            lock(&volumes.evicted_deployments).remove(&volume.key);
        }
        found.retain(|other| *other != volume);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::local_backup::Incarnation;
    use std::future::ready;

    #[tokio::test]
    async fn the_mark_of_an_eviction_lasts_until_a_report_succeeds() {
        let key = RetiredKey { deployment: "shop".into(), incarnation: Incarnation(1) };
        let evicted = Mutex::new(BTreeSet::from([key.clone()]));
        let refusal = || Err(Fault::new(ErrorCode::Conflict, "refused"));
        let mut marks = Vec::new();
        for result in [refusal(), Ok(()), refusal(), Ok(())] {
            let is_accepted = result.is_ok();
            let send = |is_for_space| {
                marks.push(is_for_space);
                ready(result)
            };
            assert_eq!(report_with_mark(&evicted, &key, send).await.is_ok(), is_accepted);
        }
        assert_eq!(marks, [true, true, false, false]);
    }
}
