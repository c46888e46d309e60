//! Reads the counters of dropped packets.

use crate::constants::{ANY_TABLE, family, object, operation, subsystem};
use crate::error::Error;
use crate::socket::Socket;
use crate::wire::{find, text};
use jaco_firewall_core::TABLE;
use std::collections::BTreeMap;

/// The value of a drop counter. A full write of the table resets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DropCounter {
    pub packets: u64,
    /// Includes headers.
    pub bytes: u64,
}

/// Returns the drop counters by reason, such as `cross_scope`. The map is empty if the table does
/// not exist. Takes well under a millisecond.
///
/// # Errors
/// Fails if the netlink request fails.
pub fn drop_counters() -> Result<BTreeMap<String, DropCounter>, Error> {
    let objects =
        Socket::open()?.list(subsystem::NFTABLES, operation::GET_OBJECT, family::INET, |body| {
            _ = body.text(ANY_TABLE, TABLE)
        })?;
    let counters = objects.iter().filter_map(|body| {
        let name = find(body, object::NAME).map(text)?;
        let data = find(body, object::DATA)?;
        let count = |kind| find(data, kind)?.try_into().ok().map(u64::from_be_bytes);
        let counted = DropCounter {
            packets: count(object::COUNTER_PACKETS)?,
            bytes: count(object::COUNTER_BYTES)?,
        };
        Some((name.strip_prefix("drop_")?.to_owned(), counted))
    });
    Ok(counters.collect())
}
