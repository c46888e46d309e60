//! Continuous DNS queries from inside containers, with a timeline of the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::process::Stdio;

use anyhow::{Context, Result};
use jaco_lab::ChildGuard;
use tempfile::NamedTempFile;

use crate::Cluster;
use crate::traffic::topology::{Endpoint, Topology};

/// Interval between queries for each name.
const EVERY_MS: &str = "50";

/// A background process that queries names from one container's network namespace.
#[derive(Debug)]
pub struct DnsWatch {
    /// The replica that sends the queries.
    pub replica: String,
    _child: ChildGuard,
    output: NamedTempFile,
}

/// A change in the answer for a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// Unix time of the change, in milliseconds.
    pub since: u64,
    pub name: String,
    /// RCODE (RFC 1035); `None` on timeout.
    pub code: Option<u8>,
    pub addresses: BTreeSet<Ipv4Addr>,
}

impl DnsWatch {
    /// Starts querying the responder on the container's gateway.
    pub fn start(
        c: &Cluster,
        topology: &Topology,
        from: &Endpoint,
        names: &[String],
    ) -> Result<DnsWatch> {
        let bridge = topology.bridges.iter().find(|bridge| bridge.has_endpoint(from));
        let server = format!("{}:53", bridge.context("no gateway")?.gateway);
        let names = names.iter().map(String::as_str);
        let args: Vec<&str> = ["watch", "names", &server].into_iter().chain(names).collect();
        let output = NamedTempFile::new()?;
        let mut command = from.probe_in_netns(c, &args);
        command.env("PROBE_EVERY_MS", EVERY_MS).stdin(Stdio::null()).stdout(output.reopen()?);
        let child = command.spawn().context("a container that asks")?;
        Ok(DnsWatch { replica: from.replica.clone(), _child: ChildGuard(child), output })
    }

    /// Returns every change so far, oldest first.
    pub fn answers(&self) -> Result<Vec<Answer>> {
        let text = fs::read_to_string(self.output.path())?;
        Ok(text.lines().filter_map(answer).collect())
    }

    /// Returns the latest answer for each name.
    pub fn last(&self) -> Result<BTreeMap<String, Answer>> {
        Ok(self.answers()?.into_iter().map(|answer| (answer.name.clone(), answer)).collect())
    }

    /// Returns the last time after `since` at which any name resolved to an address in `of`, or
    /// `now` if one still does.
    pub fn last_returned(
        &self,
        of: &BTreeSet<Ipv4Addr>,
        since: u64,
        now: u64,
    ) -> Result<Option<u64>> {
        let mut open: BTreeSet<String> = BTreeSet::new();
        let mut until = None;
        for answer in self.answers()? {
            if open.remove(&answer.name) && answer.since > since {
                until = until.max(Some(answer.since));
            }
            if !answer.addresses.is_disjoint(of) {
                open.insert(answer.name);
            }
        }
        Ok(if open.is_empty() { until } else { Some(now) })
    }
}

/// Parses `<ms> <name> silence` or `<ms> <name> <code> <address>...`.
fn answer(line: &str) -> Option<Answer> {
    let mut words = line.split_whitespace();
    let (since, name) = (words.next()?.parse().ok()?, words.next()?.to_owned());
    let code = words.next()?.parse().ok();
    let addresses = words.filter_map(|word| word.parse().ok()).collect();
    Some(Answer { since, name, code, addresses })
}
