//! Channels, providers and the backup schedule as settings of the cluster.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::entry::NameServer;
use jaco_it::{Cluster, Node, Run, Stack, list, probe, unix_ms, with_cluster};
use jaco_lab::{Pebble, PebbleOptions, until, until_true};
use serde_json::json;

use super::{ALL, Receivers, SECRET, TIMEOUT, configuration_file};

const BINDING_KEY: &str = "hush-keyOfTheBindingWithMoreThanThirtyTwoBytes00";

#[test]
fn alerts_and_backups_of_the_cluster_need_no_file_on_a_node() -> Result<()> {
    with_cluster("settings", 3, 0, |c| {
        let receivers = Receivers::start(c)?;
        let gone = format!("http://{}:8080/hush-gone", receivers.address);
        let own = json!({ "notify": { "hook": { "type": "ntfy", "url": gone } } });
        c.configure(|node| if node == 0 { own.clone() } else { json!({}) })?;
        c.form("prod", 2)?;
        bad_input_changes_nothing(c.node(1))?;
        the_cluster_overrides_the_file(c, &receivers)?;

        c.join(2, 0)?;
        let leader = c.healthy(&ALL)?;
        until("the channels on the new node", TIMEOUT, || {
            Ok(c.node(2).ok(&["notify", "test"]).ok())
        })?;
        fs::write(receivers.directory.join("inbox.jsonl"), "")?;
        let survivor = if leader == 2 { 1 } else { 2 };
        the_next_leader_takes_the_backup(c, leader, survivor)?;
        let (lost, _) = receivers.await_alerts(1)?.remove(0);
        ensure!(lost["kind"] == "node_lost", "{lost}");
        no_reply_has(c.node(survivor), SECRET)?;

        // After the restart, the channels can come only from the survivor's own disk.
        for node in ALL.into_iter().filter(|node| *node != leader) {
            c.node_mut(node).daemon().kill()?;
        }
        c.node_mut(survivor).daemon().start_again()?;
        let (alone, _) = receivers.await_alerts(2)?.remove(1);
        ensure!(alone["kind"] == "no_leader" && alone["sender"] == c.node(survivor).name());
        c.nodes().iter().try_for_each(|node| no_file_has(node, "hush-", "notify.hook"))
    })
}

fn bad_input_changes_nothing(node: &Node) -> Result<()> {
    let before = node.ok(&["cluster", "get"])?;
    let good = "notify.good={type: slack, url: http://localhost/hush-good}";
    for (bad, key) in [
        ("notify.a={type: slack, url_file: hush-absent}", "notify.a"),
        ("notify.a={type: slack, url_file: /dev/null}", "notify.a"),
        ("acme_dns.a={type: exec, command: [/hush-program]}", "acme_dns.a"),
        ("backup.schedule=@daily", "backup.to"),
    ] {
        let error = node.json(&["cluster", "set", good, "rebalance=off", bad])?.error()?;
        ensure!(
            error["code"] == "validation_failed" && error["details"]["field"] == key,
            "{error}"
        );
        ensure!(!error.to_string().contains(SECRET), "{error}");
    }
    let plain = json!({ "set": { "notify.a": "{type: slack, url: http://localhost/hush-plain}" } });
    let error = node.api_error("POST", "/v1/cluster/settings", &plain)?;
    ensure!(error["code"] == "validation_failed" && !error.to_string().contains(SECRET), "{error}");
    ensure!(node.ok(&["cluster", "get"])? == before);
    Ok(())
}

fn the_cluster_overrides_the_file(c: &Cluster, r: &Receivers) -> Result<()> {
    let node = c.node(0);
    let hook = r.hook(&json!({ "headers_file": "headers" }));
    let settings = json!({ "wg_port": 1, "notify": { "hook": hook, "mail": r.mail(&json!({})) } });
    let file = path_on(node, "settings.yaml");
    fs::write(&file, settings.to_string())?;
    let set = c.node(1).jaco(&["cluster", "set", "-f", &file])?.exits(0)?;
    ensure!(set.stderr.contains("one node: wg_port") && !set.stdout.contains(SECRET), "{set:?}");
    let own = configuration_file(c, 0).display().to_string();
    until_true("the doctor to name the override", TIMEOUT, || {
        let mut doctor = node.command(&["doctor", "--config", &own]);
        let warnings = Run::of(doctor.env("JACO_DATA_DIR", node.daemon_dir()))?.exits(0)?.stderr;
        Ok(warnings.contains("notify.hook: the cluster's value overrides file:1"))
    })?;
    let tested = node.ok(&["notify", "test"])?;
    ensure!(list(&tested["channels"])?.len() == 2, "{tested}");
    ensure!(r.inbox()?.0[0]["headers"]["authorization"] == "Bearer hush-token");

    let removed = node.ok(&["cluster", "set", "notify.hook-"])?;
    ensure!(removed["settings"]["notify.hook"]["source"] == "file:1", "{removed}");
    let tested = node.jaco(&["notify", "test", "hook"])?.exits(1)?.stdout;
    ensure!(tested.contains("hook (ntfy): failed: the server returned 404"), "{tested}");
    node.ok(&["cluster", "set", &format!("notify.hook={}", r.hook(&json!({})))])?;
    node.ok(&["notify", "test", "hook"])?;
    // Hosts of a lab share these files, so a daemon could otherwise read them.
    fs::remove_file(r.directory.join("headers"))?;
    Ok(fs::remove_file(r.directory.join("password"))?)
}

