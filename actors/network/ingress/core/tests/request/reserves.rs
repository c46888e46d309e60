//! The requests that a reserve gets: retries, and those that no other replica can take.

use crate::support::{NOW, address, balancing, eject, endpoints, loads, selection};
use jaco_ingress_core::Endpoint;
use jaco_ingress_core::request::{EndpointState, Selection, choose};
use jaco_kit_core::Mono;
use jaco_model::spec::{LbPolicy, LoadBalancing};
use std::assert_matches;

/// Returns a local reserve, followed by `count` replicas on other nodes.
fn reserve_and(count: usize) -> Vec<Endpoint> {
    let mut all = endpoints(&vec![false; count + 1]);
    all[0].is_local = true;
    all[0].is_reserve = true;
    all
}

#[test]
fn no_policy_cookie_or_preference_holds_a_client_at_a_reserve() {
    let all = reserve_and(1);
    let loads = loads(2);
    assert!(loads[1].begin(None));
    let policies =
        [LbPolicy::LeastRequests, LbPolicy::Random, LbPolicy::RoundRobin, LbPolicy::IpHash];
    for policy in policies {
        let lb = LoadBalancing { prefer_local: true, ..balancing(policy) };
        for n in 0..100 {
            let pinned = Selection { sticky_index: Some(0), ..selection(&lb, n) };
            assert_eq!(choose(&all, &loads, &pinned), Ok(1), "{lb:?}");
        }
    }
}

#[test]
fn a_warm_reserve_causes_no_slow_start() {
    let all = reserve_and(2);
    let loads = [(0, Mono(0)), (1, NOW), (2, NOW)];
    let loads = loads.map(|(n, since)| EndpointState::new(address(n), since));
    let lb = balancing(LbPolicy::RoundRobin);
    for turn in 0..100 {
        assert_eq!(choose(&all, &loads, &selection(&lb, turn)), Ok(1 + turn as usize % 2));
    }
}

/// A version that fails has more replicas than a request has attempts.
#[test]
fn the_first_retry_goes_to_the_reserve_and_the_next_to_another_replica() {
    let all = reserve_and(5);
    let loads = loads(6);
    let lb = LoadBalancing::default();
    for n in 0..100 {
        let first = Selection { tried: &[1], ..selection(&lb, n) };
        assert_eq!(choose(&all, &loads, &first), Ok(0));
        let second = Selection { tried: &[1, 0], ..first };
        assert_matches!(choose(&all, &loads, &second), Ok(2..));
    }
}

#[test]
fn a_reserve_serves_while_its_successor_is_full_or_ejected() {
    let all = reserve_and(1);
    let loads = loads(2);
    let lb = LoadBalancing::default();
    let limited = Selection { max_concurrent: Some(1), ..selection(&lb, 1) };
    assert!(loads[1].begin(Some(1)));
    assert_eq!(choose(&all, &loads, &limited), Ok(0));
    loads[1].end();
    assert_eq!(choose(&all, &loads, &limited), Ok(1));
    eject(&loads[1]);
    assert_eq!(choose(&all, &loads, &limited), Ok(0));
}
