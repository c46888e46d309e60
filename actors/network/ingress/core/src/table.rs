//! The routing table: an immutable snapshot that is replaced as a whole.

use crate::cluster_clients::ClusterClients;
use crate::custom_certificates::CustomCertificates;
use crate::listeners::ListenKey;
use crate::name_index::{NameIndex, Named};
use crate::readiness::Readiness;
use crate::request::canonical_route_path;
use crate::route_watch::ProbeMode;
use crate::routes::HostRoutes;
use jaco_model::client_address::ClientOption;
use jaco_model::private_network;
use jaco_model::spec::{
    EntryAddress, PortOptions, RouteOptions, RouteSpec, RouteTarget, TlsMode, UpstreamProtocol,
};
use jaco_model::{DeploymentName, InstanceId, Millis, NodeId, ServiceName, WallMs};
use jaco_queries::TicketSecret;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// All virtual hosts, ports and endpoints that one node serves.
#[derive(Clone, Debug, Default)]
pub struct Table {
    pub origin: TableOrigin,
    pub readiness: Readiness,
    pub probe_mode: ProbeMode,
    /// Virtual hosts by domain. Wildcards start with `*.`; `*` is the catch-all.
    pub virtual_hosts: NameIndex<Arc<VirtualHost>>,
    /// Endpoints of the services that a route or a port targets.
    pub services: BTreeMap<(DeploymentName, ServiceName), Arc<Service>>,
    /// Targets of TCP and UDP listeners.
    pub ports: BTreeMap<ListenKey, Arc<PortTarget>>,
    /// The former replicas behind `ports` that the cluster has given up. Their connections get no
    /// time to finish.
    pub given_up: BTreeSet<InstanceId>,
    /// The entry's address, at which ports are bound before the host has it.
    pub entry: Option<EntryAddress>,
    pub cluster_clients: ClusterClients,
    /// Responses to HTTP-01 challenges by (domain, token).
    pub tokens: BTreeMap<(String, String), String>,
    pub ticket_secret: Option<TicketSecret>,
    /// Parse cache of custom certificates, used to build the next table.
    pub custom_certificates: CustomCertificates,
}

impl Table {
    /// Looks up a service that a route or a port targets.
    pub fn service(
        &self,
        deployment: &DeploymentName,
        name: &ServiceName,
    ) -> Option<&Arc<Service>> {
        self.services.get(&(deployment.clone(), name.clone()))
    }
}

/// The state in which a table has last changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableOrigin {
    /// The cluster's epoch. Indexes of different epochs are not comparable.
    pub epoch: u64,
    /// The applied log index.
    pub index: u64,
}

/// A domain with its certificate and routes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualHost {
    /// Lower case, optionally starting with `*.`.
    pub domain: String,
    /// The deployment that owns the domain.
    pub owner: DeploymentName,
    pub tls: TlsMode,
    pub certificate: Option<Arc<ServedCertificate>>,
    pub routes: HostRoutes,
}

impl Named for VirtualHost {
    fn name(&self) -> &str {
        &self.domain
    }
}

/// A certificate chain and its key. The driver parses equal values only once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedCertificate {
    /// Leaf first.
    pub chain_pem: String,
    /// PKCS#8 or SEC1, PEM.
    pub key_pem: String,
}

impl std::fmt::Debug for ServedCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "(certificate, {} bytes, and its key)", self.chain_pem.len())
    }
}

/// A route and the deployment that defines it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub deployment: DeploymentName,
    pub spec: RouteConfig,
    /// The route to the auth service. Without it, a route with `forward_auth` is closed.
    pub auth_route: Option<Arc<Route>>,
}

/// The parts of a [`RouteSpec`] that are needed to serve requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteConfig {
    pub domain: String,
    /// Percent-encoded in the same way as request paths.
    pub path: String,
    pub target: Option<RouteTarget>,
    pub tls: TlsMode,
    /// Shared between routes: options are large and mostly equal, and a single copy stays in the
    /// CPU cache.
    pub options: Arc<RouteOptions>,
}

impl Route {
    /// Creates a route. `options` must equal `spec.options`.
    pub fn new(deployment: DeploymentName, spec: &RouteSpec, options: Arc<RouteOptions>) -> Route {
        let spec = RouteConfig {
            domain: spec.domain.clone(),
            path: canonical_route_path(&spec.path).into_owned(),
            target: spec.target.clone(),
            tls: spec.tls.clone(),
            options,
        };
        Route { deployment, spec, auth_route: None }
    }

