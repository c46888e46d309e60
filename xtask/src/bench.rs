//! `cargo xtask bench`: starts `jaco-bench`. It is a separate program so that other tasks do not
//! have to build the drivers that it links.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use argh::FromArgs;
use jaco_lab::{DevBuild, EngineRelease};

/// Run a benchmark suite and print one JSON line per figure.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "bench")]
pub(crate) struct Bench {}

/// Executes `jaco-bench` in the caller's directory, so that relative paths keep working.
pub(crate) fn run(args: impl Iterator<Item = OsString>) -> Result<ExitCode> {
    // argh accepts a top-level switch only before the subcommand.
    let (write, rest): (Vec<_>, Vec<_>) = args.partition(|arg| arg == "--write");
    let mut command = Command::new(DevBuild::Plain.program("jaco-bench")?);
    let engine = EngineRelease::named_or(EngineRelease::Current)?;
    command.args(write).args(rest).env(EngineRelease::VARIABLE, engine.to_string());
    Err(command.exec()).context("cannot start the benchmarks")
}
