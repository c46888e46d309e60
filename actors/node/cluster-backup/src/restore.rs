//! `jaco restore`: makes a backup the data directory of a new cluster with one member.
//!
//! Everything is built in `restore.new` and moved once the whole file is verified. The marker moves
//! last, so that a crash before that leaves a host on which the restore can be repeated.

use crate::encryption::Identities;
use crate::report::Report;
use crate::unpack::{Head, Opened, Staging, Unpacked};
use crate::{failed_at, internal};
use jaco_content::Local;
use jaco_membership::{Host, NodeDir, first_member, new_lineage};
use jaco_model::command::{Command, Envelope, Restore};
use jaco_model::entity::{Lineage, LogOutline, Recovery, RecoveryKind};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_netmesh_core::InUse;
use jaco_raft::{HostDisk, Store};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, lchown};
use std::path::Path;
use std::sync::Arc;

/// The choices and the surroundings of a restore.
#[derive(Debug, Default)]
pub struct RestoreOptions {
    pub paused: bool,
    pub revoke_tokens: bool,
    /// The networks of this host.
    pub in_use: BTreeSet<InUse>,
    /// The ids of the daemon's user and group, for a data directory that does not exist yet.
    pub owner: Option<(u32, u32)>,
}

/// Restores a backup into the data directory of `host`, which must not belong to a member.
pub fn restore(
    input: impl Read,
    identities: &Identities,
    host: &Host,
    options: &RestoreOptions,
) -> Result<Report, Fault> {
    let data_dir = &host.config.data_dir;
    check_vacant(data_dir)?;
    let opened = Opened::new(input, identities)?;
    let Head { meta, state, cluster } = &opened.head;
    check_pool(&opened.head, &options.in_use)?;
    jaco_content::check_space(data_dir, meta.content_bytes)?;

    let lineage = new_lineage(cluster.epoch + 1).map_err(internal)?;
    let (node, marker, files) =
        first_member(host, &cluster.cluster_id, lineage, cluster.trust.as_ref())?;
    let owner = create_data_dir(data_dir, options.owner).map_err(failed_at(data_dir))?;
    let staging = Staging::new(data_dir.join("restore.new"))?;
    let generation = state.keyring().map_or(0, |keyring| keyring.generation);
    let (store, keyring) =
        Local::create(&staging.path, (&cluster.cluster_id, &node.id), &opened.keys, generation)?;
    let (head, Unpacked { content, images }) = opened.unpack(Some(&store))?;

    let mut state = head.state.clone();
    let now = WallMs(host.clock.wall().0);
    let RestoreOptions { paused, revoke_tokens, .. } = *options;
    let recovery = recovery(&head, lineage);
    let restore = Restore { node, recovery, keyring, content, images, paused, revoke_tokens };
    let envelope = Envelope::offline(now, Command::Restore(Box::new(restore)));
    jaco_state::apply(&mut state, head.meta.snapshot_index + 1, &envelope).result?;
    let term = head.meta.snapshot_term.saturating_add(1);
    let snapshot = jaco_wiring::first_snapshot(&state, term, marker.raft_id).map_err(internal)?;
    let store = Store::bootstrap(Arc::new(HostDisk), &staging.path, &marker, snapshot);
    drop(store.map_err(jaco_membership::Error::from)?);
    if let Some(files) = files {
        files.write(&staging.path).map_err(internal)?;
    }
    NodeDir::of(&staging.path).store_settings(&head.cluster.settings);

    check_vacant(data_dir)?;
    commit(&staging, data_dir, owner, marker.raft_id).map_err(failed_at(data_dir))?;
    Ok(Report::of_restore(&head, &state, now))
}

fn recovery(Head { meta, state, .. }: &Head, lineage: Lineage) -> Recovery {
    let terms = vec![(meta.snapshot_term, meta.snapshot_index)];
    let from =
        LogOutline { commit: meta.snapshot_index, audited: jaco_queries::audited(state), terms };
    Recovery { lineage, kind: RecoveryKind::Restore, from, absent: [].into() }
}

fn check_vacant(data_dir: &Path) -> Result<(), Fault> {
    let has_log = data_dir.join("raft").try_exists().map_err(failed_at(data_dir))?;
    if !NodeDir::of(data_dir).has_marker() && !has_log {
        return Ok(());
    }
    let data_dir = data_dir.display();
    let code = ErrorCode::ClusterAlreadyInitialized;
    let hint = format!(
        "restore on another host, or stop the daemon and move {data_dir}/node and {data_dir}/raft \
         away; `jaco restore --extract` brings single deployments back"
    );
    Err(Fault::new(code, format!("{data_dir} belongs to a member of a cluster")).with("hint", hint))
}

fn check_pool(head: &Head, in_use: &BTreeSet<InUse>) -> Result<(), Fault> {
    let pool = head.state.pool();
    let Some(other) = jaco_netmesh_core::conflict(pool, in_use) else { return Ok(()) };
    let fault = Fault::from(jaco_membership::Error::Pool { pool, other: other.clone() });
    Err(fault.with("hint", "restore on a host without that network, or use --extract"))
}

/// Creates the data directory if there is none. Returns its owner.
fn create_data_dir(data_dir: &Path, owner: Option<(u32, u32)>) -> io::Result<(u32, u32)> {
    if !data_dir.try_exists()? {
        DirBuilder::new().recursive(true).mode(0o711).create(data_dir)?;
        if let Some(owner) = owner {
            give(data_dir, owner)?;
        }
    }
    fs::metadata(data_dir).map(|metadata| (metadata.uid(), metadata.gid()))
}

fn give(path: &Path, owner @ (user, group): (u32, u32)) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| give(&entry?.path(), owner))?;
    }
    lchown(path, Some(user), Some(group))
}

/// Moves the staged files into the data directory. The log arrives as `raft.new`, which counts only
/// with a marker, and which the daemon renames.
fn commit(staging: &Staging, data_dir: &Path, owner: (u32, u32), raft_id: u64) -> io::Result<()> {
    let from = &staging.path;
    let marker = staging.path.join("id");
    fs::rename(from.join("node/id"), &marker)?;
    fs::rename(from.join("raft"), from.join("raft.new"))?;
    fs::read_dir(from)?.try_for_each(|entry| give(&entry?.path(), owner))?;
    for name in ["content", "keys", "node", "raft.new"] {
        let target = data_dir.join(name);
        // They may be the only copy of another cluster's secrets.
        if target.try_exists()? && fs::remove_dir(&target).is_err() {
            fs::rename(&target, data_dir.join(format!("{name}.before-{raft_id}")))?;
        }
        if from.join(name).try_exists()? {
            fs::rename(from.join(name), target)?;
        }
    }
    staging.sync()?;
    fs::rename(marker, data_dir.join("node/id"))?;
    File::open(data_dir.join("node"))?.sync_all()
}