    /// Adds the route to the auth service, which the caller has found open to this deployment.
    pub fn with_auth_route(mut self) -> Route {
        let Some(auth) = &self.spec.options.forward_auth else { return self };
        let service = auth.service.clone();
        let protocol = UpstreamProtocol::Http;
        let mut options = RouteOptions::default();
        // `auth.timeout` limits all attempts together.
        options.timeouts.response = Millis(0);
        let spec = RouteConfig {
            target: Some(RouteTarget { service, port: auth.port, protocol, verify: false }),
            options: Arc::new(options),
            ..self.spec.clone()
        };
        let deployment = auth.deployment.as_ref().unwrap_or(&self.deployment).clone();
        self.auth_route = Some(Arc::new(Route { deployment, spec, auth_route: None }));
        self
    }

    /// Returns true if both routes forward to the same service.
    pub fn has_service_of(&self, other: &Route) -> bool {
        let targets = self.spec.target.as_ref().zip(other.spec.target.as_ref());
        self.deployment == other.deployment && targets.is_some_and(|(a, b)| a.service == b.service)
    }

    /// Returns true if an option of the route can block requests.
    pub fn has_guards(&self) -> bool {
        self.spec.options.has_guards()
    }

    /// Returns true if the route uses basic auth and must not forward the credentials.
    pub fn strips_credentials(&self) -> bool {
        self.spec.options.basic_auth.as_ref().is_some_and(|auth| !auth.forward)
    }

    /// Returns true if `spec` would produce this route. The caller has already compared the paths.
    pub(crate) fn matches_spec(&self, deployment: &DeploymentName, spec: &RouteSpec) -> bool {
        let own = &self.spec;
        self.deployment == *deployment
            && own.domain == spec.domain
            && (&own.target, &own.tls) == (&spec.target, &spec.tls)
            && *own.options == spec.options
    }
}

impl Named for Route {
    fn name(&self) -> &str {
        &self.spec.path
    }
}

/// A service and the replicas that may take requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub deployment: DeploymentName,
    pub name: ServiceName,
    /// Eligible replicas by instance, in order.
    pub endpoints: Vec<Endpoint>,
    /// The services of the deployment that are away on purpose, and for which its visitors are held.
    /// It may be one of them.
    pub awaited: BTreeSet<ServiceName>,
    /// Desired replica count. It does not affect the routing.
    pub wanted: u32,
    /// Time for open connections to finish after their replica is removed.
    pub drain_timeout: Millis,
}

/// One replica that may take requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    pub instance: InstanceId,
    pub address: Ipv4Addr,
    pub node: NodeId,
    /// True if the replica runs on this node.
    pub is_local: bool,
    /// True if another endpoint replaces this one in its slot. A reserve keeps its connections, and
    /// gets new ones only as a retry or if no other endpoint can take them.
    pub is_reserve: bool,
    /// In cluster time.
    pub ready_since: WallMs,
    /// The form in which a client's address reaches the endpoint's node, if any does.
    pub client_option: Option<ClientOption>,
}

impl Endpoint {
    /// Returns true if an attempt prefers this endpoint to those of the other kind. A retry prefers
    /// a reserve, because the replicas of a failing version could use up all attempts.
    pub(crate) fn suits_attempt(&self, is_retry: bool) -> bool {
        self.is_reserve == is_retry
    }
}

/// The service behind a published port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortTarget {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    /// Port in the containers.
    pub port: u16,
    pub options: PortOptions,
    /// Replicas see the client's address, not the node's.
    pub shows_client: bool,
}

impl PortTarget {
    /// Returns false for a client from the internet at a private port.
    pub fn admits(&self, client: IpAddr) -> bool {
        !self.options.is_private || private_network::is_private(client)
    }

    /// Returns the IPv4 option that passes a client's address to `endpoint`. It is empty if the
    /// replica is to see the node's address.
    pub fn client_option(&self, client: IpAddr, endpoint: &Endpoint) -> Vec<u8> {
        match (client.to_canonical(), endpoint.client_option) {
            (IpAddr::V4(ip), Some(option))
                if self.shows_client && !ip.is_loopback() && !ip.is_unspecified() =>
            {
                option.encode(ip)
            }
            _ => Vec::new(),
        }
    }
}
