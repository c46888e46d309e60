//! Makes the frequent backups of one group, one after the other. `jaco-volumes-core` decides when.

use super::session::{BackupSession, SessionWork};
use super::{Prepared, Results, prepare, time_out};
use crate::agent::Agent;
use crate::dispatch::repeat;
use crate::pauses::refusal_of_backup;
use crate::standbys;
use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_kit::Stopwatch;
use jaco_model::command::DataReport;
use jaco_model::entity::{FrequentBackups, GroupKey};
use jaco_model::spec::BackupSpec;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_runtime::AgentSource;
use jaco_state::{DataGroup, State};
use jaco_targets::Patience;
use jaco_volumes_core::{
    FrequentAttempt, FrequentTimes, PausePurpose, due_maintenance, frequent_groups,
    group_to_back_up,
};
use jaco_wire::agent::{FrequentOptions, MaintenanceLevel, Task};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::sleep;

/// The frequent backups that a node makes at a time. Each has an agent, which takes memory.
pub(crate) const AT_A_TIME: usize = 4;

/// A restore replays all WAL since the full backup. A small database need not have one for less than this.
const WAL_BYTES_ALLOWED: u64 = 1 << 30;

/// The longest sleep. It lets a new `every` or a step of the clock take effect.
const PLAN_INTERVAL: Duration = Duration::from_secs(10);

/// The least time between two attempts, in case the state has dropped the report of the first.
const REST: Duration = Duration::from_secs(5);

/// Returns once this node shall no longer make them. That ends the agent and its pause.
pub(crate) async fn run(volumes: Volumes, key: GroupKey) -> Result<(), Fault> {
    let Some(me) = volumes.cluster.me() else { return Ok(()) };
    // A daemon that stops waits for this receiver, and so for the end of a pause.
    let mut closing = volumes.is_closing.subscribe();
    let is_closing = async { drop(closing.wait_for(|is_closing| *is_closing).await) };
    tokio::select! {
        biased;
        () = volumes.until(|state| group_to_back_up(state, &me, &key).is_none()) => Ok(()),
        () = is_closing => Ok(()),
        Err(fault) = keep_backing_up(&volumes, &me, &key) => Err(fault),
    }
}

async fn keep_backing_up(volumes: &Volumes, me: &NodeId, key: &GroupKey) -> Result<!, Fault> {
    loop {
        let wait = time_until_due(volumes, me, key).unwrap_or(PLAN_INTERVAL);
        if !wait.is_zero() {
            sleep(wait.min(PLAN_INTERVAL)).await;
            continue;
        }
        // A node that was cut off may have lost the group to another, which now writes to the
        // repository. Only a state that is known to be current rules that out.
        volumes.catch_up().await?;
        if let Some(report) = attempt(volumes, me, key).await {
            volumes.report(report).await?;
        }
        sleep(REST).await;
    }
}

fn time_until_due(volumes: &Volumes, me: &NodeId, key: &GroupKey) -> Option<Duration> {
    let state = volumes.state();
    let times = FrequentTimes::of(&state, &group_to_back_up(&state, me, key)?)?;
    let now = volumes.cluster.now();
    let due = times.next_at(record_of(&state, key), now);
    Some(Duration::from_millis(due.0.saturating_sub(now.0)))
}

fn record_of<'a>(state: &'a State, key: &GroupKey) -> Option<&'a FrequentBackups> {
    state.data_groups.get(key)?.frequent.as_ref()
}

