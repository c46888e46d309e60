//! A host is stolen while another is down. Its data directory is of no use after the rekey.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Load, Node, Run, Runbook, Stack, probe, with_cluster};
use jaco_lab::{Pebble, PebbleOptions, output, until_true};
use serde_json::json;

use super::{TIMEOUT, await_ca, await_done, rekey};

const DASHBOARD: &str = "jaco.test";
const STOLEN: usize = 2;
const KEPT: usize = 3;
const FLAGS: [&str; 4] = ["--remove", "node-3", "--keep", "node-4"];
const VALUE: &str = "the value of a secret";

#[test]
fn a_rekey_makes_a_stolen_host_worthless_and_restarts_nothing() -> Result<()> {
    with_cluster("home", 4, 0, |c| {
        let (pebble, stack) = set_up(c)?;
        let browser = Browser(stack.dir());
        let old_token = c.node(0).issue_token("ci", &["--scope", "admin", "--expires", "90d"])?;
        browser.log_in(c.node(0), &old_token)?;
        let old_certificate = browser.connect(c.node(0), "-sess_out")?;
        ensure!(browser.connect(c.node(1), "-sess_in")?.contains("Reused,"));
        ensure!(browser.status(c.node(1), "/v1/overview", &[])? == "200");

        c.node(STOLEN).jaco(&["config", "cat", "banner"])?.exits(0)?;
        for node in [STOLEN, KEPT] {
            c.node_mut(node).daemon().kill()?;
        }
        c.lab().isolate("node-3")?;
        [STOLEN, KEPT].into_iter().try_for_each(|node| c.await_down(node, 1))?;
        refusals_change_nothing(c.node(1), &old_token)?;
        rekey_under_load(c)?;

        ensure!(pebble.revocation_reason(&old_certificate)? == Some(1), "no keyCompromise");
        for node in [c.node(0), c.node(1)] {
            let handshake = browser.connect(node, "-sess_in")?;
            ensure!(handshake.contains("New,"), "the old ticket is accepted: {handshake}");
            ensure!(pebble.revocation_reason(&handshake)?.is_none());
            ensure!(browser.status(node, "/v1/overview", &[])? == "401");
        }
        let token = c.node(0).issue_token("ci", &["--scope", "admin"])?;
        old_tokens_open_nothing(c, &old_token, &token)?;
        the_kept_node_renews_by_itself(c, &token)?;
        run_the_stolen_directory(c)?;
        its_keys_open_no_content(c, &stack)?;
        it_is_neither_server_nor_peer(c, &old_token, &token)
    })
}

fn set_up(c: &mut Cluster) -> Result<(Pebble, Stack)> {
    let pebble = Pebble::start(c.node(0).host(), &PebbleOptions::default())?;
    pebble.names().resolve(DASHBOARD, &[c.node(1).host().address()])?;
    for node in 0..4 {
        let daemon = c.node_mut(node).daemon();
        pebble.env().iter().for_each(|(name, value)| daemon.set_env(name, value));
        if node == 0 {
            daemon.set_env("JACO_LOG", "debug");
        }
        daemon.restart()?;
    }
    // The kept node joins last, so that it has no vote.
    c.form("home", 3)?;
    c.join(KEPT, 0)?;
    c.node(0).ok(&["cluster", "set", &format!("dashboard.domain={DASHBOARD}")])?;
    let on = |host: &str| json!({ "placement": { "constraints": [format!("node.hostname == {host}")] } });
    let routes = json!([{ "domain": "shop.test", "port": 8080, "tls": "off" }]);
    let web = probe(
        json!({ "deploy": on("node-2"), "secrets": ["password"], "x-jaco": { "routes": routes } }),
    );
    let db = probe(json!({ "deploy": on("node-3"), "volumes": ["data:/data"] }));
    let compose = json!({
        "services": { "web": web, "db": db },
        "volumes": { "data": {} },
        "secrets": { "password": { "external": true } },
    });
    let stack = Stack::new("shop", compose)?;
    fs::write(stack.dir().join("root.pem"), pebble.issuing_root()?)?;
    store(c.node(0), &stack, "secret", "password")?;
    store(c.node(0), &stack, "config", "banner")?;
    c.node(0).ok(&["cluster", "set", "notify.ops={type: webhook, url: 'http://127.0.0.1:9/'}"])?;
    c.node(0).apply(&stack)?;
    Ok((pebble, stack))
}

