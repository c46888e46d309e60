//! Describes a group with `sync`, and guesses from the names of images which groups suit it.
//!
//! Tested by `actors/edge/api/src/tests/data/sync.rs`.

use super::members;
use jaco_endpoints::view::{StandbyView, SyncView};
use jaco_model::Millis;
use jaco_model::database::Database;
use jaco_model::spec::ServiceSpec;
use jaco_queries::{takeover_estimate, wait_for_old_files};
use jaco_reports::sync_hindrance;
use jaco_state::{DataGroup, State};

/// The figures of a group in sync, as the node of its primary measures them.
#[derive(Clone, Copy, Debug, Default)]
pub struct SyncReading {
    pub commit_delay_us: Option<u64>,
    /// The WAL since the last recovery point.
    pub wal_bytes: u64,
}

pub(super) fn view(state: &State, group: &DataGroup) -> Option<SyncView> {
    if !group.wants_sync() {
        return None;
    }
    if let Some(hindrance) = sync_hindrance(state, group) {
        return Some(SyncView {
            since: hindrance.since.map(|time| time.to_string()),
            reason: Some(hindrance.reason),
            remedy: Some(hindrance.remedy),
            acts_as: Some(state.effective_failover(group).into()),
            ..SyncView::default()
        });
    }
    let server = &state.sync_record(&group.key)?.service;
    let has_other_files = group.parts.len() > 1 || state.has_other_writers(group, server);
    Some(SyncView { in_sync: true, has_other_files, ..SyncView::default() })
}

/// Adds the measured figures, and the estimate that follows from them and the standby's age.
pub fn complete(standby: &mut StandbyView, state: &State, group: &DataGroup, reading: SyncReading) {
    let Some(shown) = &mut standby.sync else { return };
    let for_files = standby.age_ms.and_then(|age| wait_for_old_files(state, group, Millis(age)));
    shown.commit_delay_us = reading.commit_delay_us;
    shown.log_bytes = Some(reading.wal_bytes);
    shown.takeover_ms = takeover_estimate(state, group, reading.wal_bytes)
        .map(|time| time.0 + for_files.unwrap_or_default().0);
}

pub(crate) fn has_only_postgres(state: &State, group: &DataGroup) -> bool {
    members(state, group).iter().any(|service| {
        Database::of_image(&service.container.image) == Some(Database::Postgres)
            && !state.has_other_writers(group, &service.name)
    })
}

/// Returns a MySQL or MariaDB of the group.
pub(super) fn mysql_member<'a>(state: &'a State, group: &DataGroup) -> Option<&'a ServiceSpec> {
    members(state, group).into_iter().find(|service| has_mysql_image(service))
}

fn has_mysql_image(service: &ServiceSpec) -> bool {
    Database::of_image(&service.container.image) == Some(Database::MySql)
}
