//! Upgrades a cluster of each release node by node under load, downgrades it, and upgrades it
//! permanently.

mod channel;
mod jobs_and_backups;
mod kept;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::cluster::node_identity;
use jaco_it::deploy::shop;
use jaco_it::{
    ALL, Cluster, Load, Run, Stack, jaco_binary, probe, resident, seldom_checked,
    with_classic_store,
};
use jaco_lab::{Release, until, until_true};
use serde_json::{Value, json};

use self::channel::FileChannel;
use self::jobs_and_backups::Ledger;

/// Members compare state hashes at every log index that is a multiple of this.
const CHECKPOINT: u64 = 1_024;
const TIMEOUT: Duration = Duration::from_mins(1);

/// Commands of every release whose JSON may only grow.
const READS: [&[&str]; 8] = [
    &["status", "shop"],
    &["ps"],
    &["history", "shop"],
    &["cluster", "status"],
    &["get", "deployment", "shop"],
    &["get", "routes"],
    &["get", "volumes"],
    &["get", "networks"],
];

/// The same for the commands of feature level 6.
const READS_OF_LEVEL_6: [&[&str]; 8] = [
    &["events"],
    &["get", "jobs"],
    &["cron", "ls"],
    &["token", "list"],
    &["whoami"],
    &["volume", "ls"],
    &["volume", "target", "ls"],
    &["volume", "backups", "ledger/db"],
];

/// The same for those of feature level 7.
const READS_OF_LEVEL_7: [&[&str]; 2] = [&["cluster", "get"], &["follow", "ls"]];

#[test]
fn release_0_1_is_upgraded_under_load_and_taken_back() -> Result<()> {
    upgrade(Release::FIRST)
}

#[test]
fn release_0_5_is_upgraded_under_load_and_taken_back() -> Result<()> {
    upgrade(Release::SECOND)
}

#[test]
fn release_0_6_is_upgraded_under_load_and_taken_back() -> Result<()> {
    upgrade(Release::THIRD)
}

#[test]
fn release_0_7_is_upgraded_under_load_and_taken_back() -> Result<()> {
    upgrade(Release::FOURTH)
}

#[test]
fn release_0_8_is_upgraded_under_load_and_taken_back() -> Result<()> {
    upgrade(Release::FIFTH)
}

#[test]
fn release_0_9_is_upgraded_under_load_and_taken_back() -> Result<()> {
    upgrade(Release::SIXTH)
}

fn upgrade(release: Release) -> Result<()> {
    let old = release.binary()?;
    let new = jaco_binary()?;
    with_classic_store(&old, "upgrade", 3, 0, |c| {
        let channel =
            if release.level >= 6 { Some(FileChannel::configure(c, release)?) } else { None };
        c.form("upgrade", ALL.len())?;
        let trial = Trial::begin(c, release, [old.clone(), new.clone()])?;
        let ledger = if release.level >= 6 { Some(Ledger::begin(c, release)?) } else { None };
        let fields = json_fields(c, release, &old)?;

        replace(c, 2, &new)?;
        trial.nothing_changes(c)?;
        if let Some(channel) = &channel {
            if release.level < 7 {
                channel.cannot_move_yet(c, &new)?;
            }
            channel.works(c)?;
        }
        pass_a_checkpoint(c)?;
        replace(c, 0, &new)?;
        trial.nothing_changes(c)?;
        replace(c, 1, &new)?;
        let features = c.node(1).view()?["features"].take();
        ensure!(
            features["level"] == release.level && features["rises_at"].is_string(),
            "{features}"
        );
        trial.nothing_changes(c)?;

        if let Some(ledger) = &ledger {
            ledger.use_before_the_raise(c, &new).context("before the raise")?;
        }

        ALL.iter().try_for_each(|node| replace(c, *node, &old))?;
        trial.nothing_changes(c)?;
        if let Some(ledger) = &ledger {
            ledger.use_after_the_way_back(c, &old).context("after the way back")?;
        }
        channel.iter().try_for_each(|channel| channel.works(c))?;

        ALL.iter().try_for_each(|node| restart(c, *node, &new))?;
        c.healthy(&ALL)?;
        if ledger.is_none() {
            let early = run(c, 1, &new, &ISSUE_TOKEN).err().context("a token below its level")?;
            ensure!(format!("{early:#}").contains("cluster feature raise"), "{early:#}");
        }
        // Raising the feature level fails until every member has reported the new version.
        until("a higher level", TIMEOUT, || {
            Ok(c.node(0).api().post("/v1/cluster/features", &Value::Null).ok())
        })?;
        c.healthy(&ALL)?;
        trial.nothing_changes(c)?;
        node_identity::check(&ALL.map(|node| c.node(node)))?;
        let now = json_fields(c, release, &new)?;
        ensure!(fields.is_subset(&now), "gone: {:#?}", fields.difference(&now));
        match &ledger {
            Some(ledger) => ledger.use_after_the_raise(c, &new).context("after the raise")?,
            None => a_first_token_works(c, &new)?,
        }
        channel.iter().try_for_each(|channel| channel.moves_to_the_cluster(c, &old, &new))?;
        no_way_back(c, &old, &new)?;
        trial.nothing_changes(c)?;
        trial.a_new_revision_repeats_no_init_container(c)?;
        trial.stored_content_starts_a_replica(c)
    })
}

