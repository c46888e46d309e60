//! Runs the local backups of this node. `jaco-volumes-core` makes all decisions.
//!
//! Three loops share the loaded [`LocalBackups`], and none waits for another: one starts the agents, one
//! removes backups, and one reports. So a missing leader stops only the reports.

mod files;
mod stores;

pub(crate) use files::{LocalBackups, disk_of};
pub(crate) use stores::{ServeLocalBackups, Writing, repository};

use crate::agent::{Agent, Mounts};
use crate::volumes::{Volumes, cluster_id};
use crate::{backup, retired, standbys};
use futures_util::StreamExt;
use futures_util::future::{AbortHandle, abortable};
use futures_util::stream::FuturesUnordered;
use jaco_kit::task;
use jaco_model::local_backup::RepositoryKey;
use jaco_model::new_code::{DeployBackup, NoBackup};
use jaco_model::{ErrorCode, Fault, Millis, NodeId, level};
use jaco_state::State;
use jaco_volumes_core::{
    LocalPlan, LocalPlanner, LocalRoom, LocalStore, LocalWork, SteadyClock, Upkeep, next_upkeep,
    removal_for_room,
};
use jaco_wire::agent::Task;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The time between two looks at the disk, while the store has anything.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The longest wait for a current state before the first removal.
const CATCH_UP_MAX: Duration = Duration::from_mins(1);

/// The wait before the first removal on a host that is no member. It may be starting or rejoining.
const STRAYS_REST: Duration = Duration::from_mins(10);

/// The wait before reports that the state has refused are repeated.
const REFUSED_REST: Duration = Duration::from_hours(1);

/// Work that hangs must not keep the other deployments from their backups.
const WORK_TIMEOUT: Duration = Duration::from_hours(3);

/// A prune rewrites at most this part of a repository.
const REPACK_DIVISOR: u64 = 10;

/// Runs for the life of the daemon, and begins anew when the node joins or leaves a cluster.
pub(crate) async fn run(volumes: &Volumes) -> ! {
    loop {
        let member = membership(volumes, &volumes.state());
        volumes.local.load(member.clone(), volumes.state()).await;
        let as_member = async {
            let Some((_, me)) = &member else { return pending().await };
            tokio::select! {
                never = start_work(volumes, me) => match never {},
                never = report(volumes, me) => match never {},
            }
        };
        tokio::select! {
            () = until_membership_changes(volumes, member.as_ref()) => {}
            never = keep_up(volumes, member.is_some()) => match never {},
            () = as_member => {}
        }
    }
}

/// Returns the ids of the cluster and the node, once they have local backups.
fn membership(volumes: &Volumes, state: &State) -> Option<(String, NodeId)> {
    if state.cluster.is_none() || state.feature_level() < level::LOCAL_BACKUPS {
        return None;
    }
    Some((cluster_id(state), volumes.cluster.me()?))
}

async fn until_membership_changes(volumes: &Volumes, member: Option<&(String, NodeId)>) {
    loop {
        // The node may become a member after its first state.
        let is_joining = volumes.cluster.me().is_none() && volumes.state().cluster.is_some();
        let has_changed = |state: &State| {
            membership(volumes, state).as_ref() != member
                || (!is_joining && state.cluster.is_some() && volumes.cluster.me().is_none())
        };
        tokio::select! {
            () = volumes.until(has_changed) => {}
            () = sleep(Duration::from_secs(1)), if is_joining => {}
        }
        if membership(volumes, &volumes.state()).as_ref() != member {
            return;
        }
    }
}

