//! `cargo xtask bench <suite>`: prints one JSON line per figure. A figure's peer is the program or
//! baseline that it is compared with, measured in the same run.
//!
//! A missed goal is not an error, because machines are shared and noisy.

#![forbid(unsafe_code)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool's output is its product"
)]

mod bare;
mod cluster;
mod compare;
mod images;
mod ingress;
mod measure;
mod mesh;
mod netns;
mod raft;
mod reporter;
mod scheduling;
mod single_node;
mod volumes;

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use argh::FromArgs;
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{Host, Lab, LabOptions, Profile, build_static, ensure_tools, probe_binary};

use crate::reporter::{PartSpec, Reporter, parse_part};
use xtask_report::{Figure, Goal};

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
    Cluster(cluster::Cluster),
    Compare(compare::Compare),
    Images(images::Images),
    Ingress(ingress::Ingress),
    Mesh(mesh::Mesh),
    Raft(raft::Raft),
    Scheduling(scheduling::Scheduling),
    Volumes(volumes::Volumes),
}

fn main() -> ExitCode {
    run(argh::from_env()).unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

fn run(Bench { write, suite }: Bench) -> Result<ExitCode> {
    if write {
        // Refuse before a suite begins to compile.
        reporter::measured_build()?;
    }
    match suite {
        Suite::SingleNode(suite) => suite.run(write),
        Suite::Cluster(suite) => suite.run(write),
        Suite::Compare(suite) => suite.run(write),
        Suite::Images(suite) => suite.run(write),
        Suite::Ingress(suite) => suite.run(write),
        Suite::Mesh(suite) => suite.run(write),
        Suite::Raft(suite) => suite.run(write),
        Suite::Scheduling(suite) => suite.run(write),
        Suite::Volumes(suite) => suite.run(write),
    }
}

/// Replaces this process with its release build, for suites whose own speed affects the figures.
fn exec_release_build() -> Result<ExitCode> {
    // Static like the release of `jaco`, so that both share their compiled dependencies.
    let error =
        Command::new(build_optimised("jaco-bench")?).args(std::env::args_os().skip(1)).exec();
    Err(error).context("cannot start the release build")
}

/// Returns the absolute path of `--jaco`, or builds the release.
fn given_or_release(jaco: Option<PathBuf>) -> Result<PathBuf> {
    jaco.map_or_else(|| build_optimised("jaco"), |path| Ok(std::path::absolute(path)?))
}

/// Figures that are recorded come from the profile of the packages, which takes longer to build.
fn build_optimised(package: &str) -> Result<PathBuf> {
    let Bench { write, .. } = argh::from_env();
    build_static(package, if write { Profile::Dist } else { Profile::Release }, &[])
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
    lab.import_probe_everywhere(&probe_binary()?, PROBE_IMAGE)?;
    measure(&jaco, lab.hosts()).and(lab.down())
}

/// Returns a suite's scratch directory below the target directory.
fn scratch_dir(suite: &str) -> Result<PathBuf> {
    let program = std::env::current_exe()?;
    let target = program.ancestors().nth(2).context("the program has no directory")?;
    Ok(target.join("bench").join(suite))
}
