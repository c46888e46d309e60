//! Endpoint and route fixtures.

use jaco_ingress_core::request::{EndpointState, Selection};
use jaco_ingress_core::{Endpoint, Route};
use jaco_kit_core::Mono;
use jaco_model::spec::{LbPolicy, LoadBalancing, TlsMode};
use jaco_model::{DeploymentName, NodeId, WallMs};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// A time long after slow start has ended.
pub(crate) const NOW: Mono = Mono(1_000_000);

pub(crate) fn address(n: usize) -> Ipv4Addr {
    Ipv4Addr::from(0x0a50_0000 + u32::try_from(n).expect("few"))
}

/// Replicas of this and of other nodes.
pub(crate) fn endpoints(locals: &[bool]) -> Vec<Endpoint> {
    let endpoint = |(n, is_local): (usize, &bool)| Endpoint {
        instance: format!("shop-web-{n}.g1").parse().expect("an instance"),
        address: address(n),
        node: NodeId::new("n1"),
        is_local: *is_local,
        is_reserve: false,
        ready_since: WallMs(0),
        client_option: None,
    };
    locals.iter().enumerate().map(endpoint).collect()
}

pub(crate) fn loads(count: usize) -> Vec<EndpointState> {
    (0..count).map(|n| EndpointState::new(address(n), Mono(0))).collect()
}

/// Ejects an endpoint at `NOW`.
pub(crate) fn eject(load: &EndpointState) {
    for _ in 0..3 {
        load.record_connect_failure(NOW);
    }
}

pub(crate) fn balancing(policy: LbPolicy) -> LoadBalancing {
    LoadBalancing { policy, ..LoadBalancing::default() }
}

pub(crate) fn selection(lb: &LoadBalancing, number: u64) -> Selection<'_> {
    Selection {
        lb,
        max_concurrent: None,
        affinity: number,
        sticky_index: None,
        tried: &[],
        now: NOW,
        random: number.wrapping_mul(0x9e37_79b9_7f4a_7c15),
        turn: number,
    }
}

pub(crate) fn later(secs: u64) -> Mono {
    NOW.plus(Duration::from_secs(secs))
}

/// Builds a route with a method list, as an example of a guard.
pub(crate) fn guarded(domain: &str, path: &str) -> Route {
    let mut route = route(domain, path);
    Arc::make_mut(&mut route.spec.options).methods.insert("GET".to_owned());
    route
}

pub(crate) fn route(domain: &str, path: &str) -> Route {
    let spec = jaco_fixtures::route(domain, path, TlsMode::Off);
    Route::new(DeploymentName::new("shop"), &spec, Arc::default())
}
