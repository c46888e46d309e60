//! Takes one stack on one system through its start, a load, edits and the loss of a host.
//!
//! The engines and the front decide when a step has ended, never the system's own report.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::{EngineRelease, Host, Lab, LabOptions, output};
use serde_json::Value;

use super::client::{Client, Disruption};
use super::phases;
use super::stack::{FAILING, LOCAL_DOMAIN, NEW, OLD, Stack, VERSION_LABEL};
use super::system::{Kind, System};
use crate::measure::{now, sleep, timed};
use crate::raft::host_loss::{count, wait};
use crate::{Figure, Goal};

/// Longer than the `monitor` window of both orchestrators, and than Swarm's default heartbeat.
const BETWEEN: Duration = Duration::from_secs(6);

/// An old replica among three escapes this many requests with a chance of 0.03 %.
const IN_A_ROW: usize = 20;

/// The time for which the failing version responds. It is within both `monitor` windows.
const FAILS_AFTER: Duration = Duration::from_secs(3);

struct Trial<'a> {
    kind: Kind,
    stack: Stack,
    system: System<'a>,
    hosts: &'a [Host],
    client: Client,
    domains: Vec<String>,
}

/// Returns the system's figures. Each trial has new engines, so none inherits memory or rules.
pub(super) fn run(stack: Stack, kind: Kind, jaco: &Path) -> Result<Vec<Figure>> {
    // Health checks need Engine 25 for `start_interval`.
    let engines = vec![EngineRelease::Current; kind.hosts().into()];
    let lab = Lab::up(LabOptions::new("bench-compare", kind.hosts()).with_engines(&engines))?;
    stack.import_images(&lab)?;
    let hosts = lab.hosts();
    let system = System::start(kind, jaco, hosts)?;
    let client = Client::of(&hosts[0]);
    let figures =
        Trial { kind, stack, system, hosts, client, domains: stack.domains() }.measure()?;
    eprintln!("{} on {}:", stack.name(), kind.name());
    figures.iter().for_each(|figure| eprintln!("{}", figure.summary()));
    lab.down()?;
    Ok(figures)
}

