//! Formats an error with its causes.

use std::error::Error;

/// Joins the messages of an error and of its sources with colons.
pub fn error_chain(error: &dyn Error) -> String {
    let errors = std::iter::successors(Some(error), |&error| error.source());
    errors.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
