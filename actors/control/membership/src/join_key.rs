//! Persists the node key while a join is in progress.
//!
//! The cluster accepts a repeated join only with the same token and the same key. Storing the key
//! allows a retry after a lost response or a crash.

use crate::error::{internal, storage_failed};
use crate::node_dir::{NodeDir, allow_missing};
use jaco_kit::write_atomic;
use jaco_model::Fault;
use jaco_peers::pki::{JoinToken, NodeKey};
use serde::{Deserialize, Serialize};
use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use zeroize::{Zeroize, Zeroizing};

const FILE: &str = "join.json";

/// The file's content. It holds only the hash of the token's secret.
#[derive(Serialize, Deserialize)]
struct StoredKey {
    secret_hash: String,
    key_pem: String,
    csr_der: Vec<u8>,
}

/// Returns the key previously used with this token, or creates and stores a new one.
pub(crate) fn load_or_create(node_dir: &NodeDir, token: &JoinToken) -> Result<NodeKey, Fault> {
    let secret_hash = token.secret_hash();
    let path = node_dir.0.join(FILE);
    let bytes = Zeroizing::new(match std::fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => read.map_err(|error| storage_failed(error).with_path(path.display()))?,
    });
    let stored = serde_json::from_slice::<StoredKey>(&bytes).ok();
    if let Some(stored) = stored.filter(|stored| stored.secret_hash == secret_hash) {
        return Ok(NodeKey { key_pem: stored.key_pem.into(), csr_der: stored.csr_der });
    }
    let key = NodeKey::create().map_err(internal)?;
    let key_pem = key.key_pem.to_string();
    let csr_der = key.csr_der.clone();
    let mut stored = StoredKey { secret_hash, key_pem, csr_der };
    let bytes = Zeroizing::new(serde_json::to_vec(&stored).map_err(internal)?);
    stored.key_pem.zeroize();
    let made = DirBuilder::new().recursive(true).mode(0o700).create(&node_dir.0);
    made.and_then(|()| write_atomic(&path, &bytes)).map_err(internal)?;
    Ok(key)
}

/// Removes the stored key once the join is complete.
pub(crate) fn remove(node_dir: &NodeDir) {
    let path = node_dir.0.join(FILE);
    if let Err(error) = allow_missing(std::fs::remove_file(&path)) {
        tracing::warn!(path = %path.display(), %error, "cannot remove the stored join key");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn an_unreadable_key_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        std::os::unix::fs::symlink(&path, &path).unwrap();
        let token = JoinToken::create([1; 32]).unwrap();
        assert!(load_or_create(&NodeDir(dir.path().to_owned()), &token).is_err());
        assert!(path.is_symlink());
    }

    #[test]
    fn the_same_token_gets_the_same_key_until_the_node_is_a_member() {
        let dir = tempfile::tempdir().unwrap();
        let node_dir = NodeDir::of(dir.path());
        let one = JoinToken::create([1; 32]).unwrap();
        let other = JoinToken::create([1; 32]).unwrap();
        let first = load_or_create(&node_dir, &one).unwrap();
        let path = node_dir.0.join(FILE);
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!std::fs::read_to_string(&path).unwrap().contains(&one.secret_text()));
        let again = load_or_create(&node_dir, &one).unwrap();
        assert_eq!((again.key_pem, again.csr_der), (first.key_pem.clone(), first.csr_der));
        assert_ne!(load_or_create(&node_dir, &other).unwrap().key_pem, first.key_pem);
        remove(&node_dir);
        assert!(!path.try_exists().unwrap());
        remove(&node_dir);
    }
}
