//! The channels and providers in the secret settings, and the keys that a rekey has yet to replace.

use jaco_model::entity::{AcmeAccount, SecretKey, SecretSetting};
use jaco_model::spec::DnsChoices;
use jaco_state::State;

/// Returns the cluster's alert channels with their names.
pub fn cluster_channels(state: &State) -> impl Iterator<Item = (&str, &SecretSetting)> {
    state.secret_settings.values().filter_map(|setting| match SecretKey::parse(&setting.key)? {
        SecretKey::Channel(name) => Some((name, setting.as_ref())),
        _ => None,
    })
}

/// Returns the cluster's DNS providers with their names.
pub fn cluster_providers(state: &State) -> impl Iterator<Item = (&str, &SecretSetting)> {
    state.secret_settings.values().filter_map(|setting| match SecretKey::parse(&setting.key)? {
        SecretKey::Provider(name) => Some((name, setting.as_ref())),
        _ => None,
    })
}

/// Returns the providers of a node whose file has `own`.
pub fn dns_choices(state: &State, own: &DnsChoices) -> DnsChoices {
    let mut choices = own.clone();
    for (name, provider) in cluster_providers(state) {
        choices.insert(name.to_owned(), provider.keeps_addresses());
    }
    choices
}

pub fn is_data_key_exposed(state: &State) -> bool {
    state.last_rekey().is_some_and(|rekey| rekey.is_data_key_exposed)
}

pub fn exposed_accounts(state: &State) -> impl Iterator<Item = &AcmeAccount> {
    let exposed = state.acme_accounts.values().filter(|account| account.key_change.is_some());
    exposed.map(AsRef::as_ref)
}
