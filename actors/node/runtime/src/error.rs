//! Engine errors and their conversion for the core.

use crate::engine::ApiVersion;
use bollard::errors::Error as ClientError;
use jaco_kit::descriptors::is_shortage;
use jaco_runtime_core::EngineFault;
use std::error::Error as _;

/// Connecting to the engine failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Only local engines are supported.
    #[error("docker host {0:?} is not of the form unix:///path/to/docker.sock")]
    Host(String),
    /// The socket is missing or closed, or the engine does not respond.
    #[error("Docker Engine at {path} does not answer: {reason}; check: systemctl status docker")]
    Unreachable { path: String, reason: String, lacks_descriptors: bool },
    /// The engine and JACO have no API version in common.
    #[error(
        "Docker Engine {version} speaks API {oldest} to {newest}, but {} to {} is needed; \
         use Docker Engine 20.10 or later, and a JACO that is not older than Docker",
        ApiVersion::OLDEST,
        ApiVersion::NEWEST
    )]
    Api {
        /// The engine's version.
        version: String,
        /// The oldest API version that the engine supports.
        oldest: ApiVersion,
        /// The newest API version that the engine supports.
        newest: ApiVersion,
    },
}

impl Error {
    /// Returns true if this process has run out of file descriptors.
    pub fn lacks_descriptors(&self) -> bool {
        matches!(self, Error::Unreachable { lacks_descriptors: true, .. })
    }
}

/// The engine's error message without bollard's prefix.
pub(crate) fn error_message(error: &ClientError) -> String {
    match error {
        ClientError::DockerResponseServerError { message, .. } => message.trim().to_owned(),
        ClientError::DockerStreamError { error } => error.trim().to_owned(),
        ClientError::RequestTimeoutError => "Docker did not answer in time".to_owned(),
        other if lacks_descriptors(other) => EngineFault::NO_DESCRIPTORS.to_owned(),
        other => innermost(other),
    }
}

/// Returns true if this process, and not the engine, has run out of file descriptors.
pub(crate) fn lacks_descriptors(error: &ClientError) -> bool {
    if let ClientError::IOError { err } = error {
        return is_shortage(err);
    }
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.any(|cause| cause.downcast_ref().is_some_and(is_shortage))
}

/// The root cause. bollard's own layers add nothing useful.
fn innermost(error: &ClientError) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.last().unwrap_or(error).to_string()
}

/// The HTTP status, or `None` if there was no response.
pub(crate) fn status(error: &ClientError) -> Option<u16> {
    match error {
        ClientError::DockerResponseServerError { status_code, .. } => Some(*status_code),
        _ => None,
    }
}

pub(crate) fn is_not_found(error: &ClientError) -> bool {
    status(error) == Some(404)
}

/// Converts an engine error for the core.
///
/// Only status 400 is permanent. The engine also uses 404, 409 and 500 for transient failures, such
/// as a name that is still being released or a volume that is being unmounted.
pub(crate) fn fault(op: &'static str, error: &ClientError) -> EngineFault {
    EngineFault { op, reason: error_message(error), retry: status(error) != Some(400) }
}

/// Treats status 404 as success, which makes stops and removals idempotent.
pub(crate) fn ignore_not_found(
    op: &'static str,
    result: Result<(), ClientError>,
) -> Result<(), EngineFault> {
    match result {
        Err(error) if !is_not_found(&error) => Err(fault(op, &error)),
        _ => Ok(()),
    }
}

/// At most the last 512 bytes of `text`, cut at a character boundary.
pub(crate) fn last_512(text: &str) -> String {
    let text = text.trim();
    text[text.ceil_char_boundary(text.len().saturating_sub(512))..].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bad_parameters_are_final() {
        for (status_code, retry) in [(400, false), (404, true), (409, true), (500, true)] {
            let error =
                ClientError::DockerResponseServerError { status_code, message: "no\n".to_owned() };
            let expected = EngineFault { op: "create", reason: "no".to_owned(), retry };
            assert_eq!(fault("create", &error), expected);
        }
    }

    #[test]
    fn output_is_cut_at_a_character() {
        let text = format!("x{}", "é".repeat(300));
        let cut = last_512(&text);
        assert_eq!(cut.len(), 512);
        assert!(cut.starts_with('é'));
        assert_eq!(last_512(" short \n"), "short");
    }
}