/// The leader takes one backup and is lost before the second, which displaces the first.
fn the_next_leader_takes_the_backup(c: &mut Cluster, leader: usize, survivor: usize) -> Result<()> {
    let node = c.node(survivor);
    let target = node.host().data_dir().join("target");
    node.add_target_in("nas", node, &target)?;
    node.ok(&["cluster", "recovery-key", "create", "--key-file", &path_on(node, "recovery.key")])?;
    let schedule_soon = || {
        let schedule = format!("backup.schedule={} * * * * *", (unix_ms() / 1_000 + 3) % 60);
        node.ok(&["cluster", "set", &schedule, "backup.to=nas", "backup.keep=1"])
    };
    schedule_soon()?;
    until_true("the first backup", TIMEOUT, || {
        Ok(node.view()?["backups"][0]["last_success"].is_string())
    })?;
    let error = node.json(&["volume", "target", "rm", "nas", "--yes"])?.error()?;
    ensure!(error["code"] == "in_use", "{error}");
    schedule_soon()?;
    c.node_mut(leader).daemon().kill()?;
    until_true("one backup, of another node", TIMEOUT, || {
        let files = fs::read_dir(target.join("_cluster"))?.flatten();
        let names = files.map(|file| file.file_name().to_string_lossy().into_owned());
        let manifests = Vec::from_iter(names.filter(|name| name.contains(".json")));
        Ok(manifests.len() == 1 && !manifests[0].contains(c.node(leader).name()))
    })
}

#[test]
fn a_private_ca_and_a_provider_work_without_a_restart_and_are_restored() -> Result<()> {
    with_cluster("acme-settings", 2, 0, |c| {
        let zone = NameServer::start(&c.lab().add_outsider()?)?;
        let provider = zone.provider();
        let options = PebbleOptions {
            names: Some(provider["server"].as_str().context("a server")?.parse()?),
            bindings: [("hush-id".to_owned(), BINDING_KEY.to_owned())].into(),
            ..PebbleOptions::default()
        };
        let pebble = Pebble::start(c.node(1).host(), &options)?;
        let public = c.node(0).host().address();
        let resolver = pebble.names().server();
        c.configure(
            |_| json!({ "dns": { "forwarders": [resolver] }, "entry": { "public": [public] } }),
        )?;
        c.form("prod", 1)?;
        let node = c.node(0);
        node.ok(&[
            "cluster",
            "set",
            &format!("acme_dns.zone={provider}"),
            "entry.names=shop.test",
        ])?;
        zone.await_nodes("shop.test", c, &[0])?;
        for change in [format!("acme_dns.second={provider}"), "acme_dns.zone-".to_owned()] {
            let error = node.json(&["cluster", "set", &change])?.error()?;
            ensure!(error["details"]["field"] == "entry.dns", "{error}");
        }
        a_corrected_binding_gets_the_certificate(node, &pebble)?;

        let zone_key = fs::read_to_string(provider["key_file"].as_str().context("a key")?)?;
        let root = fs::read_to_string(pebble.server_root())?;
        for marker in ["hush-", &zone_key, root.lines().nth(2).context("a root")?] {
            no_reply_has(node, marker)?;
            no_file_has(node, marker, "acme_dns.zone")?;
        }
        a_backup_has_the_settings(c, &zone)
    })
}

