//! [`DataLeases`]: keeps the end of a daemon from costing a data group its lease (ADR 0072).
//!
//! | the daemon is | its leased groups |
//! |---|---|
//! | restarted | run on, because the next daemon renews the lease in time |
//! | replaced by `jaco install` | run on without a lease until the installation has ended |
//! | stopped, also with its host | stop first, and their standbys get the last writes |
//!
//! Groups in sync leave it first, because their commits wait for this daemon (ADR 0102). Only one whose
//! server stops with the daemon stays in sync, so that its standby takes over.
//!
//! All of this runs beside the main loop, which still serves the requests of the standbys' nodes.

use crate::hub::{Hub, HubHandle};
use crate::{installation, sd_notify};
use futures_util::future::join_all;
use jaco_api::Membership;
use jaco_kit::task;
use jaco_model::NodeId;
use jaco_model::entity::{GroupKey, Instance};
use jaco_runtime_core::DaemonPlan;
use jaco_state::State;
use jaco_volumes::{SyncPlan, Volumes};
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const CHECK_EVERY: Duration = Duration::from_secs(1);

const POLL_EVERY: Duration = Duration::from_millis(200);

/// The longest wait for the containers. The watchdog kills those that outlast the daemon.
const STOP_MAX: Duration = Duration::from_secs(90);

/// The longest wait for the standbys.
const SEND_MAX: Duration = Duration::from_secs(30);

/// The longest wait for groups to leave sync, which needs a leader.
const LEAVE_MAX: Duration = Duration::from_secs(10);

/// The unit's `TimeoutStopSec`, which the rest of the shutdown needs.
const SHUTDOWN_MAX: Duration = Duration::from_secs(30);

/// The daemon's part in the leases of the data groups on its node.
pub(super) struct DataLeases {
    pub(super) hub: HubHandle,
    pub(super) membership: watch::Receiver<Membership>,
    pub(super) volumes: Volumes,
    pub(super) run_dir: PathBuf,
}

impl DataLeases {
    /// Has the leases withdrawn while `jaco install` runs.
    pub(super) async fn watch_installations(&self) -> ! {
        let mut told = DaemonPlan::Run;
        let mut published = None;
        loop {
            let is_replaced = installation::is_in_progress(&self.run_dir);
            let plan = if is_replaced { DaemonPlan::Replace } else { DaemonPlan::Run };
            if plan != told && self.tell(plan).await {
                told = plan;
            }
            self.volumes.plan_sync(if is_replaced { SyncPlan::Restart } else { SyncPlan::Run });
            let is_catching_up = *self.membership.borrow() == Membership::CatchingUp;
            let has_leases = self.has_leases().await || self.volumes.is_needed_for_commits();
            // A state that is catching up can show a lease that was withdrawn before the restart.
            // Until it is current, the previous daemon's file holds.
            if !is_catching_up && published != Some(has_leases) {
                published = Some(has_leases);
                if let Err(error) = installation::publish_leases(&self.run_dir, has_leases) {
                    tracing::warn!(%error, "an installation will not wait for the leases");
                }
            }
            sleep(CHECK_EVERY).await;
        }
    }

    /// Stops the leased groups unless another daemon follows this one.
    pub(super) async fn stop_unless_restarted(&self, cause: sd_notify::StopCause) {
        if matches!(cause, sd_notify::StopCause::Shutdown) {
            self.volumes.plan_host_shutdown();
        }
        if cause.is_for_good() {
            return self.stop().await;
        }
        self.volumes.plan_sync(SyncPlan::Restart);
        self.until_commits_are_free().await;
        if self.has_leases().await {
            tracing::info!(
                "expecting a restart; without one, services with automatic failover are killed when \
                 their lease expires"
            );
        }
    }

    /// Stops the leased groups, and waits until their standbys have all that they wrote.
    pub(super) async fn stop(&self) {
        self.volumes.plan_sync(SyncPlan::Stop);
        self.stop_leased_groups().await;
        self.until_commits_are_free().await;
    }

