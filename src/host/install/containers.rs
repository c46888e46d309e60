//! Purges a cluster's containers, networks and optionally volumes from this host.

use super::Purge;
use hex::FromHex;
use jaco_model::ClusterId;
use jaco_runtime::Engine;
use std::path::Path;

/// Removes the cluster's Docker objects. Returns a warning for each that remains.
pub(super) fn purge(data_dir: &Path, options: &Purge) -> Vec<String> {
    let cluster = cluster_of(data_dir);
    match (clear(options, cluster.as_deref()), cluster) {
        (Ok(left), _) => left,
        (Err(why), Some(cluster)) => {
            let label = format!("label=jaco.cluster_id={cluster}");
            vec![format!("cannot remove the Docker objects with {label}: {why}")]
        }
        // A host without a cluster need not have Docker.
        (Err(_), None) => Vec::new(),
    }
}

fn clear(options: &Purge, cluster: Option<&str>) -> Result<Vec<String>, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    runtime.block_on(async {
        let engine =
            Engine::connect(&options.docker_host).await.map_err(|error| error.to_string())?;
        // The daemon may have ended in the middle of a trial, whose objects belong to no cluster.
        engine.remove_trial().await;
        let Some(cluster) = cluster else { return Ok(Vec::new()) };
        let left = engine.purge(cluster, options.volumes).await.map_err(|fault| fault.reason)?;
        Ok(left.into_iter().map(|fault| format!("{}: {}", fault.op, fault.reason)).collect())
    })
}

/// Returns the id of this host's current or last cluster, formatted as in Docker labels.
fn cluster_of(data_dir: &Path) -> Option<String> {
    let markers = ["node/id", "node/left"].map(|name| data_dir.join(name));
    let text = markers.iter().find_map(|path| std::fs::read(path).ok())?;
    let marker: serde_json::Value = serde_json::from_slice(&text).ok()?;
    let bytes = <[u8; 16]>::from_hex(marker["cluster_id"].as_str()?).ok()?;
    Some(ClusterId::from_bytes(bytes).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_that_left_still_knows_its_last_cluster() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(cluster_of(dir.path()), None);
        std::fs::create_dir(dir.path().join("node")).unwrap();
        let marker = r#"{ "format": 1, "cluster_id": "0123456789abcdef0123456789abcdef" }"#;
        std::fs::write(dir.path().join("node/left"), marker).unwrap();
        let expected = "01234567-89ab-cdef-0123-456789abcdef";
        assert_eq!(cluster_of(dir.path()).as_deref(), Some(expected));
        std::fs::write(dir.path().join("node/id"), marker.replace("0123", "ffff")).unwrap();
        assert!(cluster_of(dir.path()).is_some_and(|id| id.starts_with("ffff4567")));
    }
}
