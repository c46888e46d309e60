//! Rejects upstream resolver addresses that would cause a forwarding loop.

use crate::zones::Zones;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The reason why an address cannot be an upstream resolver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejected {
    /// The engine's embedded resolver, which forwards to this responder.
    Engine,
    /// An address of a container or of a bridge.
    Pool,
    /// An address on which this responder listens.
    Own,
    /// An unspecified or multicast address, or port 0.
    Unusable,
}

impl Rejected {
    /// Returns a human-readable reason.
    pub const fn as_str(self) -> &'static str {
        match self {
            Rejected::Engine => "it is the engine's embedded resolver, which queries this node",
            Rejected::Pool => "it is in the pool of container addresses",
            Rejected::Own => "this node's DNS responder listens on it",
            Rejected::Unusable => "it is not a valid destination address",
        }
    }
}

/// Checks that queries can be forwarded to `upstream`. `own` lists this responder's addresses.
///
/// # Errors
/// Returns the reason if the address would loop or is not a valid destination.
pub fn usable(upstream: SocketAddr, zones: &Zones, own: &[SocketAddr]) -> Result<(), Rejected> {
    // Unmap `::ffff:a.b.c.d`, which would otherwise pass the IPv4 checks.
    let ip = upstream.ip().to_canonical();
    let is_pool = matches!(ip, IpAddr::V4(address) if zones.is_pool(address));
    if ip == Ipv4Addr::new(127, 0, 0, 11) {
        Err(Rejected::Engine)
    } else if is_pool {
        Err(Rejected::Pool)
    } else if own.contains(&SocketAddr::new(ip, upstream.port())) {
        Err(Rejected::Own)
    } else if ip.is_unspecified() || ip.is_multicast() || upstream.port() == 0 {
        Err(Rejected::Unusable)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::describe::Description;

    #[test]
    fn circles_are_seen() {
        let pool = Some("10.80.0.0/12".parse().unwrap());
        let zones = Zones::build(&Description { pool, ..Description::default() }, 1);
        let own = ["192.0.2.1:53".parse().unwrap()];
        for (upstream, expected) in [
            ("127.0.0.11:53", Err(Rejected::Engine)),
            ("[::ffff:127.0.0.11]:53", Err(Rejected::Engine)),
            ("10.80.0.1:53", Err(Rejected::Pool)),
            ("10.95.255.1:5353", Err(Rejected::Pool)),
            ("192.0.2.1:53", Err(Rejected::Own)),
            ("192.0.2.1:54", Ok(())),
            ("0.0.0.0:53", Err(Rejected::Unusable)),
            ("9.9.9.9:0", Err(Rejected::Unusable)),
            ("127.0.0.53:53", Ok(())),
            ("[2001:db8::1]:53", Ok(())),
        ] {
            assert_eq!(usable(upstream.parse().unwrap(), &zones, &own), expected, "{upstream}");
        }
    }
}
