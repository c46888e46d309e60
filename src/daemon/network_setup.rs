//! Starts the drivers of the cluster network from the configuration, and derives the settings of
//! their cores: firewall, DNS, ingress, ACME, mesh and entry.

use crate::acme_setup::AcmeSetup;
use crate::config::Config;
use crate::hub::{Cores, Hub};
use crate::proxy_process;
use crate::socket_store::SocketStore;
use jaco_ingress::ListenHost;
use jaco_kit::{Branch, Clock, Entropy, error_chain, task};
use jaco_model::entity::MeshKind;
use jaco_model::name::MESH_INTERFACE;
use jaco_model::spec::EntrySettings;
use jaco_model::{ClusterId, NodeId};
use jaco_proxy::{DnsSetup, Launch, Proxies, ProxyHandle};
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Delay before retrying a socket that could not be opened.
const LISTEN_RETRY: Duration = Duration::from_secs(5);

/// The inputs for starting the network components.
pub(crate) struct NetworkSetup<'a> {
    pub(crate) config: &'a Config,
    pub(crate) clock: Clock,
    pub(crate) hub: &'a Hub,
    pub(crate) sockets: &'a Arc<SocketStore>,
    /// The binary from which the proxy is started.
    pub(crate) program: &'a Path,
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
    pub(crate) entry: jaco_entry_core::Settings,
}

impl NetworkSetup<'_> {
    /// Starts all drivers. One that fails to start is logged, and containers that need it do not
    /// start.
    ///
    /// # Errors
    /// Fails if random bytes cannot be read from the kernel.
    pub(crate) fn start(&self, cores: &Cores, acme: &AcmeSetup) -> io::Result<NetworkSettings> {
        self.dns();
        if self.opens_ports {
            self.hub.expect_mesh();
            self.netmesh(cores.clone(), Entropy.seed()?);
        }
        let hub = self.hub.clone();
        let watch = move || hub.clone().watch_host();
        task::spawn_local(task::restarting(Branch::Network, "host-watch", watch));
        task::spawn_local(task::restarting(Branch::Network, "drop-log", jaco_firewall::log_drops));
        let entry = self.entry(&acme.driver);
        let acme = self.certificates(acme);
        Ok(NetworkSettings { firewall: self.firewall(), ingress: self.ingress(), acme, entry })
    }

    fn entry(&self, acme: &jaco_acme::Config) -> jaco_entry_core::Settings {
        let dns = crate::acme_setup::entry_providers(acme);
        let driver = jaco_entry::EntryDriver::spawn(dns, self.hub.mailboxes().entry.sender());
        self.hub.update_drivers(|drivers| drivers.entry = started("entry", driver));
        entry_settings(self.config)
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
            may_write_headers: !jaco_kit::is_in_user_namespace(),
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
        config.store = Some(self.sockets.clone());
        let driver = jaco_dns::DriverHandle::spawn(config, self.hub.mailboxes().dns.sender());
        self.hub.update_drivers(|drivers| drivers.dns = started("DNS responder", driver));
    }

    fn ingress(&self) -> jaco_ingress_core::Settings {
        let inherited = self.sockets.take_for_ingress();
        let host = ListenHost::new(&inherited);
        let is_embedded = !self.opens_ports;
        let settings = proxy_process::settings(self.config, &self.cluster, &host, is_embedded);
        let for_core = jaco_ingress_core::Settings {
            me: self.node.clone(),
            http: settings.http.clone(),
            https: settings.https.clone(),
            retry: LISTEN_RETRY,
        };
        let proxies = Proxies::below(self.config.run_dir());
        let launch = Launch { program: self.program.to_owned(), proxies, settings };
        let log_levels = self.config.log_level.clone();
        let hub = self.hub.clone();
        let deliver = move |event| hub.handle_proxy_event(event);
        let store = self.sockets.clone();
        let dns = DnsSetup {
            forwarders: forwarders(&self.config.dns.forwarders),
            sockets: store.watch_gateways(),
        };
        self.hub.set_proxy(ProxyHandle::start(launch, log_levels, store, inherited, dns, deliver));
        for_core
    }

    fn certificates(&self, setup: &AcmeSetup) -> jaco_acme_core::Settings {
        use jaco_acme_core::Input;
        let results = self.hub.mailboxes().acme;
        let config = self.config;
        let deliver = move |op, result| {
            if let Err(failure) = &result {
                tracing::warn!(target: "ingress", ?failure, "a request to the ACME CA failed");
            }
            results.send(Input::CallFinished { op, result });
        };
        let driver = jaco_acme::AcmeDriver::spawn(setup.driver.clone(), deliver);
        self.hub.update_drivers(|drivers| drivers.acme = started("ACME client", driver));
        self.hub.update_drivers(|drivers| drivers.orders = Some(config.acme_enabled));
        setup.core()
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
        task::spawn_local(task::operation(async move {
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

pub(crate) fn entry_settings(config: &Config) -> jaco_entry_core::Settings {
    let ingress = &config.ingress;
    let is_open = |addresses: &[SocketAddr]| addresses.iter().any(|at| at.ip().is_unspecified());
    let only_family = if ingress.enabled {
        jaco_entry_core::Family::only_one_of(&ingress.http_addr, &ingress.https_addr)
    } else {
        None
    };
    jaco_entry_core::Settings {
        command: config.entry.command.clone(),
        public: config.entry.public.clone(),
        dns_providers: EntrySettings::dns_choices(&config.acme_dns),
        offers_http: ingress.enabled && is_open(&ingress.http_addr) && is_open(&ingress.https_addr),
        only_family,
    }
}

fn started<T>(driver: &str, result: Result<T, impl Error>) -> Option<T> {
    result
        .inspect_err(|error| {
            tracing::error!(driver, error = error_chain(error), "cannot start a driver");
        })
        .ok()
}

/// Parses resolver addresses that the configuration has already validated. The default port is 53.
pub(crate) fn forwarders(texts: &[String]) -> Vec<SocketAddr> {
    let parse =
        |text: &String| text.parse().ok().or_else(|| Some(SocketAddr::new(text.parse().ok()?, 53)));
    texts.iter().filter_map(parse).collect()
}
