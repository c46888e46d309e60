//! The consequences of a change of settings, from the state before it and its preview.

use jaco_model::entity::SecretKey;
use jaco_model::prose::list;
use jaco_model::spec::{Challenge, DnsChoices};
use jaco_queries::dns_choices;
use jaco_state::{State, acme_domains};
use std::collections::BTreeSet;

/// Returns true if `entry.names` may lose its provider, or no longer have only one to choose from.
pub fn changes_providers_of_entry(before: &State, after: &State) -> bool {
    let has_names = after.entry_settings().is_some_and(|settings| !settings.names.is_empty());
    let none = DnsChoices::new();
    has_names && dns_choices(before, &none) != dns_choices(after, &none)
}

/// Returns a sentence for each consequence that the user may not expect.
pub fn warnings(before: &State, after: &State, removed: &BTreeSet<String>) -> Vec<String> {
    let mut warnings = Vec::new();
    for key in removed.iter().filter(|key| !after.secret_settings.contains_key(*key)) {
        let Some(parsed) = SecretKey::parse(key) else { continue };
        if !before.secret_settings.contains_key(key) {
            warnings.push(format!("{key}: the cluster has no such setting, so none was removed"));
        } else if let SecretKey::Provider(name) = parsed {
            warnings.extend(provider_in_use(after, name));
        }
    }
    if before.backup_settings().is_none() && after.backup_settings().is_some() {
        warnings.extend(schedules_of_nodes(after));
    }
    warnings
}

fn provider_in_use(state: &State, name: &str) -> Option<String> {
    let challenge = Challenge::Dns(name.to_owned());
    let mut domains = acme_domains(state);
    domains.retain(|_, wanted| wanted.challenge == challenge);
    if domains.is_empty() {
        return None;
    }
    Some(format!(
        "acme_dns.{name}: no certificate for {} is ordered or renewed any more, unless each node's \
         jacod.yaml has this provider",
        list(domains.keys())
    ))
}

fn schedules_of_nodes(state: &State) -> Option<String> {
    let with_schedule = state.nodes.values().filter(|node| node.backups.is_some());
    let hosts = BTreeSet::from_iter(with_schedule.map(|node| &node.name));
    if hosts.is_empty() {
        return None;
    }
    let hosts = list(hosts);
    Some(format!(
        "backup.schedule: the schedule in the jacod.yaml of {hosts} goes on beside this one"
    ))
}
