//! `cargo xtask bench <suite>`: figures as one JSON line each, with a peer measured in the same
//! run. Nothing here passes or fails a test: machines are shared and noisy.

#![forbid(unsafe_code)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool's output is its product"
)]

mod house;
mod images;
mod ingress;
mod measure;
mod network;
mod raft;
mod scheduling;
mod space;

use std::borrow::Cow;
use std::fs::File;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{Artifact, Host, Lab, LabOptions, build_binary, ensure_tools, probe_binary};
use serde_json::json;

/// Measure, and print one JSON line per figure.
#[derive(Debug, FromArgs)]
struct Bench {
    #[argh(subcommand)]
    suite: Suite,
}

#[derive(Debug, FromArgs)]
#[argh(subcommand)]
enum Suite {
    House(house::House),
    Images(images::Images),
    Ingress(ingress::Ingress),
    IngressHost(ingress::Host),
    Network(network::Network),
    Raft(raft::Raft),
    Scheduling(scheduling::Scheduling),
}

fn main() -> ExitCode {
    let outcome = match argh::from_env::<Bench>().suite {
        Suite::House(suite) => suite.run(),
        Suite::Images(suite) => suite.run(),
        Suite::Ingress(suite) => suite.run(),
        Suite::IngressHost(suite) => suite.run(),
        Suite::Network(suite) => suite.run(),
        Suite::Raft(suite) => suite.run(),
        Suite::Scheduling(suite) => suite.run(),
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

/// Runs this program again, built as the product is: drivers that are measured are linked in here.
fn again_as_release() -> Result<ExitCode> {
    let mut command = jaco_lab::cargo();
    command.args(["run", "--quiet", "--release", "--package", "jaco-bench", "--"]);
    Err(command.args(std::env::args_os().skip(1)).exec()).context("cannot start cargo")
}

/// Measures on hosts that have the test image, with the given binary or a fresh release.
fn on_lab(
    name: &str,
    jaco: Option<PathBuf>,
    hosts: u8,
    measure: impl FnOnce(&Path, &[Host]) -> Result<()>,
) -> Result<()> {
    ensure_tools()?;
    let release = Artifact { package: "jaco", is_static: true, is_release: true };
    let jaco = jaco.map_or_else(|| build_binary(release), Ok)?;
    let lab = Lab::up(LabOptions::new(name, hosts))?;
    lab.import_probe_everywhere(&probe_binary()?, PROBE_IMAGE)?;
    measure(&jaco, lab.hosts()).and(lab.down())
}

/// Parses the value of `--part`.
fn part_named<P: Copy>(parts: &[(&str, P)], text: &str) -> Result<P, String> {
    let found = parts.iter().find(|(name, _)| *name == text);
    found.map(|(_, part)| *part).ok_or_else(|| format!("there is no part {text}"))
}

/// Place for the files of a suite, among all that is built.
fn scratch(suite: &str) -> Result<PathBuf> {
    let program = std::env::current_exe()?;
    let target = program.ancestors().nth(2).context("the program has no directory")?;
    Ok(target.join("bench").join(suite))
}

/// The goal of a figure.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Goal {
    /// At most this value.
    Most(f64),
    /// At most this many times the peer's value.
    MostOfPeer(f64),
    /// At least this many times the peer's value.
    LeastOfPeer(f64),
    /// None: it is told, not judged.
    None,
}

/// One measured figure.
#[derive(Debug, Clone)]
pub(crate) struct Figure {
    /// Name of the measurement.
    pub(crate) name: Cow<'static, str>,
    /// The value, in `unit`.
    pub(crate) value: f64,
    /// Unit of both values.
    pub(crate) unit: &'static str,
    /// The peer that it is compared with, and that one's value.
    pub(crate) peer: Option<(&'static str, f64)>,
    /// The goal.
    pub(crate) goal: Goal,
}

impl Figure {
    /// The figure as one JSON line.
    fn line(&self) -> String {
        let ratio = self.peer.map(|(_, peer)| self.value / peer);
        let goal = match self.goal {
            Goal::Most(most) => Some(format!("<= {most} {}", self.unit)),
            Goal::MostOfPeer(times) => Some(format!("<= {times} x peer")),
            Goal::LeastOfPeer(times) => Some(format!(">= {times} x peer")),
            Goal::None => None,
        };
        json!({
            "name": self.name,
            "value": round(self.value),
            "unit": self.unit,
            "peer": self.peer.map(|(name, _)| name),
            "peer_value": self.peer.map(|(_, value)| round(value)),
            "ratio": ratio.map(round),
            "goal": goal,
            "met": self.is_met(),
        })
        .to_string()
    }
}

impl Figure {
    /// The figure as one row of a table: value, what it is of the peer's, whether that is enough.
    fn row(&self) -> String {
        let Figure { name, value, unit, .. } = self;
        let ratio = self.peer.map(|(_, peer)| format!("{:.2} x", value / peer)).unwrap_or_default();
        let met = match self.is_met() {
            Some(true) => "met",
            Some(false) => "missed",
            None => "",
        };
        format!("{value:>14.1} {unit:<12} {ratio:>10} {met:<6} {name}")
    }

    fn is_met(&self) -> Option<bool> {
        let ratio = self.peer.map_or(f64::NAN, |(_, peer)| self.value / peer);
        match self.goal {
            Goal::Most(most) => Some(self.value <= most),
            Goal::MostOfPeer(times) => Some(ratio <= times),
            Goal::LeastOfPeer(times) => Some(ratio >= times),
            Goal::None => None,
        }
    }
}

/// Three digits after the point are more than any of these figures is worth.
fn round(value: f64) -> f64 {
    (value * 1_000.0).round() / 1_000.0
}

/// The places that figures go to: standard output, and a file if one was named.
pub(crate) struct Sink {
    file: Option<File>,
    rows: Vec<String>,
}

impl Sink {
    /// A sink that also writes to `path`.
    pub(crate) fn new(path: Option<PathBuf>) -> Result<Sink> {
        let create = |path: PathBuf| {
            File::create(&path).with_context(|| format!("cannot write {}", path.display()))
        };
        Ok(Sink { file: path.map(create).transpose()?, rows: Vec::new() })
    }

    /// Prints one figure.
    pub(crate) fn put(&mut self, figure: &Figure) -> Result<()> {
        let line = figure.line();
        println!("{line}");
        self.rows.push(figure.row());
        if let Some(file) = &mut self.file {
            writeln!(file, "{line}")?;
        }
        Ok(())
    }

    /// Measures those parts that are wanted, all when none is named, and shows people the figures.
    /// A part that fails is told, and the others go on.
    ///
    /// # Errors
    /// With the names of the parts that failed.
    pub(crate) fn measure<P: Copy + PartialEq>(
        mut self,
        parts: &[(&str, P)],
        wanted: &[P],
        mut one: impl FnMut(P, &mut Sink) -> Result<()>,
    ) -> Result<()> {
        let mut failed = Vec::new();
        for (name, part) in parts {
            if !wanted.is_empty() && !wanted.contains(part) {
                continue;
            }
            if let Err(error) = one(*part, &mut self) {
                eprintln!("{name}: {error:#}");
                failed.push(*name);
            }
        }
        self.rows.iter().for_each(|row| eprintln!("{row}"));
        ensure!(failed.is_empty(), "not measured: {}", failed.join(", "));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_says_whether_the_goal_was_met() {
        let figure = Figure {
            name: "apply".into(),
            value: 3.0,
            unit: "s",
            peer: Some(("docker run", 4.0)),
            goal: Goal::MostOfPeer(0.8),
        };
        let line: serde_json::Value = serde_json::from_str(&figure.line()).unwrap();
        assert_eq!(line["ratio"], 0.75);
        assert_eq!(line["goal"], "<= 0.8 x peer");
        assert_eq!(line["met"], true);
        let told = Figure { goal: Goal::None, peer: None, ..figure };
        let line: serde_json::Value = serde_json::from_str(&told.line()).unwrap();
        assert_eq!((&line["goal"], &line["met"]), (&json!(null), &json!(null)));
    }
}
