//! Recovery of a single-node cluster with a corrupt log from its newest snapshot.
//!
//! Changes after the snapshot are lost, and containers created since are removed. Recovery is
//! therefore not automatic: the user is warned and must run `node rejoin`.

use crate::daemon::config::Config;
use crate::daemon::node_files::PeersFile;
use jaco_model::WallMs;
use jaco_peers::NodeFiles;
use jaco_raft::{HostDisk, last_own_snapshot};
use jaco_wiring::decode_state;

/// Returns true if this node had no peers when it last ran.
pub(crate) fn is_single_node(config: &Config) -> bool {
    let file = PeersFile::of(&config.data_dir);
    // Only a disagreement with peers fences a node, so it had some, whatever the peers file lists.
    if file.fenced().is_some() {
        return false;
    }
    match file.read().len() {
        // Without a certificate, the node never opened its peer port.
        0 => matches!(NodeFiles::read(&config.data_dir), Ok(None)),
        known => known == 1,
    }
}

/// Returns the cluster time of the snapshot that recovery would use.
pub(crate) fn newest_snapshot(config: &Config) -> Option<WallMs> {
    let (_, file) = last_own_snapshot(&HostDisk, &config.data_dir).ok()??;
    let state = decode_state(file.meta.at.index, &file.data).ok()?;
    state.cluster.as_ref().map(|cluster| cluster.cluster_time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::node_files::Fence;
    use crate::daemon::{boot, config, init, join};
    use jaco_raft::Store;
    use std::collections::BTreeMap;
    use std::path::Path;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_single_node_recovers_from_its_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = dir.path().join("data");
        let variables =
            BTreeMap::from([("JACO_DATA_DIR".to_owned(), data_dir.display().to_string())]);
        let loaded = config::load(Some(Path::new("/dev/null")), &variables);
        let config = loaded.expect("a valid configuration").config;
        let clock = jaco_kit::Clock::new();
        let created = init::create_cluster(&config, &clock, Some("test".to_owned()), true).unwrap();
        let before = created.store.1.snapshot.clone();
        drop(created);

        std::fs::write(data_dir.join("raft/log.redb"), "torn").unwrap();
        assert!(Store::open(Arc::new(HostDisk), &data_dir).is_err());
        assert!(is_single_node(&config));
        assert!(newest_snapshot(&config).is_some_and(|at| at.0 <= clock.wall().0));
        let joined = join::rejoin(&config, &clock).await.unwrap();
        assert_eq!(joined.store.1.snapshot, before);
        drop(joined);
        assert!(boot::open(&config).unwrap().is_some());

        // A node that had peers must rejoin through them.
        let peers =
            r#"[{"node":"a","raft_id":1,"address":""},{"node":"b","raft_id":2,"address":""}]"#;
        std::fs::write(data_dir.join("node/peers.json"), peers).unwrap();
        assert!(!is_single_node(&config));
        assert!(join::rejoin(&config, &clock).await.is_err());
        std::fs::remove_file(data_dir.join("node/peers.json")).unwrap();
        assert!(is_single_node(&config));
        PeersFile::of(&config.data_dir).fence(&Fence::OldCopy("9".into()));
        assert!(!is_single_node(&config));
    }
}
