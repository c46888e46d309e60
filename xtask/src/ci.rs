//! `cargo xtask ci`: all checks of continuous integration.

use std::process::ExitCode;

use anyhow::Result;
use argh::FromArgs;

use crate::manual::Manual;
use crate::phases::Phases;
use crate::workspace::cargo;
use crate::{preflight, scripts, test, tidy};

/// Check the format, lints, layering and documentation, and run the default and extended suites.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "ci",
    note = "Needs root, and installs system packages with apt.",
    note = ".ci/run does the same on a machine that has only Rust."
)]
pub(crate) struct Ci {
    /// stop before the build, and with it the lints of Rust and the tests
    #[argh(switch)]
    no_build: bool,
}

impl Ci {
    /// The tests come last, so that the end of the output is the runner's summary.
    pub(crate) fn run(self) -> Result<ExitCode> {
        preflight::check()?;
        let mut phases = Phases::begin();
        phases.run("format", &mut cargo(["fmt", "--all", "--check"])?)?;
        println!("==> tidy");
        tidy::check()?;
        phases.end("tidy");
        scripts::check()?;
        phases.end("scripts");
        Manual::default().build()?;
        phases.end("manual");
        if self.no_build {
            return Ok(ExitCode::SUCCESS);
        }
        test::lint_and_test(phases)
    }
}