fn a_corrected_binding_gets_the_certificate(node: &Node, pebble: &Pebble) -> Result<()> {
    let key_file = path_on(node, "binding.key");
    fs::write(&key_file, BINDING_KEY.replace('0', "1"))?;
    let binding = format!("acme_eab={{key_id: hush-id, hmac_key_file: {key_file}}}");
    let root = format!("acme_ca_root={}", pebble.server_root().display());
    let ca = format!("acme_ca={}", pebble.directory());
    let set = node.ok(&["cluster", "set", &ca, &root, &binding])?;
    ensure!(set["settings"]["acme_ca"]["at_restart"] == false, "{set}");
    let route = json!({ "domain": "*.shop.test", "port": 8080, "challenge": "dns" });
    let mut web = probe(json!({}));
    web["x-jaco"]["routes"] = json!([route]);
    let stack = Stack::new("shop", json!({ "services": { "web": web } }))?;
    node.ok(&["apply", "--detach", &stack.path()])?;
    let await_text = |args: &[&str], part: &str| {
        let has_part = || Ok(node.jaco(args)?.stdout.contains(part).then_some(()));
        until(part, TIMEOUT, has_part).with_context(|| format!("{:?}", node.jaco(args)))
    };
    await_text(&["why", "cert", "*.shop.test"], "acme_eab")?;
    fs::write(&key_file, BINDING_KEY)?;
    node.ok(&["cluster", "set", &binding])?;
    await_text(&["get", "certs"], "ACTIVE")
}

fn a_backup_has_the_settings(c: &mut Cluster, zone: &NameServer) -> Result<()> {
    let node = c.node(0);
    let backup = path_on(node, "backup");
    node.ok(&["backup", "--plaintext", "--images", "none", "--output", &backup])?;
    let removed = node.ok(&["cluster", "set", "entry.names-", "acme_dns.zone-"])?;
    ensure!(removed["warnings"][0].to_string().contains("*.shop.test"), "{removed}");
    let extracted = path_on(node, "extracted");
    node.ok(&["restore", "--input", &backup, "--extract", &extracted])?;
    let file = format!("{extracted}/_settings/acme_dns.zone/setting.yaml");
    node.ok(&["cluster", "set", "-f", &file, "entry.names=extracted.shop.test"])?;
    zone.await_nodes("extracted.shop.test", c, &[0])?;

    ALL[..2].iter().try_for_each(|node| c.node_mut(*node).daemon().stop())?;
    let mut restore = c.node(1).command(&["-o", "json", "restore", "--input", &backup]);
    let report = Run::of(restore.env("JACO_DATA_DIR", c.node(1).daemon_dir()))?.exits(0)?.json()?;
    ensure!(report["channels_and_providers"] == json!(["acme_dns.zone"]), "{report}");
    ensure!(report["settings"] == json!([]), "{report}");
    c.node_mut(1).daemon().start_again()?;
    c.node(1).wait_until_ready()?;
    c.node(1).ok(&["cluster", "set", "entry.names=restored.shop.test"])?;
    // Both hosts have the first one's address as their public one.
    zone.await_nodes("restored.shop.test", c, &[0])
}

pub(super) fn path_on(node: &Node, name: &str) -> String {
    node.host().data_dir().join(name).display().to_string()
}

/// Runs `jaco` with the engine and the data of the node's daemon, which `doctor` checks.
pub(super) fn run_as_host(node: &Node, args: &[&str]) -> Result<Run> {
    let mut command = node.command(args);
    command.env("JACO_DOCKER_HOST", node.host().docker_host());
    Run::of(command.env("JACO_DATA_DIR", node.daemon_dir()))
}

pub(super) fn no_reply_has(node: &Node, marker: &str) -> Result<()> {
    for command in ["cluster get", "cluster status", "audit", "events", "status", "doctor"] {
        let run = run_as_host(
            node,
            &Vec::from_iter(["-o", "json"].into_iter().chain(command.split(' '))),
        )?;
        ensure!(!run.stdout.is_empty(), "{run:?}");
        ensure!(!run.stdout.contains(marker) && !run.stderr.contains(marker), "{run:?}");
    }
    Ok(())
}

/// Searches the daemon's log and all of its data. The `key` in raft's files proves the search.
pub(super) fn no_file_has(node: &Node, marker: &str, key: &str) -> Result<()> {
    let files_with = |text: &str| {
        let mut grep = Command::new("grep");
        grep.args(["-rlF", "-e", text]).arg(node.daemon_dir()).arg(node.process().log());
        Run::of(&mut grep).map(|run| run.stdout)
    };
    ensure!(files_with(key)?.contains("/raft/"), "{}", files_with(key)?);
    let found = files_with(marker)?;
    ensure!(found.is_empty(), "{marker} is in {found}");
    Ok(())
}
