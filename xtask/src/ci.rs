//! `cargo xtask ci`: all checks of continuous integration.

use std::process::ExitCode;

use anyhow::Result;
use argh::FromArgs;

use crate::phases::Phases;
use crate::test::Test;
use crate::tidy;
use crate::workspace::cargo;

/// Check the format, lints, layering and documentation, and run all tests.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "ci")]
pub(crate) struct Ci {}

impl Ci {
    /// The tests come last, so that the end of the output is the runner's summary.
    pub(crate) fn run(self) -> Result<ExitCode> {
        let mut phases = Phases::begin();
        jaco_lab::ensure_tools()?;
        phases.end("tools");
        phases.run("format", &mut cargo(["fmt", "--all", "--check"])?)?;
        println!("==> tidy");
        tidy::check()?;
        phases.end("tidy");
        let lints = ["clippy", "--workspace", "--all-targets", "--quiet", "--", "-D", "warnings"];
        phases.background.add("clippy", cargo(lints)?);
        let mut documentation = cargo(["doc", "--workspace", "--no-deps", "--quiet"])?;
        documentation.env("RUSTDOCFLAGS", "-D warnings");
        phases.background.add("documentation", documentation);
        Test::all().run_after(phases)
    }
}
