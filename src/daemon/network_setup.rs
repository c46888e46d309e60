//! Configures and starts the cluster network: firewall, DNS, ingress, ACME, mesh, and the
//! exemptions in the engine's iptables chains.

mod listen;

use crate::daemon::boot::start_supervised;
use crate::daemon::config::{AccountBinding, Config};
use crate::daemon::hub::{
    AcmeShellDriver, DnsDriver, FirewallDriver, Hub, IngressDriver, NetmeshDriver,
};
use crate::daemon::logging;
use crate::daemon::socket_activation::InheritedSockets;
use ipnet::IpNet;
use jaco_acme_core::AcmeCore;
use jaco_dns_core::DnsCore;
use jaco_firewall_core::FirewallCore;
use jaco_ingress_core::{IngressCore, ListenKind};
use jaco_kit::{Entropy, Supervisor};
use jaco_model::entity::MeshKind;
use jaco_model::name::MESH_INTERFACE;
use jaco_model::spec::{AccessLog, DnsProvider, SecretText};
use jaco_model::{ClusterId, NodeId};
use jaco_netmesh_core::NetmeshCore;
use std::cell::Cell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// BLAKE3 context for deriving the sticky-session cookie key, which all nodes must share.
const COOKIE_KEY: &str = "jaco 2026 cookies that keep clients at their replicas";

/// Delay before retrying a socket that could not be opened.
const LISTEN_RETRY: Duration = Duration::from_secs(5);

/// The inputs for starting the network components.
pub(crate) struct NetworkSetup<'a> {
    pub(crate) config: &'a Config,
    pub(crate) supervisor: &'a Supervisor,
    pub(crate) hub: &'a Hub,
    pub(crate) node: NodeId,
    pub(crate) cluster: ClusterId,
    /// False if the node can never have peers and so needs no mesh.
    pub(crate) opens_ports: bool,
}

