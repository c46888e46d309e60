//! Alerts of three real daemons, received by real SMTP servers and a webhook (`alerts/receivers.py`).

mod cluster_settings;
mod heartbeat;
mod lost_host;

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{ALL, Cluster, Stack, list, probe, with_cluster};
use jaco_lab::{Server, output, receiver_packages, until, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(2);
const SCRIPT: &str = "<script>alert(1)</script>";
/// Part of every URL, header and password of the test.
const SECRET: &str = "hush";

#[test]
fn each_incident_is_announced_once() -> Result<()> {
    with_cluster("alerts", 3, 0, |c| {
        let receivers = Receivers::start(c)?;
        c.configure(|_| json!({}))?;
        c.form("prod", ALL.len())?;
        channels_are_tested(c, &receivers)?;
        let channels = json!({
            "hook": receivers.hook(&json!({})),
            "mail": receivers.mail(&json!({ "to": ["ops@example.com", "gone@example.com"] })),
        });
        ALL.iter().try_for_each(|node| reload(c, *node, &channels))?;
        let leader = c.healthy(&ALL)?;
        an_error_stays_text(c, &receivers, leader)?;
        the_leader_is_lost_and_returns(c, &receivers, leader)?;
        for node in c.nodes() {
            ensure!(!fs::read_to_string(node.process().log())?.contains(SECRET), "a logged secret");
        }
        Ok(())
    })
}

fn configuration_file(c: &Cluster, node: usize) -> PathBuf {
    c.node(node).host().data_dir().join("jacod.yaml")
}

fn reload(c: &Cluster, node: usize, channels: &Value) -> Result<()> {
    let daemon = c.node(node).process();
    let reloads = || anyhow::Ok(fs::read_to_string(daemon.log())?.matches("were reloaded").count());
    let before = reloads()?;
    fs::write(configuration_file(c, node), json!({ "notify": channels }).to_string())?;
    daemon.reload()?;
    until_true("the reload", TIMEOUT, || Ok(reloads()? > before))
}

fn channels_are_tested(c: &Cluster, r: &Receivers) -> Result<()> {
    let node = c.node(0);
    ensure!(node.json(&["notify", "test"])?.error()?["code"] == "not_found");
    let plain = |path: &str| r.hook(&json!({ "url": format!("http://{}:8080/{path}", r.address) }));
    let open = |port: u16, tls: Value| {
        let server = format!("{}:{port}", r.address);
        r.mail(&json!({ "server": server, "tls": tls, "user": null, "password_file": null }))
    };
    let cases = [
        ("hook", r.hook(&json!({})), ""),
        ("hook-gone", plain("hush-gone"), "returned 404"),
        ("hook-moved", plain("hush-moved"), "redirects are not followed"),
        ("hook-ntfy", r.hook(&json!({ "type": "ntfy" })), ""),
        ("hook-untrusted", r.hook(&json!({ "ca_file": null })), "certificate"),
        ("mail", r.mail(&json!({})), ""),
        ("mail-denied", r.mail(&json!({ "user": "other" })), "535"),
        ("mail-gone", r.mail(&json!({ "to": ["ops@example.com", "gone@example.com"] })), "550"),
        ("mail-implicit", open(465, Value::Null), ""),
        ("mail-no-starttls", open(25, Value::Null), "STARTTLS"),
        ("mail-plain", open(25, json!("none")), ""),
        ("mail-untrusted", r.mail(&json!({ "ca_file": null })), "certificate"),
    ];
    reload(c, 0, &cases.iter().map(|(name, channel, _)| (*name, channel.clone())).collect())?;
    let run = node.json(&["notify", "test"])?.exits(1)?;
    let view = run.json()?;
    ensure!(!view.to_string().contains(SECRET), "{view}");
    ensure!(list(&view["channels"])?.len() == cases.len(), "{view}");
    for ((name, _, part), result) in cases.iter().zip(list(&view["channels"])?) {
        let error = result["error"].as_str();
        let is_expected =
            error.map_or(part.is_empty(), |error| !part.is_empty() && error.contains(part));
        ensure!(result["name"] == *name && is_expected, "{name}: {result}");
    }
    let (posts, mails) = r.inbox()?;
    ensure!((posts.len(), mails.len()) == (2, 3), "{posts:#?} {mails:#?}");
    ensure!(posts.iter().all(|post| post["headers"]["authorization"] == "Bearer hush-token"));

    reload(c, 1, &json!({ "hook": plain("hush-good") }))?;
    let text = node.jaco(&["notify", "test", "hook"])?.exits(0)?.stdout;
    let [first, second, third] = ALL.map(|node| c.node(node).name());
    for line in [
        format!("hook (webhook): sent from {first}\n"),
        format!("warning: {second} has other settings for channel hook\n"),
        format!("warning: {third} lacks channel hook\n"),
    ] {
        ensure!(text.contains(&line), "{text}");
    }
    let file = configuration_file(c, 0);
    let shown = node.jaco(&["doctor", "--config", &file.to_string_lossy()])?.exits(0)?.stdout;
    ensure!(shown.contains("hook=webhook") && !shown.contains(SECRET), "{shown}");
    Ok(fs::write(r.directory.join("inbox.jsonl"), "")?)
}

fn an_error_stays_text(c: &Cluster, r: &Receivers, leader: usize) -> Result<()> {
    let elsewhere = c.node((leader + 1) % 3).placement();
    let web = probe(json!({
        "entrypoint": [SCRIPT],
        "deploy": { "placement": elsewhere },
    }));
    let stack = Stack::new("shop", json!({ "services": { "web": web } }))?;
    c.node(leader).ok(&["apply", "--detach", &stack.path()])?;
    let alerts = r.await_alerts(2)?;
    for kind in ["rollout_failed", "service_down"] {
        let (alert, mail) = alerts.iter().find(|(alert, _)| alert["kind"] == kind).context(kind)?;
        ensure!(alert["deployment"] == "shop" && alert["status"] == "firing", "{alert}");
        ensure!(
            alert["summary"].as_str().is_some_and(|summary| summary.contains(SCRIPT)),
            "{alert}"
        );
        ensure!(mail["body"].as_str().is_some_and(|body| body.contains(SCRIPT)), "{mail}");
        ensure!(mail["headers"]["content-type"] == "text/plain; charset=\"utf-8\"", "{mail}");
        ensure!(mail["to"] == json!(["ops@example.com"]), "{mail}");
    }

    // A leader that is lost before it has recorded a delivery causes the one permitted repetition.
    let log = c.node(leader).process().log();
    let is_sent = |line: &&str| line.contains("alert sent") && line.contains("shop");
    until_true("the leader to see all deliveries", TIMEOUT, || {
        Ok(fs::read_to_string(&log)?.lines().filter(is_sent).count() == 4)
    })?;
    c.node(leader).settled_index().map(drop)
}

fn the_leader_is_lost_and_returns(c: &mut Cluster, r: &Receivers, leader: usize) -> Result<()> {
    let name = c.node(leader).name().to_owned();
    c.node_mut(leader).daemon().kill()?;
    let (lost, first) = r.await_alerts(3)?.remove(2);
    ensure!(lost["title"] == format!("[prod] Node lost: {name}"), "{lost}");
    ensure!(lost["status"] == "firing" && lost["sender"] != *name, "{lost}");

    c.node_mut(leader).daemon().start_again()?;
    let (back, reply) = r.await_alerts(4)?.remove(3);
    ensure!(back["status"] == "resolved" && back["incident"] == lost["incident"], "{back}");
    ensure!(back["duration_seconds"].as_u64() > Some(0), "{back}");
    ensure!(reply["headers"]["in-reply-to"] == first["headers"]["message-id"], "{reply}");
    ensure!(reply["headers"]["message-id"] != first["headers"]["message-id"], "{reply}");

    let leader = c.healthy(&ALL)?;
    c.node(leader).settled_index()?;
    r.await_alerts(4).map(drop)
}

/// The servers of `alerts/receivers.py`. They run on the first host, of which only the daemon is ever killed.
struct Receivers {
    address: String,
    directory: PathBuf,
    _server: Server,
}

impl Receivers {
    fn start(c: &Cluster) -> Result<Receivers> {
        let host = c.node(0).host();
        let (address, directory) = (host.address().to_string(), host.data_dir().to_owned());
        let mut openssl = Command::new("openssl");
        openssl.current_dir(&directory).args(["req", "-x509", "-newkey", "ec", "-nodes"]);
        openssl.args(["-pkeyopt", "ec_paramgen_curve:P-256", "-subj", "/CN=receivers"]);
        openssl.args(["-addext", &format!("subjectAltName=IP:{address}")]);
        openssl.args(["-addext", "basicConstraints=critical,CA:TRUE"]);
        output(openssl.args(["-keyout", "tls.key", "-out", "tls.crt"]))?;
        fs::write(directory.join("password"), "hush-password\n")?;
        fs::write(directory.join("headers"), "Authorization: Bearer hush-token\n")?;
        fs::write(directory.join("inbox.jsonl"), "")?;
        fs::write(directory.join("heartbeats"), "")?;
        let mut python = host.command("/usr/bin/python3");
        python.env("PYTHONPATH", receiver_packages()?);
        python.args(["-B", "-c", include_str!("alerts/receivers.py"), &address]).arg(&directory);
        Ok(Receivers { _server: Server::spawn(host, &mut python, 8080)?, address, directory })
    }

    /// Returns a webhook over HTTPS, with `changes` to its keys.
    fn hook(&self, changes: &Value) -> Value {
        let url = format!("https://{}:8443/hush-good", self.address);
        let headers = self.directory.join("headers");
        self.channel(json!({ "type": "webhook", "url": url, "headers_file": headers }), changes)
    }

    /// Returns an e-mail channel with STARTTLS and a login, with `changes` to its keys.
    fn mail(&self, changes: &Value) -> Value {
        let channel = json!({
            "type": "email",
            "server": self.address,
            "user": "jaco",
            "password_file": self.directory.join("password"),
            "from": "jaco@example.com",
            "to": "ops@example.com",
        });
        self.channel(channel, changes)
    }

    fn channel(&self, mut channel: Value, changes: &Value) -> Value {
        channel["ca_file"] = json!(self.directory.join("tls.crt"));
        for (key, value) in changes.as_object().into_iter().flatten() {
            channel[key] = value.clone();
        }
        channel
    }

    /// Returns the posts and the e-mails.
    fn inbox(&self) -> Result<(Vec<Value>, Vec<Value>)> {
        let text = fs::read_to_string(self.directory.join("inbox.jsonl"))?;
        // The last line may be incomplete.
        let messages = text.lines().map_while(|line| serde_json::from_str::<Value>(line).ok());
        Ok(messages.partition(|message| message["to"].is_null()))
    }

    /// Waits until both receivers have exactly `count` alerts, and returns both forms of each.
    fn await_alerts(&self, count: usize) -> Result<Vec<(Value, Value)>> {
        let (posts, mails) = until(&format!("{count} alerts"), TIMEOUT, || {
            let (posts, mails) = self.inbox()?;
            Ok((posts.len() >= count && mails.len() >= count).then_some((posts, mails)))
        })?;
        ensure!(posts.len() == count && mails.len() == count, "{posts:#?} {mails:#?}");
        let both = |post: &Value| {
            let alert: Value = serde_json::from_str(post["body"].as_str().context("a body")?)?;
            let mail = mails.iter().find(|mail| mail["headers"]["subject"] == alert["title"]);
            let mail = mail.with_context(|| format!("no e-mail for {alert}"))?;
            Ok((alert, mail.clone()))
        };
        posts.iter().map(both).collect()
    }
}
