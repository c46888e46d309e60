//! Deletes the conntrack entries that match a filter.
//!
//! The attributes are defined in linux/netfilter/nfnetlink_conntrack.h.

use crate::constants::{family, subsystem};
use crate::error::Error;
use crate::socket::Socket;
use crate::wire::{find, number};
use jaco_firewall_core::{Flow, FlowFilter};
use std::net::Ipv4Addr;

/// `IPCTNL_MSG_CT_GET`, `IPCTNL_MSG_CT_DELETE`.
const GET: u16 = 1;
const DELETE: u16 = 2;

/// `enum ctattr_type`.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const STATUS: u16 = 3;
const ID: u16 = 12;
const ZONE: u16 = 18;

/// `enum ctattr_tuple`, `ctattr_ip`, `ctattr_l4proto`.
const TUPLE_ADDRESSES: u16 = 1;
const TUPLE_PROTOCOL: u16 = 2;
const SOURCE: u16 = 1;
const DESTINATION: u16 = 2;
const DESTINATION_PORT: u16 = 3;

/// `IPS_DST_NAT`.
const STATUS_REDIRECTED: u32 = 1 << 5;

/// `IPS_SRC_NAT`.
const STATUS_MASQUERADED: u32 = 1 << 4;

/// `NLA_F_NESTED`.
const NESTED: u16 = 0x8000;

/// Deletes all entries that match any of `filters` and returns their number.
pub(crate) fn delete_matching(socket: &mut Socket, filters: &[FlowFilter]) -> Result<usize, Error> {
    let all = socket.list(subsystem::CONNTRACK, GET, family::IPV4, |_| {})?;
    let mut deleted = 0;
    for entry in all {
        let Some(flow) = flow(&entry) else { continue };
        if filters.iter().any(|filter| filter.matches(&flow)) {
            deleted += usize::from(delete(socket, &entry)?);
        }
    }
    Ok(deleted)
}

/// Converts a conntrack entry. The server address comes from the reply tuple, because DNAT may have
/// changed the original destination.
fn flow(entry: &[u8]) -> Option<Flow> {
    let original = find(entry, ORIGINAL)?;
    let reply = find(entry, REPLY)?;
    let address = |tuple, end| -> Option<Ipv4Addr> {
        let octets: [u8; 4] = find(find(tuple, TUPLE_ADDRESSES)?, end)?.try_into().ok()?;
        Some(octets.into())
    };
    let port = find(original, TUPLE_PROTOCOL).and_then(|tuple| find(tuple, DESTINATION_PORT));
    let port = port.and_then(|bytes| bytes.try_into().ok()).map(u16::from_be_bytes);
    let status = find(entry, STATUS).and_then(number).unwrap_or(0);
    let is_redirected = status & STATUS_REDIRECTED != 0;
    let redirected_from = if is_redirected { address(original, DESTINATION) } else { None };
    let masqueraded = status & STATUS_MASQUERADED != 0;
    let source = address(original, SOURCE)?;
    let destination = address(reply, SOURCE)?;
    Some(Flow { source, destination, port, redirected_from, masqueraded })
}

/// Deletes one entry. Passing its id protects a newer connection with the same tuple.
fn delete(socket: &mut Socket, entry: &[u8]) -> Result<bool, Error> {
    let Some(original) = find(entry, ORIGINAL) else { return Ok(false) };
    socket.execute(subsystem::CONNTRACK, DELETE, family::IPV4, |body| {
        body.bytes(ORIGINAL | NESTED, original);
        for kind in [ID, ZONE] {
            if let Some(value) = find(entry, kind) {
                body.bytes(kind, value);
            }
        }
    })
}
