//! Load balancing policies, ejection and slow start.

use crate::support::{NOW, address, balancing, eject, endpoints, later, loads, selection};
use jaco_ingress_core::request::{EndpointState, NoReplica, Selection, choose};
use jaco_kit_core::Mono;
use jaco_kit_core::hash::mix;
use jaco_model::spec::{LbPolicy, LoadBalancing};
use proptest::prelude::*;
use std::time::Duration;

const EVERY: [LbPolicy; 4] =
    [LbPolicy::LeastRequests, LbPolicy::Random, LbPolicy::RoundRobin, LbPolicy::IpHash];

/// Returns the number of requests that each of `count` idle replicas receives.
fn shares(policy: LbPolicy, count: usize, requests: u64) -> Vec<u64> {
    let all = endpoints(&vec![false; count]);
    let loads = loads(count);
    let lb = balancing(policy);
    let mut shares = vec![0; count];
    for n in 0..requests {
        let one = Selection { affinity: mix(n), ..selection(&lb, n) };
        shares[choose(&all, &loads, &one).expect("one")] += 1;
    }
    shares
}

#[test]
fn every_policy_shares_requests_evenly() {
    for count in [1, 2, 3, 5, 8] {
        for policy in EVERY {
            let fair = 10_000 / count as u64;
            let shares = shares(policy.clone(), count, 10_000);
            let is_fair = shares.iter().all(|n| n.abs_diff(fair) <= fair / 10 + 1);
            assert!(is_fair, "{policy:?}: {shares:?}");
        }
        let shares = shares(LbPolicy::RoundRobin, count, 1_000);
        let least = shares.iter().min();
        let max_concurrent = shares.iter().max();
        assert!(
            max_concurrent
                .zip(least)
                .is_some_and(|(max_concurrent, least)| max_concurrent - least <= 1),
            "{shares:?}"
        );
    }
}

#[test]
fn of_two_the_less_busy_is_taken_and_the_busiest_of_all_never() {
    let all = endpoints(&[false; 5]);
    let loads = loads(5);
    for (at, load) in loads.iter().enumerate() {
        (0..at).for_each(|_| assert!(load.begin(None)));
    }
    let lb = balancing(LbPolicy::LeastRequests);
    let mut shares = [0_u32; 5];
    for n in 0..10_000 {
        shares[choose(&all, &loads, &selection(&lb, n)).expect("one")] += 1;
    }
    assert!(shares.is_sorted_by(|a, b| a > b), "{shares:?}");
    assert_eq!(shares[4], 0, "{shares:?}");
}

#[test]
fn a_busy_replica_is_skipped_and_a_full_service_differs_from_an_empty_one() {
    let all = endpoints(&[false; 2]);
    let loads = loads(2);
    let lb = LoadBalancing::default();
    let one = Selection { max_concurrent: Some(1), ..selection(&lb, 1) };
    assert!(loads[0].begin(Some(1)) && !loads[0].begin(Some(1)));
    for n in 0..50 {
        assert_eq!(choose(&all, &loads, &Selection { random: n, ..one }), Ok(1));
    }
    assert!(loads[1].begin(None));
    assert_eq!(choose(&all, &loads, &one), Err(NoReplica::Busy));
    loads[0].end();
    assert_eq!(choose(&all, &loads, &one), Ok(0));
    assert_eq!(choose::<EndpointState>(&[], &[], &one), Err(NoReplica::Missing));
}

#[test]
fn a_new_replica_gets_its_share_little_by_little() {
    let all = endpoints(&[false; 2]);
    let lb = balancing(LbPolicy::Random);
    let loads = [EndpointState::new(address(0), Mono(0)), EndpointState::new(address(1), NOW)];
    let share_after = |millis: u64| {
        let now = NOW.plus(Duration::from_millis(millis));
        let chosen =
            (0..10_000).map(|n| choose(&all, &loads, &Selection { now, ..selection(&lb, n) }));
        chosen.filter(|at| *at == Ok(1)).count()
    };
    let shares = [0, 1_000, 2_500, 4_000, 5_000].map(share_after);
    assert!((300..700).contains(&shares[0]), "{shares:?}");
    assert!((2_200..2_800).contains(&shares[2]), "{shares:?}");
    assert!((4_800..5_200).contains(&shares[4]), "{shares:?}");
    assert!(shares.is_sorted_by(|a, b| a < b), "{shares:?}");
    let same = [EndpointState::new(address(0), NOW), EndpointState::new(address(1), NOW)];
    let turns = balancing(LbPolicy::RoundRobin);
    for turn in 0..10 {
        let chosen = choose(&all, &same, &selection(&turns, turn));
        assert_eq!(chosen, Ok(turn as usize % 2), "all are as new");
    }
    let alone = [EndpointState::new(address(0), NOW)];
    assert_eq!(choose(&all[..1], &alone, &selection(&lb, 1)), Ok(0), "the only replica is chosen");
}

