//! Encodes the PROXY protocol header that passes the client's address to a replica (HAProxy's
//! `proxy-protocol.txt`).

use jaco_model::spec::{Protocol, ProxyVersion};
use std::net::{IpAddr, SocketAddr};

const SIGNATURE: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";

/// Encodes the header for a connection from `client` to `local`. Both must have the same address
/// family.
pub(super) fn encode_header(
    version: ProxyVersion,
    protocol: Protocol,
    client: SocketAddr,
    local: SocketAddr,
) -> Vec<u8> {
    if version == ProxyVersion::V1 {
        let from = client.ip();
        let to = local.ip();
        let family = if client.is_ipv4() { "TCP4" } else { "TCP6" };
        return format!("PROXY {family} {from} {to} {} {}\r\n", client.port(), local.port()).into();
    }
    let family = if client.is_ipv4() { 0x10 } else { 0x20 };
    let transport = match protocol {
        Protocol::Tcp => 1,
        Protocol::Udp => 2,
    };
    let mut addresses = octets(client.ip());
    addresses.extend(octets(local.ip()));
    addresses.extend(client.port().to_be_bytes());
    addresses.extend(local.port().to_be_bytes());
    // Version 2, command PROXY; at most 36 bytes of addresses and ports follow.
    let length = u8::try_from(addresses.len()).unwrap_or(u8::MAX);
    [SIGNATURE.as_slice(), &[0x21, family | transport, 0, length], &addresses].concat()
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}
