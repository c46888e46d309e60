//! Builds a [`Table`] from the replicated state, reusing unchanged parts of the previous table.
//!
//! Equal values keep their `Arc`, so tables can be compared by pointer. The cost of a replica
//! change grows with the services of its deployment, not with the routes of the cluster.

use crate::cluster_clients::ClusterClients;
use crate::custom_certificates::{CustomCertificates, custom_certificate};
use crate::dashboard;
use crate::endpoints::{LocalView, service_of};
use crate::listeners::{ListenKey, ListenKind};
use crate::request::{canonical_route_path, sticky};
use crate::route_watch::ProbeMode;
use crate::table::{PortTarget, Route, ServedCertificate, Service, Table, VirtualHost};
use jaco_model::spec::{DeploymentSpec, PortMode, RouteOptions, TlsMode};
use jaco_model::{DeploymentName, InstanceId, ServiceName};
use jaco_queries::{entry_address, serving_wildcard, ticket_secret};
use jaco_state::{DeploymentRoute, State, Wildcard, Wildcards, domain_owner, routed_specs};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

impl Table {
    /// Builds the table for `state`, sharing unchanged values with `before`.
    pub(crate) fn build(state: &State, local: &LocalView, before: &Table) -> Table {
        let mut certificates = CertificateSelector {
            wildcards: Wildcards::of(state),
            before: &before.custom_certificates,
            own: CustomCertificates::new(),
        };
        let ports = build_ports(state, before);
        let fallbacks = ports.iter().filter_map(|(key, port)| VirtualHost::of_fallback(*key, port));
        let fallbacks =
            fallbacks.map(|vhost| reuse(before.virtual_hosts.get(&vhost.domain), vhost));
        let mut table = Table {
            origin: before.origin,
            readiness: before.readiness,
            virtual_hosts: fallbacks
                .chain(build_virtual_hosts(state, local, before, &mut certificates))
                .collect(),
            ports,
            tokens: state
                .challenge_tokens
                .iter()
                // A token with a record belongs to a DNS-01 challenge.
                .filter(|(_, token)| token.record.is_none())
                .map(|(key, token)| (key.clone(), token.key_authorisation.clone()))
                .collect(),
            services: BTreeMap::new(),
            given_up: BTreeSet::new(),
            probe_mode: ProbeMode::of(state),
            entry: entry_address(state),
            cluster_clients: ClusterClients::of(state, &local.me),
            ticket_secret: ticket_secret(state),
            custom_certificates: certificates.own,
        };
        let routed = table.virtual_hosts.iter().flat_map(|vhost| &vhost.routes);
        let routed = routed.flat_map(|route| std::iter::once(route).chain(&route.auth_route));
        let mut targeted: BTreeSet<(DeploymentName, ServiceName)> = routed
            .filter_map(|route| {
                let target = route.spec.target.as_ref()?;
                Some((route.deployment.clone(), target.service.clone()))
            })
            .collect();
        targeted.extend(
            table.ports.values().map(|port| (port.deployment.clone(), port.service.clone())),
        );
        for key in targeted {
            if let Some(service) = build_service(state, local, before, &key) {
                table.services.insert(key, service);
            }
        }
        table.given_up = given_up(state, &table);
        table
    }

    /// Returns a copy with the endpoints of the `touched` deployments recomputed.
    pub(crate) fn refreshed(
        &self,
        state: &State,
        local: &LocalView,
        touched: &BTreeSet<DeploymentName>,
    ) -> Table {
        let mut table = self.clone();
        for (key, service) in &mut table.services {
            if touched.contains(&key.0)
                && let Some(now) = build_service(state, local, self, key)
            {
                *service = now;
            }
        }
        table.given_up = given_up(state, &table);
        table
    }

    /// Compares two tables by pointer. The result is exact if one was built from the other.
    pub(crate) fn is_same(&self, other: &Table) -> bool {
        let mut sites = self.virtual_hosts.iter().zip(&other.virtual_hosts);
        self.virtual_hosts.len() == other.virtual_hosts.len()
            && sites.all(|(one, other)| Arc::ptr_eq(one, other))
            && maps_ptr_eq(&self.services, &other.services)
            && maps_ptr_eq(&self.ports, &other.ports)
            && self.readiness == other.readiness
            && self.given_up == other.given_up
            && self.probe_mode == other.probe_mode
            && self.entry == other.entry
            && self.cluster_clients == other.cluster_clients
            && self.tokens == other.tokens
            && self.ticket_secret == other.ticket_secret
    }
}