const ISSUE_TOKEN: [&str; 6] = ["token", "issue", "--name", "ci", "--scope", "read"];

/// The upgrade has issued no token, and one from a node is valid on another.
fn a_first_token_works(c: &Cluster, client: &Path) -> Result<()> {
    ensure!(run(c, 0, client, &["token", "list"])? == json!([]));
    let issued = run(c, 1, client, &ISSUE_TOKEN)?;
    let mut ps = c.node(0).host().command(client);
    ps.arg("ps").env("JACO_TOKEN", issued["token"].as_str().context("no token")?);
    ps.env("JACO_SERVER", c.node(2).host().address().to_string());
    Run::of(&mut ps)?.exits(0).map(drop)
}

/// A deployment that a release has applied.
struct Trial {
    stack: Stack,
    compose: Value,
    /// The deployment has stored content and an init container.
    has_content: bool,
    /// The release's command line, and today's.
    clients: [PathBuf; 2],
    containers: Vec<(usize, jaco_it::Container, Value)>,
}

impl Trial {
    fn begin(c: &Cluster, release: Release, clients: [PathBuf; 2]) -> Result<Trial> {
        let mut web = resident(json!({ "deploy": { "replicas": 3 } }));
        web["x-jaco"]["routes"] = json!([{ "domain": "shop.test", "port": 8080, "tls": "off" }]);
        let store = seldom_checked(json!({ "volumes": ["data:/data"] }));
        let services = json!({ "web": web, "store": store });
        let mut compose = json!({ "services": services, "volumes": { "data": {} } });
        let stack = Stack::new("shop", json!({}))?;
        let has_content = release != Release::FIRST;
        if has_content {
            shop::add_content(c, &stack, &mut compose)?;
            compose["services"]["init"] = probe(json!({ "command": ["job", "1", "0"] }));
            compose["services"]["store"]["depends_on"] =
                json!({ "init": { "condition": "service_completed_successfully" } });
        }
        c.node(0).redeploy(&stack, compose.clone())?;
        Load::until_served(c.node(0).host(), TIMEOUT)?;
        for node in c.nodes() {
            node.healthy_containers("shop")?;
        }
        Ok(Trial { stack, compose, has_content, clients, containers: c.start_times("shop")? })
    }

    /// Checks that an apply by either command line through any node changes nothing, that no
    /// container was replaced or restarted, and that all content is readable.
    fn nothing_changes(&self, c: &Cluster) -> Result<()> {
        for (node, client) in
            ALL.iter().flat_map(|node| self.clients.iter().map(move |client| (*node, client)))
        {
            let applied = run(c, node, client, &["apply", &self.stack.path()])?;
            ensure!(applied["changed"] == false, "{client:?} on node {node} applied {applied:#}");
        }
        let now = c.start_times("shop")?;
        ensure!(now == self.containers, "{:#?} became {now:#?}", self.containers);
        self.logs_and_new_content_cross_nodes(c)?;
        self.content_is_readable(c)
    }

