//! Starts the drivers of the cluster network from the configuration, and derives the settings of
//! their cores: firewall, DNS, ingress, ACME and mesh.

use crate::config::{AccountBinding, Config, files};
use crate::hub::{Cores, Hub};
use crate::socket_store::SocketStore;
use ipnet::IpNet;
use jaco_ingress::ListenHost;
use jaco_ingress_core::{ListenKey, ListenKind};
use jaco_kit::descriptors::Purpose;
use jaco_kit::{Branch, Clock, Entropy, error_chain, task};
use jaco_model::entity::MeshKind;
use jaco_model::name::MESH_INTERFACE;
use jaco_model::spec::{AccessLog, DnsProvider, Protocol, SecretText};
use jaco_model::{ClusterId, NodeId};
use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

/// BLAKE3 context for deriving the sticky-session cookie key, which all nodes must share.
const COOKIE_KEY: &str = "jaco 2026 cookies that keep clients at their replicas";

/// Delay before retrying a socket that could not be opened.
const LISTEN_RETRY: Duration = Duration::from_secs(5);

/// The inputs for starting the network components.
pub(crate) struct NetworkSetup<'a> {
    pub(crate) config: &'a Config,
    pub(crate) clock: Clock,
    pub(crate) hub: &'a Hub,
    pub(crate) sockets: &'a Arc<SocketStore>,
    pub(crate) node: NodeId,
    pub(crate) cluster: ClusterId,
    /// False if the node can never have peers and so needs no mesh.
    pub(crate) opens_ports: bool,
}

/// The settings of the network's cores.
pub(crate) struct NetworkSettings {
    pub(crate) firewall: jaco_firewall_core::Options,
    pub(crate) ingress: jaco_ingress_core::Settings,
    pub(crate) acme: jaco_acme_core::Settings,
}