#[test]
fn ejections_grow_from_ten_seconds_to_a_minute_and_end_on_connect() {
    let load = EndpointState::new(address(0), Mono(0));
    load.record_connect_failure(NOW);
    load.record_connect_failure(NOW);
    assert!(!load.is_ejected(NOW));
    for secs in [10, 20, 40, 60, 60] {
        load.record_connect_failure(NOW);
        assert!(
            load.is_ejected(Mono(later(secs).0 - 1)) && !load.is_ejected(later(secs)),
            "{secs}"
        );
    }
    load.record_connect_success();
    assert!(!load.is_ejected(NOW));
    load.record_connect_failure(NOW);
    assert!(!load.is_ejected(NOW), "the failure count is reset");
}

proptest! {
    #[test]
    fn ejection_skips_at_most_half_and_never_the_last(
        is_ejected in prop::collection::vec(any::<bool>(), 1..12),
        policy in 0..3_usize,
    ) {
        let count = is_ejected.len();
let all = endpoints(&vec![false; count]);
let loads = loads(count);
let lb = balancing(EVERY[policy].clone());
        is_ejected.iter().zip(&loads).filter(|(is_ejected, _)| **is_ejected).for_each(|(_, load)| eject(load));
        let mut asked = vec![false; count];
        for n in 0..2_000 {
            asked[choose(&all, &loads, &selection(&lb, n)).expect("one")] = true;
        }
        let out = asked.iter().filter(|asked| !**asked).count();
        prop_assert_eq!(out, is_ejected.iter().filter(|is_ejected| **is_ejected).count().min(count / 2));
        for (asked, is_ejected) in asked.iter().zip(&is_ejected) {
            prop_assert!(*asked || *is_ejected, "who does not rest is asked");
        }
    }

    #[test]
    fn one_that_comes_or_goes_moves_only_its_own_clients(count in 2..12_usize, gone in 0..12_usize) {
        let gone = gone % count;
let all = endpoints(&vec![false; count]);
let lb = balancing(LbPolicy::IpHash);
        let some: Vec<_> = (0..count).filter(|at| *at != gone).map(|at| all[at].clone()).collect();
        let fewer: Vec<_> =
            some.iter().map(|endpoint| EndpointState::new(endpoint.address, Mono(0))).collect();
        let loads = loads(count);
        let mut moved = 0;
        for client in 0..2_000_u64 {
            let one = Selection { affinity: mix(client), ..selection(&lb, client) };
            let before = choose(&all, &loads, &one).expect("one");
            let after = &some[choose(&some, &fewer, &one).expect("one")];
            if before == gone {
                moved += 1;
            } else {
                prop_assert_eq!(&all[before].instance, &after.instance);
            }
        }
        let fair = 2_000 / count;
        prop_assert!((fair * 7 / 10..=fair * 13 / 10).contains(&moved), "{} of {}", moved, fair);
    }

    #[test]
    fn tried_replicas_come_last_and_local_replicas_first(
        locals in prop::collection::vec(any::<bool>(), 1..8),
        tried in prop::collection::vec(0..8_usize, 0..8),
        policy in 0..4_usize,
        number in any::<u64>(),
    ) {
let all = endpoints(&locals);
let loads = loads(locals.len());
        let lb = LoadBalancing { prefer_local: true, ..balancing(EVERY[policy].clone()) };
        let one = Selection { tried: &tried, ..selection(&lb, number) };
        let chosen = choose(&all, &loads, &one).expect("one");
        let fresh: Vec<_> = (0..all.len()).filter(|at| !tried.contains(at)).collect();
        prop_assert!(fresh.is_empty() || fresh.contains(&chosen));
        let has_local = fresh.iter().any(|at| locals[*at]);
        prop_assert!(!has_local || locals[chosen]);
    }

    #[test]
    fn a_client_stays_where_its_cookie_says(
        count in 1..8_usize,
        wanted in 0..8_usize,
        policy in 0..4_usize,
        number in any::<u64>(),
    ) {
        let wanted = wanted % count;
let all = endpoints(&vec![false; count]);
let loads = loads(count);
        let lb = balancing(EVERY[policy].clone());
        let one = Selection { sticky_index: Some(wanted), ..selection(&lb, number) };
        prop_assert_eq!(choose(&all, &loads, &one), Ok(wanted));
        let again = Selection { tried: &[wanted], ..one };
        prop_assert_eq!(choose(&all, &loads, &again) == Ok(wanted), count == 1);
    }
}
