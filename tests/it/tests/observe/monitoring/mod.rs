//! Prometheus scrapes three nodes, and the shipped rules and dashboard fit what it finds there.

mod prometheus;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Stack, list, probe, resident, with_cluster};
use jaco_lab::{Program, output, until_every};
use prometheus::{Prometheus, RULES, words};
use serde_json::{Value, json};

const DASHBOARD: &str = include_str!("../../../../../dist/monitoring/grafana.json");
const CATALOGUE: &str = include_str!("../../../../../src/daemon/metrics/catalogue.txt");
const FIRING: &str = r#"ALERTS{alertstate="firing"}"#;

/// Conditions that hold once `shop` and `blog` run, `shop` has had three requests, and one token
/// has been revoked.
const PLAUSIBLE: &[&str] = &[
    "sum(up) == 3",
    "sum(jaco_raft_is_leader) == 1 and sum(jaco_raft_has_leader) == 3",
    "sum(jaco_raft_commit_latency_seconds_count) > 5",
    "max(jaco_raft_commit_latency_seconds_sum / jaco_raft_commit_latency_seconds_count) > 0 < 10",
    "sum(jaco_apply_duration_seconds_count) == 2 and sum(jaco_apply_duration_seconds_sum) > 0 < 120",
    "max(jaco_scheduler_reconcile_lag_seconds_sum / jaco_scheduler_reconcile_lag_seconds_count) \
     > 0.001 < 10",
    r#"count(jaco_replica_state{service="shop/web",state="running"} == 2) == 3"#,
    r#"sum(jaco_ingress_requests_total{service="shop/web",code="200"}) == 3"#,
    r#"sum(jaco_ingress_duration_seconds_sum{service="shop/web"}) > 0 < 60"#,
    "count(jaco_cert_renewals_total == 0) == 12",
    "sum(jaco_runtime_container_starts_total) == 5",
    "count(jaco_token_revocation_propagation_seconds_count == 1) == 3",
    "max(jaco_token_revocation_propagation_seconds_sum) > 0 < 30",
    r#"count(jaco_replica_cpu_seconds_total{service="shop/web"} > 0 < 60) == 2"#,
    r#"jaco_replica_memory_bytes{service="shop/db"} > 1e4 < 64 * 1024^2"#,
    r#"jaco_replica_memory_limit_bytes{service="shop/db"} == 64 * 1024^2"#,
    r#"sum(jaco_job_runs_total{result="succeeded"}) == 2"#,
    r#"count(jaco_schedule_success_timestamp_seconds{schedule="blog/web/good"} > 0) == 3"#,
    r#"count(jaco_schedule_success_timestamp_seconds{schedule="blog/web/idle"} == 0) == 3"#,
    r#"count(abs(time() - jaco_job_success_timestamp_seconds{service="blog/setup"}) < 600) == 3"#,
    r#"sum(jaco_audit_events_total{type="apply"}) == 2"#,
    r#"count(jaco_audit_events_total{type="rollback"} == 0) == 3"#,
    "sum(jaco_mesh_path_up) == 12 and count(jaco_peer_rtt_seconds > 0 < 5) == 6",
    "count(abs(jaco_clock_offset_seconds) < 5) == 3 and sum(jaco_engine_up) == 3",
    "count(jaco_disk_available_bytes > 0) == 6 and count(jaco_wal_fsync_seconds_sum > 0) == 3",
    "count(process_resident_memory_bytes > 1e6 < 1e9) == 3",
    "absent(jaco_alarm)",
];

#[test]
fn the_rules_are_valid_and_each_fires_once() -> Result<()> {
    for line in [
        "check rules --lint-fatal ../../dist/monitoring/rules.yml",
        "test rules tests/observe/monitoring/rule_cases.yml",
    ] {
        let mut promtool = Program::promtool()?.command();
        output(promtool.current_dir(env!("CARGO_MANIFEST_DIR")).args(line.split(' ')))?;
    }
    let names = |text: &'static str, before: &'static str| {
        Vec::from_iter(text.split(before).skip(1).filter_map(|rest| words(rest).next()))
    };
    let (rules, mut cases) =
        (names(RULES, "alert:"), names(include_str!("rule_cases.yml"), "alertname"));
    cases.dedup();
    ensure!(rules == cases, "each rule needs a case, in the same order: {rules:?} {cases:?}");
    Ok(())
}

