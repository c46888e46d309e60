//! The settings of a proxy, which are fixed for its life, and the identity that follows from them.

use crate::error::Error;
use crate::own_messages::LogLevels;
use ipnet::IpNet;
use jaco_ingress::Config;
use jaco_kit::Clock;
use jaco_kit::descriptors::Purpose;
use jaco_model::spec::AccessLog;
use jaco_proxy_core::Hello;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The variables that a proxy reads: the collector's credentials, and the trusted certificates.
const VARIABLES: [&str; 3] = ["OTEL_EXPORTER_OTLP_HEADERS", "SSL_CERT_FILE", "SSL_CERT_DIR"];

/// The part of the node's configuration that a proxy needs. A change replaces the proxy.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(Default))]
pub struct Settings {
    pub version: String,
    pub http: Vec<SocketAddr>,
    pub https: Vec<SocketAddr>,
    /// In lower case.
    pub hostname: String,
    pub trusted_proxies: Vec<IpNet>,
    pub proxy_protocol: Vec<IpNet>,
    /// 0 derives the limit from that of open files.
    pub max_connections: usize,
    pub connections_per_client: usize,
    pub header_timeout: Duration,
    pub idle_timeout: Duration,
    pub stop_timeout_ms: u64,
    /// True if no other daemon follows this one, as under `jaco up`.
    pub ends_with_daemon: bool,
    pub access_log: AccessLog,
    pub access_log_file: Option<PathBuf>,
    pub cookie_key: [u8; 32],
    pub log_format: String,
    pub otlp_endpoint: String,
    pub otlp_sample: f64,
}

impl Settings {
    /// Returns a digest of everything with which a proxy of `program` would start now.
    ///
    /// The file's inode stands for the build. No other file gets it while a process runs this one,
    /// and two builds may have the same version.
    pub(crate) fn identity(&self, program: &Path) -> io::Result<String> {
        let file = program.metadata()?;
        let variables = VARIABLES.map(std::env::var_os);
        let parts = (self, file.dev(), file.ino(), Purpose::Ingress.ceiling(), variables);
        Ok(blake3::hash(&serde_json::to_vec(&parts)?).to_hex().to_string())
    }

    pub(crate) fn has_route_address(&self, address: &SocketAddr) -> bool {
        self.http.contains(address) || self.https.contains(address)
    }

    pub(crate) fn http_config(&self, clock: Clock) -> Config {
        let mut config = Config::new(clock);
        config.names = vec![self.hostname.clone()];
        config.trusted_proxies.clone_from(&self.trusted_proxies);
        config.proxy_protocol.clone_from(&self.proxy_protocol);
        config.connections.node = self.max_connections;
        config.connections.client = self.connections_per_client;
        if self.max_connections == 0 {
            // A quarter is left for upstream connections.
            let limit = Purpose::Ingress.ceiling() / 4 * 3;
            config.connections.node = usize::try_from(limit).unwrap_or(usize::MAX);
            config.connections.leave_room_for_other_clients();
        }
        config.header_timeout = self.header_timeout;
        config.idle_timeout = self.idle_timeout;
        config.proxy_idle_timeout = config.proxy_idle_timeout.max(self.idle_timeout);
        config.access_log = self.access_log;
        config.access_log_file.clone_from(&self.access_log_file);
        config.cookie_key = self.cookie_key;
        config
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").field("version", &self.version).finish_non_exhaustive()
    }
}

/// The standard input of a new proxy. Arguments would show its key to all users of the host.
#[derive(Debug, Serialize, Deserialize)]
pub struct Startup {
    pub settings: Settings,
    pub log_levels: LogLevels,
    pub(crate) identity: String,
}

impl Startup {
    /// Reads standard input to its end.
    ///
    /// # Errors
    /// Fails if the process was not started by a daemon of its build.
    pub fn read() -> Result<Startup, Error> {
        let startup = serde_json::from_reader(io::stdin().lock()).map_err(io::Error::from);
        startup.map_err(Error::io("read the settings from the daemon"))
    }

    pub(crate) fn hello(&self) -> Hello {
        Hello {
            version: self.settings.version.clone(),
            identity: self.identity.clone(),
            answers_dns: true,
        }
    }
}
