//! Cluster-wide commands: initialisation, settings and the feature level.
//!
//! Its modules have the other handlers for nodes, settings, keys and recovery.

pub(super) mod clock;
pub(super) mod cluster_backup;
pub(super) mod incidents;
pub(super) mod keyring;
pub(super) mod membership;
pub(super) mod node;
pub(super) mod node_maintenance;
pub(super) mod recovery;
pub(super) mod rekey;
pub(super) mod secret_settings;

use super::traffic::{address, entry, slot_address};
use super::{Tx, replay};
use jaco_model::command::{InitCluster, Reply};
use jaco_model::entity::{AuditType, ClusterMeta, Ipam, Node, SecretSetting};
use jaco_model::event::Event;
use jaco_model::{ErrorCode, Fault, NodeId};
use node::invalid;
use std::collections::{BTreeMap, BTreeSet};

/// Length of the spec hash key in hex digits.
const HASH_KEY_DIGITS: usize = 64;

pub(super) fn init_cluster(tx: &mut Tx<'_>, init: &InitCluster) -> Result<Reply, Fault> {
    if let Some(cluster) = &tx.state.cluster {
        let message = format!("this node already belongs to cluster \"{}\"", cluster.name);
        return Err(Fault::new(ErrorCode::ClusterAlreadyInitialized, message)
            .with("cluster_id", &cluster.cluster_id));
    }
    let hex = init.hash_key.bytes().all(|digit| digit.is_ascii_hexdigit());
    if !hex || init.hash_key.len() != HASH_KEY_DIGITS {
        let message = format!("the hash key must be {HASH_KEY_DIGITS} hex digits");
        return Err(invalid(message, "hash_key", "format"));
    }
    check_history_limit(init.history_limit)?;
    init.ipam.map_or(Ok(()), |ipam| ipam.check())?;
    address::check_mesh_key(tx.state, &init.node.id, init.node.facts.mesh.as_ref())?;
    tx.state.put_cluster(ClusterMeta {
        cluster_id: init.cluster_id.clone(),
        name: init.name.clone(),
        epoch: 1,
        created_at: tx.now,
        feature_level: 1,
        hash_key: init.hash_key.clone(),
        cluster_time: tx.now,
        history_limit: init.history_limit,
        trust: init.trust.clone(),
        ipam: init.ipam,
        settings: BTreeMap::new(),
        paused: false,
        backed_up_at: None,
        last_run: None,
    });
    let mesh_address = address::free_mesh_address(tx)?;
    tx.state.put(Node { mesh_address, ..init.node.clone() });
    tx.events.push(Event::ClusterChanged);
    tx.events.push(Event::NodeChanged(init.node.id.clone()));
    let facts = [
        ("cluster_id", init.cluster_id.to_string()),
        ("name", init.name.clone()),
        ("host", init.node.name.to_string()),
    ];
    tx.audit(AuditType::ClusterInit, &facts);
    Ok(Reply::Done)
}

pub(super) fn raise_feature_level(
    tx: &mut Tx<'_>,
    level: u32,
    keys: &BTreeMap<NodeId, String>,
) -> Result<Reply, Fault> {
    let cluster = tx.cluster()?;
    tx.state.check_member_versions(level)?;
    if level > cluster.feature_level {
        replay::list_member_keys(tx, level, keys)?;
        let old_level = cluster.feature_level;
        set_level(tx, cluster, level);
        super::events::level_raised(tx, old_level);
    }
    Ok(Reply::Done)
}

/// Stores a higher level, and backfills the data that lower levels do not record.
pub(super) fn set_level(tx: &mut Tx<'_>, cluster: ClusterMeta, level: u32) {
    tx.state.put_cluster(ClusterMeta { feature_level: level, ..cluster });
    replay::backfill(tx);
    tx.events.push(Event::ClusterChanged);
    tx.audit(AuditType::FeatureLevelRaised, &[("level", level.to_string())]);
}

fn check_history_limit(limit: u32) -> Result<(), Fault> {
    if (1..=50).contains(&limit) {
        return Ok(());
    }
    let message = "the number of kept revisions must be between 1 and 50";
    Err(invalid(message, "history_limit", "range"))
}

/// Maximum number of settings.
const SETTINGS_MAX: usize = 64;
/// Maximum size of a setting's key or value, in bytes.
const SETTING_BYTES_MAX: usize = 4_096;

const HISTORY_LIMIT: &str = "history_limit";
const HISTORY_LIMIT_DEFAULT: u32 = 10;

pub(super) fn change_settings(
    tx: &mut Tx<'_>,
    set: &BTreeMap<String, String>,
    remove: &BTreeSet<String>,
    secrets: &[SecretSetting],
) -> Result<Reply, Fault> {
    secret_settings::check(tx.state, set, remove, secrets)?;
    let cluster = tx.cluster()?;
    let mut next = cluster.clone();
    next.settings.retain(|key, _| !remove.contains(key));
    next.settings.extend(set.clone());
    let is_valid =
        |text: &String| text.len() <= SETTING_BYTES_MAX && !text.chars().any(char::is_control);
    if next.settings.len() > SETTINGS_MAX
        || !next.settings.iter().flat_map(|setting| [setting.0, setting.1]).all(is_valid)
    {
        let message = format!("a setting has at most {SETTING_BYTES_MAX} bytes on one line");
        return Err(invalid(message, "settings", "format"));
    }
    if set.contains_key(HISTORY_LIMIT) || remove.contains(HISTORY_LIMIT) {
        let limit = set.get(HISTORY_LIMIT).map_or(Ok(HISTORY_LIMIT_DEFAULT), |limit| limit.parse());
        // An unparsable value becomes 0, which the range check rejects.
        next.history_limit = limit.unwrap_or_default();
        check_history_limit(next.history_limit)?;
    }
    if let Some(pool) = next.settings.remove(Ipam::POOL_SETTING) {
        next.ipam = Some(tx.state.grown_ipam(&pool)?);
    }
    crate::rules::traffic::dashboard::check_settings(tx.state, &next.settings)?;
    tx.state.check_entry_settings(&next)?;
    cluster_backup::check_settings(tx.state, &next)?;
    let acme_before = tx.state.acme_settings();
    let has_other_secrets = secret_settings::change(tx, remove, secrets);
    if next == cluster && !has_other_secrets {
        return Ok(Reply::Done);
    }
    let has_grown = next.ipam != cluster.ipam;
    let entry_before = tx.state.entry_settings.clone();
    tx.state.put_cluster(next);
    entry::on_settings_change(tx, entry_before.as_deref());
    cluster_backup::on_settings_change(tx, &cluster);
    if tx.state.acme_settings() != acme_before && !tx.state.predates(replay::SECRET_SETTINGS) {
        secret_settings::retry_failed_orders(tx);
    }
    if has_grown {
        // Slots that were placed while the pool was exhausted have no address.
        slot_address::allocate_all(tx);
    }
    tx.events.push(Event::ClusterChanged);
    let set = set.iter().map(|(key, value)| format!("{key}={value}"));
    let secrets = secrets.iter().map(|secret| format!("{}=({})", secret.key, secret.type_name));
    let changed = set.chain(secrets).chain(remove.iter().map(|key| format!("{key}-")));
    tx.audit(
        AuditType::ClusterConfigChanged,
        &[("settings", changed.collect::<Vec<_>>().join(" "))],
    );
    Ok(Reply::Done)
}
