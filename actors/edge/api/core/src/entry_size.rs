//! Refuses a revision that does not fit in one log entry.
//!
//! Raft would refuse it too, but only after its files and images were copied, and never in a plan.

use crate::argument_limits::KIB;
use jaco_codec::entry::{ENTRY_MAX, least_size};
use jaco_model::command::ApplyDeployment;
use jaco_model::{ErrorCode, Fault};

pub(crate) fn check(apply: &ApplyDeployment) -> Result<(), Fault> {
    let size =
        least_size(apply).map_err(|error| Fault::new(ErrorCode::Internal, error.to_string()))?;
    if size <= ENTRY_MAX {
        return Ok(());
    }
    let message = format!(
        "{} is too large: its revision would have {} KiB, and the limit is {} KiB",
        apply.spec.name,
        size.div_ceil(KIB),
        ENTRY_MAX / KIB
    );
    let hint = "split it into several projects, or move long values into files";
    Err(Fault::new(ErrorCode::LimitExceeded, message).with("hint", hint))
}