    /// Each node reads the logs of all others, and hands them content, whatever their versions.
    fn logs_and_new_content_cross_nodes(&self, c: &Cluster) -> Result<()> {
        for node in c.nodes() {
            // With a tail, a new client asks for the kept logs, which an old node lacks.
            let own = node.json(&["logs", "shop"])?;
            let tail = node.json(&["logs", "shop", "--tail", "3"])?;
            // Only the new client has this flag, which must not depend on the nodes.
            let mut with_context = node.host().command(jaco_binary()?);
            with_context.env("JACO_SOCKET", node.socket());
            with_context.args(["-o", "json", "logs", "shop", "--grep", ".", "-C", "1"]);
            for read in [own, tail, Run::of(&mut with_context)?] {
                let logs = read.exits(0)?.stdout;
                for (_, container, _) in &self.containers {
                    let field = format!("\"{}\"", container.replica);
                    ensure!(logs.contains(&field), "{} reads no {field}: {logs}", node.name());
                }
            }
        }
        if !self.has_content {
            return Ok(());
        }
        for from in c.nodes() {
            let name = format!("{}-at-{}", from.name(), from.raft_index()?);
            let file = tempfile::NamedTempFile::new_in(self.stack.dir())?;
            fs::write(&file, &name)?;
            from.ok(&["config", "create", &name, &file.path().display().to_string()])?;
            for to in c.nodes() {
                until_true(&format!("{name} on {}", to.name()), TIMEOUT, || {
                    Ok(to.jaco(&["config", "cat", &name])?.stdout == name)
                })?;
            }
        }
        Ok(())
    }

    fn content_is_readable(&self, c: &Cluster) -> Result<()> {
        if !self.has_content {
            return Ok(());
        }
        for node in c.nodes() {
            shop::check_content(node)?;
        }
        Ok(())
    }

    /// Replaces the service that waits for the init container. All other containers stay.
    fn a_new_revision_repeats_no_init_container(&self, c: &Cluster) -> Result<()> {
        if !self.has_content {
            return Ok(());
        }
        let mut compose = self.compose.clone();
        compose["services"]["store"]["environment"] = json!({ "VERSION": "2" });
        let applied = c.node(0).redeploy(&self.stack, compose)?;
        ensure!(applied["changed"] == true, "{applied:#}");
        let [before, now] = [self.containers.clone(), c.start_times("shop")?].map(|mut all| {
            all.retain(|(_, container, _)| container.service != "store");
            all
        });
        let has_init = now
            .iter()
            .any(|(_, container, _)| container.service == "init" && container.state == "exited");
        ensure!(has_init && now == before, "{before:#?} became {now:#?}");
        Ok(())
    }

    /// Removes the containers and the image from every engine, so that only the store has it.
    fn stored_content_starts_a_replica(&self, c: &Cluster) -> Result<()> {
        if !self.has_content {
            return Ok(());
        }
        let web = self
            .containers
            .iter()
            .find(|(_, container, _)| container.service == "web")
            .context("no web")?;
        let image = c.node(web.0).engine().inspect(&web.1.id)?["Image"].take();
        c.node(0).ok(&["scale", "shop/web=0"])?;
        until_true("no replica", TIMEOUT, || {
            let containers = c.containers("shop")?;
            Ok(containers.iter().all(|(_, container)| container.service != "web"))
        })?;
        for node in c.nodes() {
            node.host().run_docker(&["rmi", "--force", image.as_str().context("no image")?])?;
        }
        c.node(0).ok(&["scale", "shop/web=3"])?;
        c.node(0).ok(&["wait", "shop"])?;
        ensure!(c.nodes_running("shop", "web")?.len() == 3);
        self.content_is_readable(c)
    }
}

/// Runs the command line `client` against a node's daemon.
fn run(c: &Cluster, node: usize, client: &Path, args: &[&str]) -> Result<Value> {
    let mut command = c.node(node).host().command(client);
    command.env("JACO_SOCKET", c.node(node).socket()).args(["-o", "json"]).args(args);
    Run::of(&mut command)?.exits(0)?.json()
}

/// Returns the path of every field in the output of the reads that `release` has.
fn json_fields(c: &Cluster, release: Release, client: &Path) -> Result<BTreeSet<String>> {
    let mut reads = READS.to_vec();
    if release.level >= 6 {
        reads.extend(READS_OF_LEVEL_6);
    }
    if release.level >= 7 {
        reads.extend(READS_OF_LEVEL_7);
    }
    let mut open = Vec::new();
    for args in reads {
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
    // A proxy would keep the ports from a release that does not know it.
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
