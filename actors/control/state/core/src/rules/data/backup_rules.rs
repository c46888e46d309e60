//! The checks that the cluster may write to a backup target, and delete in it.

use crate::State;
use jaco_model::{ErrorCode, Fault};

impl State {
    /// Fails if no backup in the target may be forgotten. Frequent ones would then pile up for good.
    pub fn check_target_prunes(&self, name: &str) -> Result<(), Fault> {
        if self.find_target(name)?.prune {
            return Ok(());
        }
        let message = format!(
            "backup target \"{name}\" was added with --no-prune, so it would keep each backup of \
             `backup.every` for good"
        );
        let hint =
            "remove `every`, or add the target again with --prune and a login that may delete";
        Err(Fault::new(ErrorCode::Conflict, message).with("target", name).with("hint", hint))
    }

    /// Fails unless the target exists and this cluster may write to it.
    pub fn check_target_writable(&self, name: &str) -> Result<(), Fault> {
        if self.owns_target(self.find_target(name)?) {
            return Ok(());
        }
        let message = format!(
            "this cluster only reads backup target \"{name}\": it belongs to another cluster, or \
             to this one before a rescue or restore"
        );
        let hint = format!(
            "once the other cluster is off, run `jaco volume target add {name} URL --take-over`"
        );
        Err(Fault::new(ErrorCode::TargetNotOwned, message).with("target", name).with("hint", hint))
    }
}
