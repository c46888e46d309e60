//! Keeps a WAL receiver at the server of a group, and passes its checks on.

use super::GroupSync;
use super::group::{Check, RunningWalReceiver};
use crate::standbys::{lock, now};
use crate::wal_receiver::{Server, WalReceiver, WalReceiverUse};
use jaco_kit::task;
use jaco_kit_core::doubled;
use jaco_model::InstanceId;
use jaco_model::entity::InstanceState;
use jaco_state::State;
use jaco_volumes_core::SyncInput;
use jaco_wire::agent::WalReceiverObstacle;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const RETRY_DELAY: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
/// The same while commits may wait for the WAL receiver.
const URGENT_RETRY_DELAY_MAX: Duration = Duration::from_millis(500);
/// After the crash of a backend, a server cannot be found for a moment, and keeps its setting.
const SEARCHES_MAX: u32 = 20;
/// The bounds of the time between two searches for a second server. One may start long after its
/// replica, as after `initdb`.
const SEARCH_DELAY: Duration = Duration::from_secs(1);
const SEARCH_DELAY_MAX: Duration = Duration::from_mins(1);

const CHECK_WITHIN: Duration = Duration::from_secs(1);
/// The checks that a WAL receiver may miss while commits wait for it.
const MISSED_CHECKS_MAX: u32 = 4;

/// Starts a WAL receiver whenever the group has a server without one.
pub(super) async fn keep_wal_receiver(group: &GroupSync) -> ! {
    let mut n_failures = 0;
    let mut covered_by_wal = None;
    loop {
        let began = now();
        let before = replicas(group, &group.volumes.state());
        let obstacle = run_wal_receiver(group).await;
        if covered_by_wal.replace(obstacle.clone()).as_ref() != Some(&obstacle) {
            tracing::info!(group = %group.key, %obstacle, "a database has no WAL receiver");
        }
        drop(group.check.send_replace(Err(obstacle)));
        n_failures = if now().since(began) > RETRY_DELAY_MAX { 0 } else { n_failures + 1 };
        let has_record = group.volumes.state().sync_record(&group.key).is_some();
        let is_urgent = has_record || group.core().may_commits_wait();
        let limit = if is_urgent { URGENT_RETRY_DELAY_MAX } else { RETRY_DELAY_MAX };
        let has_changed = group.volumes.until(|state| replicas(group, state) != before);
        if timeout(doubled(RETRY_DELAY, n_failures, limit), has_changed).await.is_ok() {
            n_failures = 0;
        }
    }
}

/// Returns the reason why the WAL receiver has not started, or has ended.
async fn run_wal_receiver(group: &GroupSync) -> WalReceiverObstacle {
    let user = user_of(group, &group.volumes.state());
    let server = match find_server(group).await {
        Ok(server) => server,
        Err(obstacle) => return obstacle,
    };
    // A group that has lost `sync` needs this WAL receiver to clean up.
    let has_other_user = |state: &State| {
        let spec = state.standby_spec_of(&group.key.deployment, &group.key.service);
        spec.is_some_and(|spec| spec.is_sync() && spec.user != user)
    };
    let purpose = WalReceiverUse::Standby { may_commits_wait: group.core().may_commits_wait() };
    let obstacle = match WalReceiver::start(&group.volumes, &server, purpose).await {
        Ok(wal_receiver) => {
            let running =
                RunningWalReceiver { handle: wal_receiver.clone(), streamed: AtomicU64::new(0) };
            group.wal_receiver.send_replace(Some(Arc::new(running)));
            group.tell(SyncInput::WalReceiverStarted);
            tokio::select! {
                obstacle = wal_receiver.ended() => obstacle,
                Err(obstacle) = pass_checks_on(group, &wal_receiver) => obstacle,
                () = group.volumes.until(has_other_user) => WalReceiverObstacle::NotReady,
                () = until_second_server(group) => WalReceiverObstacle::SeveralServers,
            }
        }
        Err(obstacle) => obstacle,
    };
    group.tell(SyncInput::WalReceiverEnded(obstacle.clone()));
    group.wal_receiver.send_replace(None);
    *lock(&group.slot) = None;
    *lock(&group.refused_until) = None;
    obstacle
}

/// Tells the core whether a server runs. One whose commits may wait counts also while the engine
/// does not answer, and whatever else the group has.
async fn find_server(group: &GroupSync) -> Result<Server, WalReceiverObstacle> {
    let waiting = waiting_instance(group).await;
    let data_group = group.volumes.state().group(&group.key);
    let found = match (&waiting, &data_group) {
        (Some(instance), _) => {
            group.tell(SyncInput::ServerFound(instance.clone()));
            server_in(group, instance).await
        }
        (None, Some(data_group)) => Server::find(&group.volumes, data_group).await,
        (None, None) => Err(WalReceiverObstacle::NoServer),
    };
    *lock(&group.server) = found.clone().ok();
    group.tell(match found.clone() {
        Ok(server) => SyncInput::ServerFound(server.instance.id),
        Err(obstacle) if waiting.is_some() && obstacle != WalReceiverObstacle::NoServer => {
            SyncInput::WalReceiverEnded(obstacle)
        }
        Err(obstacle) => SyncInput::ServerGone(obstacle),
    });
    found
}

