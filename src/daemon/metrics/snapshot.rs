//! Metrics that each scrape reads from the ingress's counters and certificates.
//!
//! Every scrape starts with an empty recorder, so the series of a deleted object disappear. Label
//! values come only from declared objects; all values that clients control share one label.

use jaco_ingress::{PortCounts, StatsSnapshot};
use jaco_ingress_core::ListenKey;
use jaco_proxy::RetiredProxy;
use jaco_queries::serving_wildcard;
use jaco_state::{State, Wildcards, acme_domains};
use metrics::{counter, gauge};
use std::collections::BTreeMap;

/// The `domain` label of requests that match no route.
const UNROUTED_DOMAIN: &str = "other";

pub(super) fn record_proxy(stats: &StatsSnapshot) {
    let counts = &stats.counts;
    counter!("jaco_ingress_connections_total").increment(counts.connections);
    counter!("jaco_ingress_retries_total").increment(counts.retries);
    counter!("jaco_ingress_config_swaps_total").increment(counts.swaps);
    counter!("jaco_ingress_unlogged_total").increment(stats.unlogged);
    counter!("jaco_ingress_handshakes_failed_total").increment(counts.handshakes_failed);
    gauge!("jaco_ingress_active_connections").set(counts.open as f64);
    gauge!("jaco_ingress_active_requests").set(counts.active as f64);
    record_requests(stats);
    record_rejections(stats);
    record_upstreams(stats);
    record_holds(stats);
}

pub(super) fn record_retired(retired: &[RetiredProxy]) {
    let connections: u64 = retired.iter().map(|proxy| proxy.connections).sum();
    gauge!("jaco_proxy_retired_connections").set(connections as f64);
}

fn record_requests(stats: &StatsSnapshot) {
    let routes = stats
        .routes
        .iter()
        .map(|route| (route.domain.as_str(), route.service.as_str(), &route.requests));
    for (domain, service, requests) in routes.chain([(UNROUTED_DOMAIN, "", &stats.unrouted)]) {
        for (method, code, count) in &requests.responses {
            let labels =
                [("domain", domain), ("service", service), ("code", code), ("method", method)];
            let labels = labels.map(|(key, value)| (key, value.to_owned()));
            counter!("jaco_ingress_requests_total", &labels).increment(*count);
        }
    }
}

fn record_rejections(stats: &StatsSnapshot) {
    // `stats.rejected` already includes the connections that were closed for a flood.
    let connections = [
        ("crowded", stats.counts.over_client_limit),
        ("no_proxy_header", stats.counts.no_proxy_header),
    ];
    let all =
        stats.rejected.iter().map(|(reason, count)| (reason.as_str(), *count)).chain(connections);
    for (reason, count) in all.filter(|(_, count)| *count > 0) {
        counter!("jaco_ingress_rejected_total", "reason" => reason.to_owned()).increment(count);
    }
}

fn record_upstreams(stats: &StatsSnapshot) {
    for (service, &(eligible, wanted)) in &stats.upstreams {
        for (label, count) in [("true", eligible), ("false", wanted.saturating_sub(eligible))] {
            gauge!("jaco_ingress_upstreams", "service" => service.clone(), "eligible" => label)
                .set(count as f64);
        }
    }
}

/// The requests and the connections of one service add up.
fn record_holds(stats: &StatsSnapshot) {
    for (service, counts) in &stats.holds {
        let labels = [("service", service.clone())];
        gauge!("jaco_ingress_held_requests", &labels).increment(counts.waiting as f64);
        gauge!("jaco_ingress_held_seconds_total", &labels).increment(counts.waited.as_secs_f64());
        for (outcome, count) in [
            ("released", counts.released),
            ("expired", counts.expired),
            ("queue_full", counts.queue_full),
            ("client_left", counts.client_left),
        ] {
            counter!("jaco_ingress_held_total", "service" => service.clone(), "outcome" => outcome)
                .increment(count);
        }
    }
}