/// Returns the given-up instances of the services behind the table's ports.
fn given_up(state: &State, table: &Table) -> BTreeSet<InstanceId> {
    let services = table.ports.values().map(|port| (port.deployment.clone(), port.service.clone()));
    let mut ids = BTreeSet::new();
    for service in services.collect::<BTreeSet<_>>() {
        let ended = state.replicas_of(&service).flat_map(|replica| &replica.past);
        ids.extend(ended.filter(|old| old.is_given_up()).map(|old| old.id.clone()));
    }
    ids
}

fn maps_ptr_eq<K: Eq, V>(one: &BTreeMap<K, Arc<V>>, other: &BTreeMap<K, Arc<V>>) -> bool {
    let mut pairs = one.iter().zip(other);
    one.len() == other.len() && pairs.all(|(a, b)| Arc::ptr_eq(a.1, b.1) && a.0 == b.0)
}

/// Returns `before` if it equals `now`, otherwise a new `Arc`.
fn reuse<V: PartialEq>(before: Option<&Arc<V>>, now: V) -> Arc<V> {
    before.filter(|before| ***before == now).map_or_else(|| Arc::new(now), Arc::clone)
}

fn build_service(
    state: &State,
    local: &LocalView,
    before: &Table,
    key: &(DeploymentName, ServiceName),
) -> Option<Arc<Service>> {
    let now = match state.current(&key.0) {
        Some(record) => service_of(state, local, &record.spec, record.spec.services.get(&key.1)?),
        None if key.0.as_str() == DeploymentSpec::DASHBOARD.0 => dashboard::service(local),
        None => return None,
    };
    Some(reuse(before.services.get(key), now))
}

fn build_virtual_hosts(
    state: &State,
    local: &LocalView,
    before: &Table,
    certificates: &mut CertificateSelector<'_>,
) -> Vec<Arc<VirtualHost>> {
    let dashboard = dashboard::local_spec(state, local);
    let mut by_domain: BTreeMap<&str, Vec<DeploymentRoute<'_>>> = BTreeMap::new();
    for spec in routed_specs(state) {
        let spec = match &dashboard {
            Some(local) if spec.is_dashboard() => local,
            _ => spec,
        };
        for route in &spec.routes {
            by_domain.entry(&route.domain).or_default().push((spec, route));
        }
    }
    let mut options = OptionsInterner::default();
    let vhost = |(domain, routes): (&str, Vec<_>)| {
        let before = before.virtual_hosts.get(domain);
        let previous = before.map(AsRef::as_ref);
        let mut now = build_virtual_host(state, domain, &routes, previous, &mut options)?;
        let (owner, first) = domain_owner(&routes)?;
        let previous = before.and_then(|vhost| vhost.certificate.as_ref());
        now.certificate = certificates.select(state, domain, owner, &first.tls, previous);
        Some(reuse(before, now))
    };
    by_domain.into_iter().filter_map(vhost).collect()
}

