//! `GET /metrics`: this node's metrics in the Prometheus text format 0.0.4.
//!
//! To bound cardinality, label values come only from declared objects. All values that clients
//! control share one label.

mod page;
mod renewals;

use crate::daemon::hub::StatusChannels;
use jaco_ingress::{Durations, PortCounts, StatsSnapshot};
use jaco_ingress_core::ListenKey;
use jaco_state::{State, Wildcards, acme_domains};
use page::Page;
pub(crate) use renewals::Renewals;
use std::collections::BTreeMap;

/// The `domain` label of requests that match no route.
const UNROUTED_DOMAIN: &str = "other";

/// Renders all metrics.
pub(crate) fn text(channels: &StatusChannels) -> String {
    let mut page = Page::default();
    page.family("jaco_build_info", "gauge", "Version of the daemon.");
    page.sample("", &[("version", crate::version::VERSION)], 1);
    let meters = channels.meters.borrow().clone();
    if let Some((proxy, ports)) = meters {
        let stats = proxy.map(|proxy| proxy.read()).unwrap_or_default();
        requests(&mut page, &stats);
        durations(&mut page, &stats);
        ingress_counters(&mut page, &stats);
        let ports = ports.map(|ports| ports.read()).unwrap_or_default();
        l4(&mut page, &ports, &channels.state.borrow());
    }
    certificates(&mut page, &channels.state.borrow());
    let name = "jaco_cert_renewals_total";
    page.family(name, "counter", "ACME orders finished while this node was the leader.");
    for (result, count) in channels.renewals.borrow().results() {
        page.sample("", &[("result", result)], count);
    }
    page.text()
}

fn requests(page: &mut Page, stats: &StatsSnapshot) {
    let mut sums: BTreeMap<(&str, &str, &str, &str), u64> = BTreeMap::new();
    let unrouted = stats.unrouted.responses.iter().map(|entry| (UNROUTED_DOMAIN, "", entry));
    let routes = stats.routes.iter().flat_map(|route| {
        let answers = route.requests.responses.iter();
        answers.map(|entry| (route.domain.as_str(), route.service.as_str(), entry))
    });
    for (domain, service, (method, code, count)) in routes.chain(unrouted) {
        *sums.entry((domain, service, code, method)).or_default() += count;
    }
    page.family("jaco_ingress_requests_total", "counter", "Completed requests.");
    for ((domain, service, code, method), count) in sums {
        let labels = [("domain", domain), ("service", service), ("code", code), ("method", method)];
        page.sample("", &labels, count);
    }
}

fn durations(page: &mut Page, stats: &StatsSnapshot) {
    let mut took: BTreeMap<&str, [Durations; 2]> = BTreeMap::new();
    let unrouted = std::iter::once(("", &stats.unrouted));
    let routes = stats.routes.iter().map(|route| (route.service.as_str(), &route.requests));
    for (service, requests) in routes.chain(unrouted) {
        let [whole, upstream] = took.entry(service).or_default();
        whole.add(&requests.total);
        upstream.add(&requests.upstream);
    }
    let families = [
        ("jaco_ingress_duration_seconds", "Time from request header to end of response."),
        ("jaco_ingress_upstream_duration_seconds", "Time until the upstream responded."),
    ];
    for (at, (name, help)) in families.into_iter().enumerate() {
        page.family(name, "histogram", help);
        for (service, durations) in &took {
            page.histogram(&[("service", service)], &durations[at]);
        }
    }
}

fn ingress_counters(page: &mut Page, stats: &StatsSnapshot) {
    let counts = &stats.counts;
    let single = [
        ("jaco_ingress_connections_total", "counter", "Connections.", counts.connections),
        ("jaco_ingress_active_connections", "gauge", "Open connections.", counts.open),
        ("jaco_ingress_active_requests", "gauge", "Requests in flight.", counts.active),
        ("jaco_ingress_retries_total", "counter", "Upstream retries.", counts.retries),
        ("jaco_ingress_config_swaps_total", "counter", "Routing table swaps.", counts.swaps),
        (
            "jaco_ingress_unlogged_total",
            "counter",
            "Requests that the access log left out.",
            stats.unlogged,
        ),
        (
            "jaco_ingress_handshakes_failed_total",
            "counter",
            "TLS handshakes that failed.",
            counts.handshakes_failed,
        ),
    ];
    for (name, kind, help, value) in single {
        page.family(name, kind, help);
        page.sample("", &[], value);
    }
    page.family("jaco_ingress_rejected_total", "counter", "Rejected requests and connections.");
    let own = [
        ("crowded", counts.over_client_limit),
        ("flood", counts.floods),
        ("no_proxy_header", counts.no_proxy_header),
    ];
    let all = stats.rejected.iter().map(|(reason, count)| (*reason, *count)).chain(own);
    for (reason, count) in all.filter(|(_, count)| *count > 0) {
        page.sample("", &[("reason", reason)], count);
    }
    page.family("jaco_ingress_upstreams", "gauge", "Replicas by eligibility for requests.");
    for (service, (eligible, wanted)) in &stats.upstreams {
        page.sample("", &[("service", service), ("eligible", "true")], *eligible);
        let rest = wanted.saturating_sub(*eligible);
        page.sample("", &[("service", service), ("eligible", "false")], rest);
    }
}

