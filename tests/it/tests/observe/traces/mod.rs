//! A change is one trace across three nodes, and a collector that hangs holds up nothing.

mod collector;

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use collector::{Collector, KEY};
use jaco_it::{Cluster, Node, Run, Stack, probe, with_cluster};
use jaco_lab::{output, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(1);

/// An environment value and a query, which no span may hold.
const PRIVATE: &str = "s3cret-of-the-shop";

/// The span of a pipeline or of a client, which the collector never gets.
const OUTSIDE: &str = "00f067aa0ba902b7";

/// The node that samples no request.
const UNSAMPLED: usize = 2;

#[test]
fn a_change_is_one_trace() -> Result<()> {
    with_cluster("traces", 3, 0, |c| {
        let collector = Collector::start(c.node(0))?;
        let leader = form(c, &collector)?;
        let (follower, stack) = ((leader + 1) % 3, Stack::new("shop", compose(1))?);
        first_apply(c, &collector, &stack, [leader, follower]).context("the first apply")?;
        update_from_a_pipeline(c.node(follower), &collector, &stack).context("an update")?;
        restart_in_place(c.node(leader), &collector).context("a restart")?;
        requests(c, &collector).context("requests")?;
        metrics(c, &collector).context("metrics")?;
        ensure!(!collector.text()?.contains("s3cret"));
        hang(c, &collector, follower).context("a collector that hangs")?;
        c.caught_up(&[0, 1, 2])?;
        c.node(follower).ok(&["delete", "shop", "--yes"])?;
        let root = collector.wait_for("cli.delete", |span| span["span"] == "cli.delete")?;
        collector.paths(&root, "runtime.remove", 5).map(drop)
    })
}

fn compose(version: u32) -> Value {
    let web = probe(json!({
        "environment": { "VERSION": version.to_string(), "PASSWORD": PRIVATE },
        "deploy": { "replicas": 3 },
        "x-jaco": { "routes": [{ "domain": "shop.test", "port": 8080, "tls": "off" }] },
    }));
    json!({ "services": { "web": web } })
}

/// Forms a cluster of daemons that export. Returns its leader.
fn form(c: &mut Cluster, collector: &Collector) -> Result<usize> {
    for node in 0..3 {
        let daemon = c.node_mut(node).daemon();
        collector.variables().iter().for_each(|(name, value)| daemon.set_env(name, value));
        daemon.set_env("JACO_OTLP_SAMPLE", if node == UNSAMPLED { "0" } else { "1" });
        daemon.set_env("JACO_OTLP_METRICS", "1");
        daemon.set_env("OTEL_METRIC_EXPORT_INTERVAL", "5000");
        daemon.restart()?;
    }
    c.init_and_join("traces", 3)?;
    c.healthy(&[0, 1, 2])
}

fn column<'a>(spans: impl IntoIterator<Item = &'a Value>, key: &str) -> Vec<&'a str> {
    spans.into_iter().map(|span| span[key].as_str().unwrap_or_default()).collect()
}

/// Returns the number of different values of an attribute among the first spans of `paths`.
fn distinct(paths: &[Vec<Value>], key: &str) -> usize {
    BTreeSet::from_iter(column(paths.iter().map(|path| &path[0]), key)).len()
}

/// Only the daemons are configured, so the one that is asked records the root.
fn first_apply(c: &Cluster, collector: &Collector, stack: &Stack, nodes: [usize; 2]) -> Result<()> {
    let [leader, follower] = nodes.map(|node| c.node(node));
    follower.apply(stack)?;
    let root = collector.wait_for("cli.apply", |span| span["span"] == "cli.apply")?;
    ensure!(root["parent"] == "" && root["resource"]["service.name"] == "jacod", "{root}");
    ensure!(distinct(&collector.paths(&root, "raft.apply", 3)?, "jaco.node") == 3);
    collector.paths(&root, "runtime.create", 3)?;
    let starts = collector.paths(&root, "runtime.start", 3)?;
    ensure!(distinct(&starts, "jaco.node") == 3 && distinct(&starts, "jaco.replica_id") == 3);
    let expected = json!({
        "jaco.cluster_id": leader.view()?["cluster_id"].as_str().context("no cluster id")?,
        "jaco.request_id": root["jaco.request_id"].as_str().context("no request id")?,
        "jaco.deployment": "shop",
        "jaco.identity": "local",
        "jaco.revision": 1,
    });
    let chain =
        ["runtime.start", "scheduler.reconcile.web", "raft.apply", "raft.commit", "cli.apply"];
    for path in &starts {
        ensure!(column(path, "span") == chain, "{path:#?}");
        let nodes = [leader, leader, follower, follower].map(Node::name);
        ensure!(column(&path[1..], "jaco.node") == nodes, "{path:#?}");
        ensure!(column(&path[..2], "jaco.service") == ["web"; 2], "{path:#?}");
        ensure!(path[0]["jaco.generation"] == 1 && path[0]["nanos"].as_u64() > Some(0));
        for (key, value) in expected.as_object().into_iter().flatten() {
            ensure!(path.iter().all(|span| span[key] == *value), "{key} of {path:#?}");
        }
    }
    Ok(())
}

