//! The daemon's configuration. In rising precedence: defaults, jacod.yaml, environment variables
//! and cluster-wide settings.
//!
//! Unknown keys are errors, and every error has a position: the file is read with the manifest
//! parser, checked against the table in `keys`, and only then merged into [`Config`] by figment.

mod cluster_settings;
mod dns_providers;
mod keys;
mod parse;
mod sources;

pub(crate) use cluster_settings::{Settings, SettingsFile, check_setting, load, view};
pub(crate) use sources::{Effective, Loaded};

use ipnet::Ipv4Net;
use jaco_model::spec::DnsProvider;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The effective configuration. Reserved keys have no field here: they are validated, and setting
/// them causes a warning.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Config {
    /// Directory of the durable state.
    pub(crate) data_dir: PathBuf,
    /// This node's name; empty means the hostname.
    pub(crate) node_name: String,
    /// Path of the local API socket.
    pub(crate) unix_socket: PathBuf,
    /// Group that may use the socket; if empty, the socket keeps the daemon's own group.
    pub(crate) socket_group: String,
    /// Listen address of the join API.
    pub(crate) listen_addr: String,
    /// Listen address of the peer transport.
    pub(crate) cluster_addr: String,
    /// Host advertised to peers; if empty, the listen addresses are advertised.
    pub(crate) advertise_addr: String,
    /// `unix://` URL of the engine.
    pub(crate) docker_host: String,
    /// Base labels, which `jaco node label` overrides.
    pub(crate) node_labels: BTreeMap<String, String>,
    /// Levels by subsystem; `default` for the rest.
    pub(crate) log_level: BTreeMap<String, String>,
    /// `auto`, `journald`, `json` or `text`.
    pub(crate) log_format: String,
    pub(crate) reserved: Reserved,
    pub(crate) admission: Admission,
    /// Revisions retained per deployment; the initial value for a new cluster.
    pub(crate) history_limit: u32,
    /// Address pool for containers and the mesh; used at `cluster init`.
    pub(crate) ipam_pool: Ipv4Net,
    /// True if `ipam_pool` was set explicitly.
    #[serde(skip)]
    pub(crate) has_ipam_pool: bool,
    /// Prefix length of a network's block on one node; used at `cluster init`.
    pub(crate) block_prefix: u8,
    /// UDP port of the mesh.
    pub(crate) wg_port: u16,
    pub(crate) wireguard: WireGuard,
    pub(crate) dns: Dns,
    pub(crate) ingress: Ingress,
    pub(crate) metrics: Metrics,
    /// ACME directory URL; empty means Let's Encrypt.
    pub(crate) acme_ca: String,
    /// Root certificates of a private ACME CA; empty means the system roots.
    pub(crate) acme_ca_root: PathBuf,
    /// DNS-01 providers by name. Their credentials are in separate files.
    pub(crate) acme_dns: BTreeMap<String, DnsProvider>,
    pub(crate) acme_eab: AccountBinding,
    /// ACME contact for deployments that do not set one.
    pub(crate) acme_email: String,
    pub(crate) acme_enabled: bool,
    /// Skips the trial order against the staging CA.
    pub(crate) acme_skip_staging: bool,
    pub(crate) isolation: Isolation,
    /// Length of one raft tick in milliseconds.
    pub(crate) raft_tick: u64,
    /// Raises the feature level automatically after an upgrade.
    pub(crate) auto_feature_level: bool,
    /// Milliseconds that a node may be down before its replicas are rescheduled.
    pub(crate) reschedule_grace: u64,
    /// `auto` or `off`.
    pub(crate) rebalance: String,
    /// The raw value; use [`Config::sample_interval_ms`].
    pub(crate) node_status_interval: u64,
    /// `host:port` of the tie-breakers for a two-node cluster; empty means the default gateway.
    pub(crate) witness: Vec<String>,
}

impl Config {
    /// Returns the socket's directory, which also holds files that must not survive a reboot.
    pub(crate) fn run_dir(&self) -> &std::path::Path {
        self.unix_socket.parent().unwrap_or(&self.data_dir)
    }

    /// Returns the interval between load samples. Values below 5 s are raised instead of rejected,
    /// because the first release accepted them.
    pub(crate) fn sample_interval_ms(&self) -> u64 {
        if self.node_status_interval == 0 { 30_000 } else { self.node_status_interval.max(5_000) }
    }
}

/// ACME external account binding (RFC 8555 §7.3.4). Either both fields are set or neither.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct AccountBinding {
    pub(crate) key_id: String,
    /// A file with the key, base64url.
    pub(crate) hmac_key_file: PathBuf,
}

/// Resources reserved for the host and excluded from placement.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Reserved {
    /// Cores.
    pub(crate) cpus: f64,
    /// Bytes; 0 is the larger of 256 MiB and 5 % of the host's memory.
    pub(crate) memory: u64,
}

/// Mesh settings.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct WireGuard {
    /// `host:port` at which peers reach WireGuard; empty means this node's address.
    pub(crate) endpoint: String,
    /// `auto`, `kernel` or `userspace`.
    pub(crate) mode: String,
    /// MTU in bytes; 0 enables path MTU discovery.
    pub(crate) mtu: u16,
}

/// DNS settings for containers.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Dns {
    /// Upstream resolvers as `address[:port]`; empty means those of the host.
    pub(crate) forwarders: Vec<String>,
}

/// Ingress settings.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Ingress {
    /// Enables HTTP and HTTPS on this node. Published ports are served regardless.
    pub(crate) enabled: bool,
    pub(crate) http_addr: Vec<SocketAddr>,
    pub(crate) https_addr: Vec<SocketAddr>,
    /// Networks whose forwarding headers are trusted.
    pub(crate) trusted_proxies: Vec<String>,
    /// Networks whose connections must start with a PROXY protocol header.
    pub(crate) proxy_protocol: Vec<String>,
    /// `off`, `errors` or `all`.
    pub(crate) access_log: String,
    /// If empty, the access log goes to the daemon's log.
    pub(crate) access_log_file: PathBuf,
    /// Concurrent connections per node; 0 derives the limit from `RLIMIT_NOFILE`.
    pub(crate) max_connections: usize,
    /// Concurrent connections per client; 0 means a quarter of the node's limit.
    pub(crate) connections_per_client: usize,
    /// Timeout for reading a request header, in milliseconds.
    pub(crate) header_timeout: u64,
    /// Timeout of idle downstream connections, in milliseconds.
    pub(crate) idle_timeout: u64,
    /// Grace period for open requests and connections at shutdown, in milliseconds.
    pub(crate) stop_timeout: u64,
}

/// Prometheus metrics settings.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Metrics {
    pub(crate) enabled: bool,
    /// Address of a plain HTTP listener for scrapers; empty disables it.
    pub(crate) listen: String,
}

/// Limits on access from containers to the host.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Isolation {
    /// Host ports that containers may reach.
    pub(crate) host_ports: Vec<u16>,
    /// Blocks the cloud metadata address, 169.254.169.254.
    pub(crate) block_metadata: bool,
}

/// Admission policy for deployments.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Admission {
    /// Host directories that an unprivileged service may bind.
    pub(crate) bind_paths: Vec<String>,

    /// A privileged service needs the label `jaco.io/allow-privileged`.
    pub(crate) require_label: bool,
}
