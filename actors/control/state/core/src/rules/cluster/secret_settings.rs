//! The cluster's settings for ACME, and its heartbeat.

use crate::State;
use jaco_model::entity::{SecretKey, SecretSetting};
use std::collections::BTreeMap;

/// Identifies the values of the cluster's `acme_*` keys.
///
/// A node needs a moment to open a new value. Meanwhile its cores find that the state has other
/// settings than their drivers, and wait instead of using those of the node's file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcmeSettings(BTreeMap<String, String>);

impl State {
    /// Returns the record of the URL that the leader calls each minute.
    pub fn heartbeat(&self) -> Option<&SecretSetting> {
        self.secret_settings.get(SecretKey::Heartbeat.section()).map(AsRef::as_ref)
    }

    pub fn acme_settings(&self) -> AcmeSettings {
        let plain = self.cluster.iter().flat_map(|cluster| &cluster.settings);
        let plain = plain.map(|(key, value)| (key, value.as_str()));
        let secret =
            self.secret_settings.iter().map(|(key, secret)| (key, secret.content.as_str()));
        let of_acme = plain.chain(secret).filter(|(key, _)| key.starts_with("acme_"));
        AcmeSettings(of_acme.map(|(key, value)| (key.clone(), value.to_owned())).collect())
    }
}