impl Trial<'_> {
    fn measure(self) -> Result<Vec<Figure>> {
        let figure = |name: &'static str, value, unit| Figure::new(name, value, unit, Goal::None);
        let mut figures = vec![figure("time to running", self.start()?.as_secs_f64(), "s")];
        sleep(BETWEEN);
        let memory = self.system.memory_mb()?;
        figures.push(figure("memory of engine, orchestrator and front, per host", memory, "MB"));
        if let Some(tunnel) = self.system.tunnel()? {
            let name = format!("nodes with a {tunnel} tunnel");
            figures.push(Figure::new(name, self.hosts.len() as f64, "", Goal::None));
        }
        // One small service would measure the same path as the site.
        if self.stack != Stack::Services {
            let rate = self.client.throughput(&self.domains[0])?;
            figures.push(figure("requests through the front", rate, "1/s"));
            if self.stack == Stack::Site {
                // The peers have no such setting, so their rate stands in both rows.
                let is_ours = self.kind == Kind::Jaco;
                let rate = if is_ours { self.client.throughput(LOCAL_DOMAIN)? } else { rate };
                figures.push(figure("requests through the front, with prefer_local", rate, "1/s"));
            }
        }
        let (took, disruption) = self.edit()?;
        figures.push(figure("edit to running", took.as_secs_f64(), "s"));
        figures.extend(request_figures("during the update", disruption));
        // Compose has no rollback.
        if self.stack == Stack::Services && self.kind != Kind::Compose {
            let (is_undone, disruption) = self.edit_and_fail()?;
            figures.push(figure(
                "rollbacks of a version that exits after 3 s",
                f64::from(is_undone),
                "",
            ));
            figures.extend(request_figures("with that version", disruption));
        }
        // No system can replace a database whose only copy is on the lost host.
        if self.stack != Stack::App && self.hosts.len() > 1 {
            let (took, disruption) = self.lose_host()?;
            figures.push(figure("lost host to running elsewhere", took.as_secs_f64(), "s"));
            figures.extend(request_figures("after the loss", disruption));
        }
        Ok(figures)
    }

    fn start(&self) -> Result<Duration> {
        let (took, ()) = timed(|| {
            self.system.deploy(self.stack, OLD)?;
            self.wait_until_complete(self.hosts)
        })?;
        Ok(took)
    }

    /// The time ends when only the new version responds. The requests go on until the old
    /// containers have stopped.
    fn edit(&self) -> Result<(Duration, Disruption)> {
        let new = format!("VERSION={NEW}");
        self.client.during(&self.domains[..1], || {
            let (took, ()) = timed(|| {
                self.system.deploy(self.stack, NEW)?;
                wait("the new version", || {
                    Ok(running(self.hosts, &[NEW])? == self.stack.edited()
                        && (0..IN_A_ROW).all(|_| self.client.finds(&self.domains[0], &new)))
                })
            })?;
            self.wait_until_complete(self.hosts)?;
            Ok(took)
        })
    }

    /// Deploys a version and kills its container. Returns true if the system has undone the edit.
    fn edit_and_fail(&self) -> Result<(bool, Disruption)> {
        let responds = |text: &str| wait(text, || Ok(self.client.finds(&self.domains[0], text)));
        // The previous update must have ended, to be the target of the rollback.
        sleep(BETWEEN);
        let outcome = self.client.during(&self.domains[..1], || {
            self.system.deploy(self.stack, FAILING)?;
            responds(&format!("VERSION={FAILING}"))?;
            let filter = format!("label={VERSION_LABEL}={FAILING}");
            let mut kills = Vec::new();
            let (search, ()) = timed(|| {
                for host in self.hosts {
                    let ids = output(&mut host.docker(["ps", "--quiet", "--filter", &filter]))?;
                    kills.extend(ids.lines().map(|id| host.docker(["kill", id])));
                }
                Ok(())
            })?;
            sleep(FAILS_AFTER.saturating_sub(search));
            kills.iter_mut().try_for_each(|kill| output(kill).map(drop))?;
            sleep(BETWEEN);
            responds("VERSION=")?;
            Ok(running(self.hosts, &[FAILING])? == 0)
        })?;
        self.system.deploy(self.stack, NEW)?;
        self.wait_until_complete(self.hosts)?;
        Ok(outcome)
    }

    /// Cuts off a host with containers. The first host stays: it is the leader and the front.
    fn lose_host(&self) -> Result<(Duration, Disruption)> {
        self.system.prepare_for_loss()?;
        sleep(BETWEEN);
        let share = |host| running(std::slice::from_ref(host), &[OLD, NEW]);
        let shares = self.hosts.iter().map(share).collect::<Result<Vec<_>>>()?;
        // Swarm's update can leave a host without a replica.
        let index = shares.iter().rposition(|share| *share > 0).filter(|index| *index > 0);
        let index = index.context("only the first host runs containers")?;
        let mut survivors = self.hosts.to_vec();
        let lost = survivors.remove(index);
        eprintln!(
            "{} has {} of {} containers",
            lost.name(),
            shares[index],
            self.stack.containers()
        );
        let ((lost_at, detected, served), disruption) =
            self.client.during(&self.domains, || {
                lost.link_down()?;
                let lost_at = now();
                let (detected, ()) =
                    timed(|| wait("the detection", || self.system.has_lost_host()))?;
                let (replaced, ()) = timed(|| self.wait_until_complete(&survivors))?;
                Ok((lost_at, detected, detected + replaced))
            })?;
        phases::print(&survivors, lost_at, detected, served)?;
        Ok((served, disruption))
    }

    /// Waits until `hosts` run exactly the stack's containers, and each domain responds.
    fn wait_until_complete(&self, hosts: &[Host]) -> Result<()> {
        wait("all containers", || Ok(running(hosts, &[OLD, NEW])? == self.stack.containers()))?;
        let responds = |domain: &String| wait(domain, || Ok(self.client.finds(domain, "VERSION=")));
        self.domains.iter().try_for_each(responds)
    }
}

/// Counts the running containers of these versions of the stack's own image.
fn running(hosts: &[Host], versions: &[&str]) -> Result<usize> {
    let on = |host: &Host| {
        let containers = host.engine().get("/containers/json")?;
        let is_wanted = |container: &&Value| {
            versions.iter().any(|version| container["Labels"][VERSION_LABEL] == *version)
        };
        Ok(count(&containers, is_wanted))
    };
    hosts.iter().map(on).sum()
}

fn request_figures(when: &str, disruption: Disruption) -> [Figure; 2] {
    [("failed requests", disruption.failed), ("responses later than 1 s", disruption.slow)]
        .map(|(what, count)| Figure::new(format!("{what} {when}"), count as f64, "", Goal::None))
}
