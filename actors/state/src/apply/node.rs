//! The cluster's beginning, and what nodes say about themselves.

use super::{Tx, address, volume};
use jaco_model::command::{InitCluster, Reply, Sight};
use jaco_model::entity::{ClusterMeta, Node, NodeFacts, NodeStatus};
use jaco_model::event::Event;
use jaco_model::{ErrorCode, Fault, NodeId, level};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Hex digits of the key of the spec hashes.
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
    tx.audit("cluster_init", &facts);
    Ok(Reply::Done)
}

pub(super) fn raise_feature_level(tx: &mut Tx<'_>, level: u32) -> Result<Reply, Fault> {
    let Some(cluster) = tx.state.cluster.clone() else {
        return Err(Fault::new(ErrorCode::ClusterUninitialized, "there is no cluster yet"));
    };
    let old: Vec<&str> = tx.state.members_below(level).map(|node| node.name.as_str()).collect();
    if !old.is_empty() {
        let version = level::first_version(level);
        let message = format!("{} must run {version} or newer first", old.join(", "));
        return Err(Fault::new(ErrorCode::VersionSkew, message).with("hosts", old.join(",")));
    }
    if level > cluster.feature_level {
        tx.state.put_cluster(ClusterMeta { feature_level: level, ..cluster.as_ref().clone() });
        date_downs(tx);
        volume::settle_all(tx);

        super::slot_address::allocate_all(tx);
        tx.events.push(Event::ClusterChanged);
        tx.audit("feature_level_raised", &[("level", level.to_string())]);
    }
    Ok(Reply::Done)
}

fn check_history_limit(limit: u32) -> Result<(), Fault> {
    if (1..=50).contains(&limit) {
        return Ok(());
    }
    let message = "the number of kept revisions must be between 1 and 50";
    Err(invalid(message, "history_limit", "range"))
}

/// Most settings, and the longest value in bytes.
const SETTINGS_MAX: usize = 64;
const SETTING_MAX: usize = 4_096;

/// The one setting that the state itself goes by, and its value where nobody set another.
const HISTORY_LIMIT: &str = "history_limit";
const HISTORY_USUAL: u32 = 10;

pub(super) fn change_settings(
    tx: &mut Tx<'_>,
    set: &BTreeMap<String, String>,
    remove: &BTreeSet<String>,
) -> Result<Reply, Fault> {
    let Some(cluster) = tx.state.cluster.clone() else {
        return Err(Fault::new(ErrorCode::ClusterUninitialized, "there is no cluster yet"));
    };
    let mut next = cluster.as_ref().clone();
    next.settings.retain(|key, _| !remove.contains(key));
    next.settings.extend(set.clone());
    let is_fine = |text: &String| text.len() <= SETTING_MAX && !text.chars().any(char::is_control);
    if next.settings.len() > SETTINGS_MAX
        || !next.settings.iter().flat_map(|it| [it.0, it.1]).all(is_fine)
    {
        let message = format!("a setting has at most {SETTING_MAX} bytes on one line");
        return Err(invalid(message, "settings", "format"));
    }
    if set.contains_key(HISTORY_LIMIT) || remove.contains(HISTORY_LIMIT) {
        let limit = set.get(HISTORY_LIMIT).map_or(Ok(HISTORY_USUAL), |limit| limit.parse());
        next.history_limit = limit.unwrap_or_default();
        check_history_limit(next.history_limit)?;
    }
    if next == *cluster {
        return Ok(Reply::Done);
    }
    tx.state.put_cluster(next);
    tx.events.push(Event::ClusterChanged);
    let set = set.iter().map(|(key, value)| format!("{key}={value}"));
    let changed = set.chain(remove.iter().map(|key| format!("{key}-")));
    tx.audit("cluster_config_changed", &[("settings", changed.collect::<Vec<_>>().join(" "))]);
    Ok(Reply::Done)
}

/// Nodes that went down before this was noted are down since now.
fn date_downs(tx: &mut Tx<'_>) {
    let undated =
        |node: &&Arc<Node>| node.status == NodeStatus::Down && node.liveness_since.is_none();
    let undated: Vec<Arc<Node>> = tx.state.nodes.values().filter(undated).cloned().collect();
    if tx.state.feature_level() >= level::LIVENESS_TIMES {
        for node in undated {
            tx.state.put(Node { liveness_since: Some(tx.now), ..node.as_ref().clone() });
        }
    }
}

pub(super) fn report_node(
    tx: &mut Tx<'_>,
    id: &NodeId,
    status: NodeStatus,
    facts: &NodeFacts,
) -> Result<Reply, Fault> {
    let Some(node) = tx.state.nodes.get(id) else {
        tx.drop_part(unknown_node(id));
        return Ok(Reply::Done);
    };
    address::check_mesh_key(tx.state, id, facts.mesh.as_ref())?;
    let mut node = node.as_ref().clone();
    // Whether a node is down is the leader's word; one that cannot be heard cannot deny it.
    if node.status != NodeStatus::Down && status != NodeStatus::Down {
        node.status = status;
    }
    node.facts = facts.clone();
    if tx.state.put(node) {
        tx.events.push(Event::NodeChanged(id.clone()));
    }
    Ok(Reply::Done)
}

/// A line of the audit log; what it says of the host is the node's word.
pub(super) fn witness(
    tx: &mut Tx<'_>,
    id: &NodeId,
    sight: Sight,
    facts: &BTreeMap<String, String>,
) -> Result<Reply, Fault> {
    let Some(node) = tx.state.nodes.get(id) else { return Err(unknown_node(id)) };
    let host = ("host", node.name.to_string());
    let facts = facts.iter().map(|(key, value)| (key.as_str(), value.clone()));
    let facts: Vec<_> = std::iter::once(host).chain(facts).collect();
    tx.audit(sight.as_str(), &facts);
    Ok(Reply::Done)
}

pub(super) fn unknown_node(id: &NodeId) -> Fault {
    let message = format!("node {id} is not a member");
    Fault::new(ErrorCode::NotFound, message).with("kind", "node").with("name", id)
}

/// A command that no proper client sends.
pub(super) fn invalid(message: impl Into<String>, field: &str, reason: &str) -> Fault {
    Fault::new(ErrorCode::ValidationFailed, message).with("field", field).with("reason", reason)
}
