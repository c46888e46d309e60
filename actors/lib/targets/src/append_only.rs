//! The mark of `--no-prune` in a target. It outlasts the target's record and its cluster.
//!
//! It is a file of its own, so credentials that cannot delete can set it and cannot lift it.

use crate::Store;
use jaco_model::Fault;

const FILE: &str = "jaco-no-prune";

const TEXT: &str = "JACO forgets no backup here until `jaco volume target add --prune`.\n";

/// Returns true if the target has the mark.
pub async fn is_append_only(store: &dyn Store) -> Result<bool, Fault> {
    Ok(store.read(FILE).await?.is_some())
}

/// Sets or lifts the mark. It writes nothing if that is so already.
pub async fn set_append_only(store: &dyn Store, is_wanted: bool) -> Result<(), Fault> {
    if is_append_only(store).await? == is_wanted {
        Ok(())
    } else if is_wanted {
        store.write_verified(FILE, TEXT.into()).await
    } else {
        store.remove(FILE).await
    }
}
