//! Starts the three DNS servers with the same records.

use std::fmt::Write;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::sync::mpsc::channel;
use std::time::Duration;

use anyhow::{Result, ensure};
use argh::FromArgs;
use jaco_dns::{Config, DriverHandle};
use jaco_dns_core::{Effect, Input};
use jaco_kit::Clock;
use jaco_kit_core::OpId;

use super::names::{BRIDGE, GATEWAY, LENGTH, hosts, shared_zones, zone};
use crate::measure::sleep;
use crate::netns::{ChildGuard, Netns};
use jaco_lab::Program;

/// Timeout for opening the sockets.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Server {
    Jaco,
    Unbound,
    Dnsmasq,
}

impl Server {
    /// Callers expect JACO to be first.
    pub(super) const ALL: [Server; 3] = [Server::Jaco, Server::Unbound, Server::Dnsmasq];

    pub(super) fn name(self) -> &'static str {
        match self {
            Server::Jaco => "jaco",
            Server::Unbound => "unbound local-data",
            Server::Dnsmasq => "dnsmasq host-record",
        }
    }
}

/// The peers' programs, and a directory for their configuration.
pub(super) struct Servers {
    unbound: Program,
    dnsmasq: Program,
    directory: PathBuf,
}

impl Servers {
    pub(super) fn fetch() -> Result<Servers> {
        let directory = crate::scratch_dir("dns")?;
        fs::create_dir_all(&directory)?;
        let unbound = Program::fetch("unbound", "unbound")?;
        let dnsmasq = Program::fetch("dnsmasq-base", "dnsmasq")?;
        Ok(Servers { unbound, dnsmasq, directory })
    }

    pub(super) fn start(&self, server: Server, host: &Netns) -> Result<ChildGuard> {
        host.start(match server {
            Server::Jaco => ResponderProcess::command()?,
            Server::Unbound => self.unbound()?,
            Server::Dnsmasq => self.dnsmasq()?,
        })
    }

    /// Configures one thread and a static zone, so that no query is forwarded.
    fn unbound(&self) -> Result<Command> {
        let mut text = format!(
            "server:\n interface: {GATEWAY}\n num-threads: 1\n do-daemonize: no\n chroot: \"\"\n directory: \"\"\n \
             username: \"\"\n pidfile: \"\"\n use-syslog: no\n verbosity: 0\n \
             access-control: {GATEWAY}/{LENGTH} allow\n local-zone: \"{}.\" static\n",
            zone()
        );
        for (name, address) in hosts() {
            writeln!(text, " local-data: \"{name}. 5 IN A {address}\"")?;
        }
        text.push_str("remote-control:\n control-enable: no\n");
        let file = self.directory.join("unbound.conf");
        fs::write(&file, text)?;
        let mut command = self.unbound.command();
        command.arg("-d").arg("-c").arg(file).stderr(Stdio::null());
        Ok(command)
    }

    fn dnsmasq(&self) -> Result<Command> {
        let mut command = self.dnsmasq.command();
        command
            .args(["--keep-in-foreground", "--conf-file=/dev/null", "--pid-file", "--user=root"])
            .args(["--no-resolv", "--no-hosts", "--bind-interfaces", "--local-ttl=5"])
            .arg(format!("--listen-address={GATEWAY}"))
            .arg("--log-facility=-")
            .arg(format!("--local=/{}/", zone()));
        command.stderr(Stdio::null());
        command.args(hosts().map(|(name, address)| format!("--host-record={name},{address}")));
        Ok(command)
    }
}

/// Run the DNS responder for `bench network` (internal).
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "dns-host")]
pub(crate) struct ResponderProcess {}

impl ResponderProcess {
    fn command() -> Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("dns-host");
        Ok(command)
    }

    /// Serves until it is killed. Fails if the responder rate-limits or ignores a query.
    pub(crate) fn run(self) -> Result<ExitCode> {
        let (sender, receiver) = channel();
        let config = Config { resolv_conf: "/dev/null".into(), ..Config::new(Clock::new()) };
        let responder = DriverHandle::spawn(config, move |input| drop(sender.send(input)))?;
        responder.run(Effect::Serve(shared_zones()?));
        responder.run(Effect::Listen { op: OpId(1), bridge: BRIDGE.to_owned(), gateway: GATEWAY });
        let input = receiver.recv_timeout(TIMEOUT)?;
        ensure!(matches!(input, Input::Listening { result: Ok(()), .. }), "no socket: {input:?}");
        loop {
            sleep(Duration::from_secs(1));
            let counts = responder.counts();
            ensure!(counts.rate_limited == 0 && counts.ignored == 0, "not answered: {counts:?}");
        }
    }
}