pub(super) async fn server_in(
    group: &GroupSync,
    id: &InstanceId,
) -> Result<Server, WalReceiverObstacle> {
    let state = group.volumes.state();
    let instance = state.instances.get(id).ok_or(WalReceiverObstacle::NoServer)?;
    let user = user_of(group, &state);
    for _ in 0..SEARCHES_MAX {
        if let Some(server) = Server::all_in(&group.volumes, instance, user.as_deref()).await?.pop()
        {
            return Ok(server);
        }
        if !has_process(group, id).await {
            break;
        }
        sleep(RETRY_DELAY).await;
    }
    Err(WalReceiverObstacle::NoServer)
}

async fn has_process(group: &GroupSync, instance: &InstanceId) -> bool {
    let Some(container) = group.container_of(instance) else { return false };
    task::blocking(move || jaco_runtime::has_process(&container)).await
}

fn user_of(group: &GroupSync, state: &State) -> Option<String> {
    state.standby_spec_of(&group.key.deployment, &group.key.service)?.user.clone()
}

/// Returns the instance whose commits may wait, if the kernel has a process of it.
async fn waiting_instance(group: &GroupSync) -> Option<InstanceId> {
    if !group.core().may_commits_wait() {
        return None;
    }
    let instance = lock(&group.waiting).clone()?;
    if has_process(group, &instance).await {
        return Some(instance);
    }
    group.tell(SyncInput::ServerGone(WalReceiverObstacle::NotReady));
    None
}

async fn pass_checks_on(
    group: &GroupSync,
    wal_receiver: &WalReceiver,
) -> Result<!, WalReceiverObstacle> {
    let mut checks = wal_receiver.watch().await?;
    let mut n_missed = 0;
    while n_missed < MISSED_CHECKS_MAX {
        let Ok(result) = timeout(CHECK_WITHIN, checks.next()).await else {
            let may_commits_wait = group.core().may_commits_wait();
            n_missed = if may_commits_wait && !is_paused(group).await { n_missed + 1 } else { 0 };
            continue;
        };
        n_missed = 0;
        if let Err(ended @ WalReceiverObstacle::NoWalReceiver(_)) = result {
            return Err(ended);
        }
        group.tell(SyncInput::Checked(result.clone()));
        let received_at = group.volumes.cluster.now();
        drop(group.check.send_replace(result.map(|server| Check { server, received_at })));
    }
    Err(WalReceiverObstacle::NoWalReceiver("the WAL receiver does not answer".to_owned()))
}

/// Completes once the group has got a second server, and has left sync for that reason.
async fn until_second_server(group: &GroupSync) {
    let mut seen = Vec::new();
    let mut n_searches = 0;
    loop {
        let has_changed = group.volumes.until(|state| replicas(group, state) != seen);
        let delay = doubled(SEARCH_DELAY, n_searches, SEARCH_DELAY_MAX);
        n_searches = if timeout(delay, has_changed).await.is_ok() { 0 } else { n_searches + 1 };
        seen = replicas(group, &group.volumes.state());
        let Some(data_group) = group.volumes.state().group(&group.key) else { continue };
        if Server::find(&group.volumes, &data_group).await
            == Err(WalReceiverObstacle::SeveralServers)
        {
            break;
        }
    }
    while group.core().may_commits_wait() {
        group.tell(SyncInput::Checked(Err(WalReceiverObstacle::SeveralServers)));
        sleep(CHECK_WITHIN).await;
    }
}

/// Returns false also if the engine does not answer.
pub(super) async fn is_paused(group: &GroupSync) -> bool {
    let asked = async {
        let instance = lock(&group.waiting).clone()?;
        let engine = group.volumes.driver().ok()?.engine()?;
        engine.container_state(&instance.to_string()).await.ok()?
    };
    timeout(CHECK_WITHIN, asked).await.ok().flatten().as_deref() == Some("paused")
}

/// Returns facts that change when a server may have started.
fn replicas(group: &GroupSync, state: &State) -> Vec<(InstanceId, InstanceState, u32)> {
    let Some(data_group) = state.group(&group.key) else { return Vec::new() };
    let instances = state.group_instances(&data_group).into_iter();
    instances
        .map(|instance| (instance.id.clone(), instance.status.state, instance.status.restarts))
        .collect()
}