fn l4(page: &mut Page, ports: &BTreeMap<ListenKey, PortCounts>, state: &State) {
    let owners = owners(state);
    let of = |key: &ListenKey| {
        let listener = key.to_string();
        let service = owners.get(&key.address.port()).cloned().unwrap_or_default();
        (listener, service)
    };
    type Read = fn(&PortCounts) -> u64;
    let families: [(&str, &str, &str, Read); 4] = [
        ("jaco_l4_connections_total", "counter", "Connections and sessions.", |c| c.connections),
        ("jaco_l4_active", "gauge", "Open connections and sessions.", |c| c.active),
        ("jaco_l4_no_upstream_total", "counter", "Connections without an upstream.", |c| {
            c.no_upstream
        }),
        ("jaco_l4_refused_total", "counter", "Connections over a limit.", |c| c.refused),
    ];
    for (name, kind, help, read) in families {
        page.family(name, kind, help);
        for (key, counts) in ports {
            let (listener, service) = of(key);
            page.sample("", &[("service", &service), ("listener", &listener)], read(counts));
        }
    }
    page.family("jaco_l4_bytes_total", "counter", "Bytes from clients (in) and to them (out).");
    for (key, counts) in ports {
        let (listener, service) = of(key);
        for (direction, bytes) in [("in", counts.received), ("out", counts.sent)] {
            let labels =
                [("service", service.as_str()), ("listener", &listener), ("direction", direction)];
            page.sample("", &labels, bytes);
        }
    }
}

/// Maps each published port to its `deployment/service`.
fn owners(state: &State) -> BTreeMap<u16, String> {
    let services = jaco_state::routed_specs(state)
        .flat_map(|spec| spec.services.values().map(move |service| (spec, service)));
    let ports = services.flat_map(|(spec, service)| {
        let published = service.ports.iter().filter_map(|port| port.published);
        published.map(move |port| (port, format!("{}/{}", spec.name, service.name)))
    });
    ports.collect()
}

fn certificates(page: &mut Page, state: &State) {
    let name = "jaco_cert_expiry_timestamp_seconds";
    page.family(name, "gauge", "Expiry time of an ACME certificate.");
    let (wildcards, wanted) = (Wildcards::of(state), acme_domains(state));
    for certificate in state.certificates.values() {
        if let Some(issued) =
            certificate.issued.as_ref().filter(|_| certificate.unused_since.is_none())
        {
            let domain = certificate.domain.as_str();
            // A certificate superseded by a wildcard is not renewed; report the wildcard's expiry.
            let wildcard = wanted
                .get(domain)
                .and_then(|request| wildcards.serving(state, domain, &request.owner)?.validity);
            let end = wildcard.map_or(issued.not_after, |(_, end)| end);
            page.sample("", &[("domain", domain)], end.0 / 1_000);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_ingress::{RequestCounts, RouteStats};

    fn counts(answers: &[(&'static str, &str, u64)]) -> RequestCounts {
        let answers = answers.iter().map(|(m, code, n)| (*m, (*code).to_owned(), *n));
        RequestCounts { responses: answers.collect(), ..RequestCounts::default() }
    }

    #[test]
    fn routes_of_one_domain_and_service_are_one_series() {
        let route = |answers| RouteStats {
            domain: "shop.test".to_owned(),
            service: "shop/web".to_owned(),
            requests: counts(answers),
        };
        let stats = StatsSnapshot {
            routes: vec![route(&[("GET", "200", 2)]), route(&[("GET", "200", 3)])],
            unrouted: counts(&[("GET", "404", 7)]),
            ..StatsSnapshot::default()
        };
        let mut page = Page::default();
        requests(&mut page, &stats);
        let wanted = "# HELP jaco_ingress_requests_total Completed requests.
# TYPE jaco_ingress_requests_total counter
jaco_ingress_requests_total{domain=\"other\",service=\"\",code=\"404\",method=\"GET\"} 7
jaco_ingress_requests_total{domain=\"shop.test\",service=\"shop/web\",code=\"200\",method=\"GET\"} 5
";
        assert_eq!(page.text(), wanted);
    }

    #[test]
    fn ineligible_replicas_are_counted_separately() {
        let upstreams = BTreeMap::from([("shop/web".to_owned(), (1, 3))]);
        let rejected = BTreeMap::from([("rate_limited", 4)]);
        let stats = StatsSnapshot { upstreams, rejected, ..StatsSnapshot::default() };
        let mut page = Page::default();
        ingress_counters(&mut page, &stats);
        let text = page.text();
        for line in [
            "jaco_ingress_upstreams{service=\"shop/web\",eligible=\"true\"} 1",
            "jaco_ingress_upstreams{service=\"shop/web\",eligible=\"false\"} 2",
            "jaco_ingress_rejected_total{reason=\"rate_limited\"} 4",
            "jaco_ingress_active_requests 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
