//! Runs network faults under a leak watch, and checks the reachability matrix before and after.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::until;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::ground::Ground;
use crate::holes::{Verdict, Watch};
use crate::reach::{Extent, TCP_PORT, UDP_PORT, check_matrix};
use crate::run::Run;
use crate::stack::resident;
use crate::ways::ways;

const REPAIR: Duration = Duration::from_secs(60);

/// A cluster's topology and the results of the faults run so far.
#[derive(Debug)]
pub struct Matrix<'c> {
    pub cluster: &'c mut Cluster,
    pub ground: Ground,
    /// One summary line per fault.
    pub lines: Vec<String>,
    /// Targets that later watches skip.
    pub exempt: BTreeSet<Ipv4Addr>,
    trials: Extent,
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
        let mut matrix = Matrix::survey(cluster, members, deployments)?;
        matrix.settle()?;
        Ok(matrix)
    }

    /// Discovers the topology without checking it.
    pub fn survey(
        cluster: &'c mut Cluster,
        members: &[usize],
        deployments: &[&str],
    ) -> Result<Matrix<'c>> {
        let ground = Ground::survey(cluster, members, deployments)?;
        let (lines, trials, exempt) = (Vec::new(), Extent::default(), BTreeSet::new());
        let matrix = Matrix { cluster, ground, lines, exempt, trials };
        matrix.teach_the_neighbour()?;
        Ok(matrix)
    }

    /// Gives the neighbour a route to every block and mesh address, so that its packets reach the
    /// firewall.
    fn teach_the_neighbour(&self) -> Result<()> {
        let Some((name, _)) = &self.ground.neighbour else { return Ok(()) };
        let host = self.cluster.lab().host(name)?;
        let route = |to: String, via: Ipv4Addr| {
            let via = via.to_string();
            Run::of(host.command("ip").args(["route", "replace", &to, "via", &via]))?.exits(0)
        };
        for place in &self.ground.places {
            route(format!("{}/32", place.mesh), place.underlay)?;
            for bridge in self.ground.bridges.iter().filter(|bridge| bridge.node == place.node) {
                let block = u32::from(bridge.last()) & (u32::MAX << (32 - bridge.length));
                route(format!("{}/{}", Ipv4Addr::from(block), bridge.length), place.underlay)?;
            }
        }
        Ok(())
    }

    /// Waits until all allowed connections work and all forbidden ones fail.
    pub fn settle(&mut self) -> Result<()> {
        let wanted = self.ground.spots.len();
        let mut last = Ok(Extent::default());
        until("the matrix to hold", REPAIR, || {
            // Interfaces and containers may be missing briefly.
            last = self.ground.again(self.cluster).and_then(|found| {
                let count = found.spots.len();
                ensure!(count == wanted, "{count} of {wanted} containers run");
                let held = check_matrix(self.cluster, &found)?;
                self.ground = found;
                Ok(held)
            });
            Ok(last.is_ok().then_some(()))
        })
        .with_context(|| format!("{last:?}"))?;
        let held = last?;
        self.trials.allowed += held.allowed;
        self.trials.forbidden += held.forbidden;
        Ok(())
    }

    /// Checks the matrix once by address only, for use while the daemons are down.
    pub fn holds_without_names(&mut self) -> Result<()> {
        let ground = Ground { has_names: false, ..self.ground.clone() };
        let held = check_matrix(self.cluster, &ground)?;
        self.trials.allowed += held.allowed;
        self.trials.forbidden += held.forbidden;
        Ok(())
    }

    /// Injects a fault under a leak watch and waits for recovery. Fails if a leak lasts longer than
    /// `hole_limit_ms`.
    pub fn under_watch(
        &mut self,
        fault: &str,
        hole_limit_ms: u64,
        act: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<Verdict> {
        let verdict = self.watched(fault, |matrix| {
            act(matrix).and_then(|()| matrix.settle()).with_context(|| fault.to_owned())
        })?;
        verdict.has_holes_below(hole_limit_ms).with_context(|| fault.to_owned())?;
        Ok(verdict)
    }

    /// Runs `act` under a leak watch and returns the unchecked report.
    pub fn watched(
        &mut self,
        fault: &str,
        act: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<Verdict> {
        let mut ways = ways(&self.ground);
        ways.retain(|way| !self.exempt.contains(&way.target));
        let watch = Watch::start(self.cluster, &self.ground, ways)?;
        act(self)?;
        let verdict = watch.stop(self.cluster, &self.ground.spots)?;
        self.lines.push(verdict.line(fault));
        Ok(verdict)
    }

    /// Watches for leaks without injecting a fault.
    pub fn rest(&mut self, time: Duration) -> Result<Verdict> {
        self.under_watch("nothing", 0, |_| {
            crate::pause::pause(time);
            Ok(())
        })
    }

    #[must_use]
    pub fn summary(&self) -> String {
        let Extent { allowed, forbidden } = self.trials;
        let count = self.ground.spots.len();
        let lines = self.lines.join("\n");
        format!("{count} containers, {allowed} allowed and {forbidden} forbidden trials\n{lines}")
    }

    /// Self-test: declares one allowed flow forbidden and expects exactly that leak.
    pub fn a_watch_sees_a_hole(&self) -> Result<()> {
        let mut ways = ways(&self.ground);
        let way = ways.iter_mut().find(|way| way.is_answered).context("nothing is allowed")?;
        way.may_reach = BTreeSet::from([way.from.clone()]);
        let told = way.to_string();
        let watch = Watch::start(self.cluster, &self.ground, ways)?;
        crate::pause::pause(Duration::from_secs(1));
        let verdict = watch.stop(self.cluster, &self.ground.spots)?;
        let is_seen = verdict.holes.len() == 1 && verdict.holes[0].starts_with(&told);
        ensure!(is_seen, "{told} was not reported as a leak: {verdict:?}");
        ensure!(verdict.silent == 0, "allowed flows got no replies: {verdict:?}");
        Ok(())
    }
}
