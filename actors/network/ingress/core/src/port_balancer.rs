//! Load balancing and idle timeouts for published TCP and UDP ports.

use crate::table::Endpoint;
use jaco_kit_core::hash::{fnv, mix};
use jaco_model::InstanceId;
use jaco_model::spec::{PortOptions, PortPolicy, Protocol};
use std::cmp::Reverse;
use std::net::IpAddr;
use std::time::Duration;

/// Default idle timeout of a UDP session. It exceeds the pauses of VPNs, games and VoIP.
const UDP_IDLE: Duration = Duration::from_mins(3);

/// Returns the idle timeout of a port. TCP has none by default: database pools, SSH and MQTT idle
/// for hours, and TCP keepalive detects dead clients.
pub fn idle_timeout(protocol: Protocol, options: &PortOptions) -> Option<Duration> {
    let default = match protocol {
        Protocol::Tcp => None,
        Protocol::Udp => Some(UDP_IDLE),
    };
    options.idle_timeout.map(|idle| idle.std()).or(default)
}

/// Chooses a replica that is not in `tried`. `load` returns this node's connections to an instance;
/// `tie_breaker` should differ between calls.
///
/// The policy chooses among the replicas that suit the attempt, if there are any. The default
/// policy prefers local replicas, then the fewest connections.
pub fn choose<'a>(
    endpoints: &'a [Endpoint],
    policy: Option<PortPolicy>,
    client: IpAddr,
    tried: &[InstanceId],
    load: impl Fn(&InstanceId) -> u32,
    tie_breaker: u64,
) -> Option<&'a Endpoint> {
    let fresh = endpoints.iter().filter(|endpoint| !tried.contains(&endpoint.instance));
    let suits = |endpoint: &Endpoint| endpoint.suits_attempt(!tried.is_empty());
    let has_suitable = fresh.clone().any(suits);
    let fresh = fresh.filter(|endpoint| suits(endpoint) || !has_suitable);
    let tie = |endpoint: &Endpoint| mix(tie_breaker ^ hash(&endpoint.instance));
    match policy {
        None => fresh
            .min_by_key(|endpoint| (!endpoint.is_local, load(&endpoint.instance), tie(endpoint))),
        Some(PortPolicy::LeastConnections) => {
            fresh.min_by_key(|endpoint| (load(&endpoint.instance), tie(endpoint)))
        }
        // Rendezvous hashing: removing a replica moves only its own clients.
        Some(PortPolicy::SourceHash) => {
            let source = address_hash(client);
            fresh.min_by_key(|endpoint| Reverse(mix(source ^ hash(&endpoint.instance))))
        }
    }
}

fn hash(instance: &InstanceId) -> u64 {
    fnv(instance.to_string().bytes(), 0)
}

fn address_hash(address: IpAddr) -> u64 {
    match address {
        IpAddr::V4(address) => mix(fnv(address.octets(), 0)),
        IpAddr::V6(address) => mix(fnv(address.octets(), 0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::{Millis, NodeId, WallMs};
    use std::collections::BTreeMap;
    use std::net::Ipv4Addr;

    #[test]
    fn only_udp_has_a_default_idle_timeout() {
        let options = |idle| PortOptions { idle_timeout: idle, ..PortOptions::default() };
        let tcp = Protocol::Tcp;
        let udp = Protocol::Udp;
        assert_eq!(idle_timeout(tcp, &options(None)), None);
        assert_eq!(idle_timeout(udp, &options(None)), Some(Duration::from_secs(180)));
        for protocol in [tcp, udp] {
            let written = options(Some(Millis::secs(5)));
            assert_eq!(idle_timeout(protocol, &written), Some(Duration::from_secs(5)));
        }
    }

    fn endpoints(locals: &[bool]) -> Vec<Endpoint> {
        let endpoint = |(n, is_local): (usize, &bool)| Endpoint {
            instance: format!("shop-web-{n}.g1").parse().expect("an instance"),
            address: Ipv4Addr::new(10, 0, 0, u8::try_from(n).expect("few")),
            node: NodeId::new("n1"),
            is_local: *is_local,
            is_reserve: false,
            ready_since: WallMs(0),
            client_option: None,
        };
        locals.iter().enumerate().map(endpoint).collect()
    }

    fn client(n: u32) -> IpAddr {
        Ipv4Addr::from(0xc000_0200 + n).into()
    }

    #[test]
    fn a_replica_of_this_node_goes_first_and_the_others_when_it_was_tried() {
        let all = endpoints(&[false, true, false]);
        let busy = |id: &InstanceId| u32::from(*id == all[1].instance) * 100;
        let first = choose(&all, None, client(1), &[], busy, 7).expect("one");
        assert_eq!(first.instance, all[1].instance);
        let tried = [first.instance.clone()];
        let next = choose(&all, None, client(1), &tried, busy, 7).expect("one");
        assert!(!next.is_local);
        let tried: Vec<_> = all.iter().map(|endpoint| endpoint.instance.clone()).collect();
        assert_eq!(choose(&all, None, client(1), &tried, busy, 7), None);
    }

    #[test]
    fn the_least_busy_of_the_cluster_is_chosen_wherever_it_is() {
        let all = endpoints(&[true, false]);
        let policy = Some(PortPolicy::LeastConnections);
        let busy = |id: &InstanceId| u32::from(*id == all[0].instance);
        for tie_breaker in 0..20 {
            let chosen = choose(&all, policy, client(1), &[], busy, tie_breaker).expect("one");
            assert_eq!(chosen.instance, all[1].instance);
        }
    }

    #[test]
    fn a_reserve_gets_only_retries_although_it_is_local_and_idle() {
        let mut all = endpoints(&[true, false, false, false]);
        all[0].is_reserve = true;
        let busy = |id: &InstanceId| u32::from(*id != all[0].instance);
        for policy in [None, Some(PortPolicy::LeastConnections), Some(PortPolicy::SourceHash)] {
            for n in 0..50 {
                let mut tried = Vec::new();
                let mut reserves = Vec::new();
                while let Some(next) = choose(&all, policy, client(n), &tried, busy, n.into()) {
                    tried.push(next.instance.clone());
                    reserves.push(next.is_reserve);
                }
                assert_eq!(reserves, [false, true, false, false], "{policy:?}");
            }
        }
    }

    #[test]
    fn equals_share_the_connections() {
        let all = endpoints(&[false, false, false]);
        let mut counts = BTreeMap::<_, u32>::new();
        for tie_breaker in 0..3_000 {
            let chosen = choose(&all, None, client(1), &[], |_| 0, tie_breaker).expect("one");
            *counts.entry(chosen.instance.clone()).or_default() += 1;
        }
        assert!(counts.values().all(|n| (850..1_150).contains(n)), "{counts:?}");
    }

    #[test]
    fn when_a_replica_goes_only_its_own_clients_move() {
        let all = endpoints(&[true, false, false, false]);
        let policy = Some(PortPolicy::SourceHash);
        let mut moved = 0;
        for n in 0..400 {
            let before = choose(&all, policy, client(n), &[], |_| n, 1).expect("one");
            let after = choose(&all[1..], policy, client(n), &[], |_| 0, 2).expect("one");
            if before.instance == all[0].instance {
                moved += 1;
            } else {
                assert_eq!(before.instance, after.instance);
            }
        }
        assert!((50..150).contains(&moved), "{moved}");
    }
}
