//! Crash test for one node: SIGKILLs the daemon at random times while a user makes changes.
//!
//! One thread acts as the user, one polls the engine, and the calling thread kills. Acknowledged
//! changes are compared with the final state. The seed determines the kill times.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use jaco_lab::{Engine, until_true};
use serde_json::{Value, json};

use crate::cluster::node::{Caller, Node};
use crate::deploy::container::Container;
use crate::deploy::stack::{Stack, probe};
use crate::pause::pause;
use crate::random::Random;
use crate::run::Run;

/// The deployment that changes continuously.
const BUSY: &str = "busy";
/// A deployment that is applied once. Its containers must never be restarted or replaced.
const STEADY: &str = "steady";
const STEADY_REPLICAS: usize = 2;
/// Minimum number of revisions in a full history.
const KEPT: u64 = 10;
/// Maximum time from a daemon's start to its kill.
const LIFE_MS_MAX: u64 = 900;
/// Timeout for the deployment to settle after the last kill.
const SETTLE_TIMEOUT: &str = "120s";
/// Timeout for replaced containers to drain and be removed.
const DRAIN_TIMEOUT: Duration = Duration::from_mins(1);
/// Poll interval, and the unit of the user's pause between changes.
const PAUSE: Duration = Duration::from_millis(20);

/// Limits of a crash test, which ends when either is reached.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    pub kills: u32,
    pub length: Duration,
    pub seed: u64,
}

/// Statistics of a successful single-node crash test.
#[derive(Debug, Clone, Default)]
pub struct NodeKillReport {
    pub seed: u64,
    pub kills: u32,
    /// Kills before the API was up.
    pub early_kills: u32,
    /// Applies, as (acknowledged, unknown outcome).
    pub applies: (usize, usize),
    /// Scale requests, as (acknowledged, unknown outcome).
    pub scales: (usize, usize),
    /// Acknowledged applies that were verified in the history.
    pub checked: usize,
    /// Distinct containers seen.
    pub containers: usize,
    /// Number of engine polls.
    pub polls: usize,
    pub seconds: f64,
}

impl NodeKillReport {
    #[must_use]
    pub fn json(&self) -> Value {
        json!({
            "seed": self.seed,
            "kills": self.kills,
            "kills_before_ready": self.early_kills,
            "applies_acknowledged": self.applies.0,
            "applies_unknown": self.applies.1,
            "scales_acknowledged": self.scales.0,
            "scales_unknown": self.scales.1,
            "acknowledged_applies_checked": self.checked,
            "acknowledged_applies_lost": 0,
            "containers_seen": self.containers,
            "engine_looks": self.polls,
            "containers_recreated_without_cause": 0,
            "duplicates_left": 0,
            "seconds": (self.seconds * 10.0).round() / 10.0,
        })
    }
}

/// Runs the crash test on a fresh single-node cluster.
///
/// # Errors
/// Returns the first violated invariant, with the seed.
pub fn run_node_kills(node: &mut Node, bounds: Bounds) -> Result<NodeKillReport> {
    let seed = bounds.seed;
    run(node, bounds).with_context(|| format!("node crash test with seed {seed}"))
}

#[expect(clippy::disallowed_methods, reason = "the test is bounded in real time")]
fn run(node: &mut Node, bounds: Bounds) -> Result<NodeKillReport> {
    let start = Instant::now();
    let steady = json!({ "deploy": { "replicas": STEADY_REPLICAS } });
    node.deploy(STEADY, json!({ "services": { "web": probe(steady) } }))?;
    let untouched = started(node)?;
    let user = User::new(node.caller(), node.api())?;
    let (engine, done) = (node.engine(), AtomicBool::new(false));
    let mut random = Random::new(bounds.seed);
    let mut summary = NodeKillReport { seed: bounds.seed, ..NodeKillReport::default() };
    let (mut log, seen) = thread::scope(|scope| {
        let watch = scope.spawn(|| watch(&engine, &done));
        let user = scope.spawn(|| user.work(bounds.seed, &done));
        let mut killed = Ok(());
        while summary.kills < bounds.kills && start.elapsed() < bounds.length && killed.is_ok() {
            // A thread exits early only on a violation. Report it without finishing the run.
            if watch.is_finished() || user.is_finished() {
                break;
            }
            killed = kill(node, &mut random, &mut summary);
        }
        done.store(true, Ordering::Relaxed);
        let seen = watch.join().map_err(|_| anyhow!("the watch panicked"))??;
        let log = user.join().map_err(|_| anyhow!("the user panicked"))??;
        killed.map(|()| (log, seen))
    })?;
    node.daemon().start_again()?;
    node.wait_until_ready()?;
    nothing_is_lost(node, &mut log)?;
    settled(node, &log)?;
    ensure!(started(node)? == untouched, "the steady deployment was touched");
    summary.applies = (log.applied.len(), log.unknown_applies);
    summary.scales = (log.scales, log.unknown_scales);
    summary.checked = log.found.len();
    (summary.containers, summary.polls) = seen;
    summary.seconds = start.elapsed().as_secs_f64();
    Ok(summary)
}