/// Builds a virtual host, without its certificate, from the routes of the domain's owner and of the
/// deployments in `shared_with`.
fn build_virtual_host(
    state: &State,
    domain: &str,
    routes: &[DeploymentRoute<'_>],
    before: Option<&VirtualHost>,
    options: &mut OptionsInterner,
) -> Option<VirtualHost> {
    let (owner, first) = domain_owner(routes)?;
    let may_add = |name: &DeploymentName| {
        let mut own = routes.iter().filter(|(spec, _)| spec.name == owner.name);
        *name == owner.name || own.any(|(_, route)| route.shared_with.contains(name))
    };
    // Keyed by normalised path, so that a deployment cannot take over another's path by encoding it
    // differently.
    let mut served: BTreeMap<Cow<'_, str>, Arc<Route>> = BTreeMap::new();
    let (own, others): (Vec<_>, Vec<_>) =
        routes.iter().partition(|(spec, _)| spec.name == owner.name);
    // The first route of a path wins, so the owner's routes go first.
    for (spec, route) in own.into_iter().chain(others) {
        let path = canonical_route_path(&route.path);
        if served.contains_key(&path) || !may_add(&spec.name) {
            continue;
        }
        let route = &*sticky::with_shared_cookie((spec, route), routes);
        let auth = route.options.forward_auth.as_ref();
        let may_ask = auth.is_some_and(|auth| state.check_auth_service(spec, auth).is_ok());
        let previous = before.and_then(|vhost| vhost.routes.get(&path));
        let previous = previous.filter(|previous| previous.auth_route.is_some() == may_ask);
        let route_now = match previous.filter(|previous| previous.matches_spec(&spec.name, route)) {
            Some(previous) => {
                options.insert(&previous.spec.options);
                previous.clone()
            }
            None => {
                let options = options.intern(&route.options);
                let route = Route::new(spec.name.clone(), route, options);
                Arc::new(if may_ask { route.with_auth_route() } else { route })
            }
        };
        served.insert(path, route_now);
    }
    Some(VirtualHost {
        domain: domain.to_owned(),
        owner: owner.name.clone(),
        tls: first.tls.clone(),
        certificate: None,
        routes: served.into_values().collect(),
    })
}

/// Interns route options, so that routes with equal options share one allocation.
#[derive(Debug, Default)]
pub(crate) struct OptionsInterner(VecDeque<Arc<RouteOptions>>);

/// Capacity of the interner. The oldest entry is evicted first.
const INTERNED_OPTIONS: usize = 8;

impl OptionsInterner {
    /// Makes `options` available for sharing.
    fn insert(&mut self, options: &Arc<RouteOptions>) {
        if self.0.iter().any(|known| Arc::ptr_eq(known, options)) {
            return;
        }
        self.0.truncate(INTERNED_OPTIONS - 1);
        self.0.push_front(options.clone());
    }

    /// Returns an interned value equal to `wanted`, adding one if needed.
    pub(crate) fn intern(&mut self, wanted: &RouteOptions) -> Arc<RouteOptions> {
        let known = self.0.iter().find(|known| ***known == *wanted);
        let shared = known.map_or_else(|| Arc::new(wanted.clone()), Arc::clone);
        self.insert(&shared);
        shared
    }
}

/// Selects the certificate of each virtual host: custom, wildcard or issued by ACME.
struct CertificateSelector<'s> {
    wildcards: Wildcards<'s>,
    before: &'s CustomCertificates,
    own: CustomCertificates,
}

impl CertificateSelector<'_> {
    /// Returns the certificate to serve, reusing `previous` if it is unchanged.
    fn select(
        &mut self,
        state: &State,
        domain: &str,
        owner: &DeploymentSpec,
        tls: &TlsMode,
        previous: Option<&Arc<ServedCertificate>>,
    ) -> Option<Arc<ServedCertificate>> {
        match tls {
            TlsMode::Own(secret) => {
                custom_certificate(self.before, &mut self.own, owner.secrets.get(secret)?)
            }
            TlsMode::Auto => {
                let wildcard =
                    serving_wildcard(&self.wildcards, state, domain, &owner.name).cloned();
                if let Some(Wildcard { domain, owner, tls, .. }) = &wildcard
                    && matches!(tls, TlsMode::Own(_))
                {
                    return self.select(state, domain, owner, tls, previous);
                }
                let from = wildcard.map_or(domain, |wildcard| wildcard.domain);
                let issued = state.certificates.get(from)?.issued.as_ref()?;
                let chain_pem = issued.chain.clone();
                let key_pem = issued.key.reveal().to_owned();
                Some(reuse(previous, ServedCertificate { chain_pem, key_pem }))
            }
            TlsMode::Off => None,
        }
    }
}