/// Returns the report of a success or a failure, or `None` if the backup is no longer wanted.
async fn attempt(volumes: &Volumes, me: &NodeId, key: &GroupKey) -> Option<DataReport> {
    let state = volumes.state();
    let group = group_to_back_up(&state, me, key)?;
    let spec = group.backup.as_ref()?;
    let times = FrequentTimes::of(&state, &group)?;
    let last = record_of(&state, key).cloned();
    drop(state);

    let began_at = volumes.cluster.now();
    let stopwatch = Stopwatch::start();
    let maintenance = due_maintenance(last.as_ref(), began_at);
    // The next attempt is a better repetition than a long wait with old files.
    let patience = Patience::up_to(times.every.std());
    let results = Results::default();
    let fault = tokio::select! {
        biased;
        result = back_up(volumes, me, &group, spec, maintenance, &patience, &results) => result.err(),
        fault = time_out(spec.timeout, &patience) => Some(fault),
    };
    if let Some(fault) = &fault {
        let earlier = last.as_ref().and_then(|last| last.failure.as_ref());
        if earlier.is_none_or(|earlier| earlier.fault.code != fault.code) {
            tracing::warn!(group = %key, %fault, "a frequent backup has met an error");
        }
        // Damage that was mended at once would otherwise be forgotten within the hour.
        if fault.code == ErrorCode::BackupInvalid {
            volumes.report_if_damage(&spec.to, &key.to_string(), fault).await;
        }
    }
    let attempt = FrequentAttempt {
        began_at,
        length: stopwatch.elapsed().into(),
        pause: results.pause.into_inner(),
        share: volumes
            .pauses
            .with(key, |pauses| pauses.share(PausePurpose::FrequentBackup, standbys::now())),
        maintenance,
        coverage: results.coverage.into_inner(),
        fault,
    };
    let progress = times.after(last.as_ref(), attempt);
    Some(DataReport::FrequentBackup { group: key.clone(), target: spec.to.clone(), progress })
}

async fn back_up(
    volumes: &Volumes,
    me: &NodeId,
    group: &DataGroup,
    spec: &BackupSpec,
    maintenance: MaintenanceLevel,
    patience: &Patience,
    results: &Results,
) -> Result<(), Fault> {
    volumes.state().check_target_prunes(&spec.to)?;
    let _turn = volumes.frequent_backups.acquire().await;
    let Prepared { store, parts, mut mounts, mut task } =
        prepare(volumes, me, group, spec, patience).await?;
    for dump in task.contents.dumps() {
        task.contents.remove_dump(&dump);
    }
    let engine = volumes.engine().await?;
    let cache = engine.ensure_work_volume(&cache_owner(&group.key), BTreeMap::new()).await;
    let cache = mounts.writable(AgentSource::Volume(cache.map_err(engine_fault)?));
    let purpose = PausePurpose::FrequentBackup;
    let pause_refusal = refusal_of_backup(volumes, group, &parts, purpose).await?;
    let work = SessionWork {
        unopened: None,
        group,
        parts: &parts,
        purpose,
        pause_refusal,
        patience,
        results,
    };
    let session = BackupSession::new(volumes, work, task.now);
    let options = FrequentOptions { cache, maintenance, wal_bytes_allowed: WAL_BYTES_ALLOWED };
    let task = Task::BackUpFrequently(task, options);
    let agent = Agent::start(volumes, mounts, task).await?;
    session.serve(agent, &*store).await.map(drop)
}

/// The name of a group has no space, so no other work volume has this owner.
fn cache_owner(key: &GroupKey) -> String {
    format!("cache {key}")
}

/// Returns the owners of the caches that this node needs.
pub(crate) fn cache_owners(volumes: &Volumes, state: &State) -> BTreeSet<String> {
    let Some(me) = volumes.cluster.me() else { return BTreeSet::new() };
    frequent_groups(state, &me).iter().map(|group| cache_owner(&group.key)).collect()
}

/// Runs for the life of the daemon. `recover` removes the caches that earlier ones have left.
pub(crate) async fn remove_unused_caches(volumes: &Volumes) -> ! {
    let mut known = BTreeSet::new();
    loop {
        volumes.until(|state| cache_owners(volumes, state) != known).await;
        let needed = cache_owners(volumes, &volumes.state());
        for owner in known.difference(&needed) {
            let remove = || async {
                volumes.engine().await?.remove_work_volume(owner).await.map_err(engine_fault)
            };
            repeat(&"the removal of a cache of backups", remove).await;
        }
        known = needed;
    }
}
