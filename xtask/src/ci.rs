//! `cargo xtask ci`: exactly what continuous integration runs.

use std::process::ExitCode;

use anyhow::Result;
use argh::FromArgs;

use crate::parts::Parts;
use crate::run::cargo;
use crate::test::Test;
use crate::tidy;

/// Check the format, lints, layering and documentation, and run all tests.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "ci")]
pub(crate) struct Ci {}

impl Ci {
    /// The tests come last, so that the end of the output is the runner's summary.
    pub(crate) fn run(self) -> Result<ExitCode> {
        let mut parts = Parts::begin();
        jaco_lab::ensure_tools()?;
        parts.end("tools");
        parts.run("format", &mut cargo(["fmt", "--all", "--check"])?)?;
        println!("==> tidy");
        tidy::check()?;
        parts.end("tidy");
        let lints = ["clippy", "--workspace", "--all-targets", "--quiet", "--", "-D", "warnings"];
        parts.background.add("clippy", cargo(lints)?);
        let mut documentation = cargo(["doc", "--workspace", "--no-deps", "--quiet"])?;
        documentation.env("RUSTDOCFLAGS", "-D warnings");
        parts.background.add("documentation", documentation);
        Test::all().run_after(parts)
    }
}
