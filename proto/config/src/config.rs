//! The typed configuration, with one field for each key that has an effect.

use crate::Channels;
use ipnet::Ipv4Net;
use jaco_model::spec::DnsProvider;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// The effective configuration. Reserved keys have no field here.
#[derive(Clone, Debug, Deserialize)]
pub struct Config {
    /// Directory of the durable state.
    pub data_dir: PathBuf,
    /// This node's name; empty means the hostname.
    pub node_name: String,
    /// Path of the local API socket.
    pub unix_socket: PathBuf,
    /// Group that may use the socket; if empty, the socket keeps the daemon's own group.
    pub socket_group: String,
    /// Listen address of the TLS port, which serves the API and joins.
    pub listen_addr: String,
    pub api: Api,
    /// Listen address of the peer transport.
    pub cluster_addr: String,
    /// Host advertised to peers; if empty, the listen addresses are advertised.
    pub advertise_addr: String,
    /// `unix://` URL of the engine.
    pub docker_host: String,
    /// Base labels, which `jaco node label` overrides.
    pub node_labels: BTreeMap<String, String>,
    /// Levels by subsystem; `default` for the rest.
    pub log_level: BTreeMap<String, String>,
    /// `auto`, `journald`, `json` or `text`.
    pub log_format: String,
    pub reserved: Reserved,
    pub admission: Admission,
    /// Revisions retained per deployment; the initial value for a new cluster.
    pub history_limit: u32,
    /// Address pool for containers and the mesh; used at `cluster init`.
    pub ipam_pool: Ipv4Net,
    /// True if `ipam_pool` was set explicitly.
    #[serde(skip)]
    pub has_ipam_pool: bool,
    /// Prefix length of a network's block on one node; used at `cluster init`.
    pub block_prefix: u8,
    /// UDP port of the mesh.
    pub wg_port: u16,
    pub wireguard: WireGuard,
    pub dns: Dns,
    pub ingress: Ingress,
    pub entry: Entry,
    pub metrics: Metrics,
    pub otlp: Otlp,
    pub dashboard: Dashboard,
    /// The destinations of alerts.
    #[serde(skip)]
    pub notify: Channels,
    /// ACME directory URL; empty means Let's Encrypt.
    pub acme_ca: String,
    /// Root certificates of a private ACME CA; empty means the system roots.
    pub acme_ca_root: PathBuf,
    /// DNS-01 providers by name. Their credentials are in separate files.
    pub acme_dns: BTreeMap<String, DnsProvider>,
    pub acme_eab: AccountBinding,
    /// ACME contact for deployments that do not set one.
    pub acme_email: String,
    pub acme_enabled: bool,
    /// Skips the trial order against the staging CA.
    pub acme_skip_staging: bool,
    pub isolation: Isolation,
    /// Length of one raft tick in milliseconds.
    pub raft_tick: u64,
    /// Raises the feature level automatically after an upgrade.
    pub auto_feature_level: bool,
    /// Milliseconds that a node may be down before its replicas are rescheduled.
    pub reschedule_grace: u64,
    /// `auto` or `off`.
    pub rebalance: String,
    /// The raw value; use [`Config::sample_interval_ms`].
    pub node_status_interval: u64,
    /// `host:port` of the tie-breakers for a two-node cluster; empty means the default gateway.
    pub witness: Vec<String>,
    pub backup: Backup,
    /// This node's own text for each key that has the cluster's value here.
    #[serde(skip)]
    pub overridden: BTreeMap<String, String>,
}

impl Config {
    /// Returns the socket's directory, which also holds files that must not survive a reboot.
    pub fn run_dir(&self) -> &std::path::Path {
        self.unix_socket.parent().unwrap_or(&self.data_dir)
    }

    /// Returns the interval between load samples. Values below 5 s are raised instead of rejected,
    /// because the first release accepted them.
    pub fn sample_interval_ms(&self) -> u64 {
        if self.node_status_interval == 0 { 30_000 } else { self.node_status_interval.max(5_000) }
    }
}

/// ACME external account binding (RFC 8555 §7.3.4). Either both fields are set or neither.
#[derive(Clone, Debug, Deserialize)]
pub struct AccountBinding {
    pub key_id: String,
    /// A file with the key, base64url.
    pub hmac_key_file: PathBuf,
}

/// Resources reserved for the host and excluded from placement.
#[derive(Clone, Debug, Deserialize)]
pub struct Reserved {
    /// Cores.
    pub cpus: f64,
    /// Bytes; 0 is the larger of 256 MiB and 5 % of the host's memory.
    pub memory: u64,
}

