//! Deletes the table when the node leaves the cluster or JACO is uninstalled.
//!
//! The driver never does this on its own. The caller must have stopped the containers and the core.

use crate::encode;
use crate::error::Error;
use crate::socket::{Socket, is_not_found};

/// Deletes our table in the network namespace of the calling thread. Returns false if it did not
/// exist.
///
/// # Errors
/// Fails if the kernel rejects the request.
pub fn remove_table() -> Result<bool, Error> {
    match Socket::open()?.transact(None, encode::delete_table()) {
        Ok(()) => Ok(true),
        Err(error) if is_not_found(&error) => Ok(false),
        Err(error) => Err(error),
    }
}
