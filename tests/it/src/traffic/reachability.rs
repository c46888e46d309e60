//! Checks reachability between all pairs, by address and by name, over TCP, UDP and ICMP.

use std::process::Command;
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use jaco_lab::output;

use crate::Cluster;
use crate::traffic::topology::{Endpoint, Topology};

/// Port of the TCP echo server in every container of a matrix.
pub const TCP_PORT: u16 = 9_001;
/// Port of the UDP echo server.
pub const UDP_PORT: u16 = 9_002;

/// Timeout of one trial.
const TRIAL_MS: &str = "1000";

/// Ports of members that no container may reach.
pub(crate) const CONTROL_PORTS: [u16; 3] = [7000, 7001, 2375];

/// One connection attempt and its expected outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Trial {
    /// In the syntax of `probe client try`.
    target: String,
    what: String,
    is_allowed: bool,
}

/// Numbers of trials run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TrialCounts {
    /// Trials that had to succeed.
    pub allowed: usize,
    /// Trials that had to fail.
    pub forbidden: usize,
}

/// Checks that exactly the allowed pairs are reachable. The error lists every mismatch.
pub fn check_matrix(c: &Cluster, topology: &Topology) -> Result<TrialCounts> {
    ensure!(topology.endpoints.len() > 1, "too few endpoints: {topology:#?}");
    let mut sources: Vec<(String, Command, Vec<Trial>)> = Vec::new();
    for from in &topology.endpoints {
        let trials = trials_of(from, topology);
        sources.push((from.replica.clone(), from.probe_in_container(&[]), trials));
    }
    if let Some((name, _)) = &topology.neighbour {
        let host = c.lab().host(name)?;
        sources.push((name.clone(), host.command(c.probe()), neighbour_trials(topology)));
    }
    let counts = sources.iter().flat_map(|(_, _, trials)| trials).fold(
        TrialCounts::default(),
        |mut counts, trial| {
            *(if trial.is_allowed { &mut counts.allowed } else { &mut counts.forbidden }) += 1;
            counts
        },
    );
    let wrong: Vec<String> = thread::scope(|scope| {
        let runs: Vec<_> = sources
            .into_iter()
            .map(|(name, probe, trials)| scope.spawn(move || run_trials(&name, probe, &trials)))
            .collect();
        let mut wrong = Vec::new();
        for run in runs {
            wrong.extend(run.join().map_err(|_| anyhow!("a trial panicked"))??);
        }
        Ok::<_, anyhow::Error>(wrong)
    })?;
    ensure!(wrong.is_empty(), "{} trials went wrong:\n{}", wrong.len(), wrong.join("\n"));
    Ok(counts)
}

/// Lists the trials that start from one container.
fn trials_of(from: &Endpoint, topology: &Topology) -> Vec<Trial> {
    let mut trials = Vec::new();
    let mut add = |target: String, what: &str, is_allowed: bool| {
        trials.push(Trial { target, what: what.to_owned(), is_allowed });
    };
    for to in topology.endpoints.iter().filter(|to| to.id != from.id) {
        for (scope, address) in &to.addresses {
            let is_allowed = from.addresses.contains_key(scope);
            let what = format!("{} in {scope}", to.replica);
            add(format!("tcp:{address}:{TCP_PORT}"), &what, is_allowed);
            if !is_allowed || to.replies_to_udp_from(from) {
                add(format!("udp:{address}:{UDP_PORT}"), &what, is_allowed);
            }
            add(format!("icmp:{address}"), &what, is_allowed);
        }
        if !topology.has_names {
            continue;
        }
        let what = format!("{} by name", to.replica);
        let names = [to.replica.clone(), format!("{}.{}.jaco.internal", to.replica, to.deployment)];
        for name in names {
            add(format!("tcp:{name}:{TCP_PORT}"), &what, from.may_reach(to));
            if !from.may_reach(to) || to.replies_to_udp_from(from) {
                add(format!("udp:{name}:{UDP_PORT}"), &what, from.may_reach(to));
            }
            add(format!("icmp:{name}"), &what, from.may_reach(to));
        }
    }
    for bridge in &topology.bridges {
        let is_own = bridge.has_endpoint(from);
        let what = format!("the gateway {} of node {}", bridge.gateway, bridge.node);
        add(format!("icmp:{}", bridge.gateway), &what, is_own);
        add(format!("tcp:{}:{}", bridge.gateway, CONTROL_PORTS[0]), &what, false);
    }
    for member in &topology.nodes {
        let (mesh, underlay) = (member.mesh, member.underlay);
        add(format!("icmp:{mesh}"), &format!("{} in the mesh", member.name), false);
        let is_out = topology.has_egress(from) && member.node != from.node;
        add(format!("icmp:{underlay}"), &format!("{} outside", member.name), is_out);
        for port in CONTROL_PORTS {
            for address in [mesh, underlay] {
                let what = format!("a port of {}", member.name);
                add(format!("tcp:{address}:{port}"), &what, false);
            }
        }
    }
    trials
}

/// Lists the trials of a host outside the cluster that has routes to the containers.
fn neighbour_trials(topology: &Topology) -> Vec<Trial> {
    let endpoints = topology.endpoints.iter().flat_map(|to| {
        to.addresses.values().flat_map(|address| {
            let targets = [
                format!("tcp:{address}:{TCP_PORT}"),
                format!("udp:{address}:{UDP_PORT}"),
                format!("icmp:{address}"),
            ];
            targets.map(|target| (target, to.replica.clone()))
        })
    });
    let own = topology.nodes.iter().flat_map(|member| {
        [format!("tcp:{}:7000", member.mesh), format!("icmp:{}", member.mesh)]
            .map(|target| (target, member.name.clone()))
    });
    let gateways = topology.bridges.iter().map(|bridge| {
        (format!("icmp:{}", bridge.gateway), format!("a gateway of node {}", bridge.node))
    });
    let all = endpoints.chain(own).chain(gateways);
    all.map(|(target, what)| Trial { target, what, is_allowed: false }).collect()
}

fn run_trials(name: &str, mut probe: Command, trials: &[Trial]) -> Result<Vec<String>> {
    probe.args(["client", "try"]).args(trials.iter().map(|trial| &trial.target));
    let text = output(probe.env("PROBE_TIMEOUT_MS", TRIAL_MS))?;
    let lines: Vec<&str> = text.lines().collect();
    ensure!(lines.len() == trials.len(), "{name}: expected one line per trial: {text}");
    let mut wrong = Vec::new();
    for (trial, line) in trials.iter().zip(lines) {
        let Trial { target, what, is_allowed } = trial;
        let works = line.starts_with("ok ");
        line.strip_prefix(if works { "ok " } else { "no " })
            .filter(|rest| rest.starts_with(target.as_str()))
            .with_context(|| format!("{name} answers {line} for {target}"))?;
        if works != *is_allowed {
            let should = if *is_allowed { "cannot reach" } else { "reaches" };
            wrong.push(format!("{name} {should} {what}: {line}"));
        }
    }
    Ok(wrong)
}
