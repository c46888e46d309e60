//! The engine's disk is full for a moment, which leaves half a record in each log.

use std::fs::{self, File};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use jaco_it::{IMAGE, Node, Run, probe, with_engines};
use jaco_lab::{ChildGuard, EngineRelease, SmallDisk, probe_binary, until, until_true};
use serde_json::{Value, json};

use super::shop::{TIMEOUT, check_free_disk, is_whole, numbered, series};

/// A smaller ext4 has blocks below the size of a page, and then refuses most records as a whole.
const DISK_BYTES: u64 = 600 << 20;
const BLOCK_BYTES: u64 = 4096;
/// The series before the disk is full, meanwhile, and afterwards.
const BEFORE: u32 = 101;
const MEANWHILE: u32 = 102;
const AFTER: u32 = 103;

#[test]
fn logs_go_on_after_a_full_disk_or_say_that_they_end() -> Result<()> {
    with_engines("tornlogs", &[EngineRelease::Installed], |c| after_a_full_disk(c.node(0)))
}

/// This engine sends no error where it gives up, and finds no tail in a damaged log of `local`.
#[test]
fn logs_of_docker_28_go_on_after_a_full_disk_or_say_that_they_end() -> Result<()> {
    with_engines("tornlogs28", &[EngineRelease::V28], |c| after_a_full_disk(c.node(0)))
}

fn after_a_full_disk(node: &Node) -> Result<()> {
    check_free_disk(node)?;
    let disk = node.host().small_engine_disk(DISK_BYTES)?;
    node.host().import_probe(&probe_binary()?, IMAGE)?;
    node.wait_until_ready()?;
    let service = |port: u16, driver: &str| {
        let ports = json!([{ "target": 8080, "published": port, "mode": "host" }]);
        probe(json!({ "ports": ports, "restart": "always", "logging": { "driver": driver } }))
    };
    let services = json!({ "web": service(8081, "json-file"), "db": service(8082, "local") });
    node.deploy("shop", json!({ "services": services }))?;
    let web = Log::of(node, &disk, "web", 8081)?;
    let db = Log::of(node, &disk, "db", 8082)?;

    let output = node.host().data_dir().join("followed");
    let file = File::create(&output)?;
    let mut follow = node.command(&["logs", "shop/web", "--follow"]);
    let _follower = ChildGuard(follow.stdout(file.try_clone()?).stderr(file).spawn()?);
    for log in [&web, &db] {
        log.print(BEFORE)?;
        log.tear(&disk)?;
    }
    for log in [&web, &db] {
        log.print(AFTER)?;
    }
    let followed = until("the follower's last line", TIMEOUT, || {
        let text = fs::read_to_string(&output)?;
        Ok(text.contains(&format!("line {AFTER} of {AFTER}")).then_some(text))
    })?;
    has_both_series(&followed)?;
    ensure!(followed.matches("is damaged").count() == 1, "{followed}");

    with_each_selection(node).context("a running container")?;
    with_another_driver(node).context("the driver local")?;
    with_the_previous_log(node).context("the previous log")
}

/// The engine's file of a service.
struct Log<'a> {
    node: &'a Node,
    port: u16,
    path: PathBuf,
    is_json: bool,
}

