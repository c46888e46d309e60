//! Adds to the views of standbys the facts that only their nodes have. This needs no leader.

use crate::server::backend::StandbyReading;
use crate::server::cluster_handle::Cluster;
use futures_util::future::{join, join_all};
use jaco_api_core::standbys::sync::{self, SyncReading};
use jaco_endpoints::view::{CopyRole, DeploymentRow, StandbyView, StatusView, VolumeView};
use jaco_model::entity::{CopyKey, Standby};
use jaco_state::{State, host_of};

/// A watched status is sent again for the age of a standby only in steps of this size.
const AGE_STEP_MS: u64 = 10_000;

/// A busy file is not worth naming while the standby is younger.
const HELD_BACK_MS: u64 = 10_000;

/// Asks the node of a standby, unless no answer can be expected.
pub(crate) async fn read(cluster: &Cluster, standby: &Standby) -> Option<StandbyReading> {
    let node = &standby.place.as_ref()?.node;
    if cluster.backend.peer_reachability().is_silent(node) {
        return None;
    }
    cluster.backend.read_standby(node, &standby.group).await
}

/// Asks the primary's node of a group in sync, unless no answer can be expected.
pub(crate) async fn read_sync(cluster: &Cluster, standby: &Standby) -> Option<SyncReading> {
    let source = &standby.place.as_ref()?.source;
    if standby.sync.held().is_none() || cluster.backend.peer_reachability().is_silent(source) {
        return None;
    }
    cluster.backend.read_sync(source, &standby.group).await
}

/// Completes the standbys in rows that were built from `state`.
pub(crate) async fn complete_rows<'a>(
    cluster: &Cluster,
    state: &State,
    rows: impl Iterator<Item = &'a mut DeploymentRow>,
) {
    let calls = rows.flat_map(|row| &mut row.standbys).map(|shown| async move {
        let standby =
            state.standbys.values().find(|record| record.group.to_string() == shown.group);
        let Some(standby) = standby else { return };
        let (reading, figures) = join(read(cluster, standby), read_sync(cluster, standby)).await;
        if let Some(reading) = reading {
            complete(shown, reading);
        }
        if let Some(figures) = figures
            && let Some(group) = state.group(&standby.group)
        {
            sync::complete(shown, state, &group, figures);
        }
    });
    join_all(calls).await;
}

fn complete(shown: &mut StandbyView, reading: StandbyReading) {
    if shown.is_whole() {
        shown.data_as_of = reading.as_of.map(|time| time.to_string());
        shown.age_ms = reading.age.map(|age| age.0);
        shown.worst_age_ms = reading.worst_age.map(|age| age.0);
        shown.follows_log = reading.follows_log;
        if let (Some(as_of), Some(wal_as_of)) = (reading.as_of, reading.wal_as_of) {
            let lead_ms = wal_as_of.0.saturating_sub(as_of.0);
            shown.log_as_of = Some(wal_as_of.to_string());
            shown.log_age_ms = shown.age_ms.map(|age_ms| age_ms.saturating_sub(lead_ms));
            // The state does not show files that lie beside the data directory in its volume.
            // The WAL also leads during each base backup, so only a cause shows that there are any.
            let has_cause = reading.held_back.is_some() || reading.fault.is_some();
            if let Some(sync) = &mut shown.sync
                && has_cause
                && lead_ms >= HELD_BACK_MS
            {
                sync.has_other_files = true;
                // In sync, the measured age may be that of the WAL.
                shown.age_ms = shown.age_ms.map(|age_ms| age_ms.max(lead_ms));
            }
        }
    } else if let Some(progress) = reading.progress {
        let percent = progress.done_bytes.saturating_mul(100).checked_div(progress.total_bytes);
        shown.filled_percent = percent.and_then(|percent| u8::try_from(percent.min(100)).ok());
    }
    if reading.fault.is_some() || shown.age_ms >= Some(HELD_BACK_MS) {
        shown.held_back = reading.held_back;
    }
    shown.log_off = reading.wal_obstacle;
    if shown.reason.is_none() {
        shown.reason = reading.fault.map(|fault| fault.message);
    }
}

/// Gives the volume copies of standbys their times.
pub(crate) async fn complete_volumes(cluster: &Cluster, state: &State, rows: &mut [VolumeView]) {
    let calls = state.standbys.values().map(|standby| async move {
        let place = standby.whole()?;
        Some((place, read(cluster, standby).await?))
    });
    for (place, reading) in join_all(calls).await.into_iter().flatten() {
        let host = host_of(state, &place.node);
        for row in rows.iter_mut().filter(|row| row.role == CopyRole::Standby && row.host == host) {
            let is_row = |key: &CopyKey| key.name == row.name && key.number == row.copy;
            if place.copies.iter().any(is_row) {
                row.data_as_of = reading.as_of.map(|time| time.to_string());
                row.age_ms = reading.age.map(|age| age.0);
            }
        }
    }
}

/// Returns a status that stays equal while the standbys are refreshed in time.
pub(crate) fn with_coarse_ages(status: &StatusView) -> StatusView {
    let mut coarse = status.clone();
    for standby in coarse.deployments.iter_mut().flat_map(|row| &mut row.standbys) {
        standby.data_as_of = None;
        standby.log_as_of = None;
        standby.log_age_ms = None;
        standby.held_back = None;
        standby.age_ms = standby.age_ms.map(|age| age / AGE_STEP_MS);
        standby.worst_age_ms = standby.worst_age_ms.map(|age| age / AGE_STEP_MS);
        if let Some(sync) = &mut standby.sync {
            sync.commit_delay_us = None;
            sync.log_bytes = None;
            sync.takeover_ms = sync.takeover_ms.map(|time| time / AGE_STEP_MS);
        }
    }
    // The sentence of a problem may have an age too.
    for problem in &mut coarse.problems {
        problem.summary.clear();
    }
    coarse
}
