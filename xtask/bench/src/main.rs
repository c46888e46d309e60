//! `cargo xtask bench <suite>`: prints one JSON line per figure. A figure's peer is the program or
//! baseline that it is compared with, measured in the same run.
//!
//! Each run ends with a list of the goals that it missed. A missed goal is not an error, because
//! machines are shared and noisy.

#![forbid(unsafe_code)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool's output is its product"
)]

mod bare;
mod charts;
mod cluster;
mod compare;
mod growth;
mod images;
mod ingress;
mod measure;
mod netns;
mod planned;
mod raft;
mod reporter;
mod scheduling;
mod single_node;
mod volumes;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};
use argh::FromArgs;
use jaco_it::IMAGE;
use jaco_lab::{Host, Lab, LabOptions, Profile, build_static, ensure_tools, probe_binary};

use crate::reporter::{PartSpec, Reporter, parse_part};
use xtask_report::{DistBuild, Figure, Goal};

/// Run a benchmark suite and print one JSON line per figure.
#[derive(Debug, FromArgs)]
#[argh(note = "Use an idle machine. `cargo xtask bench SUITE --help` describes a suite.")]
struct Bench {
    /// record the figures in docs/internals/measurements.md; goes before the suite, whose --jaco
    /// must name a build of `cargo xtask dist`
    #[argh(switch)]
    write: bool,
    #[argh(subcommand)]
    suite: Suite,
}

#[derive(Debug, FromArgs)]
#[argh(subcommand)]
enum Suite {
    SingleNode(single_node::SingleNode),
    Charts(charts::Charts),
    Cluster(cluster::Cluster),
    Compare(compare::Compare),
    Growth(growth::Growth),
    Images(images::Images),
    Ingress(ingress::Ingress),
    Planned(planned::Planned),
    Raft(raft::Raft),
    Scheduling(scheduling::Scheduling),
    Volumes(volumes::Volumes),
}

impl Suite {
    /// Returns the value of `--jaco`.
    fn jaco(&self) -> Option<&Path> {
        match self {
            Suite::SingleNode(suite) => suite.jaco.as_deref(),
            Suite::Charts(suite) => suite.jaco.as_deref(),
            Suite::Cluster(suite) => suite.jaco.as_deref(),
            Suite::Compare(suite) => suite.jaco.as_deref(),
            Suite::Growth(suite) => suite.jaco.as_deref(),
            Suite::Images(suite) => suite.jaco.as_deref(),
            Suite::Ingress(suite) => suite.jaco.as_deref(),
            Suite::Planned(suite) => suite.jaco.as_deref(),
            Suite::Raft(suite) => suite.jaco.as_deref(),
            Suite::Scheduling(suite) => suite.jaco.as_deref(),
            Suite::Volumes(suite) => suite.jaco.as_deref(),
        }
    }
}

fn main() -> ExitCode {
    run(argh::from_env()).unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

fn run(Bench { write, suite }: Bench) -> Result<ExitCode> {
    let advice = "--write needs a release; run `cargo xtask dist`, and add --jaco target/dist/jaco";
    let recorded = if write { Some(DistBuild::of(suite.jaco().context(advice)?)?) } else { None };
    match suite {
        Suite::SingleNode(suite) => suite.run(recorded),
        Suite::Charts(suite) => suite.run(recorded),
        Suite::Cluster(suite) => suite.run(recorded),
        Suite::Compare(suite) => suite.run(recorded),
        Suite::Growth(suite) => suite.run(recorded),
        Suite::Images(suite) => suite.run(recorded),
        Suite::Ingress(suite) => suite.run(recorded),
        Suite::Planned(suite) => suite.run(recorded),
        Suite::Raft(suite) => suite.run(recorded),
        Suite::Scheduling(suite) => suite.run(recorded),
        Suite::Volumes(suite) => suite.run(recorded),
    }
}

/// Returns the absolute path of `--jaco`, or builds the release.
fn given_or_release(jaco: Option<PathBuf>) -> Result<PathBuf> {
    match jaco {
        Some(path) => Ok(std::path::absolute(path)?),
        None => build_static("jaco", Profile::Release, &[]),
    }
}

/// Runs `measure` on a new lab with the probe image. Builds a release binary if `jaco` is `None`.
fn on_lab(
    name: &str,
    jaco: Option<PathBuf>,
    hosts: u8,
    measure: impl FnOnce(&Path, &[Host]) -> Result<()>,
) -> Result<()> {
    ensure_tools()?;
    let jaco = given_or_release(jaco)?;
    let lab = Lab::up(LabOptions::new(name, hosts))?;
    lab.import_probe_everywhere(&probe_binary()?, IMAGE)?;
    measure(&jaco, lab.hosts()).and(lab.down())
}

/// Returns a suite's scratch directory below the target directory.
fn scratch_dir(suite: &str) -> Result<PathBuf> {
    let program = std::env::current_exe()?;
    let target = program.ancestors().nth(2).context("the program has no directory")?;
    Ok(target.join("bench").join(suite))
}
