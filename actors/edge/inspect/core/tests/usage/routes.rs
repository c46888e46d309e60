//! The requests, errors and latencies of routes.

use super::{Node, minute};
use jaco_endpoints::RouteUsage;
use jaco_endpoints::UsageKind::Routes;
use jaco_inspect_core::{ROUTES_MAX, Reading, Requests, RouteKey, STEP_MS};

/// The buckets from 1 to 2.5 ms, from 500 to 1,000 ms, and above 10 s.
const FAST: usize = 1;
const SLOW: usize = 9;
const ENDLESS: usize = 12;

pub(crate) fn key(deployment: &str, path: &str) -> RouteKey {
    RouteKey {
        domain: "shop.test".to_owned(),
        path: path.to_owned(),
        deployment: deployment.into(),
    }
}

fn requests(bucket: usize, count: u64) -> Requests {
    let mut requests = Requests::default();
    requests.durations[bucket] = count;
    requests
}

fn reading(deployment: &str, requests: Requests) -> Reading {
    Reading { routes: [(key(deployment, ""), requests)].into(), ..Reading::default() }
}

pub(crate) fn fast(count: u64) -> Reading {
    reading("shop", requests(FAST, count))
}

/// Returns a node that has had all these requests in its last step.
fn node_with(requests: Requests) -> Node {
    Node::with([Reading::default(), reading("shop", requests)])
}

fn route(nodes: &[&Node]) -> RouteUsage {
    minute(Routes, nodes).routes.remove(0)
}

#[test]
fn a_quiet_time_is_zero_and_has_no_latency_and_an_unmeasured_one_is_a_gap() {
    let usage = route(&[&Node::with([Reading::default(), Reading::default(), fast(30), fast(30)])]);
    assert_eq!(usage.requests_per_second, [None, Some(0.0), Some(2.0), Some(0.0)]);
    assert_eq!(usage.p50_ms, [None, None, Some(1.75), None]);
}

#[test]
fn counters_that_begin_again_give_no_spike() {
    let usage = route(&[&Node::with([fast(9_000), fast(9_015), fast(30), fast(45)])]);
    assert_eq!(usage.requests_per_second, [None, Some(1.0), Some(2.0), Some(1.0)]);
    assert_eq!(usage.summary.requests, 60);
}

#[test]
fn percentiles_come_from_the_sum_of_the_histograms() {
    let usage = route(&[&node_with(requests(FAST, 980)), &node_with(requests(SLOW, 20))]);
    // The mean of the two nodes' 95th percentiles would be 489 ms.
    assert_eq!((usage.p95_ms[3], usage.p99_ms[3]), (Some(2.454), Some(750.0)));
    assert_eq!(usage.summary.p95_ms, Some(2.454));
}

#[test]
fn a_latency_beyond_the_last_bound_is_that_bound() {
    assert_eq!(route(&[&node_with(requests(ENDLESS, 1))]).p50_ms[3], Some(10_000.0));
}

#[test]
fn errors_add_up_over_nodes_and_a_single_one_is_not_rounded_away() {
    let failing = node_with(Requests { client_errors: 3, server_errors: 1, ..requests(FAST, 15) });
    let refusing = node_with(Requests { client_errors: 12, ..requests(FAST, 15) });
    let usage = route(&[&failing, &refusing]);
    assert_eq!(usage.client_errors_per_second[3], Some(1.0));
    assert_eq!(usage.server_errors_per_second[3], Some(0.067));
    assert_eq!((usage.summary.client_errors, usage.summary.server_errors), (15, 1));
}

#[test]
fn held_requests_add_up_over_nodes_and_outlast_a_restart() {
    let holding = node_with(Requests { held: 15, ..requests(SLOW, 30) });
    let usage = route(&[&holding, &holding, &node_with(requests(FAST, 15))]);
    assert_eq!(usage.held_per_second[3], Some(2.0));
    assert_eq!(route(&[&holding.restarted()]).held_per_second[3], Some(1.0));
}

#[test]
fn a_late_reading_is_divided_by_its_own_interval() {
    let mut late = Node::with([Reading::default()]);
    late.read_at(4 * STEP_MS, fast(60));
    assert_eq!(route(&[&late, &node_with(requests(FAST, 15))]).requests_per_second[3], Some(2.0));
}

#[test]
fn a_sum_without_a_restarted_node_is_marked() {
    let steady = Node::with((0..5).map(|step| fast(step * 15)));
    let view = minute(Routes, &[&steady, &node_with(requests(FAST, 15))]);
    assert_eq!(view.routes[0].requests_per_second, [1.0, 1.0, 1.0, 2.0].map(Some));
    assert_eq!(view.reporting_nodes, [1, 1, 1, 2]);
}

#[test]
fn the_earlier_requests_of_an_adopted_proxy_are_not_counted() {
    let before_adoption = Reading { lacks_routes: true, ..Reading::default() };
    let node = Node::with([before_adoption, fast(900), fast(915)]);
    assert_eq!(route(&[&node]).summary.requests, 15);
}

#[test]
fn the_next_owner_of_an_address_gets_only_its_own_requests() {
    let node = Node::with([Reading::default(), fast(900), reading("blog", requests(FAST, 915))]);
    let routes = minute(Routes, &[&node]).routes;
    let counts = routes.iter().map(|route| (route.deployment.as_str(), route.summary.requests));
    assert_eq!(Vec::from_iter(counts), [("blog", 15), ("shop", 900)]);
}

#[test]
fn an_hour_of_the_most_routes_fits_into_a_frame_between_peers() {
    let readings = (0..245).map(|step| {
        let count = step * 9_999;
        let requests = Requests {
            client_errors: count,
            server_errors: count,
            held: 0,
            durations: [count; 13],
        };
        let routes = (0..=ROUTES_MAX).map(|number| (key("shop", &format!("/{number}")), requests));
        Reading { routes: routes.collect(), ..Reading::default() }
    });
    let excerpt = Node::with(readings).excerpt(Routes, 60);
    assert!(excerpt.is_over_limit);
    assert!(serde_json::to_vec(&excerpt).unwrap().len() < 8_000_000);
}

#[test]
fn a_longer_view_of_the_most_routes_fits_too() {
    let mut node = Node::new();
    for minute in 0..=360 {
        let count = minute * 9_999_999;
        let requests = Requests {
            client_errors: count,
            server_errors: count,
            held: 0,
            durations: [count; 13],
        };
        let routes = (0..120).map(|number| (key("shop", &format!("/{number}")), requests));
        node.read_at(minute * 60_000, Reading { routes: routes.collect(), ..Reading::default() });
    }
    let excerpt = node.excerpt(Routes, 360);
    assert!(excerpt.is_over_limit);
    assert!(serde_json::to_vec(&excerpt).unwrap().len() < 8_000_000);
}
