//! `jacod proxy`: its settings from the daemon's configuration, and its entry point.

use crate::config::Config;
use crate::{eprint_line, hardening, logging, traces};
use ipnet::IpNet;
use jaco_ingress::ListenHost;
use jaco_model::ClusterId;
use jaco_model::spec::AccessLog;
use jaco_proxy::{Settings, Startup};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

/// BLAKE3 context for deriving the sticky-session cookie key, which all nodes must share.
const COOKIE_KEY: &str = "jaco 2026 cookies that keep clients at their replicas";

pub(crate) fn settings(
    config: &Config,
    cluster: &ClusterId,
    host: &ListenHost,
    ends_with_daemon: bool,
) -> Settings {
    let keys = &config.ingress;
    let listen = |addresses: &[SocketAddr]| {
        if keys.enabled { host.addresses(addresses) } else { Vec::new() }
    };
    let file = &keys.access_log_file;
    Settings {
        version: jaco_release::VERSION.to_owned(),
        http: listen(&keys.http_addr),
        https: listen(&keys.https_addr),
        hostname: rustix::system::uname().nodename().to_string_lossy().to_ascii_lowercase(),
        trusted_proxies: networks(&keys.trusted_proxies),
        proxy_protocol: networks(&keys.proxy_protocol),
        max_connections: keys.max_connections,
        connections_per_client: keys.connections_per_client,
        header_timeout: Duration::from_millis(keys.header_timeout),
        idle_timeout: Duration::from_millis(keys.idle_timeout),
        stop_timeout_ms: keys.stop_timeout,
        ends_with_daemon,
        access_log: match keys.access_log.as_str() {
            "off" => AccessLog::Off,
            "all" => AccessLog::All,
            _ => AccessLog::Errors,
        },
        access_log_file: Some(file.clone()).filter(|file| !file.as_os_str().is_empty()),
        cookie_key: blake3::derive_key(COOKIE_KEY, cluster.as_str().as_bytes()),
        log_format: config.log_format.clone(),
        otlp_endpoint: config.otlp.endpoint.clone(),
        otlp_sample: config.otlp.sample,
    }
}

/// Parses networks and single addresses that the configuration has already validated.
fn networks(texts: &[String]) -> Vec<IpNet> {
    let parse = |text: &String| {
        text.parse().ok().or_else(|| Some(IpNet::from(text.parse::<IpAddr>().ok()?)))
    };
    texts.iter().filter_map(parse).collect()
}

/// Runs a proxy whose control socket is in `directory`.
pub(crate) fn run(directory: &Path) -> ExitCode {
    hardening::protect_memory();
    #[cfg(target_env = "gnu")]
    crate::sys::release_large_blocks();
    let startup = match Startup::read() {
        Ok(startup) => startup,
        Err(error) => {
            eprint_line(&format!("Error: {}", logging::chain(&error)));
            return ExitCode::FAILURE;
        }
    };
    logging::start_with(&startup.settings.log_format, &startup.log_levels);
    let outcome = actix::System::new().block_on(async {
        traces::start_in_proxy(&startup.settings);
        jaco_proxy::serve(directory, startup, logging::set_levels).await
    });
    traces::flush();
    outcome.map(ExitCode::from).unwrap_or_else(|error| {
        tracing::error!(error = logging::chain(&error), "proxy could not start");
        ExitCode::FAILURE
    })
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
