//! Rescues, restores and the records of backups.

use super::membership;
use super::node::unknown_node;
use crate::apply::traffic::{address, entry};
use crate::apply::{Tx, cluster};
use crate::host_of;
use jaco_model::command::{Reply, Rescue, Restore};
use jaco_model::entity::{
    AuditType, BackupSchedule, BackupTarget, ClusterMeta, Credential, Incident, JoinToken, Leaving,
    Node, Object, Recovery, SecretSetting, StoredImage, Token, Tombstone,
};
use jaco_model::event::Event;
use jaco_model::{Fault, NodeId, level};

pub(in crate::apply) fn rescue(tx: &mut Tx<'_>, rescue: &Rescue) -> Result<Reply, Fault> {
    let Rescue { node: id, raft_id, recovery, reachable } = rescue;
    let survivor = tx.state.nodes.get(id).cloned().ok_or_else(|| unknown_node(id))?;
    let others = tx.state.nodes.clone().without(id);
    let absent = others.values().map(|node| (node.id.clone(), node.raft_id)).collect();
    begin_lineage(tx, Recovery { absent, ..recovery.clone() })?;
    crate::apply::jobs::runs::cancel_unconfirmed(tx, id);
    membership::add_tombstone(tx, &survivor, true);
    // A node that was being removed is needed now.
    tx.state.put(Node { raft_id: *raft_id, voter: true, leaving: None, ..Node::clone(&survivor) });
    membership::set_liveness(tx, id, true, survivor.liveness_epoch + 1, &[])?;
    for node in others.values() {
        tx.state.put(Node { voter: false, ..Node::clone(node) });
        if !reachable.contains(&node.id) {
            membership::set_liveness(tx, &node.id, false, node.liveness_epoch + 1, &[])?;
        }
    }
    let (epoch, (_, index)) = (recovery.lineage.epoch.to_string(), recovery.from.last());
    let facts =
        [("host", survivor.name.to_string()), ("epoch", epoch), ("from", index.to_string())];
    tx.audit(AuditType::ClusterRecover, &facts);
    Ok(Reply::Done)
}

pub(in crate::apply) fn restore(tx: &mut Tx<'_>, restore: &Restore) -> Result<Reply, Fault> {
    begin_lineage(tx, restore.recovery.clone())?;
    entry::remove_settings(tx)?;
    super::secret_settings::remove_heartbeat(tx);
    let meta = ClusterMeta { paused: restore.paused, ..tx.cluster()? };
    tx.state.put_cluster(meta.clone());
    // Only the newest level records all data of the nodes that are removed next.
    if meta.feature_level < level::NEWEST {
        cluster::set_level(tx, meta, level::NEWEST);
    }
    remove_all_nodes(tx)?;
    let mesh_address = address::free_mesh_address(tx)?;
    tx.state.put(Node { mesh_address, joined_at: tx.now, ..restore.node.clone() });
    crate::apply::data::lost_data::return_databases(tx, &restore.node.id);
    restore_content(tx, restore);
    crate::apply::follow::pause_after_restore(tx);
    for hash in tx.state.join_tokens.clone().keys() {
        tx.state.take::<JoinToken>(hash);
    }
    // The original cluster may have ended them since. A problem that lasts opens a new one.
    for id in tx.state.incidents.clone().keys() {
        tx.state.take::<Incident>(id);
    }
    for token in tx.state.tokens.clone().values() {
        if restore.revoke_tokens && token.is_live(tx.now) {
            tx.state.put(Token { revoked_at: Some(tx.now), ..Token::clone(token) });
        }
    }
    let facts = [
        ("host", restore.node.name.to_string()),
        ("snapshot_index", restore.recovery.from.commit.to_string()),
        ("paused", restore.paused.to_string()),
        ("revoke_tokens", restore.revoke_tokens.to_string()),
    ];
    tx.audit(AuditType::RestoreCompleted, &facts);
    Ok(Reply::Done)
}

