//! A large commit and two beyond the limits, for a daemon with little memory.

use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};

use super::testbed::{DEPLOYMENT, Testbed};
use crate::measure::{cap_memory, peak_rss_mb, reset_peak, rss_mb, watching_agents};
use crate::{Figure, Goal, Reporter};

const DAEMON_MB_MAX: f64 = 150.0;

/// The argument that makes a process the agent of a follow.
const AGENT_VERB: &str = "follow-agent";

struct Commit {
    name: &'static str,
    files: usize,
    file_bytes: u64,
    /// Zeros make a small pack, and random bytes one of their own size.
    is_random: bool,
    /// A part of the expected error.
    refusal: Option<&'static str>,
}

const COMMITS: [Commit; 3] = [
    Commit {
        name: "100 MB in 20,000 files",
        files: 20_000,
        file_bytes: 5000,
        is_random: true,
        refusal: None,
    },
    Commit {
        name: "300 MB to fetch",
        files: 100,
        file_bytes: 3_000_000,
        is_random: true,
        refusal: Some("256 MiB"),
    },
    Commit {
        name: "600 MB to unpack",
        files: 1,
        file_bytes: 600_000_000,
        is_random: false,
        refusal: Some("512 MiB"),
    },
];

pub(super) fn measure(testbed: &Testbed, reporter: &mut Reporter) -> Result<()> {
    let daemon = *testbed.jaco.pids().first().context("no daemon")?;
    reporter.record(&Figure::new("daemon's memory at rest", rss_mb(daemon)?, "MB", Goal::None))?;
    cap_memory(daemon, DAEMON_MB_MAX)?;
    for commit in &COMMITS {
        testbed.jaco.run(&["follow", "pause", DEPLOYMENT])?;
        publish(testbed, commit)?;
        reset_peak(daemon)?;
        let mut resume = testbed.jaco.command(0, &["follow", "resume", DEPLOYMENT])?;
        let (cost, output) = watching_agents(AGENT_VERB, move || Ok(resume.output()?))?;
        let name = commit.name;
        let (outcome, is_expected) = match commit.refusal {
            Some(text) => ("refused", String::from_utf8_lossy(&output.stderr).contains(text)),
            None => ("applied", output.status.success()),
        };
        ensure!(is_expected, "{name} was not {outcome}: {output:?}");
        testbed.await_serving(COMMITS[0].name)?;
        let mut record = |what, value, unit, goal| {
            reporter.record(&Figure::new(format!("{name}: {what}"), value, unit, goal))
        };
        record(outcome, cost.time.as_secs_f64(), "s", Goal::None)?;
        record("daemon's memory", peak_rss_mb(daemon)?, "MB", Goal::AtMost(DAEMON_MB_MAX))?;
        // The agent of a refusal ends too soon to be measured.
        if commit.refusal.is_none() {
            record("agent's memory", cost.memory_mb, "MB", Goal::None)?;
        }
    }
    Ok(())
}

/// Pushes a new version, and adds the files on the server, which is much faster than `git add`.
fn publish(testbed: &Testbed, commit: &Commit) -> Result<()> {
    testbed.commit(commit.name)?;
    testbed.repository.push()?;
    let compression = if commit.is_random { "pack.compression=0" } else { "pack.compression=1" };
    let mut git = testbed.repository.command();
    git.args(["-c", compression, "-c", "fastimport.unpackLimit=0"]);
    git.args(["fast-import", "--quiet", "--depth=0"]);
    let mut import =
        git.current_dir(testbed.server.bare(DEPLOYMENT)).stdin(Stdio::piped()).spawn()?;
    let written = write_import(commit, BufWriter::new(import.stdin.take().context("no input")?));
    ensure!(import.wait()?.success(), "git fast-import has failed");
    written
}

/// Writes a commit in the format of git-fast-import(1).
fn write_import(commit: &Commit, mut import: impl Write) -> Result<()> {
    let source = File::open(if commit.is_random { "/dev/urandom" } else { "/dev/zero" })?;
    writeln!(import, "commit refs/heads/main\ncommitter Ann <ann@example.com> 1 +0000")?;
    writeln!(import, "data 0\nfrom refs/heads/main^0")?;
    for number in 0..commit.files {
        writeln!(import, "M 644 inline assets/{}/{number}", number / 100)?;
        writeln!(import, "data {}", commit.file_bytes)?;
        io::copy(&mut (&source).take(commit.file_bytes), &mut import)?;
    }
    Ok(import.flush()?)
}