#[test]
fn prometheus_finds_what_the_rules_and_the_dashboard_use() -> Result<()> {
    with_cluster("monitoring", 3, 3, |c| {
        let leader = c.healthy(&[0, 1, 2])?;
        let other = (leader + 1) % 3;
        let prometheus = Prometheus::start(c, c.node(other))?;
        use_cluster(c.node(other), c.node(leader).name())?;
        PLAUSIBLE.iter().try_for_each(|query| holds(&prometheus, query))?;
        confined_token_sees_its_own(c.node(other))?;
        scrape_outlasts_the_engine(c.node((leader + 2) % 3), &prometheus)?;

        c.node(other).ok(&["delete", "blog", "--yes"])?;
        holds(&prometheus, r#"absent({service=~"blog/.*"}) and on () sum(up) == 3"#)?;
        protect_volumes(c.node(other), &prometheus)?;
        lose_the_leader(c, leader, &prometheus)?;
        check_rules(&prometheus)?;
        check_dashboard(&prometheus)?;
        check_catalogue(&prometheus)
    })
}

fn holds(prometheus: &Prometheus, query: &str) -> Result<()> {
    let (limit, pause) = (Duration::from_secs(90), Duration::from_millis(500));
    until_every(query, limit, pause, || Ok(prometheus.query(query)?.pop().map(drop)))
}

fn use_cluster(node: &Node, leader: &str) -> Result<()> {
    let web = probe(json!({
        "ports": ["8000:8080"],
        "deploy": { "replicas": 2 },
        "x-jaco": { "routes": [{ "domain": "shop.example.com", "port": 8080, "tls": "off" }] },
    }));
    let db = resident(json!({ "deploy": {
        "placement": { "constraints": [format!("node.hostname == {leader}")] },
        "resources": { "limits": { "memory": "64M" } },
    } }));
    let setup = probe(json!({
        "command": ["job", "100", "0"],
        "deploy": { "mode": "replicated-job", "update_config": null },
    }));
    let shop = Stack::new("shop", json!({ "services": { "web": web, "db": db } }))?;
    let entry = |name: &str| {
        let command = ["/probe", "job", "1", "0"];
        json!({ "name": name, "schedule": "0 0 29 2 *", "command": command, "in": "replica", "active_deadline": "1m" })
    };
    let front = probe(json!({ "x-jaco": { "cron": [entry("good"), entry("idle")] } }));
    let blog = Stack::new("blog", json!({ "services": { "web": front, "setup": setup } }))?;
    node.apply(&shop)?;
    node.apply(&blog)?;
    node.ok(&["cron", "run", "blog/web/good", "--wait"])?;
    for _ in 0..3 {
        curl(node, &["--retry", "10", "-H", "Host: shop.example.com", "http://127.0.0.1/"])?;
    }
    node.issue_token("old", &["--scope", "read"])?;
    node.ok(&["token", "revoke", "old", "--yes"]).map(drop)
}

fn curl(node: &Node, args: &[&str]) -> Result<String> {
    let mut curl = node.host().command("curl");
    curl.args(["-fsS", "--noproxy", "*", "--cacert"]).arg(node.daemon_dir().join("node/ca.crt"));
    output(curl.args(args))
}

fn confined_token_sees_its_own(node: &Node) -> Result<()> {
    let url = |path| format!("https://{}:7000{path}", node.host().address());
    ensure!(curl(node, &[&url("/readyz")])? == "ok\n");
    let token = node.issue_token("ci", &["--scope", "deploy:shop"])?;
    let text = curl(node, &["--oauth2-bearer", &token, &url("/metrics")])?;
    let own_labels = ["service=\"shop/", "deployment=\"shop\""];
    let is_own =
        |line: &str| line.starts_with('#') || own_labels.iter().any(|label| line.contains(label));
    ensure!(text.contains("\njaco_replica_state{") && text.lines().all(is_own), "{text}");
    Ok(())
}

fn scrape_outlasts_the_engine(node: &Node, prometheus: &Prometheus) -> Result<()> {
    let (host, socket) = (node.host(), node.socket().display().to_string());
    host.pause_engine()?;
    let scraped = curl(node, &["--max-time", "8", "--unix-socket", &socket, "http://jaco/metrics"]);
    host.resume_engine()?;
    ensure!(scraped?.contains("\njaco_replica_memory_bytes{"), "no replica on {}", node.name());
    host.stop_engine()?;
    holds(prometheus, r#"count(jaco_node_condition{condition="engine_unavailable"}) == 3"#)?;
    holds(prometheus, "sum(jaco_engine_up) == 2")?;
    host.start_engine()?;
    holds(prometheus, "absent(jaco_node_condition)")
}

fn protect_volumes(node: &Node, prometheus: &Prometheus) -> Result<()> {
    node.add_target("local", node)?;
    let app = probe(json!({
        "volumes": ["data:/data"],
        "deploy": { "placement": node.placement() },
        "x-jaco": { "backup": { "to": "local" } },
    }));
    let notes = probe(json!({ "volumes": ["notes:/data"], "x-jaco": { "standby": "manual" } }));
    let services = json!({ "app": app, "notes": notes });
    let volumes = json!({ "data": {}, "notes": {} });
    node.deploy("wiki", json!({ "services": services, "volumes": volumes }))?;
    node.ok(&["volume", "backup", "wiki/app"])?;
    let age = r#"time() - jaco_volume_backup_timestamp_seconds{group="wiki/app"}"#;
    holds(prometheus, &format!("count(abs({age}) < 600) == 3"))?;
    holds(prometheus, r#"count(jaco_standby_age_seconds{group="wiki/notes"} < 60) == 1"#)?;
    holds(prometheus, "jaco_volume_backup_pause_seconds > 0 <= 10")
}

/// The two nodes that are left both serve each alarm, and each alert fires once.
fn lose_the_leader(c: &mut Cluster, leader: usize, prometheus: &Prometheus) -> Result<()> {
    let name = c.node(leader).name().to_owned();
    c.node_mut(leader).daemon().kill()?;
    for (alert, subject) in [("JacoNodeLost", name.as_str()), ("JacoServiceDown", "shop/db")] {
        holds(prometheus, &format!(r#"count(jaco_alarm{{subject="{subject}"}}) == 2"#))?;
        let query = format!(r#"{FIRING} and ALERTS{{alertname="{alert}",subject="{subject}"}}"#);
        holds(prometheus, &format!("count({query}) == 1"))?;
    }
    holds(prometheus, "count(jaco_raft_leader_changes_total > 0) == 2")
}

fn check_rules(prometheus: &Prometheus) -> Result<()> {
    for group in list(&prometheus.get("rules", &[])?["groups"])? {
        for rule in list(&group["rules"])? {
            ensure!(rule["health"] == "ok", "{rule:#}");
            let query = rule["query"].as_str().context("no query")?;
            prometheus.check(query, &rule["annotations"].to_string())?;
        }
    }
    Ok(())
}

fn check_dashboard(prometheus: &Prometheus) -> Result<()> {
    let filled = DASHBOARD.replace("$__rate_interval", "1m").replace("$service", ".*");
    let dashboard: Value = serde_json::from_str(&filled.replace("$cluster", "production"))?;
    for panel in list(&dashboard["panels"])?.iter().filter(|panel| panel["type"] != "row") {
        for target in list(&panel["targets"])? {
            let query = target["expr"].as_str().context("no query")?;
            prometheus.check(query, &target["legendFormat"].to_string())?;
        }
    }
    for variable in list(&dashboard["templating"]["list"])?
        .iter()
        .filter(|variable| variable["type"] == "query")
    {
        let query =
            variable["query"].as_str().and_then(|query| query.strip_prefix("label_values("));
        let (selector, label) =
            query.and_then(|arguments| arguments.rsplit_once(", ")).context("no query")?;
        ensure!(
            prometheus.labels_of(selector)?.contains(label.trim_end_matches(')')),
            "{variable}"
        );
    }
    Ok(())
}

/// Every metric that a node serves is in the catalogue, with its type and its labels.
fn check_catalogue(prometheus: &Prometheus) -> Result<()> {
    let served = prometheus.get("metadata", &[])?;
    for (name, about) in served.as_object().context("no metadata")? {
        let kind = about[0]["type"].as_str().context("no type")?;
        let mut series =
            CATALOGUE.lines().filter_map(|line| line.strip_prefix(kind)?.split(' ').nth(1));
        let listed = series.find(|entry| words(entry).next() == Some(name));
        let listed = listed.with_context(|| format!("the catalogue lacks the {kind} {name}"))?;
        let mut labels = prometheus.labels_of(&format!("{{__name__=~\"{name}(_count)?\"}}"))?;
        labels
            .retain(|label| !["__name__", "job", "cluster", "instance"].contains(&label.as_str()));
        let expected = BTreeSet::from_iter(words(listed).skip(1).map(str::to_owned));
        ensure!(labels == expected, "{listed} is served with {labels:?}");
    }
    Ok(())
}
