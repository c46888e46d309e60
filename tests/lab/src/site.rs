//! A lab with a daemon on each host, for the demo and the benchmarks.

#![expect(clippy::print_stdout, reason = "a demo shows what it runs")]

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::{Daemon, Engine, Host, Lab, LabOptions, Pebble, PebbleOptions, ensure_tools, until};

/// The image of the test workload, as the examples name it.
pub const PROBE_IMAGE: &str = "jaco-probe:dev";

const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Hosts with an engine, a daemon and the probe image each.
#[derive(Debug)]
pub struct Site {
    // Declared before `lab`, so that the daemons stop first on drop.
    members: Vec<Member>,
    ca: Option<Pebble>,
    lab: Lab,
}

/// One host of a site.
#[derive(Debug)]
pub struct Member {
    daemon: Daemon,
    host: Host,
    probe: PathBuf,
}

/// The binaries a site runs.
#[derive(Debug)]
pub struct Binaries {
    pub jaco: PathBuf,
    /// The static test workload.
    pub probe: PathBuf,
}

impl Site {
    /// Installs missing tools and starts a single-node cluster.
    pub fn up(name: &str, binaries: &Binaries) -> Result<Site> {
        let site = Site::of_hosts(name, 1, binaries)?;
        site.member(0).jaco(&["cluster", "init", "--name", name, "--no-systemd-enable"])?;
        site.member(0).wait_until_ready()?;
        Ok(site)
    }

    /// Like [`Site::up`], with `hosts` uninitialized daemons.
    pub fn of_hosts(name: &str, hosts: u8, binaries: &Binaries) -> Result<Site> {
        ensure_tools()?;
        let lab = Lab::up(LabOptions::new(name, hosts))?;
        Site::on(lab, None, binaries)
    }

    /// Like [`Site::of_hosts`], with a Pebble ACME CA that the daemons use.
    pub fn with_acme_ca(name: &str, hosts: u8, binaries: &Binaries) -> Result<Site> {
        ensure_tools()?;
        let lab = Lab::up(LabOptions::new(name, hosts))?;
        let first = lab.hosts().first().context("a lab without hosts")?;
        let pebble = Pebble::start(first, &PebbleOptions::default())?;
        Site::on(lab, Some(pebble), binaries)
    }

    fn on(lab: Lab, ca: Option<Pebble>, binaries: &Binaries) -> Result<Site> {
        lab.import_probe_everywhere(&binaries.probe, PROBE_IMAGE)?;
        let env = ca.as_ref().map(Pebble::env).unwrap_or_default();
        let member = |host: &Host| -> Result<Member> {
            let daemon = Daemon::start_with(host, &binaries.jaco, &env)?;
            Ok(Member { daemon, host: host.clone(), probe: binaries.probe.clone() })
        };
        let members = lab.hosts().iter().map(member).collect::<Result<Vec<_>>>()?;
        Ok(Site { members, ca, lab })
    }

    /// Returns the ACME CA. Fails if the site was started without one.
    pub fn acme_ca(&self) -> Result<&Pebble> {
        self.ca.as_ref().context("the site has no ACME CA")
    }

    #[must_use]
    pub fn lab(&self) -> &Lab {
        &self.lab
    }

    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    #[must_use]
    pub fn member(&self, index: usize) -> &Member {
        &self.members[index]
    }

    pub fn member_mut(&mut self, index: usize) -> &mut Member {
        &mut self.members[index]
    }

    /// The first host.
    #[must_use]
    pub fn host(&self) -> &Host {
        &self.member(0).host
    }

    /// The first host's daemon.
    #[must_use]
    pub fn daemon(&self) -> &Daemon {
        &self.member(0).daemon
    }

    /// Calls [`Member::jaco`] on the first host.
    pub fn jaco(&self, args: &[&str]) -> Result<String> {
        self.member(0).jaco(args)
    }

    /// Calls [`Member::json`] on the first host.
    pub fn json(&self, args: &[&str]) -> Result<Value> {
        self.member(0).json(args)
    }

    /// Prints a `jaco` command and runs it on the first host with inherited output.
    pub fn show(&self, args: &[&str]) -> Result<()> {
        println!("$ jaco {}", args.join(" "));
        self.member(0).run(args)
    }

    /// Calls [`Member::docker`] on the first host.
    pub fn docker(&self, args: &[&str]) -> Result<String> {
        self.member(0).docker(args)
    }

    /// Calls [`Member::get`] on the first host.
    pub fn get(&self, url: &str) -> Result<String> {
        self.member(0).get(url)
    }

    /// Stops all daemons and removes the lab.
    pub fn down(mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(|member| member.daemon.stop())?;
        self.lab.down()
    }
}

impl Member {
    #[must_use]
    pub fn name(&self) -> &str {
        self.host.name()
    }

    pub fn daemon(&mut self) -> &mut Daemon {
        &mut self.daemon
    }

    /// Returns a client for the daemon's API.
    #[must_use]
    pub fn api(&self) -> Engine {
        Engine::new(self.daemon.socket())
    }

    /// The API of the host's engine.
    #[must_use]
    pub fn engine(&self) -> Engine {
        self.host.engine()
    }

    /// Runs `jaco` and returns its stdout. The error includes its stderr.
    pub fn jaco(&self, args: &[&str]) -> Result<String> {
        output(&mut self.daemon.jaco(args)).with_context(|| format!("jaco {}", args.join(" ")))
    }

    /// Runs `jaco … -o json` and parses the output.
    pub fn json(&self, args: &[&str]) -> Result<Value> {
        let text = self.jaco(&[args, &["-o", "json"]].concat())?;
        serde_json::from_str(&text).context("output of jaco")
    }

    /// Prints a `jaco` command with the hostname, and runs it with inherited output.
    pub fn show(&self, args: &[&str]) -> Result<()> {
        println!("{}$ jaco {}", self.name(), args.join(" "));
        self.run(args)
    }

    fn run(&self, args: &[&str]) -> Result<()> {
        let status = self.daemon.jaco(args).status()?;
        ensure!(status.success(), "jaco {}: {status}", args.join(" "));
        Ok(())
    }

    /// Waits until the node is ready and has a leader.
    pub fn wait_until_ready(&self) -> Result<()> {
        until("the node", READY_TIMEOUT, || {
            // The API returns errors during startup.
            let view = self.api().get("/v1/cluster").unwrap_or_default();
            let rows = view["nodes"].as_array().map_or(&[][..], Vec::as_slice);
            let is_ready = |row: &Value| row["hostname"] == self.name() && row["status"] == "ready";
            Ok((view["leader"].is_string() && rows.iter().any(is_ready)).then_some(()))
        })
        .with_context(|| format!("{} is not ready", self.name()))
    }

    /// Runs `docker` against the host's engine and returns its stdout.
    pub fn docker(&self, args: &[&str]) -> Result<String> {
        output(&mut self.host.docker(args)).with_context(|| format!("docker {}", args.join(" ")))
    }

    #[must_use]
    pub fn address(&self) -> std::net::Ipv4Addr {
        self.host.address()
    }

    /// Sends a GET from inside the host and returns the body.
    pub fn get(&self, url: &str) -> Result<String> {
        output(self.host.command(&self.probe).args(["client", "get", url]))
    }
}

/// Returns the stdout of a command that must succeed. The error includes its stderr.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().context("cannot start")?;
    if !output.status.success() {
        bail!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
