//! [`Host`]: this node's configuration, name, addresses and clock.

use crate::address::{self, Addresses};
use crate::{Error, NodeDir};
use jaco_config::Config;
use jaco_endpoints::view::JoinView;
use jaco_kit::Clock;
use jaco_membership_core::KeptAddress;
use jaco_membership_core::names::host_of;
use jaco_model::{ClusterId, ErrorCode, Fault, NodeName, WallMs};
use jaco_raft::Marker;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// The machine and the daemon, whether or not they are a member.
#[derive(Clone, Debug)]
pub struct Host {
    pub config: Config,
    /// The daemon's version.
    pub version: &'static str,
    /// False for `jaco up`, which has no peers.
    pub opens_ports: bool,
    pub clock: Clock,
}

impl Host {
    pub fn node_dir(&self) -> NodeDir {
        NodeDir::of(&self.config.data_dir)
    }

    /// Resolves the listen addresses. Logs the error and returns `None` if that fails.
    pub fn addresses(&self) -> Option<Addresses> {
        let found = self.resolve();
        // The API needs a certificate, which is renewed through the peer transport.
        let serves_only_api =
            matches!(found, Err(address::Error::NoPrivate)) && !self.config.api.listen.is_empty();
        let found =
            found.inspect_err(|error| tracing::warn!(%error, "cluster ports are not opened"));
        found.ok().or(serves_only_api.then_some(Addresses::UNADVERTISED))
    }

    /// Returns the addresses that this node keeps, or else selects them.
    pub(crate) fn resolve(&self) -> Result<Addresses, address::Error> {
        match self.node_dir().kept_address() {
            Some(kept) => self.resolve_at(kept.ip),
            None => self.select(),
        }
    }

    /// Returns the addresses with `ip` as the automatic one, whether or not the host has it.
    pub(crate) fn resolve_at(&self, ip: IpAddr) -> Result<Addresses, address::Error> {
        let fill = |configured: &str| match address::automatic_port(configured) {
            Some(port) => SocketAddr::new(ip, port).to_string(),
            None => configured.to_owned(),
        };
        let Config { listen_addr, cluster_addr, advertise_addr, .. } = &self.config;
        address::resolve(&fill(listen_addr), &fill(cluster_addr), advertise_addr, None)
    }

    /// Selects among the addresses that the host has.
    pub(crate) fn select(&self) -> Result<Addresses, address::Error> {
        let preferred = self.node_dir().preferred_address();
        let Config { listen_addr, cluster_addr, advertise_addr, .. } = &self.config;
        address::resolve(listen_addr, cluster_addr, advertise_addr, preferred)
    }

    /// Fails if the host lacks a configured address. A member waits for its address to return, but
    /// that of a new node is more likely mistyped.
    pub(crate) fn check_configured_addresses(&self) -> Result<(), Error> {
        let mut wanted =
            Vec::from_iter(self.config.api.listen.iter().map(|at| ("api.listen", *at)));
        if let Ok(Addresses { api, peer, .. }) = self.select() {
            wanted.extend([("listen_addr", api), ("cluster_addr", peer)]);
        }
        match wanted.into_iter().find(|(_, at)| address::is_foreign(*at)) {
            Some((key, at)) => Err(Error::ForeignAddress { key, ip: at.ip() }),
            None => Ok(()),
        }
    }

    /// Stores the automatic one among the addresses in use, for the next start.
    pub(crate) fn keep(&self, used: &Addresses) {
        let node_dir = self.node_dir();
        let ip = if address::automatic_port(&self.config.cluster_addr).is_some() {
            used.peer.ip()
        } else if address::automatic_port(&self.config.listen_addr).is_some() {
            used.api.ip()
        } else {
            return node_dir.keep_address(None);
        };
        let found = address::private_addresses().into_iter().find(|(_, present)| *present == ip);
        let Some((interface, _)) = found else { return };
        let (former, left) = match node_dir.kept_address() {
            Some(kept) => (kept.former, kept.left),
            None => (node_dir.preferred_address().filter(|first| *first != ip), Vec::new()),
        };
        node_dir.keep_address(Some(&KeptAddress { ip, interface, former, left }));
    }

    /// Returns the hostname and the addresses of the API, for this node's certificate.
    pub(crate) fn names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::from([node_name(&self.config).to_string()]);
        if let Ok(Addresses { api, public_api, .. }) = self.resolve() {
            names.extend([api.ip().to_string(), host_of(&public_api).to_owned()]);
        }
        names.extend(self.extra_api_addresses().iter().map(|at| at.ip().to_string()));
        names
    }

    /// Returns the addresses at which clients reach the sockets of `api.listen`.
    pub fn extra_api_addresses(&self) -> Vec<SocketAddr> {
        self.config.api.listen.iter().flat_map(|at| address::expand_wildcard(*at)).collect()
    }

    /// Returns the addresses for a rejoin or a rescue.
    pub(crate) fn require_addresses(&self) -> Result<Addresses, Fault> {
        self.addresses().filter(Addresses::are_advertised).ok_or_else(no_address)
    }

    /// Reads this host's wall clock, which may differ from cluster time.
    pub(crate) fn now(&self) -> WallMs {
        WallMs(self.clock.wall().0)
    }

    /// Returns the API's response to a join or rejoin.
    pub(crate) fn joined(&self, marker: &Marker) -> JoinView {
        let host = node_name(&self.config).to_string();
        let cluster_id = ClusterId::from_bytes(marker.cluster_id).to_string();
        JoinView { hostname: host.clone(), host, cluster_id, restarts_in: None, discarded: vec![] }
    }
}

pub(crate) fn no_address() -> Fault {
    Fault::new(ErrorCode::Unsupported, "this host has no private address to listen on")
        .with("feature", "join")
        .with("hint", "set listen_addr and cluster_addr in jacod.yaml")
}

/// Returns the configured name, or the lower-case hostname up to the first dot.
pub fn node_name(config: &Config) -> NodeName {
    if !config.node_name.is_empty() {
        return NodeName::new(config.node_name.clone());
    }
    let uname = rustix::system::uname();
    let host = uname.nodename().to_string_lossy().to_ascii_lowercase();
    NodeName::new(host.split('.').next().unwrap_or("localhost"))
}
