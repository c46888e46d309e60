//! Rejects upstream resolver addresses that would cause a forwarding loop.

use crate::zones::Zones;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The reason why an address cannot be an upstream resolver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnusableUpstream {
    /// The engine's embedded resolver, which forwards to this responder.
    Engine,
    /// An address of a container or of a bridge.
    Pool,
    /// An address on which this responder listens.
    Own,
    /// An unspecified or multicast address, or port 0.
    InvalidAddress,
}

/// Checks that queries can be forwarded to `upstream`. `own` lists this responder's addresses.
///
/// # Errors
/// Returns the reason if the address would loop or is not a valid destination.
pub fn check_upstream(
    upstream: SocketAddr,
    zones: &Zones,
    own: &[SocketAddr],
) -> Result<(), UnusableUpstream> {
    // Unmap `::ffff:a.b.c.d`, which would otherwise pass the IPv4 checks.
    let ip = upstream.ip().to_canonical();
    let is_pool = matches!(ip, IpAddr::V4(address) if zones.is_pool(address));
    if ip == Ipv4Addr::new(127, 0, 0, 11) {
        Err(UnusableUpstream::Engine)
    } else if is_pool {
        Err(UnusableUpstream::Pool)
    } else if own.contains(&SocketAddr::new(ip, upstream.port())) {
        Err(UnusableUpstream::Own)
    } else if ip.is_unspecified() || ip.is_multicast() || upstream.port() == 0 {
        Err(UnusableUpstream::InvalidAddress)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zone_input::ZoneInput;

    #[test]
    fn looping_addresses_are_rejected() {
        let pool = Some("10.80.0.0/12".parse().unwrap());
        let zones = Zones::build(&ZoneInput { pool, ..ZoneInput::default() }, 1);
        let own = ["192.0.2.1:53".parse().unwrap()];
        for (upstream, expected) in [
            ("127.0.0.11:53", Err(UnusableUpstream::Engine)),
            ("[::ffff:127.0.0.11]:53", Err(UnusableUpstream::Engine)),
            ("10.80.0.1:53", Err(UnusableUpstream::Pool)),
            ("10.95.255.1:5353", Err(UnusableUpstream::Pool)),
            ("192.0.2.1:53", Err(UnusableUpstream::Own)),
            ("192.0.2.1:54", Ok(())),
            ("0.0.0.0:53", Err(UnusableUpstream::InvalidAddress)),
            ("9.9.9.9:0", Err(UnusableUpstream::InvalidAddress)),
            ("127.0.0.53:53", Ok(())),
            ("[2001:db8::1]:53", Ok(())),
        ] {
            assert_eq!(
                check_upstream(upstream.parse().unwrap(), &zones, &own),
                expected,
                "{upstream}"
            );
        }
    }
}
