//! Simulates a power cycle of a host, which keeps only its disk.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::Signal;
use serde_json::Value;

use crate::hosts::engine;
use crate::hosts::file_system;
use crate::hosts::host::{Host, enter};
use crate::hosts::system_disk;
use crate::network::links;
use crate::process::{self, Namespace, Process};
use crate::run::{run, run_with_input};
use crate::teardown::remove_directory;
use crate::until_true;

/// Timeout for killed processes to disappear.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// Does the work of systemd on a host with its own system directories.
const BOOT_SCRIPT: &str = "/etc/lab-boot.sh";

/// The stand-in for `systemctl` creates it at the end of a shutdown.
const HALTED: &str = "/run/systemd/halted";

impl Host {
    /// Kills the host's processes and removes the state that a reboot clears: links, addresses,
    /// routes, firewall rules, `/dev/shm`, its own `/run`, the boot id and the engine's runtime state.
    /// A [disk of its own](crate::LabOptions::with_disks) also loses what was not synced.
    ///
    /// The caller's own children are spared. [`Daemon::cut_power`](crate::Daemon::cut_power) includes
    /// the daemon.
    pub fn power_off(&self) -> Result<()> {
        self.cut_disk()?;
        self.kill_processes()?;
        let volatile = ["exec", "containerd"].map(|name| self.layout.run_dir.join(name));
        let mounted = [&volatile[..], &[self.docker_dir()]].concat();
        system_disk::recover(&self.layout)?;
        file_system::reset(&self.layout, &mounted)?;
        volatile.iter().try_for_each(|directory| remove_directory(directory))?;
        self.reset_network()
    }

    /// Boots the host after [`Host::power_off`]: starts its engine, its sshd if it has one, and on a
    /// bare host the daemon if that is enabled.
    pub fn power_on(&self) -> Result<()> {
        ensure!(self.engine_pid().is_err(), "{} is already running", self.name());
        engine::start_containerd(&self.layout)?;
        self.start_engine()?;
        if self.has_sshd() {
            self.run_boot_script()?;
            self.start_sshd()?;
        }
        Ok(())
    }

    /// Completes the `systemctl reboot` of a bare host. Returns false unless the host has shut down.
    pub fn boot_if_halted(&self) -> Result<bool> {
        if !self.path(HALTED).is_file() {
            return Ok(false);
        }
        self.power_off()?;
        self.power_on()?;
        Ok(true)
    }

    /// Runs a line of shell now, and at each later boot. The host must have its own `/etc`.
    pub(crate) fn run_at_each_boot(&self, line: &str) -> Result<()> {
        let mut script = File::options().create(true).append(true).open(self.path(BOOT_SCRIPT))?;
        writeln!(script, "{line}")?;
        run(enter(&self.layout, "sh").args(["-ec", line]))
    }

    fn run_boot_script(&self) -> Result<()> {
        run(enter(&self.layout, "sh").args(["-e", BOOT_SCRIPT]))
    }

    /// Kills all but the caller's children. An engine whose disk is cut cannot name its containers,
    /// so these are found as the children of its shims.
    fn kill_processes(&self) -> Result<()> {
        let mine = std::process::id();
        let mut doomed = BTreeSet::new();
        until_true("the host's processes to die", KILL_TIMEOUT, || {
            let namespace = Namespace::mounted_on(&self.layout.net_namespace());
            let mut own = namespace.map(Namespace::processes).unwrap_or_default();
            own.retain(|process| process::parent(process.pid) != Some(mine));
            doomed.extend(process::children_of(&own));
            doomed.extend(own);
            doomed.retain(is_alive);
            doomed.iter().for_each(|process| process::signal(process, Signal::KILL));
            Ok(doomed.is_empty())
        })
    }

    /// Flushes the host's nftables ruleset, then restores the lab's DNS reject rules.
    pub fn flush_ruleset(&self) -> Result<()> {
        run(enter(&self.layout, "nft").args(["flush", "ruleset"]))?;
        links::refuse_name_servers(&self.layout)
    }

    fn reset_network(&self) -> Result<()> {
        for link in self.links()? {
            // Fails for a veth end whose other end was already deleted.
            let _gone = run(enter(&self.layout, "ip").args(["link", "delete", &link]));
        }
        self.remove_dynamic_addresses()?;
        // Routes through a link were deleted with it. The connected route of `eth0` stays.
        let kept = "route flush proto 201\nroute flush type unreachable\n";
        run_with_input(enter(&self.layout, "ip").args(["-force", "-batch", "-"]), kept).ok();
        run(enter(&self.layout, "sh").args(["-c", "echo 0 > /proc/sys/net/ipv4/ip_forward"]))?;
        self.flush_ruleset()
    }

    /// Lists all links except `lo` and `eth0`.
    fn links(&self) -> Result<Vec<String>> {
        let shown = enter(&self.layout, "ip").args(["-j", "link", "show"]).output()?;
        let rows: Value = serde_json::from_slice(&shown.stdout)?;
        let names = rows.as_array().into_iter().flatten().filter_map(|row| row["ifname"].as_str());
        let names = names.filter(|name| !["lo", "eth0"].contains(name));
        Ok(names.map(str::to_owned).collect())
    }
}

fn is_alive(process: &Process) -> bool {
    u32::try_from(process.pid).is_ok_and(|pid| process::start_time(pid).is_some())
}
