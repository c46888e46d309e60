//! The probe that checks that a domain resolves to this cluster.

use crate::support::{Proxy, table};
use jaco_acme::points_to_cluster;
use jaco_ingress_core::Table;
use jaco_queries::{ReachProbe, TicketSecret, reach_proof};
use std::net::{IpAddr, Ipv4Addr};

#[tokio::test]
async fn the_probe_passes_if_every_address_reaches_this_cluster() {
    let ours = TicketSecret([1; 32]);
    let theirs = TicketSecret([2; 32]);
    let proxy =
        Proxy::serving(Table { ticket_secret: Some(ours.clone()), ..table(&[], 80, |_| {}) });
    let path = format!("/.well-known/jaco/{}", "5a".repeat(16));
    let probe = |secret| ReachProbe {
        proof: reach_proof(Some(secret), &path).unwrap(),
        path: path.clone(),
    };
    let here = IpAddr::V4(Ipv4Addr::LOCALHOST);
    // Nothing listens on this address.
    let elsewhere = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 9));
    let port = proxy.http.port();
    assert!(points_to_cluster("a.test", &[here].into(), port, &probe(&ours)).await);
    assert!(
        !points_to_cluster("a.test", &[here].into(), port, &probe(&theirs)).await,
        "another cluster"
    );
    assert!(!points_to_cluster("a.test", &[here, elsewhere].into(), port, &probe(&ours)).await);
    assert!(!points_to_cluster("a.test", &[].into(), port, &probe(&ours)).await);
}
