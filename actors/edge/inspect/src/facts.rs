//! Collects this node's facts for `jaco why`. If possible, they are read live from the kernel and
//! the engine instead of from cached state.

use crate::proxy_view;
use jaco_dns_core::Explanation as DnsExplanation;
use jaco_firewall_core::Ruleset;
use jaco_ingress_core::{ListenError, ListenKey, ListenKind};
use jaco_kit::{ChildStatus, error_chain, task};
use jaco_model::{Fault, NodeId};
use jaco_netmesh_core::{Installed, MeshView, PublicKey, Route};
use jaco_runtime::DriverHandle;
use jaco_state::State;
use jaco_why::{
    BridgeFacts, ContainerStatus, DnsAnswer, DnsFacts, Facts, FactsRequest, FirewallFacts,
    IngressFacts, MeshStatus, PeerFacts, TableFacts, UpstreamResolver,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// This node's drivers and status. A driver is `None` if it has not started.
#[derive(Debug)]
pub struct FactSources {
    pub state: Arc<State>,
    pub data_dir: PathBuf,
    pub suspects: BTreeSet<NodeId>,
    /// The result of the last write of the firewall, if there was one.
    pub firewall: Option<Result<(), Fault>>,
    pub netmesh: Option<jaco_netmesh::DriverHandle>,
    pub mesh: MeshView,
    pub dns: Option<jaco_dns::DriverHandle>,
    pub engine: DriverHandle,
    pub proxy: Option<jaco_proxy::ProxyHandle>,
    /// Ingress sockets that could not be opened.
    pub closed: BTreeMap<ListenKey, ListenError>,
    pub orders: Option<bool>,
    pub children: Vec<ChildStatus>,
}

impl FactSources {
    /// Collects the requested facts.
    pub async fn collect(self, look: &FactsRequest) -> Facts {
        let fault = match &self.firewall {
            Some(Ok(())) => None,
            Some(Err(fault)) => Some(fault.message.clone()),
            None => Some("the firewall was not written yet".to_owned()),
        };
        let (filter, mesh, bridges, container) = tokio::join!(
            firewall_facts(look, fault),
            mesh(look, &self),
            bridges(&look.bridges),
            container(look, &self.engine),
        );
        let names = dns_facts(look, self.dns.as_ref());
        let door = look.host.as_deref().map(|host| ingress_facts(host, &self));
        let index = self.state.applied_index;
        let suspects = self.suspects;
        let stopped = self.children.into_iter().filter(|child| !child.is_running);
        let failing =
            stopped.filter_map(|child| Some((child.name.to_owned(), child.failure?))).collect();
        let scarce_memory = jaco_runtime::scarce_memory().await;
        let data_dir = self.data_dir;
        let content_room = task::blocking(move || jaco_content::room(&data_dir)).await;
        Facts {
            index,
            suspects,
            filter,
            mesh,
            bridges,
            names,
            container,
            door,
            proxy: self.proxy.as_ref().map(|proxy| proxy_view(proxy).to_string()),
            failing,
            scarce_memory,
            content_room,
        }
    }
}

async fn firewall_facts(look: &FactsRequest, fault: Option<String>) -> FirewallFacts {
    let read = tokio::task::spawn_blocking(jaco_firewall::read_table).await;
    let found = match read {
        Ok(Ok(found)) => Ok(found),
        Ok(Err(error)) => Err(error_chain(&error)),
        Err(error) => Err(error.to_string()),
    };
    let unread = found.as_ref().err().cloned();
    FirewallFacts { fault, unread, table: found.ok().flatten().map(|found| table(look, &found)) }
}

fn table(look: &FactsRequest, found: &Ruleset) -> TableFacts {
    let [host_ports, published_tcp, published_udp] = found.open_ports();
    TableFacts {
        host_ports,
        published_tcp,
        published_udp,
        blocks_metadata: found.blocks_metadata(),
        rules: found.rule_count(),
        allowed: look.flows.iter().map(|flow| found.allows(flow.from, flow.to)).collect(),
    }
}

async fn mesh(look: &FactsRequest, sources: &FactSources) -> MeshStatus {
    let Some(driver) = &sources.netmesh else {
        return MeshStatus { fault: sources.mesh.fault.clone(), ..MeshStatus::default() };
    };
    let (installed, unread) = match driver.observe().await {
        Ok(installed) => (installed, None),
        Err(error) => (Installed::default(), Some(error_chain(&error))),
    };
    let paths = sources.mesh.paths.iter();
    MeshStatus {
        kind: driver.kind().as_str().to_owned(),
        fault: sources.mesh.fault.clone(),
        unread,
        is_up: installed.device.is_some_and(|device| device.is_up),
        mtu: installed.device.map_or(0, |device| device.mtu),
        has_route: installed.routes.iter().any(|route| matches!(route, Route::Tunnel { .. })),
        paths: paths.map(|path| (path.node.clone(), path.condition.as_str().to_owned())).collect(),
        peer: peer(look, &sources.state, &installed),
    }
}

fn peer(look: &FactsRequest, state: &State, installed: &Installed) -> Option<PeerFacts> {
    let node = state.nodes.get(look.peer.as_ref()?)?;
    let key: PublicKey = node.facts.mesh.as_ref()?.public_key.parse().ok()?;
    let found = installed.peers.get(&key)?;
    let carries = look.flows.iter().map(|flow| {
        found.allowed.iter().any(|net| net.contains(&flow.from) || net.contains(&flow.to))
    });
    Some(PeerFacts {
        endpoint: found.endpoint,
        handshake_seconds: found.handshake_age.map(|age| age.as_secs()),
        carries: carries.collect(),
    })
}

async fn bridges(wanted: &BTreeSet<String>) -> BTreeMap<String, BridgeFacts> {
    let mut found = BTreeMap::new();
    for name in wanted {
        if let Ok(Some(link)) = jaco_netmesh::link(name).await {
            found.insert(name.clone(), BridgeFacts { is_up: link.is_up, mtu: link.mtu });
        }
    }
    found
}

async fn container(look: &FactsRequest, driver: &DriverHandle) -> Option<ContainerStatus> {
    let name = look.container.as_ref()?;
    let pull = name.parse().ok().and_then(|instance| driver.pulls().progress(&instance));
    let pull = pull.map(|far| format!("{}/{} layers", far.layers_done, far.layers_total));
    let Some(engine) = driver.connected_engine().await else {
        let unread = Some("the Docker Engine does not answer".to_owned());
        return Some(ContainerStatus { unread, pull, ..ContainerStatus::default() });
    };
    Some(match engine.container_state(name).await {
        Ok(state) => {
            let full_mounts = engine.full_mounts(name).await;
            ContainerStatus { unread: None, state, pull, full_mounts }
        }
        Err(fault) => {
            ContainerStatus { unread: Some(fault.reason), pull, ..ContainerStatus::default() }
        }
    })
}

fn dns_facts(look: &FactsRequest, dns: Option<&jaco_dns::DriverHandle>) -> DnsFacts {
    let Some(dns) = dns else { return DnsFacts::default() };
    let told =
        look.ask.as_ref().map(|query| dns_answer(dns, dns.explain(query.source, &query.name)));
    DnsFacts { is_there: true, listening: dns.listening().as_ref().clone(), told }
}

fn ingress_facts(host: &str, sources: &FactSources) -> IngressFacts {
    let orders = sources.orders;
    let Some(proxy) = &sources.proxy else {
        return IngressFacts { orders, ..IngressFacts::default() };
    };
    let open = |kind| {
        let all = proxy.open_listeners().into_iter().filter(move |key| key.kind == kind);
        all.map(|key| key.address.to_string()).collect()
    };
    let table = proxy.served_table().unwrap_or_default();
    let closed = sources.closed.iter().filter(|(key, _)| !is_for_other_nodes(key));
    let closed = closed.map(|(key, error)| {
        let socket = ListenKey { address: error.part.unwrap_or(key.address), ..*key };
        (socket.to_string(), error.message.clone())
    });
    let site = table.virtual_host(host);
    let targets = site.iter().flat_map(|site| &site.routes);
    let upstreams = targets.filter_map(|route| {
        let key = (route.deployment.clone(), route.spec.target.as_ref()?.service.clone());
        let chosen = table.services.get(&key).map_or(0, |service| service.endpoints.len());
        Some((format!("{}/{}", key.0, key.1), chosen))
    });
    IngressFacts {
        http: open(ListenKind::Http),
        https: open(ListenKind::Https),
        closed: closed.collect(),
        has_certificate: site.is_some_and(|site| site.certificate.is_some()),
        upstreams: upstreams.collect(),
        orders,
    }
}

/// Returns true for a port that is published at an address which this node lacks.
fn is_for_other_nodes(key: &ListenKey) -> bool {
    let ListenKind::Port(protocol) = key.kind else { return false };
    let bound = jaco_ingress::try_bind(protocol, (key.address.ip(), 0).into());
    bound.is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable)
}

fn dns_answer(dns: &jaco_dns::DriverHandle, explanation: DnsExplanation) -> DnsAnswer {
    match explanation {
        DnsExplanation::InvalidName => DnsAnswer::NoName,
        DnsExplanation::UnknownClient => DnsAnswer::Stranger,
        DnsExplanation::Addresses(addresses) => DnsAnswer::Addresses(addresses),
        DnsExplanation::Services(targets) => DnsAnswer::Services(targets),
        DnsExplanation::Pointer(name) => DnsAnswer::Pointer(name),
        DnsExplanation::NoData => DnsAnswer::Empty,
        DnsExplanation::NxDomain => DnsAnswer::Missing,
        DnsExplanation::Refused => DnsAnswer::Refused,
        DnsExplanation::Forward(own) => {
            let known = dns.upstreams();
            let failing = |address| {
                known.iter().any(|one| one.address == address && (one.is_failing || one.is_loop))
            };
            let list: Vec<_> = match own {
                Some(list) => list.to_vec(),
                None => known.iter().map(|one| one.address).collect(),
            };
            let upstream = |address| UpstreamResolver { address, is_failing: failing(address) };
            DnsAnswer::Forward(list.into_iter().map(upstream).collect())
        }
    }
}
