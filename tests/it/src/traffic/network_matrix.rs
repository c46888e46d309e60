//! Runs network faults under a leak watch, and checks the reachability matrix before and after.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::until_true;
use serde_json::{Value, json};

use crate::Cluster;
use crate::deploy::stack::resident;
use crate::run::Run;
use crate::traffic::flows::flows;
use crate::traffic::leak_watch::{LeakReport, LeakWatch};
use crate::traffic::reachability::{TCP_PORT, TrialCounts, UDP_PORT, check_matrix};
use crate::traffic::topology::Topology;

const RECOVERY_TIMEOUT: Duration = Duration::from_mins(1);

/// A cluster's topology and the results of the faults run so far.
#[derive(Debug)]
pub struct Matrix<'c> {
    pub cluster: &'c mut Cluster,
    pub topology: Topology,
    /// One summary line per fault.
    pub lines: Vec<String>,
    /// Targets that later watches skip.
    pub exempt: BTreeSet<Ipv4Addr>,
    trials: TrialCounts,
}

/// Returns a service with TCP and UDP echo servers.
#[must_use]
pub fn echo(more: &Value) -> Value {
    let mut service = resident(json!({
        "environment": {
            "PROBE_TCP_PORT": TCP_PORT.to_string(),
            "PROBE_UDP_PORT": UDP_PORT.to_string(),
        },

    }));
    for (key, value) in more.as_object().into_iter().flatten() {
        service[key] = value.clone();
    }
    service
}

impl<'c> Matrix<'c> {
    /// Discovers the topology and waits until the reachability matrix holds.
    pub fn new(
        cluster: &'c mut Cluster,
        members: &[usize],
        deployments: &[&str],
    ) -> Result<Matrix<'c>> {
        let mut matrix = Matrix::discover(cluster, members, deployments)?;
        matrix.settle()?;
        Ok(matrix)
    }

    /// Discovers the topology without checking it.
    pub fn discover(
        cluster: &'c mut Cluster,
        members: &[usize],
        deployments: &[&str],
    ) -> Result<Matrix<'c>> {
        let topology = Topology::discover(cluster, members, deployments)?;
        let (lines, trials, exempt) = (Vec::new(), TrialCounts::default(), BTreeSet::new());
        let matrix = Matrix { cluster, topology, lines, exempt, trials };
        matrix.add_neighbour_routes()?;
        Ok(matrix)
    }

    /// Gives the neighbour a route to every block and mesh address, so that its packets reach the
    /// firewall.
    fn add_neighbour_routes(&self) -> Result<()> {
        let Some((name, _)) = &self.topology.neighbour else { return Ok(()) };
        let host = self.cluster.lab().host(name)?;
        let route = |to: String, via: Ipv4Addr| {
            let via = via.to_string();
            Run::of(host.command("ip").args(["route", "replace", &to, "via", &via]))?.exits(0)
        };
        for member in &self.topology.nodes {
            route(format!("{}/32", member.mesh), member.underlay)?;
            for bridge in self.topology.bridges.iter().filter(|bridge| bridge.node == member.node) {
                let block = u32::from(bridge.broadcast()) & (u32::MAX << (32 - bridge.length));
                route(format!("{}/{}", Ipv4Addr::from(block), bridge.length), member.underlay)?;
            }
        }
        Ok(())
    }

    /// Waits until all allowed connections work and all forbidden ones fail.
    pub fn settle(&mut self) -> Result<()> {
        let wanted = self.topology.endpoints.len();
        let mut last = Ok(TrialCounts::default());
        until_true("the matrix to hold", RECOVERY_TIMEOUT, || {
            // Interfaces and containers may be missing briefly.
            last = self.topology.refresh(self.cluster).and_then(|found| {
                let count = found.endpoints.len();
                ensure!(count == wanted, "{count} of {wanted} containers run");
                let counts = check_matrix(self.cluster, &found)?;
                self.topology = found;
                Ok(counts)
            });
            Ok(last.is_ok())
        })
        .with_context(|| format!("{last:?}"))?;
        let counts = last?;
        self.trials.allowed += counts.allowed;
        self.trials.forbidden += counts.forbidden;
        Ok(())
    }

    /// Checks the matrix once by address only, for use while the daemons are down.
    pub fn holds_without_names(&mut self) -> Result<()> {
        let topology = Topology { has_names: false, ..self.topology.clone() };
        let counts = check_matrix(self.cluster, &topology)?;
        self.trials.allowed += counts.allowed;
        self.trials.forbidden += counts.forbidden;
        Ok(())
    }

    /// Injects a fault under a leak watch and waits for recovery. Fails if anything leaks.
    pub fn under_watch(
        &mut self,
        fault: &str,
        act: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<LeakReport> {
        let report = self.watched(fault, act)?;
        ensure!(report.leaks.is_empty(), "{fault}: leaks:\n{}", report.leaks.join("\n"));
        Ok(report)
    }

    /// Like [`Matrix::under_watch`], but permits leaks that end with the recovery.
    pub fn watched(
        &mut self,
        fault: &str,
        act: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<LeakReport> {
        let mut flows = flows(&self.topology);
        flows.retain(|flow| !self.exempt.contains(&flow.target));
        let watch = LeakWatch::start(self.cluster, &self.topology, flows)?;
        act(self).and_then(|()| self.settle()).with_context(|| fault.to_owned())?;
        let report = watch.stop(self.cluster, &self.topology.endpoints)?;
        self.lines.push(report.line(fault));
        ensure!(report.open_leaks.is_empty(), "{fault}: open:\n{}", report.open_leaks.join("\n"));
        Ok(report)
    }

    /// Watches for leaks without injecting a fault.
    pub fn watch_idle(&mut self) -> Result<LeakReport> {
        self.under_watch("nothing", |_| Ok(()))
    }

    #[must_use]
    pub fn summary(&self) -> String {
        let TrialCounts { allowed, forbidden } = self.trials;
        let count = self.topology.endpoints.len();
        let lines = self.lines.join("\n");
        format!("{count} containers, {allowed} allowed and {forbidden} forbidden trials\n{lines}")
    }

    /// Self-test: declares one allowed flow forbidden and expects exactly that leak.
    pub fn check_leak_detection(&self) -> Result<()> {
        let mut flows = flows(&self.topology);
        let flow =
            flows.iter_mut().find(|flow| flow.expects_reply).context("nothing is allowed")?;
        flow.may_reach = BTreeSet::from([flow.from.clone()]);
        let description = flow.to_string();
        let watch = LeakWatch::start(self.cluster, &self.topology, flows)?;
        let report = watch.stop(self.cluster, &self.topology.endpoints)?;
        let is_seen = report.leaks.len() == 1 && report.leaks[0].starts_with(&description);
        ensure!(is_seen, "{description} was not reported as a leak: {report:?}");
        ensure!(report.silent == 0, "allowed flows got no replies: {report:?}");
        Ok(())
    }
}