/// Starts the daemon and kills it after a random delay.
fn kill(node: &mut Node, random: &mut Random, summary: &mut NodeKillReport) -> Result<()> {
    if node.daemon().pid().is_none() {
        node.daemon().spawn()?;
    }
    // Aim one kill in three at the startup phase.
    let wait = if random.below(3) == 0 { random.below(100) } else { random.below(LIFE_MS_MAX) };
    pause(Duration::from_millis(wait));
    summary.early_kills += u32::from(node.api().get("/v1/cluster").is_err());
    node.daemon().kill()?;
    summary.kills += 1;
    Ok(())
}

/// Record of the user's changes and their outcomes.
#[derive(Debug, Default)]
struct ChangeLog {
    /// Mark of each acknowledged apply by its revision.
    applied: BTreeMap<u64, String>,
    /// Mark of the last attempt, acknowledged or not.
    last_mark: String,
    /// The last acknowledged number of replicas, unless a later attempt may have changed it.
    replicas: Option<u64>,
    unknown_applies: usize,
    scales: usize,
    unknown_scales: usize,
    /// Acknowledged revisions that were found in the history.
    found: BTreeSet<u64>,
}

impl ChangeLog {
    /// Records an acknowledged apply and verifies the recent ones. Each is rechecked, across
    /// restarts, for as long as the bounded history must contain it.
    fn record(&mut self, api: &Engine, revision: u64, mark: String) -> Result<()> {
        let earlier = self.applied.insert(revision, mark);
        ensure!(earlier.is_none(), "revision {revision} was given to two applies");
        let path = format!("/v1/deployments/{BUSY}/history");
        // The daemon may have been killed since it acknowledged.
        let Ok(history) = api.get(&path) else { return Ok(()) };
        self.compare(&revisions(&history)?)
    }

    /// Checks that `kept` has every acknowledged revision that is too recent to be pruned.
    fn compare(&mut self, kept: &BTreeSet<u64>) -> Result<()> {
        let newest = kept.last().copied().context("the history is empty")?;
        let (&last, _) = self.applied.last_key_value().context("no apply")?;
        ensure!(newest >= last, "acknowledged revision {last} is lost: {kept:?}");
        for (&revision, _) in self.applied.range(newest.saturating_sub(KEPT - 1)..) {
            ensure!(kept.contains(&revision), "acknowledged revision {revision} is lost: {kept:?}");
            self.found.insert(revision);
        }
        Ok(())
    }
}

/// Returns the revision numbers in a history.
fn revisions(history: &Value) -> Result<BTreeSet<u64>> {
    let rows = history.as_array().context("no history")?;
    rows.iter().map(|row| row["revision"].as_u64().context("no revision")).collect()
}

/// A client that changes a deployment continuously.
struct User {
    caller: Caller,
    api: Engine,
    stack: Stack,
}

impl User {
    fn new(caller: Caller, api: Engine) -> Result<User> {
        Ok(User { caller, api, stack: Stack::new(BUSY, busy("none"))? })
    }

    fn work(&self, seed: u64, done: &AtomicBool) -> Result<ChangeLog> {
        let mut random = Random::new(seed.wrapping_add(1));
        let mut log = ChangeLog::default();
        let mut n = 0_u32;
        while !done.load(Ordering::Relaxed) {
            if random.below(3) == 0 {
                self.scale(random.below(4) + 1, &mut log)?;
            } else {
                n += 1;
                self.apply(format!("mark-{n}"), &mut log)?;
            }
            pause(PAUSE * u32::try_from(random.below(20)).unwrap_or(1));
        }
        Ok(log)
    }

    fn apply(&self, mark: String, log: &mut ChangeLog) -> Result<()> {
        self.stack.write(busy(&mark))?;
        log.last_mark.clone_from(&mark);
        let args = ["apply", &self.stack.path(), "--detach", "-o", "json"];
        let run = Run::of(&mut self.caller.command(&args))?;
        if run.code != Some(0) {
            log.unknown_applies += 1;
            return ensure_transient(&run);
        }
        let revision = run.json()?["revision"].as_u64().context("no revision")?;
        log.record(&self.api, revision, mark)
    }

    fn scale(&self, replicas: u64, log: &mut ChangeLog) -> Result<()> {
        let target = format!("{BUSY}/web={replicas}");
        let run = Run::of(&mut self.caller.command(&["scale", &target, "--detach", "-o", "json"]))?;
        let acknowledged = run.code == Some(0);
        log.replicas = acknowledged.then_some(replicas);
        if acknowledged {
            log.scales += 1;
            return Ok(());
        }
        log.unknown_scales += 1;
        ensure_transient(&run)
    }
}

