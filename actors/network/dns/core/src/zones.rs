//! The lookup tables, computed once per relevant change of the state.
//!
//! Each local container belongs to one [`View`], determined by its deployment, its set of
//! networks, and whether it can use slot addresses. So there are about as many views as services. A view
//! holds every form of every visible name, with only the addresses in the view's networks. This enforces
//! isolation: an address in any other network is not in the table.

use crate::name::{Key, key};
use crate::settings::TTL_MAX;
use crate::tlds::is_top_level;
use crate::view::View;
use crate::zone_input::{ContainerEntry, ZoneInput};
use ipnet::Ipv4Net;
use jaco_model::DeploymentName;
use jaco_model::entity::Scope;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// The permitted clients and their views. Immutable; each change builds a new value.
#[derive(Debug)]
pub struct Zones {
    pub(crate) sources: BTreeMap<Ipv4Addr, Client>,
    /// Deployment names. A query whose last label is one of them is never forwarded.
    pub(crate) internal_suffixes: BTreeSet<Key>,
    pub(crate) pool: Option<Ipv4Net>,
    pub(crate) ttl: u32,
    /// The SOA serial.
    pub(crate) serial: u32,
    input: Arc<ZoneInput>,
}

/// A local container that may send queries.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) view: Arc<View>,
    forwarders: Option<Arc<[SocketAddr]>>,
    /// Maps slot addresses to the container addresses that this client gets instead.
    direct: Arc<BTreeMap<Ipv4Addr, Ipv4Addr>>,
}

impl Client {
    /// Returns the address to send to this client for an address in its view.
    pub(crate) fn visible_address(&self, address: Ipv4Addr) -> Ipv4Addr {
        self.direct.get(&address).copied().unwrap_or(address)
    }

    /// Returns the upstream resolvers of the client's service, or `None` to use those of the node.
    pub fn forwarders(&self) -> Option<&Arc<[SocketAddr]>> {
        self.forwarders.as_ref()
    }
}

impl Default for Zones {
    fn default() -> Zones {
        Zones::build(&ZoneInput::default(), 0)
    }
}

impl Zones {
    /// Builds the zones. `serial` is the SOA serial and should increase with each build.
    pub fn build(input: &ZoneInput, serial: u32) -> Zones {
        let mut views: BTreeMap<_, Arc<View>> = BTreeMap::new();
        let mut lists: BTreeMap<&[SocketAddr], Arc<[SocketAddr]>> = BTreeMap::new();
        let mut sources = BTreeMap::new();
        let by_scope = ScopeIndex::of(input);
        // A container in another's namespace sends its queries from the owner's addresses.
        let is_client =
            |container: &&ContainerEntry| container.is_local && !container.shares_namespace;
        for container in input.containers.iter().filter(is_client) {
            let addresses = addresses(container);
            if addresses.is_empty() {
                continue;
            }
            let scopes: BTreeSet<&Scope> = container.networks.keys().collect();
            let uses_slots = !container.needs_direct_addresses;
            let view =
                views.entry((&container.deployment, scopes.clone(), uses_slots)).or_insert_with(
                    || Arc::new(by_scope.view(&container.deployment, &scopes, uses_slots)),
                );
            let forwarders = (!container.forwarders.is_empty()).then(|| {
                let list = lists.entry(&container.forwarders);
                list.or_insert_with(|| Arc::from(container.forwarders.as_slice())).clone()
            });
            let direct = Arc::new(direct_addresses(input, container));
            for address in addresses {
                let source = Client {
                    view: view.clone(),
                    forwarders: forwarders.clone(),
                    direct: direct.clone(),
                };
                sources.insert(address, source);
            }
        }
        let names = input.deployments.iter();
        let internal_suffixes = names.filter(|name| !is_top_level(name.as_str()));
        let internal_suffixes = internal_suffixes.filter_map(|name| key(name.as_str())).collect();
        Zones {
            sources,
            internal_suffixes,
            pool: input.pool,
            ttl: input.ttl.min(TTL_MAX),
            serial,
            input: Arc::new(input.clone()),
        }
    }

    /// Returns the input, from which another process builds the same zones.
    pub fn input(&self) -> &Arc<ZoneInput> {
        &self.input
    }

    pub fn serial(&self) -> u32 {
        self.serial
    }

    /// Returns the local container that has `address`.
    pub fn source(&self, address: Ipv4Addr) -> Option<&Client> {
        self.sources.get(&address)
    }

    /// Returns true if `address` is in the pool of container addresses.
    pub fn is_pool(&self, address: Ipv4Addr) -> bool {
        self.pool.is_some_and(|pool| pool.contains(&address))
    }

    /// Returns true if the service of a client lists `upstream` as its resolver.
    pub fn forwards_to(&self, upstream: &SocketAddr) -> bool {
        self.sources.values().filter_map(Client::forwarders).any(|list| list.contains(upstream))
    }
}

/// Returns the slot addresses that are replaced by container addresses for `client`.
///
/// Replicas of one service see each other's container addresses: Kafka and ZooKeeper bind to the
/// address that their name resolves to, and must not reach one replica under another's address.
fn direct_addresses(input: &ZoneInput, client: &ContainerEntry) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
    let is_sibling = |other: &ContainerEntry| {
        other.service == client.service && other.deployment == client.deployment
    };
    let others = input
        .containers
        .iter()
        .filter(|other| other.is_ready && (client.needs_direct_addresses || is_sibling(other)));
    // The client comes last, so that it wins its own slot even while a predecessor still runs.
    let attachments = others.chain([client]).flat_map(|container| container.networks.values());
    attachments.filter_map(|attachment| attachment.slot_address.zip(attachment.address)).collect()
}

fn addresses(container: &ContainerEntry) -> Vec<Ipv4Addr> {
    container.networks.values().filter_map(|attachment| attachment.address).collect()
}

/// An index from each network to the positions of its services and containers in the input.
struct ScopeIndex<'d> {
    input: &'d ZoneInput,
    services: BTreeMap<&'d Scope, Vec<usize>>,
    containers: BTreeMap<&'d Scope, Vec<usize>>,
}

impl<'d> ScopeIndex<'d> {
    fn of(input: &'d ZoneInput) -> ScopeIndex<'d> {
        let mut services: BTreeMap<&Scope, Vec<usize>> = BTreeMap::new();
        for (at, service) in input.services.iter().enumerate() {
            for scope in service.networks.keys() {
                services.entry(scope).or_default().push(at);
            }
        }
        let mut containers: BTreeMap<&Scope, Vec<usize>> = BTreeMap::new();
        for (at, container) in input.containers.iter().enumerate() {
            for scope in container.networks.keys() {
                containers.entry(scope).or_default().push(at);
            }
        }
        ScopeIndex { input, services, containers }
    }

    fn view(
        &self,
        deployment: &DeploymentName,
        scopes: &BTreeSet<&Scope>,
        uses_slots: bool,
    ) -> View {
        let find = |index: &BTreeMap<&Scope, Vec<usize>>| -> BTreeSet<usize> {
            scopes.iter().filter_map(|scope| index.get(*scope)).flatten().copied().collect()
        };
        let services = find(&self.services).into_iter();
        let containers = find(&self.containers).into_iter();
        View::build(
            deployment,
            scopes,
            uses_slots,
            services.map(|at| &self.input.services[at]),
            containers.map(|at| &self.input.containers[at]),
        )
    }
}
