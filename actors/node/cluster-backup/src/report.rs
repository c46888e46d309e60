//! [`Report`]: the description of a backup, and what its user has to do after a restore.

use crate::unpack::Head;
use jaco_model::WallMs;
use jaco_model::entity::SecretKey;
use jaco_model::spec::{Challenge, EntrySettings};
use jaco_queries::{cluster_channels, cluster_providers, take_over_commands};
use jaco_state::{State, host_of};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The result of `jaco restore`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub cluster_id: String,
    /// The name of the cluster.
    pub name: String,
    pub snapshot_index: u64,
    /// That of the backup; after a restore, the new one.
    pub epoch: u64,
    /// RFC 3339.
    pub taken_at: String,
    pub jaco_version: String,
    /// The last rekey before the backup, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rekeyed_at: Option<String>,
    pub deployments: Vec<String>,
    /// The parts that the backup lacks.
    pub missing: Vec<String>,
    /// After a restore, the data that replicas wait for.
    pub waiting: Vec<WaitingData>,
    /// After a restore, the services with anonymous volumes that do not wait for their host.
    pub starts_empty: Vec<String>,
    /// After a restore, the names of the valid tokens.
    pub tokens: Vec<String>,
    /// After a restore, what the old hosts had in `jacod.yaml` or as labels.
    pub settings: Vec<String>,
    /// After a restore, the keys of the cluster's alert channels and DNS providers.
    #[serde(default)]
    pub channels_and_providers: Vec<String>,
    /// After a restore, the command for each backup target that is only read until it is run.
    #[serde(default)]
    pub take_over: Vec<String>,
    /// After a restore, the command that sets the entry again, if the backup has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entry_command: Option<String>,
    /// After a restore, true if the backup has a heartbeat, which the restored cluster lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub heartbeat_removed: bool,
    /// After an extraction, the shell commands that bring the projects into a cluster.
    pub steps: Vec<String>,
}

/// A volume or a host directory of an old host.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct WaitingData {
    pub name: String,
    pub deployment: String,
    pub host: String,
}

impl Report {
    pub(crate) fn of(Head { meta, state, cluster }: &Head) -> Report {
        Report {
            cluster_id: meta.cluster_id.clone(),
            name: cluster.name.clone(),
            snapshot_index: meta.snapshot_index,
            epoch: cluster.epoch,
            taken_at: meta.taken_at.clone(),
            jaco_version: meta.jaco_version.clone(),
            rekeyed_at: state.last_rekey().map(|rekey| rekey.at.to_string()),
            deployments: state.deployments.keys().map(ToString::to_string).collect(),
            missing: meta.missing.clone(),
            ..Report::default()
        }
    }

    /// Describes the restore that has turned the backup's state into `state`.
    pub(crate) fn of_restore(head: &Head, state: &State, now: WallMs) -> Report {
        let waiting = state.lost_data().into_iter().map(|lost| WaitingData {
            host: host_of(state, &lost.node),
            deployment: lost.deployment.to_string(),
            name: lost.name,
        });
        let mut databases = state.unused_anonymous();
        databases.retain(|unused| unused.is_lost);
        let waiting = waiting.chain(databases.iter().map(|lost| WaitingData {
            host: host_of(state, lost.node),
            deployment: lost.deployment.to_string(),
            name: lost.name(),
        }));
        let mut starts_empty = Vec::new();
        for record in state.deployments.keys().filter_map(|name| state.current(name)) {
            let name = &record.spec.name;
            for service in &record.with_anonymous_volumes {
                if !state.has_anonymous_database(name, service) {
                    starts_empty.push(format!("{name}/{service}"));
                }
            }
        }
        let tokens = state.tokens.values().filter(|token| token.is_live(now));
        let outward = cluster_channels(state).chain(cluster_providers(state));
        Report {
            epoch: state.lineage().epoch,
            waiting: waiting.collect(),
            starts_empty,
            tokens: tokens.map(|token| token.identity.to_string()).collect(),
            settings: Vec::from_iter(settings(head)),
            channels_and_providers: outward.map(|(_, setting)| setting.key.clone()).collect(),
            take_over: take_over_commands(&head.state),
            entry_command: EntrySettings::command_for(&head.cluster.settings),
            heartbeat_removed: head.state.heartbeat().is_some(),
            ..Report::of(head)
        }
    }
}

/// Lists the settings that the state depends on and does not hold.
fn settings(Head { state, cluster, .. }: &Head) -> BTreeSet<String> {
    let mut settings = BTreeSet::new();
    let is_stored = |key: SecretKey<'_>| state.secret_settings.contains_key(&key.to_string());
    for account in state.acme_accounts.values() {
        let directory = &account.directory;
        if !directory.contains(".letsencrypt.org/") {
            if !cluster.settings.contains_key("acme_ca") {
                settings.insert(format!("acme_ca: {directory}"));
            }
            if !is_stored(SecretKey::Binding) {
                settings
                    .insert(format!("the account binding for {directory}, if that CA needs one"));
            }
        }
    }
    for (domain, certificate) in jaco_state::acme_domains(state) {
        if let Challenge::Dns(name) = &certificate.challenge
            && jaco_queries::deployment_dns_provider(state, name).is_none()
            && !is_stored(SecretKey::Provider(name))
        {
            settings.insert(format!("acme_dns.{name}, for {domain}"));
        }
    }
    for node in state.nodes.values() {
        let labels = node.facts.labels.keys().chain(node.labels.keys());
        settings.extend(
            labels.map(|key| format!("the label {key}={} of {}", node.label(key), node.name)),
        );
    }
    settings
}