async fn start_work(volumes: &Volumes, me: &NodeId) -> ! {
    // An agent of the previous daemon may still write to the spools that this work removes.
    let mut recovery = volumes.local.is_recovered.subscribe();
    drop(recovery.wait_for(|is_recovered| *is_recovered).await);
    let mut planner = LocalPlanner::new(task::blocking(host_zone).await);
    let mut states = volumes.cluster.states();
    let mut stores = volumes.local.store.subscribe();
    let mut jobs = FuturesUnordered::new();
    let mut handles = BTreeMap::<LocalWork, AbortHandle>::new();
    loop {
        let state = states.borrow_and_update().clone();
        let running = BTreeSet::from_iter(handles.keys().cloned());
        let now = volumes.cluster.now();
        let LocalPlan { cancel, start, decline, wait } =
            planner.plan(&state, me, &stores.borrow_and_update(), &running, now);
        drop(state);
        for request in decline {
            let outcome = DeployBackup::Missing(NoBackup::LengthyBackup);
            volumes.local.store.send_modify(|store| _ = store.outcomes.insert(request, outcome));
        }
        for work in start {
            let (job, handle) = abortable(perform(volumes, work.clone()));
            handles.insert(work.clone(), handle);
            jobs.push(async move {
                let _ = job.await;
                work
            });
        }
        for handle in cancel.iter().filter_map(|work| handles.get(work)) {
            handle.abort();
        }
        tokio::select! {
            Ok(()) = states.changed() => {}
            Ok(()) = stores.changed() => {}
            Some(work) = jobs.next() => drop(handles.remove(&work)),
            () = sleep(wait.unwrap_or(Millis(0)).std()), if wait.is_some() => {}
        }
    }
}

/// Returns the name of the host's time zone, or an empty one.
fn host_zone() -> String {
    let link = std::fs::read_link("/etc/localtime").unwrap_or_default();
    let zone = link.to_str().and_then(|path| path.split_once("zoneinfo/"));
    zone.map(|(_, name)| name.to_owned()).unwrap_or_default()
}

/// Never returns once the daemon stops, so that the work is not chosen again.
async fn perform(volumes: &Volumes, work: LocalWork) {
    // A daemon that stops waits for this receiver, and so for the end of a pause.
    let mut closing = volumes.is_closing.subscribe();
    let is_closing = async { drop(closing.wait_for(|is_closing| *is_closing).await) };
    let job = volumes.worker.run(run_agents(volumes.clone(), work.clone()));
    let ended = tokio::select! {
        biased;
        () = is_closing => None,
        ended = timeout(WORK_TIMEOUT, job) => Some(ended),
    };
    drop(closing);
    let Some(ended) = ended else { return pending().await };
    let timed_out = |_| Err(Fault::new(ErrorCode::BackupFailed, "it has taken too long"));
    let Err(fault) = ended.unwrap_or_else(timed_out) else { return };
    tracing::warn!(?work, %fault, "work on local backups has failed");
    if let LocalWork::Deploy(key, request) = work {
        volumes.local.store.send_modify(|store| {
            let outcome = DeployBackup::Missing(NoBackup::Failed(fault));
            store.outcomes.entry((key.deployment, request)).or_insert(outcome);
        });
    }
}

async fn run_agents(volumes: Volumes, work: LocalWork) -> Result<(), Fault> {
    match work {
        LocalWork::Deploy(key, request) => {
            // The files of a recovered deployment may still be on their way back.
            let RepositoryKey { deployment, node, .. } = &key;
            volumes.until(|state| state.task_before_start(deployment, node).is_none()).await;
            backup::local::run(&volumes, &key, Some(request)).await
        }
        LocalWork::Nightly(key) => backup::local::run(&volumes, &key, None).await,
        LocalWork::Prune(key) => prune(&volumes, &key).await,
    }
}