impl NetworkSetup<'_> {
    /// Starts all drivers. One that fails to start is logged, and containers that need it do not
    /// start.
    ///
    /// # Errors
    /// Fails if random bytes cannot be read from the kernel.
    pub(crate) fn start(&self, cores: &Cores) -> io::Result<NetworkSettings> {
        self.dns();
        if self.opens_ports {
            self.hub.expect_mesh();
            self.netmesh(cores.clone(), Entropy.seed()?);
        }
        let hub = self.hub.clone();
        let watch = move || hub.clone().watch_host();
        actix::spawn(task::restarting(Branch::Network, "host-watch", watch));
        actix::spawn(task::restarting(Branch::Network, "drop-log", jaco_firewall::log_drops));
        let acme = self.certificates(Entropy.seed()?);
        Ok(NetworkSettings { firewall: self.firewall(), ingress: self.ingress(), acme })
    }

    fn firewall(&self) -> jaco_firewall_core::Options {
        let driver = jaco_firewall::DriverHandle::spawn(self.hub.mailboxes().firewall.sender());
        self.hub.update_drivers(|drivers| drivers.firewall = started("firewall", driver));
        let isolation = &self.config.isolation;
        let ingress = &self.config.ingress;
        let is_public =
            |at: &&SocketAddr| ingress.enabled && at.is_ipv4() && !at.ip().is_loopback();
        let public = ingress.http_addr.iter().chain(&ingress.https_addr).filter(is_public);
        let mut options = jaco_firewall_core::Options {
            ingress_ports: public.map(SocketAddr::port).collect(),
            host_ports: isolation.host_ports.iter().copied().collect(),
            block_metadata: isolation.block_metadata,
            ..jaco_firewall_core::Options::default()
        };
        let Config { listen_addr, cluster_addr, api, wg_port, .. } = self.config;
        let port = |address: &String| address.rsplit_once(':')?.1.parse::<u16>().ok();
        options.control_ports.extend([listen_addr, cluster_addr].into_iter().filter_map(port));
        options.control_ports.extend(api.listen.iter().map(SocketAddr::port).chain([*wg_port]));
        options
    }

    fn dns(&self) {
        let mut config = jaco_dns::Config::new(self.clock);
        config.forwarders = forwarders(&self.config.dns.forwarders);
        config.store = self.sockets.for_drivers().map(|store| store as _);
        let driver = jaco_dns::DriverHandle::spawn(config, self.hub.mailboxes().dns.sender());
        self.hub.update_drivers(|drivers| drivers.dns = started("DNS responder", driver));
    }

    fn ingress(&self) -> jaco_ingress_core::Settings {
        let keys = &self.config.ingress;
        let mut config = jaco_ingress::Config::new(self.clock);
        let host = rustix::system::uname().nodename().to_string_lossy().to_ascii_lowercase();
        config.names = vec![host];
        config.trusted_proxies = networks(&keys.trusted_proxies);
        config.proxy_protocol = networks(&keys.proxy_protocol);
        config.connections.node = connections(keys.max_connections);
        config.connections.client = keys.connections_per_client;
        if keys.max_connections == 0 {
            config.connections.leave_room_for_other_clients();
        }
        config.header_timeout = Duration::from_millis(keys.header_timeout);
        config.idle_timeout = Duration::from_millis(keys.idle_timeout);
        config.proxy_idle_timeout = config.proxy_idle_timeout.max(config.idle_timeout);
        config.access_log = match keys.access_log.as_str() {
            "off" => AccessLog::Off,
            "all" => AccessLog::All,
            _ => AccessLog::Errors,
        };
        let file = &keys.access_log_file;
        config.access_log_file = Some(file.clone()).filter(|file| !file.as_os_str().is_empty());
        config.cookie_key = blake3::derive_key(COOKIE_KEY, self.cluster.as_str().as_bytes());
        let inherited = self.proxy_sockets();
        let host = ListenHost::new(&inherited);
        let listen = |addresses: &[SocketAddr]| {
            if keys.enabled { host.addresses(addresses) } else { Vec::new() }
        };
        let settings = jaco_ingress_core::Settings {
            me: self.node.clone(),
            http: listen(&keys.http_addr),
            https: listen(&keys.https_addr),
            retry: LISTEN_RETRY,
        };
        let ports = match self.sockets.for_drivers() {
            Some(store) => jaco_ingress::L4::start_in(store),
            None => jaco_ingress::L4::start(),
        };
        let ports = started("port balancer", ports);
        config.passthrough.clone_from(&ports);
        let proxy =
            jaco_ingress::DriverHandle::spawn(config, self.hub.mailboxes().ingress.sender());
        let proxy = started("HTTP proxy", proxy);
        for (key, socket) in inherited {
            match &proxy {
                Some(proxy) => proxy.adopt(key, socket),
                None => self.sockets.remove((Protocol::Tcp, key.address)),
            }
        }
        self.hub.update_drivers(|drivers| drivers.sockets = Some(self.sockets.clone()));
        self.hub.update_drivers(|drivers| (drivers.ingress, drivers.ports) = (proxy, ports));
        self.hub.publish_meters();
        settings
    }

    /// Takes the inherited sockets at the proxy's addresses.
    fn proxy_sockets(&self) -> Vec<(ListenKey, TcpListener)> {
        let keys = &self.config.ingress;
        if !keys.enabled {
            return Vec::new();
        }
        let http = keys.http_addr.iter().map(|at| (ListenKind::Http, *at));
        let https = keys.https_addr.iter().map(|at| (ListenKind::Https, *at));
        let take = |(kind, address)| {
            Some((ListenKey { kind, address }, self.sockets.take_for_proxy(address)?.into()))
        };
        http.chain(https).filter_map(take).collect()
    }

    fn certificates(&self, seed: u64) -> jaco_acme_core::Settings {
        use jaco_acme_core::{Input, Settings};
        let results = self.hub.mailboxes().acme;
        let config = self.config;
        let roots = Some(config.acme_ca_root.clone()).filter(|path| !path.as_os_str().is_empty());
        let deliver = move |op, result| {
            if let Err(failure) = &result {
                tracing::warn!(target: "ingress", ?failure, "a request to the ACME CA failed");
            }
            results.send(Input::CallFinished { op, result });
        };
        let forwarders = forwarders(&config.dns.forwarders);
        let driver = jaco_acme::Config {
            roots,
            resolvers: jaco_acme::Resolvers::configured_or_system(forwarders),
            providers: config.acme_dns.iter().map(with_secret).collect(),
            binding: binding(&config.acme_eab),
            clock: self.clock,
        };
        let driver = jaco_acme::AcmeDriver::spawn(driver, deliver);
        self.hub.update_drivers(|drivers| drivers.acme = started("ACME client", driver));
        self.hub.update_drivers(|drivers| drivers.orders = Some(config.acme_enabled));
        let directory = Some(config.acme_ca.clone()).filter(|url| !url.is_empty());
        Settings {
            me: self.node.clone(),
            enabled: config.acme_enabled,
            directory: directory.unwrap_or_else(|| Settings::PRODUCTION.to_owned()),
            contact: config.acme_email.clone(),
            skip_staging: config.acme_skip_staging,
            has_binding: !config.acme_eab.key_id.is_empty(),
            providers: config
                .acme_dns
                .iter()
                .map(|(name, one)| (name.clone(), Duration::from_millis(one.propagation.0)))
                .collect(),
            seed,
        }
    }

    /// Starts the mesh in a task, because its driver must first probe the kernel for WireGuard.
    fn netmesh(&self, cores: Cores, seed: u64) {
        let config = jaco_netmesh::Config {
            data_dir: self.config.data_dir.clone(),
            interface: MESH_INTERFACE.to_owned(),
            kind: match self.config.wireguard.mode.as_str() {
                "kernel" => Some(MeshKind::Kernel),
                "userspace" => Some(MeshKind::Userspace),
                _ => None,
            },
            helper: jaco_netmesh::HelperCommand::current_exe(),
        };
        let settings = jaco_netmesh_core::Settings {
            me: self.node.clone(),
            port: self.config.wg_port,
            mtu: Some(self.config.wireguard.mtu).filter(|mtu| *mtu > 0),
            seed,
        };
        let hub = self.hub.clone();
        actix::spawn(task::operation(async move {
            match jaco_netmesh::DriverHandle::spawn(config, hub.mailboxes().netmesh.sender()).await
            {
                Ok(driver) => {
                    hub.update_drivers(|drivers| {
                        drivers.netmesh = Some(driver);
                        drivers.port = settings.port;
                    });
                    cores.start_netmesh(settings);
                }
                Err(error) => {
                    let why = error_chain(&error);
                    tracing::error!(error = why, "cannot start the mesh");
                    hub.mesh_failed(why);
                }
            }
        }));
    }
}

