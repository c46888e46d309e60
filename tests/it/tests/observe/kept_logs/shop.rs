//! The service `shop/web`, which prints series of numbered lines, and the checks of its log.
//!
//! Each line has the length of its series, so series of different lengths have no line in common.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use jaco_it::{Node, Run, probe};
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

pub(crate) const TIMEOUT: Duration = Duration::from_mins(2);

/// Fails on a machine whose disk is so short that a node would drop its kept logs.
pub(crate) fn check_free_disk(node: &Node) -> Result<()> {
    let mut df = Command::new("df");
    let run = Run::of(df.args(["-B1", "--output=used,avail"]).arg(node.daemon_dir()))?.exits(0)?;
    let numbers: Vec<u64> = run.stdout.split_whitespace().flat_map(str::parse).collect();
    let [used_bytes, free_bytes] = numbers[..] else { bail!("cannot read {run:?}") };
    ensure!(
        free_bytes > ((used_bytes + free_bytes) / 100 * 13).min(13 << 30),
        "free 13 % or 13 GiB of the disk of {}: nodes drop kept logs below 12 % and 12 GiB",
        node.daemon_dir().display()
    );
    Ok(())
}

/// Returns the compose file of one version.
pub(crate) fn compose(version: u32) -> Value {
    let web = probe(json!({
        "environment": { "VERSION": version.to_string() },
        "ports": [{ "target": 8080, "published": 8081, "mode": "host" }],
        "volumes": ["data:/data"],
    }));
    json!({ "services": { "web": web }, "volumes": { "data": {} } })
}

/// Lets the container on `node` print a series, and waits until its engine has all of it.
pub(crate) fn print_series(node: &Node, length: u32) -> Result<()> {
    until("the port", TIMEOUT, || Ok(node.get("http://127.0.0.1:8081/").ok()))?;
    node.post(8081, &format!("/log?n={length}"))?;
    let container = node.container("shop", "web")?;
    until_true("the last line", TIMEOUT, || {
        let end = Run::of(&mut node.host().docker(["logs", "--tail", "5", &container.id]))?;
        Ok(end.stdout.contains(&line(length, length)))
    })
}

fn line(number: u32, length: u32) -> String {
    format!("line {number} of {length} on stdout")
}

/// Returns the lines of the series of these lengths.
pub(crate) fn series(lengths: &[u32]) -> Vec<String> {
    let lines = |&length: &u32| (1..=length).map(move |number| line(number, length));
    lengths.iter().flat_map(lines).collect()
}

/// Returns the numbered lines of a text, without their prefixes.
pub(crate) fn numbered(text: &str) -> Vec<&str> {
    text.lines().filter_map(|line| line.get(line.find("line ")?..)).collect()
}

/// Reads the last hour of `shop/web`.
pub(crate) fn read(node: &Node) -> Result<Run> {
    node.jaco(&["logs", "shop/web", "--since", "1h"])
}

/// Checks that the output has exactly these series, each line once and in order.
pub(crate) fn has_series(run: &Run, lengths: &[u32]) -> Result<()> {
    let found = numbered(&run.stdout);
    let wanted = series(lengths);
    let difference = found.iter().zip(&wanted).find(|(found, wanted)| **found != wanted.as_str());
    let Run { args, stderr, .. } = run;
    ensure!(
        found == wanted,
        "{args}: {} of {} lines, first difference {difference:?}\n{stderr}",
        found.len(),
        wanted.len()
    );
    Ok(())
}

/// Like [`has_series`], and the command has succeeded without a warning.
pub(crate) fn is_whole(run: &Run, lengths: &[u32]) -> Result<()> {
    ensure!(run.code == Some(0) && run.stderr.is_empty(), "{}: {}", run.args, run.stderr);
    has_series(run, lengths)
}

/// Checks that the command has named the cause of missing lines.
pub(crate) fn warns_of(run: &Run, cause: &str) -> Result<()> {
    ensure!(run.stderr.contains(cause), "{}: no {cause:?} in {:?}", run.args, run.stderr);
    Ok(())
}

pub(crate) fn kept_directory(node: &Node) -> PathBuf {
    node.daemon_dir().join("files/kept-logs")
}

/// Lists a tree that the daemon may be changing.
pub(crate) fn files_below(directory: &Path) -> Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            files.extend(files_below(&entry.path())?);
        } else {
            files.push(entry.path());
        }
    }
    Ok(files)
}

/// Lists the compressed files of a node's kept logs.
pub(crate) fn parts(node: &Node) -> Result<Vec<PathBuf>> {
    let mut files = files_below(&kept_directory(node))?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "zst"));
    Ok(files)
}
