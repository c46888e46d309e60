//! The deployment `site` on three nodes: its keys, its standbys, and the loss of its host.

use std::env::{self, VarError};
use std::fs;
use std::iter;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use jaco_lab::ledger::Commit;
use jaco_lab::until_every;
use serde_json::{Value, json};

use super::{DEPLOYMENT, NODES, POLL_INTERVAL, TIMEOUT, jaco};
use crate::json_checks::list;
use crate::pause::{now, pause, unix_ms};
use crate::random::Random;
use crate::run::Run;
use crate::{Cluster, Node};

/// The checkout, which only the first node has.
pub const DIRECTORY: &str = "/srv/site";

/// Timeout for the first copy of a volume, which may have hundreds of thousands of files.
const FIRST_COPY_TIMEOUT: Duration = Duration::from_mins(20);

/// The place of `standby` and `backup` in the compose file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    Project,
    /// In each service with data.
    Services,
}

impl Keys {
    /// Reads the variable `KEYS`.
    pub fn from_environment() -> Result<Keys> {
        match env::var("KEYS").as_deref() {
            Ok("project") | Err(VarError::NotPresent) => Ok(Keys::Project),
            Ok("services") => Ok(Keys::Services),
            _ => bail!("KEYS must be `project` or `services`"),
        }
    }
}

/// A compose project that can get the keys in either place.
#[derive(Clone, Debug)]
pub struct Project {
    /// The compose file without the keys. Its top level is in block style, so a line can be added.
    pub compose: String,
    /// The services with data.
    pub members: &'static [&'static str],
    pub keys: Keys,
    /// True if a standby is ready only once it follows the WAL of a PostgreSQL.
    pub has_wal: bool,
}

/// A power cut of the host that had the data.
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    pub node: usize,
    pub time: SystemTime,
    /// Just before, `status` has said that the standbys have all writes up to this time.
    pub promised: SystemTime,
}

impl Project {
    /// Applies the project with this value of `x-jaco`.
    pub fn apply(&self, c: &Cluster, keys: &Value) -> Result<()> {
        self.try_apply(c, keys, &[])?.exits(0).map(drop)
    }

    /// Like [`Project::apply`] with further flags, and without checking the exit code.
    pub fn try_apply(&self, c: &Cluster, keys: &Value, flags: &[&str]) -> Result<Run> {
        if self.keys == Keys::Project {
            return apply_files(c, &[&format!("{}\nx-jaco: {keys}\n", self.compose)], flags);
        }
        let mut overlay = json!({});
        for member in self.members {
            overlay["services"][*member]["x-jaco"] = keys.clone();
        }
        apply_files(c, &[&self.compose, &overlay.to_string()], flags)
    }

    /// Applies the project without any keys of JACO.
    pub fn apply_plain(&self, c: &Cluster) -> Result<()> {
        apply_files(c, &[&self.compose], &[])?.exits(0).map(drop)
    }

    /// Like [`Project::apply_plain`], with each member tied to a node of its own.
    pub fn apply_apart(&self, c: &Cluster) -> Result<()> {
        self.apply_on(c, c.nodes())
    }

    /// Like [`Project::apply_plain`], with all members tied to the first node.
    pub fn apply_together(&self, c: &Cluster) -> Result<()> {
        self.apply_on(c, iter::repeat(c.node(0)))
    }

