//! The check that the cluster may write to a backup target.

use crate::State;
use jaco_model::{ErrorCode, Fault};

impl State {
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
