//! The values that `compose.yaml` plants are in no alert, event or answer to a `read` token.
//!
//! The logs of containers are left out, because JACO does not change them.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, list, with_cluster};
use jaco_lab::{ImageFiles, Server, until_true};
use serde_json::{Value, json};

const PROJECT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/access/private_values");
/// The start of every planted value.
const MARK: &str = "hush";
const WEBHOOK_PORT: u16 = 8080;
const TIMEOUT: Duration = Duration::from_secs(90);

/// A failing service, with a part of its message.
type Failure = (&'static str, &'static str);

const FAILURES: [Failure; 18] = [
    ("security", "no-new-privileges:***"),
    ("logging", "max-size: ***"),
    ("storage", "create failed"),
    ("directory", "***: not a directory"),
    ("command", "\"redis-server ***\": executable file not found"),
    ("entrypoint", "stat /serve ***: no such file"),
    ("user", "find user ***"),
    ("group", "find group ***"),
    ("groups", "find group ***"),
    ("sysctl", "somaxconn"),
    ("tmpfs", "error mounting"),
    ("volume", "data: ***"),
    ("job", "\"migrate ***\": executable file not found"),
    ("exit", "with code 1"),
    ("check", "all printed"),
    ("probe", "all printed"),
    ("http", "/ready/***?*** 404"),
    ("hook", "all printed"),
];

/// The paths below `/v1` that a `read` token may get, besides those of single replicas and runs.
const PATHS: &str = "advice audit certificates cluster cluster/networks configs deployments \
    deployments/shop/addresses deployments/shop/changes deployments/shop/history \
    deployments/shop/wait events follows images networks nodes overview replicas routes runs \
    schedules secrets stats status usage volumes why?subject=shop";

#[test]
fn no_failed_start_shows_a_planted_value() -> Result<()> {
    with_cluster("private", 1, 0, |c| {
        let inbox = c.node(0).host().data_dir().join("inbox.jsonl");
        let _webhook = start_webhook(c, &inbox)?;
        c.form("prod", 1)?;
        import_shell(c)?;
        let node = c.node(0);
        let reader = Reader { node, token: node.issue_token("reader", &["--scope", "read"])? };
        node.ok(&["apply", "--detach", PROJECT])?;

        let failures = expected_failures(node)?;
        for (service, part) in &failures {
            await_failure(&reader, service, part)?;
        }
        a_scheduled_command_fails(&reader)?;
        each_failure_has_an_alert(&inbox, &failures)?;
        each_failure_has_an_event(&reader, &failures)?;
        read_everything(&reader)?;
        check("the daemon's log", &fs::read_to_string(node.process().log())?)
    })
}

/// The containerd image store ignores `storage_opt`, so there that service runs.
fn expected_failures(node: &Node) -> Result<Vec<Failure>> {
    let driver_status = node.engine().get("/info")?["DriverStatus"].to_string();
    let mut failures = Vec::from(FAILURES);
    if driver_status.contains("io.containerd.snapshotter") {
        failures.retain(|(service, _)| *service != "storage");
    }
    Ok(failures)
}

fn start_webhook(c: &mut Cluster, inbox: &Path) -> Result<Server> {
    let url = format!("http://127.0.0.1:{WEBHOOK_PORT}/");
    c.configure(|_| json!({ "notify": { "hook": { "type": "webhook", "url": url } } }))?;
    fs::write(inbox, "")?;
    let host = c.node(0).host();
    let mut python = host.command("/usr/bin/python3");
    python.args(["-B", "-c", include_str!("webhook.py"), &WEBHOOK_PORT.to_string()]).arg(inbox);
    Server::spawn(host, &mut python, WEBHOOK_PORT)
}

fn import_shell(c: &Cluster) -> Result<()> {
    let mut image = ImageFiles::program("coreutils", "cat")?;
    image.add_program("coreutils", "sleep")?;
    image.add(Path::new("bin/sh"), Path::new("/bin/dash"))?;
    let files = image.with_texts(&[("print", include_str!("print.sh"))]);
    let config = json!({ "Cmd": ["sleep", "600"], "Env": ["PATH=/usr/bin:/bin"] });
    c.lab().import_image_everywhere(&files, &config, "shell:1")
}

