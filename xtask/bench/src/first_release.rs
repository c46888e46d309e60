//! Ratios of release 0.1.0 that missed their goals, shown next to the current ratios.

use crate::Figure;

/// Figure name, peer and ratio. A range covers several runs or related figures.
const RATIOS: [(&str, &str, &str); 14] = [
    ("HTTP/1.1: requests", "nginx", "0.95"),
    ("HTTPS: p99 at 5,000 requests/s", "nginx", "0.94 to 1.31"),
    ("HTTP/1.1: requests with 10,000 routes of 1,000 hosts", "one route", "0.80 to 0.85"),
    ("mesh: 64-byte datagrams, at most 256 in flight", "wireguard-go", "1.13 to 1.49"),
    ("mesh: 64-byte datagrams delivered under flood", "wireguard-go", "1.13 to 1.49"),
    ("dns: answer p99 at 10,000/s", "unbound local-data", "3.6"),
    ("commits per second, 1 voter, 64 clients", "etcd", "0.90 (slow disk)"),
    ("commits per second, 3 voters, 64 clients", "etcd", "0.81 (slow disk)"),
    ("commits per second, 5 voters, 64 clients", "etcd", "0.87 (slow disk)"),
    ("commits per second, 3 voters, through a follower, 64 clients", "etcd", VIA_FOLLOWER),
    ("commits per second, 5 voters, through a follower, 64 clients", "etcd", VIA_FOLLOWER),
    ("commit p50, 1 voter, one client", "etcd", ONE_CLIENT),
    ("commit p50, 3 voters, one client", "etcd", ONE_CLIENT),
    ("commit p50, 5 voters, one client", "etcd", ONE_CLIENT),
];
const VIA_FOLLOWER: &str = "0.78 to 0.80 (slow disk)";
const ONE_CLIENT: &str = "1.7 to 2.3 (slow disk)";

pub(crate) fn ratio(figure: &Figure) -> Option<&'static str> {
    let key = (figure.name.as_ref(), figure.peer?.0);
    RATIOS.into_iter().find_map(|(name, peer, ratio)| ((name, peer) == key).then_some(ratio))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Goal;

    #[test]
    fn a_ratio_belongs_to_one_peer() {
        let figure = Figure::new("HTTP/1.1: requests", 1.0, "1/s", Goal::None);
        let against = |peer| ratio(&Figure { peer: Some((peer, 1.0)), ..figure.clone() });
        assert_eq!(["nginx", "caddy"].map(against), [Some("0.95"), None]);
    }
}
