//! Hosts with nothing but Docker and sshd, and a laptop that reaches them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_lab::{Host, Lab, Laptop, probe_binary};
use serde_json::Value;

use crate::{IMAGE, Run, jaco_binary};

/// Lists a host's files with their metadata, and its daemon's process. Logs, the daemon's own data,
/// the sockets of retired proxies and the times of directories change without an installation.
const INVENTORY: &str = r#"
find /etc /home /root /usr/local /var/lib /run \( -name jaco-lab -o -path '/var/lib/jaco/*' -o -name 'leases*' \
    -o -path '/run/jaco/proxy/*' \) -prune -o \
    -type d -printf '%p %m %U:%G\n' -o -printf '%p %m %U:%G %s %T@\n' | sort
echo /var/tmp/jaco.????????
systemctl show --property MainPID --value jaco
"#;

/// A lab of bare hosts.
#[derive(Debug)]
pub struct Site<'a> {
    /// Today's binary, at a path that all hosts see.
    pub jaco: PathBuf,
    pub laptop: Laptop,
    pub servers: &'a [Host],
}

impl Site<'_> {
    /// Makes the last host of `lab` the laptop.
    pub fn of(lab: &Lab) -> Result<Site<'_>> {
        Site::with_binary(lab, &jaco_binary()?)
    }

    /// Like [`Site::of`], with the given `jaco` binary.
    pub fn with_binary<'a>(lab: &'a Lab, binary: &Path) -> Result<Site<'a>> {
        let (laptop, servers) = lab.hosts().split_last().context("no hosts")?;
        // The laptop too, so that it has its own `/etc`.
        lab.hosts().iter().try_for_each(Host::make_bare)?;
        lab.import_probe_everywhere(&probe_binary()?, IMAGE)?;
        let jaco = laptop.data_dir().join("today");
        std::fs::copy(binary, &jaco)?;
        let laptop = Laptop::new(laptop, &servers.iter().collect::<Vec<_>>())?;
        Ok(Site { jaco, laptop, servers })
    }

    /// Builds `jaco -o json` for the laptop.
    #[must_use]
    pub fn command(&self, line: &str) -> Command {
        let mut command = self.laptop.command(&self.jaco);
        command.args(["-o", "json"]).args(line.split(' '));
        command
    }

    pub fn jaco(&self, line: &str) -> Result<Run> {
        Run::of(&mut self.command(line))
    }

    pub fn ok(&self, line: &str) -> Result<Value> {
        self.jaco(line)?.exits(0)?.json()
    }

    /// Requires an error with this code and text, which leaves the host as it was.
    pub fn refuses(&self, host: &Host, line: &str, code: &str, text: &str) -> Result<()> {
        let before = inventory(host)?;
        let error = self.jaco(line)?.exits(1)?.error()?;
        ensure!(error["code"] == code && error.to_string().contains(text), "{line}: {error:#}");
        is_unchanged(host, &before).with_context(|| line.to_owned())
    }

    /// Returns the end of each daemon's log.
    #[must_use]
    pub fn logs(&self) -> String {
        let log = |host| shell(host, "hostname; tail -n 20 /var/log/jaco.log").unwrap_or_default();
        self.servers.iter().map(log).collect()
    }
}

/// Runs a script on a host, whatever its exit code.
pub fn script(host: &Host, script: &str) -> Result<Run> {
    let mut command = host.command("sh");
    Run::of(command.env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin").args(["-ec", script]))
}

/// Runs a script that must succeed, and returns its output.
pub fn shell(host: &Host, text: &str) -> Result<String> {
    Ok(script(host, text)?.exits(0)?.stdout)
}

pub fn inventory(host: &Host) -> Result<String> {
    shell(host, INVENTORY)
}

/// Compares the host with an earlier [`inventory`].
pub fn is_unchanged(host: &Host, before: &str) -> Result<()> {
    let after = inventory(host)?;
    let only = |a: &str, b: &str| {
        a.lines().filter(|line| !b.contains(line)).collect::<Vec<_>>().join("\n")
    };
    ensure!(
        after == before,
        "{} had\n{}\nand has\n{}",
        host.name(),
        only(before, &after),
        only(&after, before)
    );
    Ok(())
}