/// The command line exports its own span, and every step of the rollout is below it.
fn update_from_a_pipeline(node: &Node, collector: &Collector, stack: &Stack) -> Result<()> {
    let trace = "a1".repeat(16);
    stack.write(compose(2))?;
    let token = node.issue_token("pipeline", &["--scope", "deploy"])?;
    let args = ["apply", "--log-level", "debug", &stack.path()];
    let mut apply = node.command_with_token(&token, &args);
    apply.envs(collector.variables()).env("TRACEPARENT", format!("00-{trace}-{OUTSIDE}-01"));
    let log = Run::of(&mut apply)?.exits(0)?.stderr;
    ensure!(log.contains(&format!("info: trace {trace}")) && log.contains("debug: POST "), "{log}");
    ensure!(token.split(['.', '_']).all(|part| part.len() < 16 || !log.contains(part)), "{log}");
    let logged = fs::read_to_string(node.process().log())?;
    ensure!(logged.lines().any(|line| line.contains("audit event") && line.contains(&trace)));
    let is_root = |span: &Value| span["trace"] == trace && span["span"] == "cli.apply";
    let root = collector.wait_for("cli.apply", is_root)?;
    ensure!(root["parent"] == OUTSIDE && root["resource"]["service.name"] == "jaco", "{root}");
    for (name, revision) in [("runtime.start", 2), ("runtime.stop", 1), ("runtime.remove", 1)] {
        let paths = collector.paths(&root, name, 3)?;
        // One replica is replaced at a time.
        ensure!(distinct(&paths, "parent") == 3, "{paths:#?}");
        let is_described =
            |span: &Value| span["jaco.revision"] == revision && span["jaco.identity"] == "pipeline";
        ensure!(paths.iter().all(|path| is_described(&path[0])), "{paths:#?}");
    }
    Ok(())
}

fn restart_in_place(node: &Node, collector: &Collector) -> Result<()> {
    node.ok(&["restart", "shop-web-1", "--in-place"])?;
    let root = collector.wait_for("cli.restart", |span| span["span"] == "cli.restart")?;
    let path = collector.paths(&root, "runtime.start", 1)?.remove(0);
    ensure!(path[0]["jaco.replica_id"] == "shop-web-1", "{path:#?}");
    Ok(())
}

/// Returns the `traceparent` that the replica gets for a request with `sent`.
fn traceparent_through(node: &Node, sent: &str) -> Result<String> {
    let mut curl = node.host().command("curl");
    curl.args(["--silent", "--fail", "-H", "Host: shop.test", "-H"]);
    curl.args([format!("traceparent: {sent}"), format!("http://127.0.0.1/headers?key={PRIVATE}")]);
    let head = output(&mut curl)?.to_ascii_lowercase();
    let values = Vec::from_iter(head.lines().filter_map(|line| line.strip_prefix("traceparent: ")));
    ensure!(values.len() == 1, "{head}");
    Ok(values[0].to_owned())
}

/// A client's flag neither forces nor prevents a span.
fn requests(c: &Cluster, collector: &Collector) -> Result<()> {
    let forced = format!("00-{}-{OUTSIDE}-01", "b2".repeat(16));
    ensure!(traceparent_through(c.node(UNSAMPLED), &forced)? == forced);
    let trace = "c3".repeat(16);
    let passed = traceparent_through(c.node(0), &format!("00-{trace}-{OUTSIDE}-00"))?;
    let root = collector.wait_for("the request", |span| span["span"] == "ingress.request")?;
    let expected = json!({
        "trace": trace,
        "parent": OUTSIDE,
        "http.request.method": "GET",
        "http.response.status_code": 200,
        "server.address": "shop.test",
        "url.path": "/headers",
        "jaco.deployment": "shop",
        "jaco.service": "web",
    });
    ensure!(
        expected.as_object().into_iter().flatten().all(|(key, wanted)| root[key] == *wanted),
        "{root}"
    );
    let attempt = &collector.paths(&root, "upstream.attempt", 1)?[0][0];
    ensure!(passed == format!("00-{trace}-{}-01", column([attempt], "id")[0]), "{passed}");
    ensure!(attempt["jaco.generation"] == 2, "{attempt}");
    Ok(())
}

fn metrics(c: &Cluster, collector: &Collector) -> Result<()> {
    for (name, kind) in [
        ("jaco_build_info", "gauge"),
        ("jaco_ingress_requests_total", "sum"),
        ("jaco_ingress_duration_seconds", "histogram"),
    ] {
        collector.wait_for(name, |metric| {
            let is_meant = metric["metric"] == name && metric["type"] == kind;
            let node = &metric["resource"]["service.instance.id"];
            is_meant && metric["total"] == 1.0 && node == c.node(UNSAMPLED).name()
        })?;
    }
    let broken = collector.all(|metric| metric["is_consistent"] == false)?;
    ensure!(broken.is_empty(), "{broken:#?}");
    ensure!(collector.all(|span| span["trace"] == "b2".repeat(16))?.is_empty());
    Ok(())
}

/// Changes go on, their spans arrive later, and the daemon logs the outage once.
fn hang(c: &mut Cluster, collector: &Collector, node: usize) -> Result<()> {
    let log = c.node(node).process().log();
    let complaints = || -> Result<usize> {
        let text = fs::read_to_string(&log)?;
        ensure!(!text.contains(KEY));
        Ok(text
            .lines()
            .filter(|line| line.contains("cannot export") && line.contains("traces\""))
            .count())
    };
    let before = complaints()?;
    collector.set_hanging(true)?;
    let mut scale = c.node(node).command(&["scale", "shop/web=4"]);
    let warned = Run::of(scale.envs(collector.variables()))?.exits(0)?.stderr;
    ensure!(warned.contains("warning: cannot export the span"), "{warned}");
    until_true("a complaint", TIMEOUT, || Ok(complaints()? > before))?;
    c.node(node).ok(&["scale", "shop/web=5"])?;
    let other = c.node_mut((node + 1) % 3).daemon();
    other.restart()?;
    collector.set_hanging(false)?;
    let root = collector.wait_for("cli.scale", |span| span["span"] == "cli.scale")?;
    collector.paths(&root, "raft.commit", 1)?;
    ensure!(complaints()? == before + 1);
    Ok(())
}
