//! A real application on three nodes, and a user who writes to it through the entry address.
//!
//! The suite `sites` asserts what survives. The benchmark of that name records the times.

pub mod planned;
mod project;

use std::fmt;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use jaco_lab::applications::{Application, Findings, User, check_data};
use jaco_lab::ledger::{Commit, Writer};
use jaco_lab::{EngineRelease, LabOptions, until_every};
use serde_json::{Value, json};

pub use project::{DIRECTORY, Keys, Loss, Project, container_of};

use crate::cluster::builder::{Cluster, with_lab};
use crate::run::Run;
use crate::traffic::entry;

pub const DEPLOYMENT: &str = "site";

pub const NODES: [usize; 3] = [0, 1, 2];

/// The `after` of [`standby_keys`].
pub const AFTER: Duration = Duration::from_mins(1);

/// Timeout for each state that the cluster reaches by itself.
pub const TIMEOUT: Duration = Duration::from_mins(5);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The shortest load before a cut. A standby that stands still under load then misses every goal.
const LOAD: Duration = Duration::from_secs(15);

/// The number of writes that shows that an application works.
const SOME_WRITES: usize = 4;

/// An application in a cluster, and its user.
#[derive(Debug)]
pub struct Website {
    pub project: Project,
    pub user: User,
    application: Application,
    /// The writes that have survived a loss or followed one. No later loss may take them.
    kept: Vec<Commit>,
}

/// The cost of a lost host for the user.
#[derive(Clone, Debug)]
pub struct Cost {
    pub findings: Findings,
    /// The age of the oldest lost write at the cut.
    pub lost_time: Duration,
    /// The time from the cut until the next upload was acknowledged.
    pub outage: Duration,
}

impl Website {
    /// Gives the cluster the images and an entry address. The caller applies the project.
    pub fn prepare(c: &Cluster, application: Application, keys: Keys) -> Result<Website> {
        application.import(c.lab())?;
        Website::announce(c)?;
        let project = Project {
            compose: application.compose()?,
            members: application.services(),
            keys,
            has_wal: application.has_postgres(),
        };
        let user = User::new(application, c.lab().add_outsider()?, entry::address(c.lab()));
        Ok(Website { project, user, application, kept: Vec::new() })
    }

    /// Gives the cluster of the first node the address at which the user seeks the site.
    pub fn announce(c: &Cluster) -> Result<()> {
        let address = entry::address(c.lab());
        c.node(0).ok(&["cluster", "set", &format!("entry.address={address}")]).map(drop)
    }

    /// Deploys and installs an application with this value of `x-jaco`.
    pub fn open(c: &Cluster, application: Application, keys: &Value) -> Result<Website> {
        let mut site = Website::prepare(c, application, Keys::from_environment()?)?;
        site.project.apply(c, keys)?;
        site.install(c)?;
        Ok(site)
    }

    /// Sets up the application after its first apply.
    pub fn install(&mut self, c: &Cluster) -> Result<()> {
        self.user.await_answer()?;
        let (node, container) = container_of(c, self.project.members[0])?;
        self.user.install(c.node(node).host(), &container)
    }

    /// Cuts the power of the application's host under load, waits until the site is back by itself,
    /// checks it as [`Website::audit`] does, and boots the host.
    pub fn lose_host(&mut self, c: &mut Cluster) -> Result<Cost> {
        self.project.await_standbys(c)?;
        let writer = self.user.write()?;
        await_writes(&writer, UNIX_EPOCH).context("before the cut")?;
        let loss = self.project.cut_power(c, LOAD)?;
        // The last answer of the lost host has arrived by then, and no standby runs yet.
        let down_at = loss.time + AFTER / 2;
        let writes = await_writes(&writer, down_at).context("after the cut")?;
        drop(writer);

        let (before, after) = writes.split_at(Commit::before(&writes, down_at).len());
        let outage = after[0].acknowledged_at.duration_since(loss.time)?;
        self.kept.extend_from_slice(after);
        let findings = self.audit(c, before, loss.promised)?;
        self.kept.extend_from_slice(&before[..before.len() - findings.lost.len()]);
        loss.bring_back(c)?;
        Ok(Cost { lost_time: loss.lost_time(&findings.lost), outage, findings })
    }

