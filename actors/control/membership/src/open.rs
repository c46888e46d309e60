//! Opens the data directory at startup, and advises the user if it is fenced or unusable.
//!
//! A single node recovers from its newest snapshot. Changes after the snapshot are lost, and
//! containers created since are removed, so the user is warned and must run `node rejoin`.

use crate::{Error, Host, node_name};
use jaco_kit::error_chain;
use jaco_membership_core::Fence;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_peers::NodeFiles;
use jaco_raft::Error::{NeedsNewer, StorageCorrupt, StorageIncomplete};
use jaco_raft::{HostDisk, Loaded, Store, last_own_snapshot};
use jaco_wiring::decode_state;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;

/// The opened store of a member, and its content.
pub type Storage = (Store, Loaded);

/// The content of a data directory.
#[derive(Debug)]
pub enum Found {
    Nothing,
    Member(Box<Storage>),
    Fenced(Fence),
    /// Data that peers, a snapshot or a newer version can recover. The error has the advice.
    Unusable(Fault),
}

/// Opens the data directory, creating it if needed.
pub fn open(host: &Host) -> Result<Found, Error> {
    crate::transition::complete(host)?;
    if let Some(fence) = host.node_dir().fenced() {
        return Ok(Found::Fenced(fence));
    }
    std::fs::DirBuilder::new().recursive(true).mode(0o711).create(&host.config.data_dir)?;
    let error = match Store::open(Arc::new(HostDisk), &host.config.data_dir) {
        Ok(None) => return Ok(Found::Nothing),
        Ok(Some(storage)) => return Ok(Found::Member(Box::new(storage))),
        Err(error) => error,
    };
    let text = error_chain(&error);
    let fault = match &error {
        NeedsNewer { found, .. } => Fault::new(ErrorCode::VersionSkew, text)
            .with("have", host.version)
            .with("need", format!("a version that reads format {found}"))
            .with("hint", "install the newer version again; nothing was changed"),
        StorageCorrupt { .. } | StorageIncomplete { .. } => {
            let Some(fault) = advise_rejoin(host, text) else {
                let advice = "move it away, then run `jaco restore` with a backup or begin again";
                tracing::error!(advice, "the data directory cannot be used");
                return Err(error.into());
            };
            fault.with("hint", "jaco node rejoin")
        }
        _ => return Err(error.into()),
    };
    Ok(Found::Unusable(fault.with("host", node_name(&host.config))))
}

/// Returns the error for corrupt data if a rejoin can recover it.
fn advise_rejoin(host: &Host, text: String) -> Option<Fault> {
    if host.node_dir().has_peers() {
        return Some(Fault::new(ErrorCode::StorageFailed, text));
    }
    // `jaco up` exits on the first error, so the user could not run a rejoin there.
    if !host.opens_ports || !is_single_node(host) {
        return None;
    }
    let at = newest_snapshot(host)?;
    let message = format!(
        "{text}; `jaco node rejoin` restores the state of {at}: later changes are lost, and \
         containers created since then are removed"
    );
    Some(Fault::new(ErrorCode::StorageFailed, message).with("snapshot_at", at))
}

/// Returns true if this node had no peers when it last ran.
pub(crate) fn is_single_node(host: &Host) -> bool {
    // Only a disagreement with peers fences a node, so it had some, whatever the peers file lists.
    if host.node_dir().fenced().is_some() {
        return false;
    }
    match host.node_dir().peers().len() {
        // Without a certificate, the node never opened its peer port.
        0 => matches!(NodeFiles::read(&host.config.data_dir), Ok(None)),
        known => known == 1,
    }
}

/// Returns the cluster time of the snapshot that recovery would use.
fn newest_snapshot(host: &Host) -> Option<WallMs> {
    let (_, file) = last_own_snapshot(&HostDisk, &host.config.data_dir).ok()??;
    let state = decode_state(file.meta.at.index, &file.data).ok()?;
    state.cluster.as_ref().map(|cluster| cluster.cluster_time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{create_cluster, rejoin};

    #[tokio::test]
    async fn a_single_node_recovers_from_its_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = dir.path().join("data");
        let variables = [("JACO_DATA_DIR".to_owned(), data_dir.display().to_string())].into();
        let loaded = jaco_config::load_with(Some("/dev/null".as_ref()), &variables, &[].into());
        let config = loaded.unwrap().config;
        let clock = jaco_kit::Clock::new();
        let version = concat!("v", env!("CARGO_PKG_VERSION"));
        let standalone = Host { config, version, opens_ports: false, clock };
        let host = Host { opens_ports: true, ..standalone.clone() };
        assert!(matches!(open(&host), Ok(Found::Nothing)));
        let before = create_cluster(&standalone, None, &[].into()).unwrap().0.1.snapshot;

        std::fs::write(data_dir.join("raft/log.redb"), "torn").unwrap();
        assert!(open(&standalone).is_err(), "`jaco up` cannot run a rejoin");
        let Ok(Found::Unusable(fault)) = open(&host) else { panic!("no advice") };
        assert!(fault.message.contains("restores the state of"), "{fault}");
        assert_eq!(rejoin(&host, false).await.unwrap().0.1.snapshot, before);
        assert!(matches!(open(&host), Ok(Found::Member(_))));

        // A node that had peers must rejoin through them.
        let peers =
            r#"[{"node":"a","raft_id":1,"address":""},{"node":"b","raft_id":2,"address":""}]"#;
        std::fs::write(data_dir.join("node/peers.json"), peers).unwrap();
        assert!(!is_single_node(&host));
        assert!(rejoin(&host, false).await.is_err());
        std::fs::remove_file(data_dir.join("node/peers.json")).unwrap();
        assert!(is_single_node(&host));
        host.node_dir().fence(&Fence::OldCopy("9".into()));
        assert!(!is_single_node(&host));
        assert!(matches!(open(&host), Ok(Found::Fenced(_))));
    }
}