async fn prune(volumes: &Volumes, key: &RepositoryKey) -> Result<(), Fault> {
    let local = &volumes.local;
    // A prune that waited for a reader would keep all later readers waiting.
    let Ok(_exclusive) = local.lock(key).try_write_owned() else { return Ok(()) };
    let Some(record) = local.record(key) else { return Ok(()) };
    if !record.spooled_volumes.is_empty() {
        backup::local::remove_spools(volumes, key, &record.spooled_volumes).await?;
    }
    if !record.is_prunable(volumes.cluster.now()) {
        return Ok(());
    }
    let disk = local.disk().await?;
    let room = LocalRoom::free(&local.store.borrow(), disk);
    let task = Task::Retain {
        repository: repository(true),
        backups: record.repository.backups.iter().map(|own| own.backup.id.clone()).collect(),
        may_repack: room.bytes() > record.bytes / REPACK_DIVISOR,
    };
    let store = volumes.open_local_to_write(key, Writing::Prune).await?;
    let agent = Agent::start(volumes, Mounts::default(), task).await?;
    let pruned = agent.run(Some(&*store), &()).await;
    local.measure(key).await;
    let saved = local.save(key, |record| {
        record.repository.size = record.bytes;
        record.needs_prune = pruned.is_err();
        record.is_damaged |=
            pruned.as_ref().is_err_and(|fault| fault.code == ErrorCode::BackupInvalid);
    });
    saved.await?;
    pruned.map(drop)
}

async fn keep_up(volumes: &Volumes, is_member: bool) -> ! {
    let local = &volumes.local;
    let mut stores = local.store.subscribe();
    let mut clock = SteadyClock::default();
    let has_any = |store: &LocalStore| !store.records.is_empty() || !store.strays.is_empty();
    drop(stores.wait_for(has_any).await);
    // Until a starting daemon has its state, live repositories look like those that go first for room.
    if is_member {
        let _ = timeout(CATCH_UP_MAX, until_current(volumes)).await;
    } else {
        sleep(STRAYS_REST).await;
    }
    let has_erased = |state: &State| {
        let mut erased = state.local_repositories.values().filter(|copy| copy.is_erased);
        erased.any(|copy| local.store.borrow().records.contains_key(&copy.key))
    };
    loop {
        drop(stores.wait_for(has_any).await);
        // Without the size of the disk, the budget is unknown, and nothing is written either.
        while let Ok(disk) = local.disk().await {
            let state = volumes.state();
            let is_in_use = |key: &RepositoryKey| local.lock(key).try_write().is_err();
            let now = volumes.cluster.now();
            let is_steady = clock.observe(now, standbys::now());
            local.change_quietly(|store| store.doubts_clock = !is_steady);
            let step = next_upkeep(&state, &local.store.borrow(), disk, is_in_use, now);
            let Some(step) = step else { break };
            // Retired volumes go before the backups of a deployment that lives.
            let evicts_live = matches!(step, Upkeep::Evict(_))
                && removal_for_room(&state, &local.store.borrow()).is_none();
            if evicts_live && retired::make_room(volumes).await {
                continue;
            }
            local.perform(step).await;
        }
        // This bounds the rate of a step that cannot be performed.
        sleep(Duration::from_secs(1)).await;
        let _ = timeout(UPKEEP_INTERVAL, volumes.until(has_erased)).await;
    }
}

async fn until_current(volumes: &Volumes) {
    while volumes.catch_up().await.is_err() {
        sleep(Duration::from_secs(1)).await;
    }
}

async fn report(volumes: &Volumes, me: &NodeId) -> ! {
    let local = &volumes.local;
    let mut states = volumes.cluster.states();
    let mut stores = local.store.subscribe();
    // The reports that were sent, and that the state does not show yet.
    let mut sent = Vec::new();
    loop {
        let state = states.borrow_and_update().clone();
        local.change_quietly(|store| store.forget_reported(&state, me));
        let due = stores.borrow_and_update().due_reports(&state, me);
        drop(state);
        sent.retain(|report| due.contains(report));
        if let Some(report) = due.into_iter().find(|report| !sent.contains(report)) {
            if let Err(fault) = volumes.report(report.clone()).await {
                tracing::warn!(%fault, "cannot report a local backup");
            }
            sent.push(report);
            continue;
        }
        tokio::select! {
            Ok(()) = states.changed() => {}
            Ok(()) = stores.changed() => {}
            () = sleep(REFUSED_REST), if !sent.is_empty() => sent.clear(),
        }
    }
}
