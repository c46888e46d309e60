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
        return Err(not_listed(&path));
    }
    if may_delete && let Err(fault) = removed {
        return Err(fault.with("hint", "let the login delete, or add the target with --no-prune"));
    }
    Ok(())
}

fn not_listed(path: &str) -> Fault {
    let message = format!("the target does not list {path}, which was just written");
    Fault::new(ErrorCode::TargetUnavailable, message).with_damaged_file()
}