fn build_ports(state: &State, before: &Table) -> BTreeMap<ListenKey, Arc<PortTarget>> {
    let mut ports: BTreeMap<ListenKey, Arc<PortTarget>> = BTreeMap::new();
    for spec in routed_specs(state) {
        for service in spec.services.values() {
            for port in service.ports.iter().filter(|port| port.mode == PortMode::Ingress) {
                let Some(published) = port.published else { continue };
                let host = IpAddr::V4(port.host_ip.unwrap_or(Ipv4Addr::UNSPECIFIED));
                let address = SocketAddr::new(host, published);
                let key = ListenKey { kind: ListenKind::Port(port.protocol), address };
                let target = PortTarget {
                    deployment: spec.name.clone(),
                    service: service.name.clone(),
                    port: port.target,
                    options: port.options.clone(),
                    shows_client: spec.hides_clients(service, port).is_none()
                        && port.options.proxy_protocol.is_none(),
                };
                // No conflict is possible: the state machine rejects a port that is published
                // twice.
                ports.entry(key).or_insert_with(|| reuse(before.ports.get(&key), target));
            }
        }
    }
    ports
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::Millis;
    use jaco_model::spec::{RouteSpec, RouteTarget, SameSite, Sticky, UpstreamProtocol};

    #[test]
    fn routes_share_equal_options_also_with_those_that_are_kept() {
        let with = |limit| RouteOptions { body_limit: limit, ..RouteOptions::default() };
        let previous = Arc::new(with(Some(1)));
        let mut options = OptionsInterner::default();
        options.insert(&previous);
        assert!(Arc::ptr_eq(&options.intern(&with(Some(1))), &previous));
        let plain = options.intern(&with(None));
        for limit in 1..INTERNED_OPTIONS as u64 {
            assert_eq!(options.intern(&with(Some(limit))).body_limit, Some(limit));
            assert!(Arc::ptr_eq(&options.intern(&with(None)), &plain), "{limit}");
        }
        for limit in 0..INTERNED_OPTIONS as u64 {
            options.intern(&with(Some(100 + limit)));
        }
        assert_eq!(options.0.len(), INTERNED_OPTIONS);
        assert!(!Arc::ptr_eq(&options.intern(&with(None)), &plain), "forgotten for others");
    }

    #[test]
    fn the_paths_of_one_service_share_their_default_cookie() {
        let cases = [
            ("", "web", "jaco_lb_a.test", "jaco_lb_a.test"),
            ("/api", "api", "jaco_lb_a.test~api", "jaco_lb_a.test~api"),
            ("/named", "web", "jaco_lb_mine", "jaco_lb_mine"),
            ("/socket", "web", "jaco_lb_a.test~socket", "jaco_lb_a.test"),
            ("/v2", "api", "jaco_lb_a.test~v2", "jaco_lb_a.test~api"),
        ];
        let mut spec = fixtures::deployment("shop", &[]);
        for (path, service, cookie, _) in cases {
            let mut route = fixtures::route("a.test", path, TlsMode::Off);
            let service = ServiceName::new(service);
            let protocol = UpstreamProtocol::Http;
            route.target = Some(RouteTarget { service, port: 80, protocol, verify: false });
            route.options.sticky =
                Some(Sticky { cookie: cookie.into(), ttl: Millis(0), same_site: SameSite::Lax });
            spec.routes.push(route);
        }
        let routes: Vec<_> = spec.routes.iter().map(|route| (&spec, route)).collect();
        let build = |before| {
            build_virtual_host(
                &State::default(),
                "a.test",
                &routes,
                before,
                &mut OptionsInterner::default(),
            )
            .unwrap()
        };
        let first = build(None);
        let second = build(Some(&first));
        for (path, _, _, served) in cases {
            let route = first.routes.get(path).unwrap();
            assert_eq!(route.spec.options.sticky.as_ref().unwrap().cookie, served, "{path}");
            assert!(Arc::ptr_eq(route, second.routes.get(path).unwrap()), "{path} is reused");
        }
    }

    #[test]
    fn a_guest_cannot_write_the_path_of_an_owner_in_another_way() {
        let spec = |name: &str, path: &str, guests: &[&str]| DeploymentSpec {
            routes: [RouteSpec {
                shared_with: guests.iter().map(|name| DeploymentName::new(*name)).collect(),
                ..fixtures::route("a.test", path, TlsMode::Off)
            }]
            .into(),
            ..fixtures::deployment(name, &[])
        };
        let owner = spec("a", "/k%C3%A4se", &["b"]);
        for written in ["/k%c3%a4se", "/k\u{e4}se", "/%6b%C3%A4se"] {
            let guest = spec("b", written, &[]);
            let routes = [&owner, &guest].map(|spec| (spec, &spec.routes[0]));
            let vhost = build_virtual_host(
                &State::default(),
                "a.test",
                &routes,
                None,
                &mut OptionsInterner::default(),
            )
            .expect("a site");
            let owners: Vec<&str> =
                vhost.routes.iter().map(|route| route.deployment.as_str()).collect();
            assert_eq!(owners, ["a"], "{written}");
        }
    }
}
