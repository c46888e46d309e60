//! Opens the data directory at startup, and advises the user if it is fenced or unusable.
//!
//! A single node recovers from its newest snapshot. Changes after the snapshot are lost, and
//! containers created since are removed, so the user is warned and must run `node rejoin`.

use crate::{Error, Host, node_name, start_address};
use jaco_kit::error_chain;
use jaco_membership_core::Fence;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_peers::NodeFiles;
use jaco_raft::Error::{NeedsNewer, StorageCorrupt, StorageIncomplete};
use jaco_raft::{HostDisk, Loaded, Marker, Store, last_own_snapshot};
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
    if let Some(fence) = host.node_dir().fenced()? {
        return Ok(Found::Fenced(fence));
    }
    std::fs::DirBuilder::new().recursive(true).mode(0o711).create(&host.config.data_dir)?;
    let error = match Store::open(Arc::new(HostDisk), &host.config.data_dir) {
        Ok(None) => return Ok(Found::Nothing),
        Ok(Some(storage)) => {
            check_identity(host)?;
            if host.opens_ports {
                start_address::update(host, &storage.1.marker.node_id);
            }
            return Ok(Found::Member(Box::new(storage)));
        }
        Err(error) => error,
    };
    let text = error_chain(&error);
    let fault = match &error {
        NeedsNewer { found, .. } => Fault::new(ErrorCode::VersionSkew, text)
            .with("have", host.version)
            .with("need", format!("a version that reads format {found}"))
            .with("hint", "install the newer version again; nothing was changed"),
        StorageCorrupt { .. } | StorageIncomplete { .. } => {
            let marker = Marker::load(&HostDisk, &host.config.data_dir);
            if host.node_dir().has_peers() && !matches!(marker, Ok(Some(_))) {
                return Err(Error::Damaged { finding: text, remedy: join_anew(host) });
            }
            let Some(fault) = advise_rejoin(host, text.clone()) else {
                let remedy = format!(
                    "put an intact copy back; or move node/ and raft/ out of {}, and run `jaco \
                     restore` with a backup, or `jaco cluster init` to begin again",
                    host.config.data_dir.display()
                );
                return Err(Error::Damaged { finding: text, remedy });
            };
            fault.with("hint", "jaco node rejoin")
        }
        _ => return Err(error.into()),
    };
    Ok(Found::Unusable(fault.with_host(node_name(&host.config))))
}

/// Fails if the certificates or the key of a member cannot open its ports.
fn check_identity(host: &Host) -> Result<(), Error> {
    if !host.opens_ports {
        return Ok(());
    }
    let certificate = NodeFiles::certificate_path(&host.config.data_dir);
    let has_peers = host.node_dir().has_peers();
    let finding = match NodeFiles::read(&host.config.data_dir) {
        Ok(None) if has_peers => format!("{} is missing", certificate.display()),
        Ok(_) => return Ok(()),
        Err(error) => error_chain(&error),
    };
    let renewal = if has_peers {
        join_anew(host)
    } else {
        format!("remove {}, and the next start issues all three anew", certificate.display())
    };
    let remedy = format!(
        "put back an intact ca.crt, node.crt and node.key, of which ca.crt is the same on every \
         member; or {renewal}"
    );
    Err(Error::Damaged { finding, remedy })
}

