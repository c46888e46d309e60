//! Network fault injection between hosts: cuts, one-way cuts, isolated hosts and slow links.
//!
//! Packets are dropped at the receiver before any other rule, so the sender gets no error. The
//! rules live in a separate table in each host's namespace. Only [`Host::link_down`] drops traffic
//! from the machine itself, so a test can still reach an isolated host.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::process::Command;

use anyhow::{Result, bail};

use crate::hosts::host::{Host, enter};
use crate::lab::Lab;
use crate::network::links;
use crate::run::{run, run_with_input};

/// Creates the table if it is missing. `eth0` is the host's only uplink.
const TABLE: &str = "\
add table netdev jaco_lab_faults
add chain netdev jaco_lab_faults arrive { type filter hook ingress device eth0 priority 0; }
";

/// Removes the table, whether it is there or not.
const NO_TABLE: &str = "\
add table netdev jaco_lab_faults
delete table netdev jaco_lab_faults
";

/// Selects the traffic that a fault applies to: all of it, or certain ports.
#[derive(Debug, Clone)]
pub struct Traffic<'a> {
    lab: &'a Lab,
    /// Empty for all.
    ports: BTreeSet<u16>,
}

impl Traffic<'_> {
    /// Drops traffic between two hosts in both directions.
    pub fn cut(&self, a: &str, b: &str) -> Result<()> {
        self.cut_one_way(a, b)?;
        self.cut_one_way(b, a)
    }

    /// Drops traffic from `from` to `to` only.
    pub fn cut_one_way(&self, from: &str, to: &str) -> Result<()> {
        if from == to {
            bail!("cannot cut {from} off from itself");
        }
        let (from, to) = (self.lab.host(from)?, self.lab.host(to)?);
        let mut rules = TABLE.to_owned();
        for ports in self.port_matches() {
            let source = from.address();
            writeln!(
                rules,
                "add rule netdev jaco_lab_faults arrive ip saddr {source} {ports} drop"
            )?;
        }
        run_with_input(enter(&to.layout, "nft").args(["-f", "-"]), &rules)
    }

    /// Returns nftables matches for packets to and from the selected ports.
    fn port_matches(&self) -> Vec<String> {
        if self.ports.is_empty() {
            return vec![String::new()];
        }
        let ports: Vec<String> = self.ports.iter().map(u16::to_string).collect();
        let ports = ports.join(", ");
        ["dport", "sport"]
            .map(|end| format!("meta l4proto {{ tcp, udp }} th {end} {{ {ports} }}"))
            .to_vec()
    }
}

impl Lab {
    /// Selects the traffic of `ports`, or all traffic if empty.
    #[must_use]
    pub fn traffic(&self, ports: &[u16]) -> Traffic<'_> {
        Traffic { lab: self, ports: ports.iter().copied().collect() }
    }

    /// Drops all traffic between two hosts.
    pub fn cut(&self, a: &str, b: &str) -> Result<()> {
        self.traffic(&[]).cut(a, b)
    }

    /// Drops all traffic from `from` to `to` only.
    pub fn cut_one_way(&self, from: &str, to: &str) -> Result<()> {
        self.traffic(&[]).cut_one_way(from, to)
    }

    /// Cuts a host off from all others. The machine can still reach it.
    pub fn isolate(&self, host: &str) -> Result<()> {
        let mut others = self.hosts().iter().map(Host::name).filter(|name| *name != host);
        others.try_for_each(|other| self.cut(host, other))
    }

    /// Removes all network faults and brings all links up. An error on one host does not stop the
    /// others from being healed.
    pub fn heal(&self) -> Result<()> {
        let healed = self.hosts().iter().map(|host| {
            let ruled = run_with_input(enter(&host.layout, "nft").args(["-f", "-"]), NO_TABLE);
            host.link_up().and(ruled)
        });
        healed.fold(Ok(()), Result::and)
    }
}

impl Host {
    /// Takes the host's link down, which also cuts it off from the machine.
    pub fn link_down(&self) -> Result<()> {
        links::set_link(self.veth(), false)
    }

    pub fn link_up(&self) -> Result<()> {
        links::set_link(self.veth(), true)
    }

    /// Limits the traffic to the host, until [`Host::restore_bandwidth`].
    pub fn limit_bandwidth(&self, megabits_per_second: u32) -> Result<()> {
        let rate = format!("{megabits_per_second}mbit");
        self.set_queue(&["tbf", "rate", &rate, "burst", "128k", "latency", "100ms"])
    }

    pub fn restore_bandwidth(&self) -> Result<()> {
        self.set_queue(&["pfifo", "limit", "10000"])
    }

    /// Returns the bytes that the host has received so far.
    pub fn received_bytes(&self) -> Result<u64> {
        let counter = format!("/sys/class/net/{}/statistics/tx_bytes", self.veth());
        Ok(fs::read_to_string(counter)?.trim().parse()?)
    }

    fn set_queue(&self, queue: &[&str]) -> Result<()> {
        run(Command::new("tc").args(["qdisc", "replace", "dev", self.veth(), "root"]).args(queue))
    }
}