fn begin_lineage(tx: &mut Tx<'_>, recovery: Recovery) -> Result<(), Fault> {
    let cluster = tx.cluster()?;
    tx.state.put_cluster(ClusterMeta { epoch: recovery.lineage.epoch, ..cluster });
    tx.state.put(recovery);
    crate::apply::jobs::runs::forget_due(tx);
    crate::apply::data::interrupt(tx);
    Ok(())
}

/// Removes each node as `node remove --force` does, so that its data is remembered as lost.
fn remove_all_nodes(tx: &mut Tx<'_>) -> Result<(), Fault> {
    for node in tx.state.nodes.clone().values() {
        tx.state.put(Node { leaving: Some(Leaving::Force), voter: false, ..Node::clone(node) });
        membership::forget(tx, &node.id)?;
        if let Some(tombstone) = tx.state.tombstones.get(&node.raft_id).cloned() {
            tx.state.put(Tombstone { restored: true, ..Tombstone::clone(&tombstone) });
        }
    }
    Ok(())
}

fn restore_content(tx: &mut Tx<'_>, restore: &Restore) {
    let lacks = |content| !restore.content.contains(content);
    let before = tx.state.clone();
    for object in before.objects.values().filter(|object| lacks(&object.content)) {
        tx.state.take::<Object>(&object.key);
    }
    let is_lost = |object: &Object| !restore.content.contains(&object.content);
    crate::apply::deploy::retirement::remove_objects(tx.state, is_lost);
    for credential in before.credentials.values().filter(|credential| lacks(&credential.content)) {
        tx.state.take::<Credential>(&credential.key);
    }
    for target in before.backup_targets.values().filter(|target| lacks(&target.secret)) {
        tx.state.take::<BackupTarget>(&target.name);
    }
    for setting in before.secret_settings.values().filter(|setting| lacks(&setting.content)) {
        tx.state.take::<SecretSetting>(&setting.key);
    }
    for image in before.images.values().filter(|image| lacks(&image.content)) {
        tx.state.take::<StoredImage>(&image.digest);
    }
    for image in &restore.images {
        crate::apply::deploy::image::store(tx, image.clone());
    }
    tx.state.put(restore.keyring.clone());
}

pub(in crate::apply) fn resume(tx: &mut Tx<'_>) -> Result<Reply, Fault> {
    let cluster = tx.cluster()?;
    if cluster.paused {
        tx.state.put_cluster(ClusterMeta { paused: false, ..cluster });
        crate::apply::jobs::runs::skip_to_now(tx);
        crate::apply::data::groups::on_resume(tx);
        tx.events.push(Event::ClusterChanged);
        tx.audit(AuditType::ClusterResume, &[]);
    }
    Ok(Reply::Done)
}

pub(in crate::apply) fn record_backup(
    tx: &mut Tx<'_>,
    node: &NodeId,
    index: u64,
    encrypted: bool,
    complete: bool,
) -> Result<Reply, Fault> {
    let cluster = tx.cluster()?;
    if complete {
        tx.state.put_cluster(ClusterMeta { backed_up_at: Some(tx.now), ..cluster });
    }
    let facts = [
        ("host", host_of(tx.state, node)),
        ("snapshot_index", index.to_string()),
        ("encrypted", encrypted.to_string()),
        ("complete", complete.to_string()),
    ];
    tx.audit(AuditType::BackupTaken, &facts);
    Ok(Reply::Done)
}

pub(in crate::apply) fn report_backups(
    tx: &mut Tx<'_>,
    id: &NodeId,
    schedule: &Option<BackupSchedule>,
) -> Result<Reply, Fault> {
    let node = tx.state.nodes.get(id).ok_or_else(|| unknown_node(id))?;
    let node = Node { backups: schedule.clone(), ..Node::clone(node) };
    if tx.state.put(node) {
        tx.events.push(Event::NodeChanged(id.clone()));
    }
    Ok(Reply::Done)
}