/// Scheduled backups. Release 0.5 accepted any text here, so an invalid value is an alarm at run
/// time and does not fail the start.
#[derive(Clone, Debug, Deserialize)]
pub struct Backup {
    /// A cron expression in UTC; empty disables the schedule.
    pub schedule: String,
    /// Empty means `backups` in the data directory.
    pub dir: PathBuf,
    /// The number of files that stay.
    pub keep: usize,
    /// Public age keys that open the backups of this node, besides the recovery key.
    pub recipients: Vec<String>,
    /// A program and its arguments. The path of each finished file is appended.
    pub command: Vec<String>,
    /// The name of a target that gets each finished file; empty for none.
    pub to: String,
}

/// Mesh settings.
#[derive(Clone, Debug, Deserialize)]
pub struct WireGuard {
    /// `host:port` at which peers reach WireGuard; empty means this node's address.
    pub endpoint: String,
    /// `auto`, `kernel` or `userspace`.
    pub mode: String,
    /// MTU in bytes; 0 enables path MTU discovery.
    pub mtu: u16,
}

/// DNS settings for containers.
#[derive(Clone, Debug, Deserialize)]
pub struct Dns {
    /// Upstream resolvers as `address[:port]`; empty means those of the host.
    pub forwarders: Vec<String>,
    /// TTL of the answers for services, in milliseconds.
    pub ttl: u64,
}

/// Ingress settings.
#[derive(Clone, Debug, Deserialize)]
pub struct Ingress {
    /// Enables HTTP and HTTPS on this node. Published ports are served regardless.
    pub enabled: bool,
    pub http_addr: Vec<SocketAddr>,
    pub https_addr: Vec<SocketAddr>,
    /// Networks whose forwarding headers are trusted.
    pub trusted_proxies: Vec<String>,
    /// Networks whose connections must start with a PROXY protocol header.
    pub proxy_protocol: Vec<String>,
    /// `off`, `errors` or `all`.
    pub access_log: String,
    /// If empty, the access log goes to the daemon's log.
    pub access_log_file: PathBuf,
    /// Concurrent connections per node; 0 derives the limit from `RLIMIT_NOFILE`.
    pub max_connections: usize,
    /// Concurrent connections per client; 0 means a quarter of the node's limit.
    pub connections_per_client: usize,
    /// Timeout for reading a request header, in milliseconds.
    pub header_timeout: u64,
    /// Timeout of idle downstream connections, in milliseconds.
    pub idle_timeout: u64,
    /// Grace period for open requests and connections at shutdown, in milliseconds.
    pub stop_timeout: u64,
}

/// This node's part of the entry. The state machine reads the other keys from the cluster settings.
#[derive(Clone, Debug, Deserialize)]
pub struct Entry {
    /// A program and its arguments, which assigns a provider's address to this host; empty for none.
    pub command: Vec<String>,
    /// This node's addresses for `entry.names`; empty means the public source addresses of the
    /// default routes.
    pub public: Vec<IpAddr>,
}

/// Settings of the API over TLS.
#[derive(Clone, Debug, Deserialize)]
pub struct Api {
    /// Listen addresses besides `listen_addr`. Peers are not told about them.
    pub listen: Vec<SocketAddr>,
}

/// Prometheus metrics settings.
#[derive(Clone, Debug, Deserialize)]
pub struct Metrics {
    pub enabled: bool,
    /// Address of a plain HTTP listener for scrapers; empty disables it.
    pub listen: String,
}

/// Export to an OpenTelemetry collector.
#[derive(Clone, Debug, Deserialize)]
pub struct Otlp {
    /// Base URL of OTLP over HTTP; empty disables the export. Release 0.5 accepted any text here,
    /// so an invalid value must not fail the start.
    pub endpoint: String,
    /// The share of traces that is exported, from 0 to 1.
    pub sample: f64,
    /// Exports metrics besides traces.
    pub metrics: bool,
}

/// Settings of the dashboard. The state machine reads `dashboard.domain` from the cluster settings.
#[derive(Clone, Debug, Deserialize)]
pub struct Dashboard {
    pub enabled: bool,
}

/// Limits on access from containers to the host.
#[derive(Clone, Debug, Deserialize)]
pub struct Isolation {
    /// Host ports that containers may reach.
    pub host_ports: Vec<u16>,
    /// Blocks the cloud metadata address, 169.254.169.254.
    pub block_metadata: bool,
}

/// Admission policy for deployments.
#[derive(Clone, Debug, Deserialize)]
pub struct Admission {
    /// Host directories that an unprivileged service may bind.
    pub bind_paths: Vec<String>,

    /// A privileged service needs the label `jaco.io/allow-privileged`.
    pub require_label: bool,
}
