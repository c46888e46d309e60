//! Tries each operation on a target, so that a missing permission shows before the first backup.

use crate::Store;
use crate::store::{join, random_text};
use jaco_model::{ErrorCode, Fault};

/// No deployment has this name.
const DIRECTORY: &str = "_probes";

/// Writes, reads, lists and removes a small file. Unless `may_delete`, the removal may fail.
pub async fn probe(store: &dyn Store, may_delete: bool) -> Result<(), Fault> {
    let name = random_text();
    let path = join(DIRECTORY, &name);
    store.write_verified(&path, name.clone().into()).await?;
    let listed = store.list(DIRECTORY).await;
    let removed = store.remove(&path).await;
    if !listed?.iter().any(|entry| entry.path == name) {
        let message = format!("the target does not list {path}, which was just written");
        return Err(Fault::new(ErrorCode::TargetUnavailable, message).with("reason", "damaged"));
    }
    let hint = "let the login delete, or add the target with --no-prune";
    removed.or_else(|fault| if may_delete { Err(fault.with("hint", hint)) } else { Ok(()) })
}