fn store(node: &Node, stack: &Stack, kind: &str, name: &str) -> Result<()> {
    let file = stack.dir().join(name);
    fs::write(&file, format!("{VALUE}: {name}"))?;
    node.ok(&[kind, "create", name, &file.to_string_lossy()]).map(drop)
}

fn refusals_change_nothing(node: &Node, token: &str) -> Result<()> {
    let with = |flag| [&["cluster", "rekey", flag][..], &FLAGS].concat();
    let error = node.fails(1, &["cluster", "rekey", "--yes", "--remove", "node-3"])?;
    ensure!(error["code"] == "node_unreachable" && error["details"]["host"] == "node-4", "{error}");
    ensure!(node.with_token(token, &with("--yes"))?.error()?["code"] == "forbidden");
    ensure!(node.jaco(&with("-d"))?.exits(2)?.stderr.contains("needs --yes"));
    node.jaco(&with("--status"))?.exits(2)?;
    let Run { stdout, stderr, .. } = node.jaco(&with("--dry-run"))?.exits(0)?;
    ensure!(stdout.contains("data of shop, on node-3"), "{stdout}");
    ensure!(stdout.matches("joined 2").count() == 3, "{stdout}");
    ensure!(stderr.contains("node-4 trusts removed hosts"), "{stderr}");
    ensure!(node.jaco(&["ca", "show"])?.stdout.contains("Rekeyed: never"));
    ensure!(node.view()?["nodes"].as_array().map(Vec::len) == Some(4));
    Ok(())
}

fn rekey_under_load(c: &Cluster) -> Result<()> {
    let containers = c.start_times("shop")?;
    Load::until_served(c.node(0).host(), TIMEOUT)?;
    let loads = [Load::start(c.node(0).host())?, Load::start(c.node(1).host())?];
    let run =
        c.node(1).jaco(&[&["cluster", "rekey", "--yes", "--deadline", "90s"][..], &FLAGS].concat());
    loads.into_iter().try_for_each(Load::finish)?;
    let Run { stdout, stderr, .. } = run?.exits(0)?;
    ensure!(stderr.contains("Removed node node-3"), "{stderr}");
    for line in [
        "nodes          2 of 3    node-4 is down",
        "ACME accounts  1 of 1",
        "certificates   1 of 1",
        "jaco token issue --name ci --scope admin --expires 90d",
        "jaco secret rotate password --revoke",
        "notify.ops",
        "Many browsers ignore revocation",
    ] {
        ensure!(stdout.contains(line), "no {line:?} in {stdout}");
    }
    ensure!(!stdout.contains(VALUE) && !stdout.contains("warning"), "{stdout}");
    ensure!(c.start_times("shop")? == containers, "containers were restarted");
    Ok(())
}

fn old_tokens_open_nothing(c: &Cluster, old: &str, new: &str) -> Result<()> {
    let node = c.node(0);
    let error = node.with_token(old, &["status"])?.error()?;
    ensure!(
        error["code"] == "ca_digest_mismatch" && error.to_string().contains("rekey"),
        "{error}"
    );
    // The digest of the new CA is public.
    let (digest, _) = new.rsplit_once('-').context("no digest")?;
    let (_, secret) = old.rsplit_once('-').context("no secret")?;
    let error = node.with_token(&format!("{digest}-{secret}"), &["status"])?.error()?;
    ensure!(error["code"] == "token_revoked", "{error}");
    Ok(())
}

fn the_kept_node_renews_by_itself(c: &mut Cluster, token: &str) -> Result<()> {
    let warns = |c: &Cluster, verb| -> Result<bool> {
        Ok(c.node(0).jaco(&[verb])?.stdout.contains("jaco cluster rekey --status"))
    };
    ensure!(warns(c, "status")? && warns(c, "doctor")?);
    // Its disk is as after a crash between the two files of a renewal.
    let ca_file = |node: usize| c.node(node).daemon_dir().join("node/ca.crt");
    fs::write(ca_file(KEPT), fs::read(ca_file(0))?)?;
    c.node_mut(KEPT).daemon().start_again()?;
    await_done(c.node(0))?;
    let ca = c.node(0).ok(&["ca", "show"])?;
    ensure!(ca["rekeyed_at"] == rekey(c.node(0), &["--status"])?["rekeyed_at"]);
    for node in [0, 1, KEPT] {
        await_ca(c.node(node), &ca)?;
        c.node(node).with_token(token, &["whoami"])?.exits(0)?;
    }
    ensure!(!warns(c, "status")? && !warns(c, "doctor")?);
    Ok(())
}