    fn apply_on<'a>(&self, c: &Cluster, nodes: impl IntoIterator<Item = &'a Node>) -> Result<()> {
        let mut overlay = json!({});
        for (member, node) in self.members.iter().zip(nodes) {
            let constraints = json!([format!("node.hostname == {}", node.name())]);
            overlay["services"][*member]["deploy"]["placement"]["constraints"] = constraints;
        }
        apply_files(c, &[&self.compose, &overlay.to_string()], &[])?.exits(0).map(drop)
    }

    /// Returns the data groups, as commands name them.
    #[must_use]
    pub fn groups(&self) -> Vec<String> {
        if self.keys == Keys::Project {
            return vec![format!("{DEPLOYMENT}/")];
        }
        self.members.iter().map(|member| format!("{DEPLOYMENT}/{member}")).collect()
    }

    /// Waits until each group has a standby that could take over, with all writes before this call.
    pub fn await_standbys(&self, c: &Cluster) -> Result<()> {
        self.await_ready(c, now(), TIMEOUT)
    }

    /// Waits until each group has a standby that could take over, at any age.
    pub fn await_first_copies(&self, c: &Cluster) -> Result<()> {
        self.await_ready(c, UNIX_EPOCH, FIRST_COPY_TIMEOUT)
    }

    fn await_ready(&self, c: &Cluster, since: SystemTime, timeout: Duration) -> Result<()> {
        let is_ready = |standby: &Value| {
            standby["state"] == "current"
                && (standby["failover"] == "manual" || standby["auto_off"].is_null())
        };
        until_every("the standbys", timeout, POLL_INTERVAL, || {
            let Ok((standbys, time)) = self.standbys(c) else { return Ok(None) };
            let has_wal = standbys.iter().any(|standby| standby["follows_log"] == true);
            let are_ready = standbys.iter().all(is_ready) && has_wal == self.has_wal;
            Ok((are_ready && time >= since).then_some(()))
        })
        .with_context(|| format!("{:#?}", self.standbys(c)))
    }

    /// Returns the time up to which all standbys claim to have all writes.
    pub fn standby_time(&self, c: &Cluster) -> Result<SystemTime> {
        // The age is missing if the standby's node answers late.
        until_every("the age of the standbys", TIMEOUT, POLL_INTERVAL, || {
            Ok(self.standbys(c).ok().map(|(_, time)| time))
        })
        .with_context(|| format!("{:#?}", self.standbys(c)))
    }

    /// Returns the age of the oldest standby.
    pub fn standby_age(&self, c: &Cluster) -> Result<Duration> {
        until_every("the age of the standbys", TIMEOUT, POLL_INTERVAL, || {
            let Ok((standbys, _)) = self.standbys(c) else { return Ok(None) };
            let ages_ms = standbys.iter().filter_map(|standby| standby["age_ms"].as_u64());
            Ok(ages_ms.max().map(Duration::from_millis))
        })
        .with_context(|| format!("{:#?}", self.standbys(c)))
    }

    /// Returns the standbys as `status` shows them, and the time of the oldest.
    fn standbys(&self, c: &Cluster) -> Result<(Vec<Value>, SystemTime)> {
        let asked_at = now();
        let status = c.node(0).api().get("/v1/status")?;
        let standbys = list(&status["deployments"][0]["standbys"])?;
        ensure!(standbys.len() == self.groups().len(), "not one for each group: {standbys:?}");
        let mut time = asked_at;
        for standby in standbys {
            let age_ms =
                standby["age_ms"].as_u64().with_context(|| format!("no age: {standby}"))?;
            time = time.min(asked_at - Duration::from_millis(age_ms));
        }
        Ok((standbys.clone(), time))
    }

    /// Cuts the power of the first member's host, at a random moment between `delay` and its double.
    pub fn cut_power(&self, c: &mut Cluster, delay: Duration) -> Result<Loss> {
        let (node, _) = container_of(c, self.members[0])?;
        pause(delay.mul_f64(1.0 + Random::new(unix_ms()).below(1000) as f64 / 1000.0));
        let promised = self.standby_time(c)?;
        let time = c.node_mut(node).daemon().pull_plug()?;
        Ok(Loss { node, time, promised })
    }
}

impl Loss {
    /// Promotes the standbys by hand.
    pub fn promote(&self, c: &Cluster) -> Result<()> {
        let others = Vec::from_iter(NODES.into_iter().filter(|node| *node != self.node));
        let leader = c.leader(&others)?;
        c.await_down(self.node, leader)?;
        c.node(leader).jaco(&["--yes", "promote", "--lost", c.node(self.node).name()])?.exits(0)?;
        Ok(())
    }

    /// Returns the age that the oldest of these lost writes had at the cut.
    #[must_use]
    pub fn lost_time(&self, lost: &[Commit]) -> Duration {
        let oldest = lost.first().map_or(self.time, |write| write.acknowledged_at);
        self.time.duration_since(oldest).unwrap_or_default()
    }

    /// Boots the host, and waits until the cluster is healthy.
    pub fn bring_back(&self, c: &mut Cluster) -> Result<()> {
        c.node_mut(self.node).daemon().plug_in()?;
        c.healthy(&NODES).map(drop)
    }
}

/// Returns the node on which a service runs, and the id of its container. Fails unless there is one.
pub fn container_of(c: &Cluster, service: &str) -> Result<(usize, String)> {
    let mut found = Vec::new();
    for (index, node) in c.nodes().iter().enumerate() {
        let is_lost = node.process().pid().is_none();
        if is_lost {
            continue;
        }
        for container in node.containers(DEPLOYMENT)? {
            let is_running = ["running", "paused"].contains(&container.state.as_str());
            if is_running && container.service == service {
                found.push((index, container.id));
            }
        }
    }
    ensure!(found.len() == 1, "{service} should have one container, but has {found:?}");
    Ok(found.remove(0))
}

/// Writes a compose file and an optional overlay into the checkout, and applies them.
pub(super) fn apply_files(c: &Cluster, texts: &[&str], flags: &[&str]) -> Result<Run> {
    let host = c.node(0).host();
    fs::create_dir_all(host.path(DIRECTORY))?;
    let paths = ["compose.yaml", "overlay.yaml"].map(|name| format!("{DIRECTORY}/{name}"));
    // A lab has no registry that could resolve the tags.
    let mut args = vec!["apply", "--resolve-image", "never"];
    for (path, text) in paths.iter().zip(texts) {
        fs::write(host.path(path), text)?;
        args.extend(["-f", path.as_str()]);
    }
    args.extend_from_slice(flags);
    jaco(c, &args)
}