impl NetworkSetup<'_> {
    /// Starts all components. A driver that fails to start is logged, and containers that need it
    /// do not start.
    ///
    /// # Errors
    /// Fails if random bytes cannot be read from the kernel.
    pub(crate) fn start(&self, inherited: InheritedSockets) -> io::Result<()> {
        self.firewall(Entropy.seed()?);
        self.dns();
        self.ingress(inherited);
        self.certificates(Entropy.seed()?);
        if self.opens_ports {
            self.hub.expect_mesh();
            self.netmesh(Entropy.seed()?);
        }
        actix::spawn(self.hub.clone().watch_host());
        actix::spawn(super::drop_log::run());
        Ok(())
    }

    fn firewall(&self, seed: u64) {
        let mailbox = self.hub.mailboxes().firewall;
        let results = mailbox.clone();
        match jaco_firewall::Driver::spawn(move |input| results.send(input)) {
            Ok(driver) => self.hub.update_drivers(|drivers| drivers.firewall = Some(driver)),
            Err(error) => {
                tracing::error!(error = logging::chain(&error), "cannot start the firewall");
            }
        }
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
        options.control_ports.extend([self.config.wg_port]);
        let (driver, node) = (self.hub.clone(), self.node.clone());
        let make = move || {
            let settings = jaco_firewall_core::Settings::default();
            let core = FirewallCore::new(node.clone(), options.clone(), settings, seed);
            (core, FirewallDriver(driver.clone()))
        };
        start_supervised(self.hub, self.supervisor, "firewall", make, mailbox);
    }

    fn dns(&self) {
        let mailbox = self.hub.mailboxes().dns;
        let results = mailbox.clone();
        let mut config = jaco_dns::Config::new(self.supervisor.clock());
        config.forwarders = forwarders(&self.config.dns.forwarders);
        match jaco_dns::Driver::spawn(config, move |input| results.send(input)) {
            Ok(driver) => self.hub.update_drivers(|drivers| drivers.dns = Some(driver)),
            Err(error) => {
                tracing::error!(error = logging::chain(&error), "cannot start the DNS responder")
            }
        }
        let (driver, node) = (self.hub.clone(), self.node.clone());
        let make = move || {
            let core = DnsCore::new(node.clone(), jaco_dns_core::Settings::default());
            (core, DnsDriver(driver.clone()))
        };
        start_supervised(self.hub, self.supervisor, "dns", make, mailbox);
    }

    fn ingress(&self, mut inherited: InheritedSockets) {
        let mailbox = self.hub.mailboxes().ingress;
        let results = mailbox.clone();
        let keys = &self.config.ingress;
        let mut config = jaco_ingress::Config::new(self.supervisor.clock());
        let host = rustix::system::uname().nodename().to_string_lossy().to_ascii_lowercase();
        config.names = vec![host];
        config.trusted_proxies = networks(&keys.trusted_proxies);
        config.proxy_protocol = networks(&keys.proxy_protocol);
        config.connections.node = connections(keys.max_connections);
        config.connections.client = keys.connections_per_client;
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
        let host = listen::Host::new(&inherited.ingress);
        let listen = |addresses: &[SocketAddr]| {
            if keys.enabled { host.addresses(addresses) } else { Vec::new() }
        };
        let settings = jaco_ingress_core::Settings {
            me: self.node.clone(),
            http: listen(&keys.http_addr),
            https: listen(&keys.https_addr),
            retry: LISTEN_RETRY,
        };
        inherited.retain_ingress(|key| match key.kind {
            ListenKind::Http => settings.http.contains(&key.address),
            ListenKind::Https => settings.https.contains(&key.address),
            ListenKind::Port(_) => false,
        });
        match jaco_ingress::L4::start() {
            Ok(l4) => {
                config.passthrough = Some(l4.clone());
                self.hub.update_drivers(|drivers| drivers.ports = Some(l4));
            }
            Err(error) => {
                tracing::error!(error = logging::chain(&error), "cannot start the port balancer")
            }
        }
        match jaco_ingress::Driver::spawn(config, move |input| results.send(input)) {
            Ok(driver) => {
                inherited.ingress.into_iter().for_each(|(key, socket)| driver.adopt(key, socket));
                self.hub.update_drivers(|drivers| drivers.ingress = Some(driver));
            }
            Err(error) => {
                tracing::error!(error = logging::chain(&error), "cannot start the ingress")
            }
        }
        self.hub.publish_meters();
        let driver = self.hub.clone();
        let make = move || (IngressCore::new(settings.clone()), IngressDriver(driver.clone()));
        start_supervised(self.hub, self.supervisor, "ingress", make, mailbox);
    }

    fn certificates(&self, seed: u64) {
        use jaco_acme_core::{Input, Settings};
        let mailbox = self.hub.mailboxes().acme;
        let results = mailbox.clone();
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
            clock: self.supervisor.clock(),
        };
        match jaco_acme::AcmeDriver::spawn(driver, deliver) {
            Ok(driver) => self.hub.update_drivers(|drivers| drivers.acme = Some(driver)),
            Err(error) => {
                tracing::error!(error = logging::chain(&error), "cannot start the ACME client")
            }
        }
        self.hub.update_drivers(|drivers| drivers.orders = Some(config.acme_enabled));
        let directory = Some(config.acme_ca.clone()).filter(|url| !url.is_empty());
        let settings = Settings {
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
            epoch: 0,
        };
        let hub = self.hub.clone();
        // The driver outlives a rebuilt core, so each core gets its own epoch.
        let epochs = Cell::new(0_u32);
        let make = move || {
            let epoch = epochs.get();
            epochs.set(epoch.wrapping_add(1));
            let settings = Settings { epoch, ..settings.clone() };
            (AcmeCore::new(settings), AcmeShellDriver(hub.clone()))
        };
        start_supervised(self.hub, self.supervisor, "acme", make, mailbox);
    }

    /// Starts the mesh in a task, because its driver must first probe the kernel for WireGuard.
    fn netmesh(&self, seed: u64) {
        let mailbox = self.hub.mailboxes().netmesh;
        let results = mailbox.clone();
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
        let port = self.config.wg_port;
        let (hub, supervisor) = (self.hub.clone(), self.supervisor.clone());
        actix::spawn(async move {
            let spawned = jaco_netmesh::Driver::spawn(config, move |input| results.send(input));
            match spawned.await {
                Ok(driver) => hub.update_drivers(|drivers| {
                    drivers.port = port;
                    drivers.netmesh = Some(driver);
                }),
                Err(error) => {
                    let why = logging::chain(&error);
                    tracing::error!(error = why, "cannot start the mesh");
                    return hub.mesh_failed(why);
                }
            }
            let driver = hub.clone();
            let make = move || (NetmeshCore::new(settings.clone()), NetmeshDriver(driver.clone()));
            start_supervised(&hub, &supervisor, "netmesh", make, mailbox);
            // This shell starts late and has missed the initial state.
            hub.publish_state();
        });
    }
}

/// Returns the configured limit, or three quarters of `RLIMIT_NOFILE`. The rest is left for
/// upstream connections and other files.
fn connections(configured: usize) -> usize {
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let max = || files.and_then(|files| usize::try_from(files / 4 * 3).ok());
    Some(configured).filter(|max| *max > 0).or_else(max).unwrap_or(usize::MAX)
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
    let AccountBinding { key_id, hmac_key_file } = configured;
    let read = || match std::fs::read_to_string(hmac_key_file) {
        Ok(text) => Some(SecretText::new(text.trim())),
        Err(error) => {
            let file = hmac_key_file.display();
            tracing::error!(%file, %error, "cannot read the account binding key");
            None
        }
    };
    let bound = || jaco_acme::AccountBinding { key_id: key_id.clone(), key: read() };
    (!key_id.is_empty()).then(bound)
}

/// Loads a provider's secret file. An unreadable secret fails only when it is used.
fn with_secret(
    (name, provider): (&String, &DnsProvider),
) -> (String, (DnsProvider, Option<SecretText>)) {
    let read = provider.method.secret().and_then(|file| match std::fs::read_to_string(file) {
        Ok(text) => Some(SecretText::new(text.trim())),
        Err(error) => {
            tracing::error!(
                provider = %name, file, %error, "cannot read the secret of a DNS provider"
            );
            None
        }
    });
    (name.clone(), (provider.clone(), read))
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
