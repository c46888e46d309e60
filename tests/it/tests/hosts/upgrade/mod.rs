//! Upgrades a cluster of the last release node by node under load, downgrades it, and upgrades it
//! permanently.

mod all_at_once;
mod channel;
mod jobs_and_backups;
mod kept;
mod retired_copies;
mod trial;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::cluster::node_identity;
use jaco_it::{ALL, Cluster, Load, Run, jaco_binary, with_classic_store};
use jaco_lab::{Release, until_true};
use serde_json::{Value, json};

use self::channel::FileChannel;
use self::jobs_and_backups::Ledger;
use self::trial::Trial;

/// Members compare state hashes at every log index that is a multiple of this.
const CHECKPOINT: u64 = 1_024;
const TIMEOUT: Duration = Duration::from_mins(1);

/// Commands whose JSON may only grow.
const READS: [&[&str]; 18] = [
    &["status", "shop"],
    &["ps"],
    &["history", "shop"],
    &["cluster", "status"],
    &["get", "deployment", "shop"],
    &["get", "routes"],
    &["get", "volumes"],
    &["get", "networks"],
    &["events"],
    &["get", "jobs"],
    &["cron", "ls"],
    &["token", "list"],
    &["whoami"],
    &["volume", "ls"],
    &["volume", "target", "ls"],
    &["volume", "backups", "ledger/db"],
    &["cluster", "get"],
    &["follow", "ls"],
];

#[test]
fn release_0_9_is_upgraded_under_load_and_taken_back() -> Result<()> {
    let old = Release::LAST.binary()?;
    let new = jaco_binary()?;
    with_classic_store(&old, "upgrade", 3, 0, |c| {
        let channel = FileChannel::configure(c)?;
        c.form("upgrade", ALL.len())?;
        let trial = Trial::begin(c, Release::LAST, vec![old.clone(), new.clone()])?;
        let ledger = Ledger::begin(c)?;
        let fields = json_fields(c, &old)?;

        replace(c, 2, &new)?;
        trial.nothing_changes(c)?;
        channel.works(c)?;
        pass_a_checkpoint(c)?;
        replace(c, 0, &new)?;
        trial.nothing_changes(c)?;
        replace(c, 1, &new)?;
        let features = c.node(1).view()?["features"].take();
        ensure!(
            features["level"] == Release::LAST.level && features["rises_at"].is_string(),
            "{features}"
        );
        trial.nothing_changes(c)?;
        ledger.use_before_the_raise(c, &new).context("before the raise")?;

        ALL.iter().try_for_each(|node| replace(c, *node, &old))?;
        trial.nothing_changes(c)?;
        ledger.use_after_the_way_back(c, &old).context("after the way back")?;
        channel.works(c)?;

        ALL.iter().try_for_each(|node| restart(c, *node, &new))?;
        c.healthy(&ALL)?;
        c.raise_level()?;
        trial.nothing_changes(c)?;
        node_identity::check(&ALL.map(|node| c.node(node)))?;
        let now = json_fields(c, &new)?;
        ensure!(fields.is_subset(&now), "gone: {:#?}", fields.difference(&now));
        ledger.use_after_the_raise(c, &new).context("after the raise")?;
        channel.moves_to_the_cluster(c, &old, &new)?;
        no_way_back(c, &old, &new)?;
        trial.nothing_changes(c)?;
        trial.a_new_revision_repeats_no_init_container(c)?;
        trial.stored_content_starts_a_replica(c)
    })
}

/// Runs the command line `client` against a node's daemon, and returns its output.
fn run(c: &Cluster, node: usize, client: &Path, args: &[&str]) -> Result<Value> {
    try_run(c, node, client, args)?.exits(0)?.json()
}

/// Like [`run`], without checking the exit code.
fn try_run(c: &Cluster, node: usize, client: &Path, args: &[&str]) -> Result<Run> {
    let mut command = c.node(node).host().command(client);
    command.env("JACO_SOCKET", c.node(node).socket()).args(["-o", "json"]).args(args);
    Run::of(&mut command)
}

/// Returns the path of every field in the output of the [`READS`].
fn json_fields(c: &Cluster, client: &Path) -> Result<BTreeSet<String>> {
    let mut open = Vec::new();
    for args in READS {
        open.push((args.join(" "), run(c, 0, client, args)?));
    }
    let mut paths = BTreeSet::new();
    while let Some((path, value)) = open.pop() {
        match value {
            Value::Array(items) => {
                open.extend(items.into_iter().map(|element| (path.clone(), element)))
            }
            Value::Object(fields) => {
                open.extend(
                    fields.into_iter().map(|(key, field)| (format!("{path}.{key}"), field)),
                );
            }
            _ => {}
        }
        paths.insert(path);
    }
    Ok(paths)
}

/// Restarts a node's daemon with another binary. Requests to the next node must not fail.
fn replace(c: &mut Cluster, node: usize, binary: &Path) -> Result<()> {
    let load = Load::start(c.node((node + 1) % 3).host())?;
    let replaced = restart(c, node, binary).and_then(|()| c.healthy(&ALL));
    // The node's tunnel and ingress must carry requests again before the load ends.
    let answers = replaced.and_then(|_| Load::until_served(c.node(node).host(), TIMEOUT));
    answers.and(load.finish())
}

fn restart(c: &mut Cluster, node: usize, binary: &Path) -> Result<()> {
    let daemon = c.node_mut(node).daemon();
    // The proxy ends too, so that the requests which follow pass through that of `binary`.
    daemon.stop_for_good()?;
    daemon.set_binary(binary);
    daemon.start_again()
}

/// Writes until members of both versions have compared their states.
fn pass_a_checkpoint(c: &Cluster) -> Result<()> {
    let as_it_is = json!({ "services": { "web": 3 } });
    let until = (c.node(0).raft_index()? / CHECKPOINT + 1) * CHECKPOINT + 1;
    while c.node(0).raft_index()? < until {
        for _ in 0..50 {
            c.node(0).api().post("/v1/deployments/shop/scale", &as_it_is)?;
        }
    }
    c.healthy(&ALL).map(drop)
}

/// The old binary rejects the newer data format without damaging the data.
fn no_way_back(c: &mut Cluster, old: &Path, new: &Path) -> Result<()> {
    let format = format!("format {}", c.node(0).view()?["features"]["level"]);
    let daemon = c.node_mut(2).daemon();
    daemon.stop()?;
    daemon.set_binary(old);
    daemon.spawn()?;
    until_true("the old version to name the newer format", TIMEOUT, || {
        Ok(fs::read_to_string(daemon.log())?.contains(&format))
    })?;
    daemon.kill()?;
    daemon.set_binary(new);
    daemon.start_again()?;
    c.healthy(&ALL).map(drop)
}
