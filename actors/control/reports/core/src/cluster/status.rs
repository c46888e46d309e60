//! The status of the cluster's backups and of its last rekey, and its settings as they are shown.

use jaco_model::WallMs;
use jaco_model::entity::{BackupSchedule, Node, SecretKey, SecretSetting};
use jaco_queries::{exposed_accounts, is_data_key_exposed, timetable};
use jaco_state::State;
use std::collections::BTreeMap;

/// Returns the earliest time of the schedule that has no backup. It may be in the future.
pub fn next_cluster_backup(state: &State) -> Option<WallMs> {
    timetable(&state.backup_settings()?)?.next_after(state.cluster_backup()?.done_until)
}

/// Describes the cluster's schedule as a node describes its own.
pub fn cluster_backup_status(state: &State) -> Option<BackupSchedule> {
    let settings = state.backup_settings()?;
    let record = state.cluster_backup()?;
    let failure = match state.check_target_writable(settings.target) {
        Ok(()) => record.failure.as_ref().map(|failure| failure.cause.clone()),
        Err(fault) => Some(fault.message),
    };
    let cron = settings.cron.to_owned();
    Some(BackupSchedule { cron, succeeded_at: record.succeeded_at, failure })
}

/// Returns the members that have not confirmed a certificate from the CA of the last rekey.
pub fn unconfirmed_nodes(state: &State) -> impl Iterator<Item = &Node> {
    let ids = state.last_rekey().into_iter().flat_map(|rekey| &rekey.unconfirmed);
    ids.filter_map(|id| state.nodes.get(id)).map(AsRef::as_ref)
}

/// Returns true while a key from before a rekey is in use or valid.
pub fn is_rekeying(state: &State) -> bool {
    unconfirmed_nodes(state).next().is_some()
        || is_data_key_exposed(state)
        || exposed_accounts(state).next().is_some()
        || !state.exposed_certificates.is_empty()
}

/// Returns the channels, the providers and the account binding: the settings with which the
/// cluster logs in to other services.
pub fn settings_with_credentials(state: &State) -> impl Iterator<Item = &SecretSetting> {
    let all = state.secret_settings.values().map(|setting| &**setting);
    all.filter(|setting| SecretKey::parse(&setting.key) != Some(SecretKey::Root))
}

/// Returns all settings by key. A secret one has its type in place of its value.
pub fn shown_settings(state: &State) -> BTreeMap<String, String> {
    let plain = state.cluster.iter().flat_map(|cluster| cluster.settings.clone());
    let secret = state.secret_settings.values();
    plain.chain(secret.map(|setting| (setting.key.clone(), setting.type_name.clone()))).collect()
}