/// Makes the stolen directory a cluster of its own, in a later epoch than the real one.
fn run_the_stolen_directory(c: &mut Cluster) -> Result<()> {
    Runbook::new()?.shell(c, STOLEN, "jaco cluster recover --confirm home")?.exits(0)?;
    c.node_mut(STOLEN).daemon().start_again()?;
    c.leader(&[STOLEN]).map(drop)
}

fn its_keys_open_no_content(c: &Cluster, stack: &Stack) -> Result<()> {
    let thief = c.node(STOLEN);
    ensure!(thief.jaco(&["config", "cat", "banner"])?.exits(0)?.stdout.contains(VALUE));
    store(c.node(0), stack, "secret", "later")?;
    // One key has sealed the later secret and the old config, for which the thief can ask by name.
    until_true("all content to have one key", TIMEOUT, || {
        Ok(key_numbers(c.node(0)).is_ok_and(|numbers| numbers.len() == 1))
    })?;
    let content = c.node(0).daemon_dir().join("content");
    output(Command::new("cp").arg("-a").arg(content).arg(thief.daemon_dir()))?;
    let answer = thief.api_error("GET", "/v1/configs/banner/value", &serde_json::Value::Null)?;
    ensure!(answer["message"].to_string().contains("has content"), "{answer}");
    Ok(())
}

/// Returns the headers of a node's sealed files, which have the number of the data key.
fn key_numbers(node: &Node) -> Result<BTreeSet<Vec<u8>>> {
    let files = fs::read_dir(node.daemon_dir().join("content/chunks"))?;
    files.map(|file| Ok(fs::read(file?.path())?.into_iter().take(5).collect())).collect()
}

fn it_is_neither_server_nor_peer(c: &Cluster, old_token: &str, token: &str) -> Result<()> {
    let thief = c.node(STOLEN);
    thief.with_token(old_token, &["whoami"])?.exits(0)?;
    ensure!(thief.with_token(token, &["whoami"])?.error()?["code"] == "ca_digest_mismatch");

    c.lab().heal()?;
    let mut client = c.node(0).command_with_token(token, &["whoami"]);
    client.env("JACO_SERVER", format!("{},{}", c.join_address(STOLEN), c.join_address(0)));
    let Run { stderr, .. } = Run::of(&mut client)?.exits(0)?;
    ensure!(stderr.contains("has another CA"), "the first server was not passed over: {stderr}");

    let address = thief.host().address().to_string();
    until_true("a member to refuse the thief", TIMEOUT, || {
        let log = fs::read_to_string(c.node(0).process().log())?;
        let is_refusal =
            |line: &str| line.contains(&address) && line.contains("peer connection rejected");
        Ok(log.lines().any(is_refusal))
    })?;
    c.healthy(&[0, 1, KEPT])?;
    ensure!(c.node(0).view()?["epoch"] == 1, "the members follow the thief");
    Ok(())
}

/// A visitor of the dashboard, with Pebble's root, its cookies and its TLS session in a directory.
struct Browser<'a>(&'a Path);

impl Browser<'_> {
    fn log_in(&self, node: &Node, token: &str) -> Result<()> {
        let body = json!({ "token": token }).to_string();
        until_true("the dashboard", TIMEOUT, || {
            let status =
                self.status(node, "/login", &["--json", &body, "--cookie-jar", "cookies"])?;
            Ok(status == "200")
        })
    }

    fn status(&self, node: &Node, path: &str, args: &[&str]) -> Result<String> {
        let mut curl = node.host().command("curl");
        curl.current_dir(self.0).args(["--silent", "--cacert", "root.pem", "--cookie", "cookies"]);
        curl.args(["--header", "X-Jaco-Dashboard: 1", "--output", "/dev/null"]);
        curl.args([
            "--write-out",
            "%{http_code}",
            "--resolve",
            &format!("{DASHBOARD}:443:127.0.0.1"),
        ]);
        Ok(Run::of(curl.args(args).arg(format!("https://{DASHBOARD}{path}")))?.stdout)
    }

    /// Saves or resumes a TLS session, as `flag` says. Returns OpenSSL's report, with the certificate.
    fn connect(&self, node: &Node, flag: &str) -> Result<String> {
        let script = format!(
            "printf 'HEAD / HTTP/1.0\\r\\nHost: {DASHBOARD}\\r\\n\\r\\n' | openssl s_client -ign_eof \
             -connect 127.0.0.1:443 -servername {DASHBOARD} {flag} session"
        );
        Ok(Run::of(node.host().command("sh").current_dir(self.0).args(["-c", &script]))?.stdout)
    }
}
