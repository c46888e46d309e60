//! The refusal of a change to a deployment that is being deleted.

use jaco_model::{DeploymentName, ErrorCode, Fault};

/// Builds the error for a change to a deployment that is being deleted.
pub fn being_deleted(name: &DeploymentName) -> Fault {
    let message = format!("deployment \"{name}\" is being deleted; try again when it is gone");
    Fault::new(ErrorCode::Conflict, message).during_deletion().with_deleted_deployment(name)
}
