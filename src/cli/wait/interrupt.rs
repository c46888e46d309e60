//! Ends a wait at Ctrl-C. The work in the cluster goes on.

use crate::Failure;
use crate::connect::client::Client;
use crate::output::eprint_line;
use jaco_model::ErrorCode;

/// Runs a wait. At Ctrl-C it prints `way_on`, which says how to follow the work again.
pub(crate) fn or_leave<T>(
    client: &Client,
    wait: impl Future<Output = Result<T, Failure>>,
    way_on: &str,
) -> Result<T, Failure> {
    client.until_interrupted(wait).unwrap_or_else(|| Err(leave(way_on)))
}

/// Ends a wait after Ctrl-C. A wait calls it itself if `way_on` depends on its progress.
pub(super) fn leave(way_on: &str) -> Failure {
    eprint_line(way_on);
    canceled()
}

/// Returns the failure of a command that Ctrl-C has ended.
pub(crate) fn canceled() -> Failure {
    Failure::Silent(ErrorCode::Canceled.exit_code())
}
