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
    client.until_interrupted(wait).unwrap_or_else(|| {
        eprint_line(way_on);
        Err(canceled())
    })
}

/// Returns the failure of a command that Ctrl-C has ended.
pub(crate) fn canceled() -> Failure {
    Failure::Silent(ErrorCode::Canceled.exit_code())
}