    async fn until_commits_are_free(&self) {
        if !self.volumes.is_needed_for_commits() {
            return;
        }
        sd_notify::extend_timeout(LEAVE_MAX + SHUTDOWN_MAX);
        let freed = async {
            while self.volumes.is_needed_for_commits() {
                sleep(POLL_EVERY).await;
            }
        };
        if timeout(LEAVE_MAX, freed).await.is_err() {
            tracing::warn!(
                "a database could not leave sync, so its commits wait for the next daemon"
            );
        }
    }

    async fn stop_leased_groups(&self) {
        if !self.has_leases().await || !self.tell(DaemonPlan::Stop).await {
            return;
        }
        sd_notify::extend_timeout(STOP_MAX + SEND_MAX + SHUTDOWN_MAX);
        let list = |hub: &Hub| leased_groups(&hub.state(), &hub.node_id());
        let groups = self.hub.call_when_free(list).await.unwrap_or_default();
        join_all(groups.iter().map(|group| self.send_rest(group))).await;
    }

    async fn send_rest(&self, leased: &LeasedGroup) {
        let group = &leased.key;
        tracing::info!(%group, "stopping services whose standby may take over");
        let has_stopped = timeout(STOP_MAX, until_stopped(&leased.containers)).await.is_ok();
        if !has_stopped {
            tracing::warn!(%group, "a replica has not stopped; it is killed when its lease expires");
        }
        tracing::info!(%group, at_most = ?SEND_MAX, "waiting until the standby has the last writes");
        let sent = async {
            self.volumes.refresh_standby(group).await?;
            if has_stopped { self.volumes.report_last_point(group).await } else { Ok(()) }
        };
        match timeout(SEND_MAX, sent).await {
            Ok(Ok(())) => tracing::info!(%group, "the standby has all writes"),
            Ok(Err(fault)) => tracing::warn!(%group, %fault, "the standby lacks the last writes"),
            Err(_) => {
                tracing::warn!(%group, "the standby has not received the last writes in time");
            }
        }
    }

    /// Returns false if the node is no member.
    async fn tell(&self, plan: DaemonPlan) -> bool {
        self.hub.call_when_free(move |hub| hub.set_plan(plan)).await.is_some()
    }

    async fn has_leases(&self) -> bool {
        let look = |hub: &Hub| {
            let state = hub.state();
            let mut local = state.instances_on(&hub.node_id());
            local.any(|instance| is_leased(&state, instance))
        };
        self.hub.call_when_free(look).await.unwrap_or(false)
    }
}

/// Asks systemd for the cause of a SIGTERM, and for the time that this takes.
pub(super) async fn sigterm_cause() -> sd_notify::StopCause {
    sd_notify::extend_timeout(sd_notify::STOP_CAUSE_WITHIN + SHUTDOWN_MAX);
    let cause = sd_notify::stop_cause().await;
    tracing::info!(?cause, "daemon is asked to stop");
    cause
}

/// A data group with leased instances on this node.
struct LeasedGroup {
    key: GroupKey,
    containers: Vec<String>,
}

fn leased_groups(state: &State, node: &NodeId) -> Vec<LeasedGroup> {
    let mut groups = Vec::new();
    for group in state.standbys.keys().filter_map(|key| state.group(key)) {
        let mut leased = state.group_instances(&group);
        leased.retain(|instance| instance.node == *node && is_leased(state, instance));
        if !leased.is_empty() {
            let containers =
                leased.iter().filter_map(|instance| instance.status.container_id.clone());
            groups.push(LeasedGroup { key: group.key.clone(), containers: containers.collect() });
        }
    }
    groups
}

fn is_leased(state: &State, instance: &Instance) -> bool {
    instance.status.data_lease.is_some() || state.sync_record_over(instance).is_some()
}

/// Asks the kernel, because the state shows no stop without a leader.
async fn until_stopped(containers: &[String]) {
    for container in containers {
        loop {
            let container = container.clone();
            if !task::blocking(move || jaco_runtime::has_process(&container)).await {
                break;
            }
            sleep(POLL_EVERY).await;
        }
    }
}
