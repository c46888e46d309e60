//! `cargo xtask test`: builds and runs all tests.

use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context, Result};
use argh::FromArgs;
use jaco_lab::{
    Artifact, build_binary, build_jaco_and_tests, ensure_test_tools, ensure_tools, first_release,
};

use crate::phases::Phases;
use crate::workspace::{cargo, exit_code};

/// Install missing tools, then build and run all tests of the workspace.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "test")]
pub(crate) struct Test {
    /// run the tests with other Docker Engine releases instead; downloads them on first use
    #[argh(switch)]
    engines: bool,
    /// run only the compatibility tests with earlier releases
    #[argh(switch)]
    releases: bool,
    /// run only tests whose name contains one of these
    #[argh(positional)]
    filters: Vec<String>,

    /// run the kernel tests in a Debian guest instead; filters may name its runs
    #[argh(switch)]
    kernel: bool,
}

/// Cargo arguments for the tests that need other Docker Engine releases.
const ENGINES: [&str; 6] = ["--package", "jaco-it", "--features", "engines", "--test", "engines"];

/// Every compatibility test has this word in its name or module path.
const RELEASES: &str = "release";

impl Test {
    /// Returns the options that select all tests.
    pub(crate) fn all() -> Self {
        Self { engines: false, releases: false, filters: Vec::new(), kernel: false }
    }

    pub(crate) fn run(self) -> Result<ExitCode> {
        self.run_after(Phases::begin())
    }

    /// Runs the tests as the last phases of a longer run.
    pub(crate) fn run_after(mut self, mut phases: Phases) -> Result<ExitCode> {
        if self.kernel {
            return crate::kernel::test(&self.filters);
        }
        if self.releases {
            self.filters.push(RELEASES.to_owned());
        }
        ensure_tools()?;
        ensure_test_tools()?;
        phases.end("test tools");
        println!("==> build the static probe");
        let probe = Artifact { package: "jaco-probe", is_static: true, is_release: false };
        let probe = build_binary(probe)?;
        let has_nextest = has_nextest()?;
        let tests: &[&str] = if self.engines { &ENGINES } else { &["--workspace"] };
        println!("==> build the tests");
        let jaco = build_jaco_and_tests()?;
        phases.end("build");
        if self.filters.is_empty() && !self.engines {
            // A separate build, because feature unification would put the bugs into the product.
            phases.background.add("detect injected bugs", injected_bugs_test(has_nextest)?);
        }
        let mut runner = runner(has_nextest, tests, &self.filters)?;
        runner.env("JACO_TEST_PROBE", probe).env("JACO_TEST_BIN", jaco);
        if self.filters.is_empty() || self.releases {
            println!("==> prepare the first release");
            if let Some(first) = first_release()? {
                runner.env("JACO_TEST_FIRST_RELEASE", first);
            }
            phases.end("first release");
        }
        if has_nextest {
            return Ok(exit_code(phases.test(&mut runner)?));
        }
        phases.background.finish()?;
        println!("==> test");
        Ok(exit_code(runner.status().context("cannot start the test runner")?))
    }
}

fn has_nextest() -> Result<bool> {
    let mut probe = cargo(["nextest", "--version"])?;
    let status = probe.stdout(Stdio::null()).stderr(Stdio::null()).status();
    Ok(status.context("cannot start cargo")?.success())
}

/// Returns the command that checks that the simulator detects every injected bug.
fn injected_bugs_test(has_nextest: bool) -> Result<Command> {
    let runner: &[&str] = if has_nextest { &["nextest", "run"] } else { &["test"] };
    // `--workspace` selects the same features as the main build, so its artifacts are reused.
    let build = ["--workspace", "--features", "jaco-sim/seeded-bugs", "--test", "bugs"];
    cargo(runner.iter().copied().chain(build))
}

/// Prefers nextest, which runs each test in its own process.
fn runner(has_nextest: bool, tests: &[&str], filters: &[String]) -> Result<Command> {
    if has_nextest {
        let mut command = cargo(["nextest", "run"])?;
        command.args(tests).args(filters);
        return Ok(command);
    }
    let mut command = cargo(["test", "--no-fail-fast"])?;
    command.args(tests);
    // libtest takes several filters only after the separator.
    command.arg("--").args(filters);
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn injected_bugs_have_a_separate_build() {
        for has_nextest in [true, false] {
            let command = injected_bugs_test(has_nextest).unwrap();
            let args: Vec<_> = command.get_args().collect();
            assert!(args.windows(2).any(|pair| pair == ["--test", "bugs"]), "{args:?}");
            let tests = runner(has_nextest, &["--workspace"], &[]).unwrap();
            assert!(tests.get_args().all(|arg| !arg.to_string_lossy().contains("seeded")));
        }
    }

    #[test]
    fn filters_reach_both_runners() {
        for has_nextest in [true, false] {
            let command = runner(has_nextest, &ENGINES, &["one".into(), "two".into()]).unwrap();
            let args: Vec<_> = command.get_args().collect();
            assert!(args.ends_with(&["one".as_ref(), "two".as_ref()]), "{args:?}");
            assert!(args.windows(2).any(|pair| pair == ["--test", "engines"]), "{args:?}");
        }
    }
}
