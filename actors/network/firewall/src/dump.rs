//! Reads the table for diagnostics such as `jaco why`. The core uses `Effect::ReadBack` instead.

use crate::error::Error;
use crate::readback;
use crate::socket::Socket;
use jaco_firewall_core::Ruleset;

/// Maximum number of attempts if other processes write concurrently.
const TRIES: usize = 5;

/// Reads our table in the network namespace of the calling thread; `None` when there is none.
///
/// # Errors
/// Fails if a netlink request fails or every attempt conflicts with a write.
pub fn read_table() -> Result<Option<Ruleset>, Error> {
    let mut socket = Socket::open()?;
    let mut found = readback::read(&mut socket);
    for _ in 1..TRIES {
        if !matches!(found, Err(Error::Conflict)) {
            break;
        }
        found = readback::read(&mut socket);
    }
    Ok(found?.ruleset)
}