/// Returns the remedy for a member that can no longer prove who it is.
fn join_anew(host: &Host) -> String {
    format!(
        "run `jaco node remove --force {}` on another member, move node/ and raft/ out of {}, and \
         join again under the same name, which takes this host's volumes back",
        node_name(&host.config),
        host.config.data_dir.display()
    )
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
    if !matches!(host.node_dir().fenced(), Ok(None)) {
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
    use crate::{create_cluster, join, rejoin};
    use jaco_endpoints::view::JoinRequest;
    use std::assert_matches;

    const PEERS: &str =
        r#"[{"node":"a","raft_id":1,"address":""},{"node":"b","raft_id":2,"address":""}]"#;

    fn standalone_host(data_dir: &std::path::Path) -> Option<Host> {
        let variables = [("JACO_DATA_DIR".to_owned(), data_dir.display().to_string())].into();
        let loaded = jaco_config::load_with(Some("/dev/null".as_ref()), &variables, &[].into());
        let version = concat!("v", env!("CARGO_PKG_VERSION"));
        let clock = jaco_kit::Clock::new();
        Some(Host { config: loaded.ok()?.config, version, opens_ports: false, clock })
    }

    #[test]
    fn a_damaged_file_is_named_with_a_remedy_that_fits_the_cluster() {
        for (file, peers, remedy) in [
            ("node/node.crt", "[]", "the next start issues all three anew"),
            ("node/node.crt", PEERS, "`jaco node remove --force "),
            ("node/id", "[]", "`jaco restore`"),
            ("node/id", PEERS, "`jaco node remove --force "),
            ("node/next.json", PEERS, "repeat the join or the rescue"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let data_dir = dir.path().join("data");
            let standalone = standalone_host(&data_dir).unwrap();
            drop(create_cluster(&standalone, None, &[].into()).unwrap());
            for name in ["node/ca.crt", "node/node.key", file] {
                std::fs::write(data_dir.join(name), "").unwrap();
            }
            std::fs::write(data_dir.join("node/peers.json"), peers).unwrap();
            let error = open(&Host { opens_ports: true, ..standalone }).unwrap_err().to_string();
            let path = data_dir.join(file).display().to_string();
            assert!(error.starts_with(&path) && error.contains(remedy), "{error}");
        }
    }

    #[test]
    fn a_start_uses_the_kept_address_that_the_host_lacks_unless_another_is_pinned() {
        let dir = tempfile::tempdir().unwrap();
        let mut host = standalone_host(dir.path()).unwrap();
        std::fs::create_dir(dir.path().join("node")).unwrap();
        let kept = r#"{"ip":"192.0.2.1","interface":"eth0","former":null}"#;
        std::fs::write(dir.path().join("node/listen.json"), kept).unwrap();
        host.keep(&host.addresses().unwrap());
        assert_eq!(host.addresses().unwrap().public_peer, "192.0.2.1:7001");

        host.config.listen_addr = "127.0.0.1:7000".to_owned();
        host.config.cluster_addr = "127.0.0.1:7001".to_owned();
        let pinned = host.addresses().unwrap();
        assert_eq!(pinned.public_peer, "127.0.0.1:7001");
        host.keep(&pinned);
        assert_eq!(host.node_dir().kept_address(), None);
    }

    #[tokio::test]
    async fn a_mistyped_address_makes_no_member() {
        let dir = tempfile::tempdir().unwrap();
        let mut host = Host { opens_ports: true, ..standalone_host(dir.path()).unwrap() };
        host.config.listen_addr = "127.0.0.1:7000".to_owned();
        host.config.cluster_addr = "192.0.2.1:7001".to_owned();
        let request = JoinRequest { peer: String::new(), token: String::new(), force: false };
        let of_init = Fault::from(create_cluster(&host, None, &[].into()).unwrap_err());
        for refusal in [of_init, join(&host, request).await.unwrap_err()] {
            assert_eq!(refusal.message, "cluster_addr: 192.0.2.1 is not an address of this host");
        }
        assert!(!host.node_dir().has_marker());
    }

    #[test]
    fn the_first_start_after_an_upgrade_keeps_the_listed_address() {
        let dir = tempfile::tempdir().unwrap();
        let host = standalone_host(dir.path()).unwrap();
        std::fs::create_dir(dir.path().join("node")).unwrap();
        let peers = PEERS.replacen(r#""""#, r#""10.254.253.252:7001""#, 1);
        std::fs::write(dir.path().join("node/peers.json"), peers).unwrap();
        start_address::update(&host, "a");
        assert_eq!(host.addresses().unwrap().public_peer, "10.254.253.252:7001");

        // A rescue has the node select its address anew.
        std::fs::remove_file(dir.path().join("node/listen.json")).unwrap();
        host.node_dir().keep_address(None);
        start_address::update(&host, "a");
        assert_eq!(host.node_dir().kept_address(), None);
    }

    #[tokio::test]
    async fn a_single_node_recovers_from_its_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = dir.path().join("data");
        let standalone = standalone_host(&data_dir).unwrap();
        let host = Host { opens_ports: true, ..standalone.clone() };
        assert_matches!(open(&host), Ok(Found::Nothing));
        let before = create_cluster(&standalone, None, &[].into()).unwrap().0.1.snapshot;

        std::fs::write(data_dir.join("raft/log.redb"), "torn").unwrap();
        assert!(open(&standalone).is_err(), "`jaco up` cannot run a rejoin");
        let Ok(Found::Unusable(fault)) = open(&host) else { panic!("no advice") };
        assert!(fault.message.contains("restores the state of"), "{fault}");
        assert_eq!(rejoin(&host, false).await.unwrap().0.1.snapshot, before);
        assert_matches!(open(&host), Ok(Found::Member(_)));

        // A node that had peers must rejoin through them.
        std::fs::write(data_dir.join("node/peers.json"), PEERS).unwrap();
        assert!(!is_single_node(&host));
        assert!(rejoin(&host, false).await.is_err());
        std::fs::remove_file(data_dir.join("node/peers.json")).unwrap();
        assert!(is_single_node(&host));
        host.node_dir().fence(&Fence::OldCopy("9".into()));
        assert!(!is_single_node(&host));
        assert_matches!(open(&host), Ok(Found::Fenced(_)));
    }
}
