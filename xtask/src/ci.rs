//! `cargo xtask ci`: all checks of continuous integration.

use std::process::ExitCode;

use anyhow::Result;
use argh::FromArgs;

use crate::phases::Phases;
use crate::test::Test;
use crate::workspace::{cargo, root};
use crate::{scripts, tidy};

/// Check the format, lints, layering and documentation, and run all but the slow tests.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "ci")]
pub(crate) struct Ci {}

impl Ci {
    /// The tests come last, so that the end of the output is the runner's summary.
    pub(crate) fn run(self) -> Result<ExitCode> {
        let mut phases = Phases::begin();
        phases.run("format", &mut cargo(["fmt", "--all", "--check"])?)?;
        println!("==> tidy");
        tidy::check()?;
        phases.end("tidy");
        scripts::check()?;
        phases.end("scripts");
        Test::default().run_after(phases, Some(&root()?.join("xtask/lint-and-compile.sh")))
    }
}
