//! The child process that runs JACO's proxy, controlled through standard input.

use std::fs;
use std::io::{Write, stdin, stdout};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use argh::FromArgs;
use jaco_ingress::{Config, DriverHandle};
use jaco_ingress_core::{ListenKey, ListenKind, ServedCertificate, Table};
use jaco_kit::Clock;

use super::proxies::Proxy;
use super::tables;

/// Run the proxy for `bench ingress` (internal).
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "ingress-host")]
pub(crate) struct ProxyProcess {
    /// directory of the certificate
    #[argh(positional)]
    directory: PathBuf,
}

impl ProxyProcess {
    /// Executes one command per line until standard input closes:
    ///
    /// - `routes N` builds and serves a table with N routes.
    /// - `prepare N` copies that table and adds the route `/fresh-N`.
    /// - `serve` serves the prepared table.
    pub(crate) fn run(self) -> Result<ExitCode> {
        let proxy = Proxy::Jaco;
        let http = open(&[(ListenKind::Http, proxy.http()), (ListenKind::Https, proxy.https())])?;
        let read = |name| fs::read_to_string(self.directory.join(name));
        let (chain_pem, key_pem) = (read("chain.pem")?, read("key.pem")?);
        let certificate = Arc::new(ServedCertificate { chain_pem, key_pem });
        let mut now = Arc::new(Table::default());
        let mut next = now.clone();
        for line in stdin().lines() {
            let line = line?;
            let (command, number) = line.split_once(' ').unwrap_or((&line, "0"));
            let number: u64 = number.parse()?;
            match command {
                "routes" => {
                    now = Arc::new(tables::table(usize::try_from(number)?, &certificate));
                    http.serve(now.clone());
                }
                "prepare" => next = Arc::new(tables::changed(&now, number)),
                "serve" => http.serve(next.clone()),
                _ => bail!("unknown command {command}"),
            }
            println!("done");
            stdout().flush()?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Starts the proxy with one thread.
fn open(listeners: &[(ListenKind, u16)]) -> Result<DriverHandle> {
    let mut config = Config::new(Clock::new());
    config.workers = 1;
    // All clients share one address, and the other proxies keep their connections open too.
    config.connections.client = usize::MAX;
    config.connections.handshakes = 1 << 16;
    config.requests_per_connection = u64::MAX;
    let http = DriverHandle::spawn(config)?;
    for (kind, port) in listeners {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, *port));
        let key = ListenKey { kind: *kind, address };
        http.listen(key).with_context(|| format!("port {port}"))?;
    }
    Ok(http)
}