fn started<T>(driver: &str, result: Result<T, impl Error>) -> Option<T> {
    result
        .inspect_err(|error| {
            tracing::error!(driver, error = error_chain(error), "cannot start a driver");
        })
        .ok()
}

/// Returns the configured limit, or three quarters of the ingress's descriptors. The rest is left
/// for upstream connections.
fn connections(configured: usize) -> usize {
    if configured > 0 {
        return configured;
    }
    usize::try_from(Purpose::Ingress.ceiling() / 4 * 3).unwrap_or(usize::MAX)
}

/// Parses networks and single addresses that the configuration has already validated.
fn networks(texts: &[String]) -> Vec<IpNet> {
    let parse = |text: &String| {
        text.parse().ok().or_else(|| Some(IpNet::from(text.parse::<IpAddr>().ok()?)))
    };
    texts.iter().filter_map(parse).collect()
}

/// Loads the external account binding. An unreadable key fails only when it is used.
fn binding(configured: &AccountBinding) -> Option<jaco_acme::AccountBinding> {
    let key = files::binding_key(configured)?
        .inspect_err(|error| tracing::error!(%error, "cannot read the account binding key"));
    Some(jaco_acme::AccountBinding { key_id: configured.key_id.clone(), key: key.ok() })
}

/// Loads a provider's secret file. An unreadable secret fails only when it is used.
fn with_secret(
    (name, provider): (&String, &DnsProvider),
) -> (String, (DnsProvider, Option<SecretText>)) {
    let secret = files::provider_secret(provider).transpose().inspect_err(|error| {
        tracing::error!(provider = %name, %error, "cannot read the secret of a DNS provider");
    });
    (name.clone(), (provider.clone(), secret.ok().flatten()))
}

/// Parses resolver addresses that the configuration has already validated. The default port is 53.
pub(crate) fn forwarders(texts: &[String]) -> Vec<SocketAddr> {
    let parse =
        |text: &String| text.parse().ok().or_else(|| Some(SocketAddr::new(text.parse().ok()?, 53)));
    texts.iter().filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_network_of_one() {
        let texts = ["10.0.0.0/8".to_owned(), "192.0.2.7".to_owned()];
        let found: Vec<String> = networks(&texts).iter().map(IpNet::to_string).collect();
        assert_eq!(found, ["10.0.0.0/8", "192.0.2.7/32"]);
    }
}
