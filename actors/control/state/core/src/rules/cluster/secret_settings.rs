//! The names and types of the secret settings. Their values are in the content store.

use crate::State;
use jaco_model::entity::{SecretKey, SecretSetting};
use jaco_model::level;
use jaco_model::spec::DnsChoices;
use std::collections::BTreeMap;

/// Identifies the values of the cluster's `acme_*` keys.
///
/// A node needs a moment to open a new value. Meanwhile its cores find that the state has other
/// settings than their drivers, and wait instead of using those of the node's file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcmeSettings(BTreeMap<String, String>);

impl State {
    /// Returns the cluster's alert channels with their names.
    pub fn cluster_channels(&self) -> impl Iterator<Item = (&str, &SecretSetting)> {
        self.secret_settings.values().filter_map(|setting| match SecretKey::parse(&setting.key)? {
            SecretKey::Channel(name) => Some((name, setting.as_ref())),
            _ => None,
        })
    }

    /// Returns the cluster's DNS providers with their names.
    pub fn cluster_providers(&self) -> impl Iterator<Item = (&str, &SecretSetting)> {
        self.secret_settings.values().filter_map(|setting| match SecretKey::parse(&setting.key)? {
            SecretKey::Provider(name) => Some((name, setting.as_ref())),
            _ => None,
        })
    }

    /// Returns the channels, the providers and the account binding: the settings with which the
    /// cluster logs in to other services.
    pub fn settings_with_credentials(&self) -> impl Iterator<Item = &SecretSetting> {
        let all = self.secret_settings.values().map(|setting| &**setting);
        all.filter(|setting| SecretKey::parse(&setting.key) != Some(SecretKey::Root))
    }

    /// Returns the providers of a node whose file has `own`.
    pub fn dns_choices(&self, own: &DnsChoices) -> DnsChoices {
        let mut choices = own.clone();
        for (name, provider) in self.cluster_providers() {
            choices.insert(name.to_owned(), provider.keeps_addresses());
        }
        choices
    }

    /// Returns all settings by key. A secret one has its type in place of its value.
    pub fn shown_settings(&self) -> BTreeMap<String, String> {
        let plain = self.cluster.iter().flat_map(|cluster| cluster.settings.clone());
        let secret = self.secret_settings.values();
        plain
            .chain(secret.map(|setting| (setting.key.clone(), setting.type_name.clone())))
            .collect()
    }

    /// Returns the default below the level from which these settings apply without a restart.
    pub fn acme_settings(&self) -> AcmeSettings {
        if self.feature_level() < level::SECRET_SETTINGS {
            return AcmeSettings::default();
        }
        let plain = self.cluster.iter().flat_map(|cluster| &cluster.settings);
        let plain = plain.map(|(key, value)| (key, value.as_str()));
        let secret =
            self.secret_settings.iter().map(|(key, secret)| (key, secret.content.as_str()));
        let of_acme = plain.chain(secret).filter(|(key, _)| key.starts_with("acme_"));
        AcmeSettings(of_acme.map(|(key, value)| (key.clone(), value.to_owned())).collect())
    }
}
