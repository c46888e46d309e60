//! `cargo xtask bench logs`: what kept logs add to a rollout, and the cost of a search in them.

mod access_log;

use std::fs::{self, File, FileTimes};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_it::{Node, Run, Stack, probe, with_cluster_of};
use jaco_lab::{Program, ensure_tools, until_every};
use serde_json::{Value, json};

use crate::measure::{median, ms, now, peak_rss_mb, reset_peak, rss_mb, sleep, timed};
use crate::{Figure, Goal, PartSpec, Reporter, given_or_release, parse_part};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Part {
    Rollout,
    Search,
}

const PARTS: [PartSpec<Part>; 2] = [
    (
        "rollout",
        Part::Rollout,
        "One node replaces four replicas, stop-first and with a `monitor` of 500 ms. Each has \
         three full files of an access log, which the benchmark writes in Docker's place. The peer \
         is the same daemon with `logs.max_size=0`, in turns. Figures are medians.",
    ),
    (
        "search",
        Part::Search,
        "One node keeps the access logs of eight containers, which the benchmark writes in Docker's \
         place. `jaco logs --grep` and `zstd -dc | grep -E` search the same cached files in turns, \
         and must find as many lines. Times are medians. The growth is the daemon's peak while it \
         keeps and searches them. Access times show the files that `--since` reads.",
    ),
];

const REPLICAS: u32 = 4;
/// The size at which Docker rotates a file by default.
const FILE_BYTES: usize = 10_000_000;
const GENERATIONS: usize = 8;
const PATTERNS: [&str; 2] = ["ERROR", "panic|status=5[0-9]+"];

/// Measure rollouts of replicas with full logs, and searches in kept logs.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "logs")]
pub(crate) struct Logs {
    /// run only this part: rollout or search
    #[argh(option, from_str_fn(part))]
    part: Vec<Part>,
    /// megabytes of kept text to search (default 1000)
    #[argh(option, default = "1000")]
    megabytes: usize,
    /// repetitions of each measurement (default 3)
    #[argh(option, default = "3")]
    rounds: usize,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

fn part(text: &str) -> Result<Part, String> {
    parse_part(&PARTS, text)
}

impl Logs {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        ensure!(self.rounds > 0 && self.megabytes > 0, "--rounds and --megabytes must not be 0");
        ensure_tools()?;
        let jaco = given_or_release(self.jaco.clone())?;
        let reporter = Reporter::new("logs", self.json.clone(), write)?;
        reporter.measure(&PARTS, &self.part, |part, reporter| {
            with_cluster_of(&jaco, "bench-logs", 1, 1, |cluster| match part {
                Part::Rollout => reporter.record(&self.rollout(cluster.node(0))?),
                Part::Search => self.search(cluster.node(0), reporter),
            })
        })?;
        Ok(ExitCode::SUCCESS)
    }

    fn rollout(&self, node: &Node) -> Result<Figure> {
        deploy(node, json!({ "deploy": { "replicas": REPLICAS } }))?;
        let mut without = Vec::new();
        let mut with = Vec::new();
        for _ in 0..self.rounds {
            without.push(rollout_ms(node, "logs.max_size=0")?);
            let since = next_second()?;
            with.push(rollout_ms(node, "logs.max_size-")?);
            let kept = count_matches(node, &["--since", &since, "--grep", "ERROR"])?;
            ensure!(kept > 0, "no log was kept");
        }
        let name = "rollout of replicas with full logs";
        let figure = Figure::new(name, median(&mut with), "ms", Goal::RatioAtMost(1.1));
        Ok(Figure { peer: Some(("no kept logs", median(&mut without))), ..figure })
    }

    fn search(&self, node: &Node, reporter: &mut Reporter) -> Result<()> {
        deploy(node, json!({ "logging": { "options": { "max-size": "10g" } } }))?;
        let pid = node.process().pid().context("the daemon has ended")?;
        let before = rss_mb(pid)?;
        reset_peak(pid)?;
        for _ in 0..GENERATIONS {
            keep_text(node, self.megabytes * 1_000_000 / GENERATIONS)?;
        }
        for pattern in PATTERNS {
            reporter.record(&self.grep(node, pattern)?)?;
        }
        let growth = peak_rss_mb(pid)? - before;
        reporter.record(&Figure::new("growth of the daemon", growth, "MB", Goal::AtMost(50.0)))?;
        reporter.record(&older_files_read(node)?)
    }

