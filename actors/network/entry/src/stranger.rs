//! Asks the link who has an address, without a claim to it.

use crate::Error;
use crate::host::read_host;
use crate::link_socket::LinkSocket;
use jaco_entry_core::{Mac, PROBE_WAIT, PROBES, PacketKind};
use std::net::IpAddr;

/// Returns the host that answers for `address` on a link of this one.
///
/// # Errors
/// Fails if the host's network cannot be read, or a request cannot be sent.
pub async fn find_stranger(address: IpAddr) -> Result<Option<Mac>, Error> {
    let host = read_host().await?;
    for interface in host.interfaces.iter().filter(|interface| interface.has_carrier) {
        let own = interface.addresses.iter().find(|own| own.contains(&address));
        let Some((own, mac)) = own.zip(interface.mac) else { continue };
        // A probe, which has no sender, could make the holder of another cluster yield.
        let sender = match own.addr() {
            IpAddr::V4(sender) => Some(sender),
            IpAddr::V6(_) => None,
        };
        let socket = LinkSocket::open(interface, address)?;
        for _ in 0..PROBES {
            socket.ask(mac, sender)?;
            if let Ok(stranger) = tokio::time::timeout(PROBE_WAIT, next_answer(&socket)).await {
                return Ok(Some(stranger));
            }
        }
    }
    Ok(None)
}

async fn next_answer(socket: &LinkSocket) -> Mac {
    loop {
        let packet = socket.receive().await;
        if packet.kind == PacketKind::Answer {
            return packet.from;
        }
    }
}
