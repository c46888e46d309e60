//! Deletes the table when the node leaves the cluster or JACO is uninstalled.
//!
//! The driver never does this on its own. The caller must have stopped the containers and the core.

use crate::encode;
use crate::error::Error;
use crate::socket::{Socket, if_found};

/// Deletes our table in the network namespace of the calling thread. Returns false if it did not
/// exist.
///
/// # Errors
/// Fails if the kernel rejects the request.
pub fn remove_table() -> Result<bool, Error> {
    Ok(if_found(Socket::open()?.transact(None, encode::delete_table()))?.is_some())
}
