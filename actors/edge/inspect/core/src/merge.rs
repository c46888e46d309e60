//! Puts the excerpts of several nodes on one axis of time, and adds them up.

use crate::sample::{HostSample, RouteSample, ServiceSample};
use crate::{Excerpt, Requests, RouteKey, ServiceKey, Space, Window};
use jaco_endpoints::{NodeUsage, RouteSummary, RouteUsage, ServiceUsage, UsageView};
use std::collections::BTreeMap;

/// Merges the excerpts of the nodes that have answered, by their names.
///
/// A point of a service or route is the sum of each node's peak.
pub fn merge(window: Window, excerpts: BTreeMap<String, Excerpt>) -> UsageView {
    let placed = excerpts.into_iter().map(|(name, excerpt)| (name, excerpt.on_points(window)));
    let excerpts: BTreeMap<String, Excerpt> = placed.collect();
    let points = window.points as usize;
    let mut reporting_nodes = vec![0; points];
    for (point, _) in excerpts.values().flat_map(|excerpt| excerpt.intervals.iter()) {
        reporting_nodes[point as usize] += 1;
    }
    UsageView {
        end: window.end.to_string(),
        step_seconds: window.step_ms / 1_000,
        nodes: excerpts.iter().filter_map(|(name, excerpt)| node(points, name, excerpt)).collect(),
        services: services(points, &excerpts),
        routes: routes(&excerpts, &reporting_nodes),
        reporting_nodes,
        ..UsageView::default()
    }
}

fn node(points: usize, name: &str, excerpt: &Excerpt) -> Option<NodeUsage> {
    let mut samples: Vec<Option<HostSample>> = vec![None; points];
    for (point, sample) in excerpt.host.iter() {
        samples[point as usize] = Some(sample);
    }
    let known = || samples.iter().flatten();
    known().next()?;
    let used = |space: Option<Space>| Some(space?.used);
    Some(NodeUsage {
        node: name.to_owned(),
        cpu_percent: column(&samples, |sample| Some(f64::from(sample.cpu_permille?) / 10.0)),
        memory_bytes: column(&samples, |sample| used(sample.memory)),
        memory_total_bytes: known().rev().find_map(|sample| Some(sample.memory?.total)),
        disk_bytes: column(&samples, |sample| used(sample.disk)),
        disk_total_bytes: known().rev().find_map(|sample| Some(sample.disk?.total)),
    })
}

fn services(points: usize, excerpts: &BTreeMap<String, Excerpt>) -> Vec<ServiceUsage> {
    let mut sums: BTreeMap<&ServiceKey, Vec<Option<ServiceSample>>> = BTreeMap::new();
    for excerpt in excerpts.values() {
        for (key, series) in &excerpt.services {
            for (point, sample) in series.iter() {
                let sum = sums.entry(key).or_insert_with(|| vec![None; points]);
                sum[point as usize].get_or_insert(ServiceSample::ZERO).add(sample);
            }
        }
    }
    let usages = sums.into_iter().map(|(key, points)| ServiceUsage {
        deployment: key.deployment.to_string(),
        service: key.service.to_string(),
        cpu_percent: column(&points, |sum| Some(f64::from(sum.cpu?) / 100.0)),
        memory_bytes: column(&points, |sum| Some(u64::from(sum.memory_kib?) * 1_024)),
    });
    usages.collect()
}

/// The requests of all nodes to one route, at one point.
#[derive(Clone, Copy, Default)]
struct RouteSum {
    requests: Requests,
    per_second: f64,
    client_errors_per_second: f64,
    server_errors_per_second: f64,
    held_per_second: f64,
}

impl RouteSum {
    fn add(&mut self, sample: &RouteSample) {
        let [requests, client_errors, server_errors] =
            sample.peaks.unwrap_or_default().map(|peak| f64::from(peak) / 1e3);
        self.requests.add(sample);
        self.per_second += requests;
        self.client_errors_per_second += client_errors;
        self.server_errors_per_second += server_errors;
        self.held_per_second += f64::from(sample.held_peak) / 1e3;
    }
}

fn routes(excerpts: &BTreeMap<String, Excerpt>, reporting_nodes: &[u32]) -> Vec<RouteUsage> {
    // A node that reports has no sample of a route without requests.
    let idle =
        Vec::from_iter(reporting_nodes.iter().map(|nodes| (*nodes > 0).then(RouteSum::default)));
    let mut sums: BTreeMap<&RouteKey, (Requests, Vec<Option<RouteSum>>)> = BTreeMap::new();
    for excerpt in excerpts.values() {
        for (key, series) in &excerpt.routes {
            for (point, requests) in series.iter() {
                let (total, points) =
                    sums.entry(key).or_insert_with(|| (Requests::default(), idle.clone()));
                total.add(&requests);
                points[point as usize].get_or_insert_default().add(&requests);
            }
        }
    }
    sums.into_iter().map(|(key, (total, points))| route(key, &total, &points)).collect()
}

fn route(key: &RouteKey, total: &Requests, points: &[Option<RouteSum>]) -> RouteUsage {
    let latency = |requests: &Requests, share: f64| requests.quantile_ms(share).map(rounded);
    RouteUsage {
        domain: key.domain.clone(),
        path: key.path.clone(),
        deployment: key.deployment.to_string(),
        requests_per_second: column(points, |sum| Some(rounded(sum.per_second))),
        client_errors_per_second: column(points, |sum| Some(rounded(sum.client_errors_per_second))),
        server_errors_per_second: column(points, |sum| Some(rounded(sum.server_errors_per_second))),
        held_per_second: column(points, |sum| Some(rounded(sum.held_per_second))),
        p50_ms: column(points, |sum| latency(&sum.requests, 0.5)),
        p95_ms: column(points, |sum| latency(&sum.requests, 0.95)),
        p99_ms: column(points, |sum| latency(&sum.requests, 0.99)),
        summary: RouteSummary {
            requests: total.count(),
            client_errors: total.client_errors,
            server_errors: total.server_errors,
            p95_ms: latency(total, 0.95),
        },
    }
}

/// Returns one value of each point.
fn column<Point, Value>(
    points: &[Option<Point>],
    value: impl Fn(&Point) -> Option<Value>,
) -> Vec<Option<Value>> {
    points.iter().map(|point| value(point.as_ref()?)).collect()
}

/// Keeps three decimals, which shortens the JSON.
fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}