    /// Asks the application for `writes`. Fails unless it has a prefix with all from before `time`.
    /// If no row lacks its file, it must also take the lost repositories again, and have sound data.
    pub fn audit(&self, c: &Cluster, writes: &[Commit], time: SystemTime) -> Result<Findings> {
        self.user.await_answer()?;
        let rows = self.user.rows()?;
        rows.check_all(&self.kept).context("the writes that no loss may take")?;
        let findings = rows.compare(writes, time)?;
        if !findings.without_file.is_empty() {
            return Ok(findings);
        }
        for number in &findings.half_created {
            self.user.delete_repository(*number).context("a half created repository")?;
        }
        for write in &findings.lost {
            if self.application.creates_repository(write.number) {
                self.user.create_repository(write.number).context("a lost repository")?;
            }
        }
        for service in self.project.members {
            let (node, container) = container_of(c, service)?;
            check_data(c.node(node).host(), &container)
                .with_context(|| format!("the data of {service}"))?;
        }
        Ok(findings)
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "lost {:.1} s ({} writes), {} rows without their file, {} repositories half created, \
             next upload after {:.1} s",
            self.lost_time.as_secs_f64(),
            self.findings.lost.len(),
            self.findings.without_file.len(),
            self.findings.half_created.len(),
            self.outage.as_secs_f64()
        )
    }
}

/// Returns the one line that a site needs, as the value of `x-jaco`.
#[must_use]
pub fn standby_keys() -> Value {
    json!({ "standby": { "failover": "auto", "after": "1m" } })
}

/// Reads the variable `CUTS`.
pub fn cuts(default: u32) -> Result<u32> {
    let cuts = std::env::var("CUTS").map_or(Ok(default), |text| text.parse()).context("CUTS")?;
    ensure!(cuts > 0, "CUTS must be at least 1");
    Ok(cuts)
}

/// Waits until some writes were acknowledged after `time`, and returns all.
pub fn await_writes(writer: &Writer, time: SystemTime) -> Result<Vec<Commit>> {
    until_every("acknowledged writes", TIMEOUT, POLL_INTERVAL, || {
        let writes = writer.commits();
        let is_enough = writes.len() >= Commit::before(&writes, time).len() + SOME_WRITES;
        Ok(is_enough.then_some(writes))
    })
}

/// Runs `jaco --yes -o json` on the first node, with the present binary of its daemon.
pub fn jaco(c: &Cluster, args: &[&str]) -> Result<Run> {
    Run::of(c.node(0).process().jaco(["--yes", "-o", "json"]).args(args))
}

/// Runs a test on three nodes with disks of their own. An error gets the status and the last output
/// of the containers.
pub fn with_three_nodes(
    binary: &Path,
    name: &str,
    test: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    with_three_engines(binary, name, EngineRelease::usual()?, test)
}

/// Like [`with_three_nodes`], with this release of Docker Engine on each.
pub fn with_three_engines(
    binary: &Path,
    name: &str,
    engine: EngineRelease,
    test: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    let lab = LabOptions::new(name, 3).with_disks().with_engines(&NODES.map(|_| engine));
    with_lab(binary, lab, NODES.len(), |c| test(c).with_context(|| describe(c, DEPLOYMENT)))
}

/// Returns the status, the copies and the last output of a deployment.
pub(crate) fn describe(c: &Cluster, deployment: &str) -> String {
    let Some(node) = c.nodes().iter().find(|node| node.process().pid().is_some()) else {
        return "no daemon runs".to_owned();
    };
    let commands: [&[&str]; 3] =
        [&["status"], &["volume", "ls"], &["logs", deployment, "--tail", "15"]];
    let show = |args: &[&str]| match Run::of(&mut node.process().jaco(args)) {
        Ok(run) => format!("\n$ jaco {}\n{}{}", args.join(" "), run.stdout, run.stderr),
        Err(error) => format!("\n{error:#}"),
    };
    commands.into_iter().map(show).collect()
}