fn await_failure(reader: &Reader<'_>, service: &str, part: &str) -> Result<()> {
    let mut replicas = Value::Null;
    until_true(&format!("{service} to fail with `{part}`"), TIMEOUT, || {
        replicas = reader.json("replicas")?;
        let is_reported = |row: &Value| row["service"] == service && has(&row["message"], part);
        Ok(list(&replicas)?.iter().any(is_reported))
    })
    .with_context(|| format!("{replicas:#}"))
}

fn a_scheduled_command_fails(reader: &Reader<'_>) -> Result<()> {
    reader.node.replica_until("shop-cron-0", TIMEOUT, |row| row["state"] == "running")?;
    reader.node.json(&["cron", "run", "--wait", "shop/cron/tidy"])?.exits(1)?;
    let runs = reader.json("runs")?;
    ensure!(list(&runs)?.iter().any(|run| has(&run["message"], "find user ***")), "{runs:#}");
    Ok(())
}

fn each_failure_has_an_alert(inbox: &Path, failures: &[Failure]) -> Result<()> {
    let services = Vec::from_iter(failures.iter().map(|(service, _)| format!("shop/{service} ")));
    let others = ["rollout_failed", "shop/cron/tidy", "redis-server ***"];
    for part in services.iter().map(String::as_str).chain(others) {
        until_true(&format!("an alert with `{part}`"), TIMEOUT, || {
            let alerts = fs::read_to_string(inbox)?;
            check("the alerts", &alerts)?;
            Ok(alerts.contains(part))
        })?;
    }
    Ok(())
}

fn each_failure_has_an_event(reader: &Reader<'_>, failures: &[Failure]) -> Result<()> {
    let page = reader.json("events")?;
    for &(service, part) in failures {
        let is_reported =
            |event: &Value| event["service"] == service && has(&event["message"], part);
        ensure!(list(&page["events"])?.iter().any(is_reported), "{service}: {page:#}");
    }
    Ok(())
}

fn read_everything(reader: &Reader<'_>) -> Result<()> {
    reader.get("/metrics")?;
    for path in PATHS.split_whitespace() {
        reader.get(&format!("/v1/{path}"))?;
    }
    for (collection, key) in [("replicas", "id"), ("runs", "run")] {
        let rows = reader.json(collection)?;
        for row in list(&rows)? {
            let id = row[key].as_str().context(key)?;
            reader.json(&format!("{collection}/{id}"))?;
            reader.json(&format!("why?subject={id}"))?;
        }
    }
    Ok(())
}

fn has(text: &Value, part: &str) -> bool {
    text.as_str().is_some_and(|text| text.contains(part))
}

fn check(source: &str, text: &str) -> Result<()> {
    ensure!(!text.to_lowercase().contains(MARK), "a planted value in {source}: {text}");
    Ok(())
}

/// A caller with a `read` token. A request fails if its answer has a planted value.
struct Reader<'a> {
    node: &'a Node,
    token: String,
}

impl Reader<'_> {
    fn json(&self, path: &str) -> Result<Value> {
        self.get(&format!("/v1/{path}"))?.json()
    }

    fn get(&self, path: &str) -> Result<Run> {
        let host = self.node.host();
        let mut curl = host.command("curl");
        curl.args(["--silent", "--fail-with-body", "--noproxy", "*", "--max-time", "30"]);
        curl.arg("--cacert").arg(self.node.daemon_dir().join("node/ca.crt"));
        curl.args(["--header", &format!("Authorization: Bearer {}", self.token)]);
        let run = Run::of(curl.arg(format!("https://{}:7000{path}", host.address())))?.exits(0)?;
        check(path, &run.stdout)?;
        Ok(run)
    }
}
