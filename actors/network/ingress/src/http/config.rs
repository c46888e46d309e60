//! Settings of the HTTP proxy and their defaults.

use super::downstream::connection_limits::Limits;
use crate::{L4, PortStore};
use ipnet::IpNet;
use jaco_kit::Clock;
use jaco_model::spec::AccessLog;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// More than the 600 s of Google's load balancers, which cannot be changed.
const PROXY_IDLE_TIMEOUT: Duration = Duration::from_secs(620);

/// Settings of the proxy, fixed at startup.
#[derive(Clone, Debug)]
pub struct Config {
    /// Number of worker threads, at least one.
    pub workers: usize,
    pub clock: Clock,
    /// Lower-case hostnames under which the health endpoint is served.
    pub names: Vec<String>,
    /// Proxies whose forwarding headers are trusted.
    pub trusted_proxies: Vec<IpNet>,
    /// Load balancers that must send a PROXY protocol header.
    pub proxy_protocol: Vec<IpNet>,
    /// Access log mode for routes that do not set one.
    pub access_log: AccessLog,
    /// `None` writes the access log to the daemon's log.
    pub access_log_file: Option<PathBuf>,
    /// Time to complete a request head, and to start the first request.
    pub header_timeout: Duration,
    /// Key for sticky session cookies. It must be equal on all nodes.
    pub cookie_key: [u8; 32],
    /// Maximum time between two requests on a connection.
    pub idle_timeout: Duration,
    /// Idle timeout for connections from `trusted_proxies` and `proxy_protocol`. Load balancers
    /// reuse a connection until their own timeout, and respond with 502 if it was closed earlier.
    pub proxy_idle_timeout: Duration,
    /// Time after which a client that accepts no data is disconnected (`TCP_USER_TIMEOUT`).
    pub send_timeout: Duration,
    pub connections: Limits,
    /// Number of requests after which a connection is closed.
    pub requests_per_connection: u64,
    /// Maximum lag of a request body behind its route's minimum rate. It tolerates scripts with
    /// sparse output but ends slow POST attacks.
    pub min_rate_grace: Duration,
    /// Time to wait for an upstream's `100 Continue` before sending the body anyway.
    pub continue_timeout: Duration,
    /// Root certificates for verifying upstreams; `None` uses the system's trust store.
    pub upstream_roots: Option<Vec<rustls::pki_types::CertificateDer<'static>>>,
    /// The balancer that takes over TLS connections for a service that publishes port 443.
    pub passthrough: Option<L4>,
    /// Supplies inherited listening sockets, and holds all for a successor.
    pub store: Option<Arc<dyn PortStore>>,
}

impl Config {
    /// Returns the default settings.
    pub fn new(clock: Clock) -> Config {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Config {
            workers: cores.min(4),
            clock,
            names: Vec::new(),
            trusted_proxies: Vec::new(),
            proxy_protocol: Vec::new(),
            access_log: AccessLog::Errors,
            access_log_file: None,
            cookie_key: [0; 32],
            header_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(75),
            proxy_idle_timeout: PROXY_IDLE_TIMEOUT,
            send_timeout: Duration::from_secs(60),
            connections: Limits::default(),
            requests_per_connection: 10_000,
            min_rate_grace: Duration::from_mins(5),
            continue_timeout: Duration::from_secs(1),
            upstream_roots: None,
            passthrough: None,
            store: None,
        }
    }
}