pub(super) fn record_ports(ports: &[(ListenKey, PortCounts)], state: &State) {
    let owners = owners(state);
    for (key, counts) in ports {
        let service = owners.get(&key.address.port()).cloned().unwrap_or_default();
        let labels = [("service", service), ("listener", key.to_string())];
        counter!("jaco_l4_connections_total", &labels).increment(counts.connections);
        gauge!("jaco_l4_active", &labels).set(counts.active as f64);
        counter!("jaco_l4_no_upstream_total", &labels).increment(counts.no_upstream);
        counter!("jaco_l4_refused_total", &labels).increment(counts.refused);
        for (direction, bytes) in [("in", counts.received), ("out", counts.sent)] {
            let labels = [&labels[..], &[("direction", direction.to_owned())]].concat();
            counter!("jaco_l4_bytes_total", &labels).increment(bytes);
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

pub(super) fn record_certificates(state: &State) {
    let wildcards = Wildcards::of(state);
    let wanted = acme_domains(state);
    for certificate in state.certificates.values() {
        if certificate.unused_since.is_none()
            && let Some(issued) = &certificate.issued
        {
            let domain = certificate.domain.as_str();
            // A certificate superseded by a wildcard is not renewed; report the wildcard's expiry.
            let wildcard = wanted.get(domain).and_then(|request| {
                serving_wildcard(&wildcards, state, domain, &request.owner)?.validity
            });
            let end = wildcard.map_or(issued.not_after, |(_, end)| end);
            gauge!("jaco_cert_expiry_timestamp_seconds", "domain" => domain.to_owned())
                .set((end.0 / 1_000) as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::render_once;
    use crate::metrics::tests::samples;
    use jaco_ingress::{HoldCounts, RequestCounts, RouteStats};
    use std::time::Duration;

    fn counts(answers: &[(&str, &str, u64)]) -> RequestCounts {
        let answers = answers
            .iter()
            .map(|(method, code, count)| ((*method).to_owned(), (*code).to_owned(), *count));
        RequestCounts { responses: answers.collect(), ..RequestCounts::default() }
    }

    #[test]
    fn routes_of_one_domain_and_service_are_one_series() {
        let route = |answers| RouteStats {
            domain: "shop.test".to_owned(),
            path: String::new(),
            deployment: "shop".into(),
            service: "shop/web".to_owned(),
            requests: counts(answers),
        };
        let stats = StatsSnapshot {
            routes: vec![route(&[("GET", "200", 2)]), route(&[("GET", "200", 3)])],
            unrouted: counts(&[("GET", "404", 7)]),
            ..StatsSnapshot::default()
        };
        let text = render_once(|| record_proxy(&stats));
        let expected = [
            r#"{domain="other",service="",code="404",method="GET"} 7"#,
            r#"{domain="shop.test",service="shop/web",code="200",method="GET"} 5"#,
        ];
        assert_eq!(samples(&text, "jaco_ingress_requests_total"), expected);
    }

    #[test]
    fn ineligible_replicas_are_counted_separately() {
        let upstreams = BTreeMap::from([("shop/web".to_owned(), (1, 3))]);
        let stats = StatsSnapshot { upstreams, ..StatsSnapshot::default() };
        let text = render_once(|| record_proxy(&stats));
        let expected = [
            r#"{service="shop/web",eligible="false"} 2"#,
            r#"{service="shop/web",eligible="true"} 1"#,
        ];
        assert_eq!(samples(&text, "jaco_ingress_upstreams"), expected);
    }

    #[test]
    fn held_requests_and_connections_of_a_service_add_up() {
        let waited = Duration::from_millis(1_250);
        let counts = HoldCounts { waiting: 2, released: 3, waited, ..HoldCounts::default() };
        let holds = vec![("shop/web".to_owned(), counts); 2];
        let stats = StatsSnapshot { holds, ..StatsSnapshot::default() };
        let text = render_once(|| record_proxy(&stats));
        for line in [
            r#"jaco_ingress_held_requests{service="shop/web"} 4"#,
            r#"jaco_ingress_held_seconds_total{service="shop/web"} 2.5"#,
            r#"jaco_ingress_held_total{service="shop/web",outcome="released"} 6"#,
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }

    #[test]
    fn a_flood_is_counted_once() {
        let mut stats = StatsSnapshot::default();
        stats.rejected.insert("flood".to_owned(), 4);
        stats.counts.floods = 3;
        let text = render_once(|| record_proxy(&stats));
        assert_eq!(samples(&text, "jaco_ingress_rejected_total"), [r#"{reason="flood"} 4"#]);
    }
}
