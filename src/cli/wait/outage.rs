//! Separates the errors that a wait outlasts from final ones.

use crate::Failure;
use crate::connect::client::is_undecodable;
use jaco_model::{ErrorCode, Fault};

/// Returns the error of a daemon that is away, starting or without a leader.
pub(crate) fn passing(failure: &Failure) -> Option<&Fault> {
    failure.fault().filter(|fault| fault.code.is_retryable() && !is_undecodable(failure))
}

/// Returns true only if the daemon or its leader is away. It is for a request that has retryable
/// errors of its own, such as an apply whose image cannot be pulled.
pub(crate) fn is_away(failure: &Failure) -> bool {
    let codes = [ErrorCode::Unreachable, ErrorCode::NoLeader, ErrorCode::QuorumLost];
    codes.into_iter().any(|code| failure.is(code))
}
