//! Stores and removes the records of secret settings, as a part of a change of settings.

use super::node::invalid;
use crate::State;
use crate::apply::Tx;
use jaco_model::entity::{AcmeDirectoryState, Certificate, FailureClass, SecretKey, SecretSetting};
use jaco_model::{ContentId, Fault};
use std::collections::{BTreeMap, BTreeSet};

/// The classes of failed orders that another CA, root, binding or provider can mend. The others
/// wait for the domain's records or for a rate limit.
const MENDABLE: [FailureClass; 4] =
    [FailureClass::Dns, FailureClass::Operator, FailureClass::Refused, FailureClass::Timeout];

pub(in crate::apply) fn check(
    state: &State,
    set: &BTreeMap<String, String>,
    remove: &BTreeSet<String>,
    secrets: &[SecretSetting],
) -> Result<(), Fault> {
    if let Some(key) = set.keys().find(|key| SecretKey::parse(key).is_some()) {
        return Err(invalid(format!("{key}: must be sent as a secret setting"), key, "format"));
    }
    let kept = state.secret_settings.keys().filter(|key| !remove.contains(*key));
    let keys = BTreeSet::from_iter(kept.chain(secrets.iter().map(|secret| &secret.key)));
    let section_of = |key: &str| SecretKey::parse(key).map(SecretKey::section);
    for SecretSetting { key, .. } in secrets {
        let Some(section) = section_of(key) else {
            return Err(invalid(format!("{key}: not a secret setting"), key, "unknown"));
        };
        let limit = SecretSetting::PER_KIND_MAX;
        if keys.iter().filter(|other| section_of(other) == Some(section)).count() > limit {
            let message = format!("{key}: a cluster has at most {limit} names under {section}");
            let hint = format!("remove one with `jaco cluster set {section}.NAME-`");
            return Err(invalid(message, key, "range").with("hint", hint));
        }
    }
    Ok(())
}

/// Returns false if the state has all of this already.
pub(in crate::apply) fn change(
    tx: &mut Tx<'_>,
    remove: &BTreeSet<String>,
    secrets: &[SecretSetting],
) -> bool {
    let mut has_changed = false;
    for key in remove {
        if tx.state.secret_settings.contains_key(key) {
            tx.state.take::<SecretSetting>(key);
            has_changed = true;
        }
    }
    for secret in secrets {
        let old = tx.state.secret_settings.get(&secret.key);
        if old.is_none_or(|old| old.content != secret.content) {
            tx.state.put(SecretSetting { updated_at: tx.now, ..secret.clone() });
            has_changed = true;
        }
    }
    has_changed
}

/// Ignores the outcome of a call with a value that has been replaced since.
pub(super) fn record_heartbeat(tx: &mut Tx<'_>, content: &ContentId, failure: Option<String>) {
    if let Some(setting) = tx.state.heartbeat().cloned()
        && setting.content == *content
    {
        tx.state.put(SecretSetting { failure, ..setting });
    }
}

/// A restored cluster may be a drill, whose calls would hide the death of the original.
pub(super) fn remove_heartbeat(tx: &mut Tx<'_>) {
    if let Some(setting) = tx.state.heartbeat().cloned() {
        tx.state.take::<SecretSetting>(&setting.key);
    }
}

/// Ends the back-off of accounts and orders, which would hide a corrected setting for hours.
pub(in crate::apply) fn retry_failed_orders(tx: &mut Tx<'_>) {
    for directory in tx.state.acme_directories.clone().values() {
        let mut directory = AcmeDirectoryState::clone(directory);
        if let Some(failure) = &mut directory.failure {
            failure.retry_at = failure.retry_at.min(tx.now);
            tx.state.put(directory);
        }
    }
    for certificate in tx.state.certificates.clone().values() {
        let Some(mut failure) = certificate.failure.clone() else { continue };
        if MENDABLE.contains(&failure.class) {
            failure.retry_at = failure.retry_at.min(tx.now);
            tx.state.put(Certificate { failure: Some(failure), ..Certificate::clone(certificate) });
        }
    }
}