/// Accepts only the errors that a stopped or starting daemon explains.
fn ensure_transient(run: &Run) -> Result<()> {
    let error = run.error()?;
    let code = error["code"].as_str().unwrap_or_default();
    // The first apply may be lost, and then there is nothing to scale.
    let fine = ["unreachable", "no_leader", "docker_error", "deployment_not_found", "canceled"];
    ensure!(fine.contains(&code), "{}: {error}", run.args);
    Ok(())
}

fn busy(mark: &str) -> Value {
    let web = json!({
        "environment": { "MARK": mark },
        "stop_grace_period": "1s",
        "deploy": { "replicas": 2, "update_config": { "parallelism": 2, "monitor": "100ms" } },
    });
    json!({ "services": { "web": probe(web) } })
}

/// Polls the engine until `done`, checking that no instance ever gets a second container. Returns
/// the numbers of containers and polls.
fn watch(engine: &Engine, done: &AtomicBool) -> Result<(usize, usize)> {
    let mut ids: BTreeMap<(String, u64), String> = BTreeMap::new();
    let mut polls = 0;
    while !done.load(Ordering::Relaxed) {
        for deployment in [BUSY, STEADY] {
            for one in Container::of_deployment(engine, deployment)? {
                let instance = (one.replica.clone(), one.generation);
                let known = ids.entry(instance).or_insert_with(|| one.id.clone());
                ensure!(*known == one.id, "{} g{} was recreated", one.replica, one.generation);
            }
        }
        polls += 1;
        pause(PAUSE);
    }
    Ok((ids.len(), polls))
}

/// Returns the containers and start times of the unchanged deployment.
fn started(node: &Node) -> Result<Vec<(Container, Value)>> {
    let containers = node.containers(STEADY)?;
    ensure!(containers.len() == STEADY_REPLICAS, "steady: {containers:#?}");
    let with_start = |one: Container| {
        let start = node.engine().inspect(&one.id)?["State"]["StartedAt"].clone();
        Ok((one, start))
    };
    containers.into_iter().map(with_start).collect()
}

/// Checks that the history has every acknowledged apply with the right content.
fn nothing_is_lost(node: &Node, log: &mut ChangeLog) -> Result<()> {
    ensure!(!log.applied.is_empty(), "no apply was acknowledged");
    let kept = revisions(&node.ok(&["history", BUSY])?)?;
    log.compare(&kept)?;
    for (&revision, mark) in log.applied.iter().filter(|(revision, _)| kept.contains(revision)) {
        let number = revision.to_string();
        let stored = node.ok(&["get", "deployment", BUSY, "--revision", &number])?;
        let compose = stored["compose_yaml"].as_str().unwrap_or_default();
        let has_mark = compose.split_whitespace().any(|word| word.trim_matches('"') == mark);
        ensure!(has_mark, "revision {revision} should hold {mark}: {compose}");
    }
    Ok(())
}

/// Checks that the node converges on the last change, with exactly the desired containers.
fn settled(node: &Node, log: &ChangeLog) -> Result<()> {
    node.ok(&["wait", BUSY, "--timeout", SETTLE_TIMEOUT])?;
    let status = node.ok(&["status", BUSY])?;
    let row = &status["deployments"][0];
    let (&last, mark) = log.applied.last_key_value().context("no apply")?;
    let revision = row["applied_revision"].as_u64().context("no revision")?;
    ensure!(revision >= last, "revision {revision} is older than the acknowledged {last}");
    let mark = if revision == last { mark } else { &log.last_mark };
    let wanted = row["wanted"].as_u64().context("no number")?;
    let scaled = log.replicas.unwrap_or(wanted);
    ensure!(wanted == scaled, "{scaled} replicas were acknowledged, {wanted} are wanted");

    let mut containers = Vec::new();
    // A deployment is active once the new replicas serve; the old ones may still be draining.
    until_true("exactly the wanted containers", DRAIN_TIMEOUT, || {
        containers = node.containers(BUSY)?;
        Ok(containers.len() as u64 == wanted)
    })
    .with_context(|| format!("{wanted} wanted: {:#?}", node.containers(BUSY)))?;
    let replicas: BTreeSet<&String> = containers.iter().map(|one| &one.replica).collect();
    ensure!(replicas.len() == containers.len(), "duplicates: {containers:#?}");
    for one in &containers {
        ensure!(one.is_ready(), "{one:?}");
        let env = node.engine().inspect(&one.id)?["Config"]["Env"].to_string();
        // A later apply may have taken effect although its response was lost.
        let right = revision > last || env.contains(&format!("MARK={mark}\""));
        ensure!(right, "{one:?} runs another revision than {revision}: {env}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_absent_daemon_excuses_a_failure() {
        let run = |code: &str| Run {
            args: String::new(),
            code: Some(1),
            stdout: String::new(),
            stderr: json!({ "error": { "code": code, "message": "" } }).to_string(),
        };
        assert!(ensure_transient(&run("unreachable")).is_ok());
        assert!(ensure_transient(&run("internal")).is_err());
        assert!(ensure_transient(&run("revision_conflict")).is_err());
    }
}