impl<'a> Log<'a> {
    fn of(node: &'a Node, disk: &SmallDisk, service: &str, port: u16) -> Result<Log<'a>> {
        until("the port", TIMEOUT, || Ok(node.get(&format!("http://127.0.0.1:{port}/")).ok()))?;
        let id = node.container("shop", service)?.id;
        let is_json = service == "web";
        let name =
            if is_json { format!("{id}-json.log") } else { "local-logs/container.log".into() };
        Ok(Log { node, port, path: disk.path().join("containers").join(id).join(name), is_json })
    }

    fn print(&self, length: u32) -> Result<()> {
        self.node.post(self.port, &format!("/log?n={length}"))?;
        let last = format!("line {length} of {length}");
        until_true("the last line", TIMEOUT, || {
            Ok(String::from_utf8_lossy(&fs::read(&self.path)?).contains(&last))
        })
    }

    /// Lets the container print into a full disk. It tries again if a record has just filled it.
    fn tear(&self, disk: &SmallDisk) -> Result<()> {
        loop {
            disk.fill()?;
            until_true("a full block", TIMEOUT, || {
                self.node.post(self.port, &format!("/log?n={MEANWHILE}"))?;
                Ok(fs::metadata(&self.path)?.len() % BLOCK_BYTES == 0)
            })?;
            let is_torn = !self.ends_with_a_record(&fs::read(&self.path)?);
            disk.free()?;
            if is_torn {
                return Ok(());
            }
            self.print(MEANWHILE)?;
        }
    }

    fn ends_with_a_record(&self, mut bytes: &[u8]) -> bool {
        if self.is_json {
            return bytes.ends_with(b"\n");
        }
        // A record of `local` has its length before and after it.
        while let Some(length) = bytes.first_chunk() {
            let Some(rest) = bytes.get(u32::from_be_bytes(*length) as usize + 8..) else { break };
            bytes = rest;
        }
        bytes.is_empty()
    }
}

fn logs(node: &Node, service: &str, flags: &[&str]) -> Result<Run> {
    node.jaco(&[&["logs", &format!("shop/{service}")], flags].concat())
}

fn has_both_series(text: &str) -> Result<()> {
    let mut found = numbered(text);
    found.retain(|line| !line.contains(&format!("of {MEANWHILE}")));
    ensure!(found == series(&[BEFORE, AFTER]), "{text}");
    Ok(())
}

/// Returns the two times of the only warning.
fn damage(run: &Run) -> Result<(String, String)> {
    let words = Vec::from_iter(run.stderr.split(' ').skip_while(|word| *word != "between"));
    let is_named = run.stderr.lines().count() == 1 && run.stderr.contains("is damaged");
    ensure!(run.code == Some(0) && is_named && words.len() > 3, "{}: {}", run.args, run.stderr);
    Ok((words[1].to_owned(), words[3].trim_end_matches(':').to_owned()))
}

fn with_each_selection(node: &Node) -> Result<()> {
    let all = logs(node, "web", &["-o", "json"])?;
    let (from, to) = damage(&all)?;
    let lines = all.stdout.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    let is_around = |pair: &[Value]| pair[0]["ts"] == *from && pair[1]["ts"] == *to;
    ensure!(lines.windows(2).any(is_around), "no lines of {from} and {to}");

    for flags in [["--since", "1h"], ["--until", "0s"], ["--tail", "9999"], ["--grep", "stdout"]] {
        let run = logs(node, "web", &flags)?;
        has_both_series(&run.stdout)?;
        ensure!(damage(&run)? == (from.clone(), to.clone()), "{run:?}");
    }
    let tail = logs(node, "web", &["--tail", "5"])?;
    ensure!(tail.stderr.is_empty() && numbered(&tail.stdout) == series(&[AFTER])[98..], "{tail:?}");
    with_context(node)
}

fn with_context(node: &Node) -> Result<()> {
    let flags = ["--no-prefix", "--grep", "^line 50 of 10[13] ", "-A1", "-C", "2"];
    let run = logs(node, "web", &flags)?;
    let groups = [BEFORE, AFTER].map(|length| series(&[length])[47..51].join("\n") + "\n");
    ensure!(run.stdout == groups.join("--\n"), "{run:?}");
    damage(&run).map(drop)
}

/// Only the engine can read this log, and it stops at the damage.
fn with_another_driver(node: &Node) -> Result<()> {
    for flags in [&[][..], &["--since", "1h"], &["--until", "0s"], &["--tail", "9999"]] {
        let run = logs(node, "db", flags)?.exits(1)?;
        ensure!(run.stderr.contains("the log ends early"), "{run:?}");
    }
    let follow = logs(node, "db", &["--follow"])?.exits(1)?;
    ensure!(follow.stderr.contains("the log ends early"), "{follow:?}");
    Ok(())
}

fn with_the_previous_log(node: &Node) -> Result<()> {
    let container = node.container("shop", "web")?.id;
    node.host().run_docker(&["kill", &container])?;
    let previous =
        until("the ended run", TIMEOUT, || Ok(logs(node, "web", &["--previous"])?.exits(0).ok()))?;
    has_both_series(&previous.stdout)?;
    let times = damage(&previous)?;

    node.ok(&["restart", "shop"])?;
    let kept = logs(node, "web", &["--since", "1h"])?;
    has_both_series(&kept.stdout)?;
    ensure!(damage(&kept)? == times, "{kept:?}");
    with_context(node)?;
    is_whole(&logs(node, "web", &[])?, &[])?;
    let kept = logs(node, "db", &["--since", "1h"])?;
    ensure!(kept.stderr.contains("the log ends early"), "{kept:?}");
    Ok(())
}