    fn grep(&self, node: &Node, pattern: &str) -> Result<Figure> {
        let zstd = Program::fetch("zstd", "zstd")?;
        let mut pipeline = Command::new("sh");
        pipeline.args(["-c", r#""$0" -dc "$@" | grep -E "$PATTERN""#]).arg(zstd.path());
        pipeline.args(kept_files(node)?).envs(zstd.environment());
        pipeline.env("PATTERN", pattern).env("LC_ALL", "C");
        let mut own = Vec::new();
        let mut peer = Vec::new();
        for _ in 0..self.rounds {
            let (time, wanted) =
                timed(|| Ok(Run::of(&mut pipeline)?.exits(0)?.stdout.lines().count()))?;
            peer.push(ms(time));
            let (time, found) = timed(|| count_matches(node, &["--grep", pattern]))?;
            own.push(ms(time));
            ensure!(found == wanted, "{pattern}: jaco finds {found} lines, and grep {wanted}");
        }
        let kind = if pattern.contains('|') { "two alternatives" } else { "a word" };
        let name = format!("search for {kind} in {} MB", self.megabytes);
        let figure = Figure::new(name, median(&mut own), "ms", Goal::RatioAtMost(2.0));
        Ok(Figure { peer: Some(("zstd and grep", median(&mut peer))), ..figure })
    }
}

fn deploy(node: &Node, mut service: Value) -> Result<()> {
    // In this order, the next container waits for the removal.
    service["deploy"]["update_config"]["order"] = json!("stop-first");
    let stack = Stack::new("shop", json!({ "services": { "web": probe(service) } }))?;
    node.ok(&["apply", &stack.path()]).map(drop)
}

fn rollout_ms(node: &Node, setting: &str) -> Result<f64> {
    node.ok(&["cluster", "set", setting])?;
    for container in node.containers("shop")? {
        let path = log_path(node, &container.id)?;
        for suffix in [".2", ".1", ""] {
            access_log::write(&format!("{path}{suffix}"), |size| size.file >= FILE_BYTES)?;
        }
    }
    Ok(ms(timed(|| replace(node))?.0))
}

/// Replaces all containers, and waits until the old ones are gone.
fn replace(node: &Node) -> Result<()> {
    let count = node.containers("shop")?.len();
    node.ok(&["restart", "shop"])?;
    until_every("the removals", Duration::from_secs(60), Duration::from_millis(10), || {
        Ok((node.containers("shop")?.len() == count).then_some(()))
    })
}

fn log_path(node: &Node, container: &str) -> Result<String> {
    let facts = node.engine().inspect(container)?;
    Ok(facts["LogPath"].as_str().context("the container has no log file")?.to_owned())
}

/// Fills the log of the container and replaces it. The read waits until the log is compressed.
fn keep_text(node: &Node, bytes: usize) -> Result<()> {
    let path = log_path(node, &node.container("shop", "web")?.id)?;
    access_log::write(&path, |size| size.text >= bytes)?;
    replace(node)?;
    count_matches(node, &["--tail", "100"]).map(drop)
}

fn count_matches(node: &Node, flags: &[&str]) -> Result<usize> {
    let run = node.jaco(&[&["logs", "shop"], flags].concat())?.exits(0)?;
    ensure!(run.stderr.lines().all(|warning| warning.contains("rotated")), "{}", run.stderr);
    Ok(run.stdout.lines().count())
}

fn kept_files(node: &Node) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for log in fs::read_dir(node.daemon_dir().join("files/kept-logs/shop/web"))? {
        for file in fs::read_dir(log?.path())? {
            files.push(file?.path());
        }
    }
    files.retain(|file| file.extension().is_some_and(|extension| extension == "zst"));
    Ok(files)
}

fn older_files_read(node: &Node) -> Result<Figure> {
    let older = kept_files(node)?;
    let since = next_second()?;
    keep_text(node, FILE_BYTES)?;
    let mut files = kept_files(node)?;
    for file in &files {
        File::open(file)?.set_times(FileTimes::new().set_accessed(UNIX_EPOCH))?;
    }
    count_matches(node, &["--since", &since, "--grep", "ERROR"])?;
    files.retain(|file| was_read(file));
    ensure!(!files.is_empty(), "the file system records no access times");
    let count = files.iter().filter(|file| older.contains(file)).count();
    Ok(Figure::new("older files that --since reads", count as f64, "files", Goal::AtMost(0.0)))
}

/// Returns a value for `--since` that is later than all lines so far.
fn next_second() -> Result<String> {
    sleep(Duration::from_secs(1));
    Ok(now().duration_since(UNIX_EPOCH)?.as_secs().to_string())
}

fn was_read(file: &Path) -> bool {
    fs::metadata(file).and_then(|facts| facts.accessed()).is_ok_and(|time| time > UNIX_EPOCH)
}
