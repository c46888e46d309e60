//! `cargo xtask test`: everything that proves something, with one runner.

use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context, Result};
use argh::FromArgs;
use jaco_lab::{
    Artifact, build_binary, build_jaco_and_tests, ensure_test_tools, ensure_tools, first_release,
};

use crate::parts::Parts;
use crate::run::{cargo, exit_code};

/// Install what is missing, build the test binaries and run all tests of the workspace.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "test")]
pub(crate) struct Test {
    /// run the tests of other releases of Docker Engine instead, which are downloaded at first
    #[argh(switch)]
    engines: bool,
    /// run only the tests that hold this version against earlier releases
    #[argh(switch)]
    releases: bool,
    /// run only tests whose name contains one of these
    #[argh(positional)]
    filters: Vec<String>,

    /// run those of the kernel in a guest with Debian's kernel instead; filters may name its runs
    #[argh(switch)]
    kernel: bool,
}

/// Which tests need releases of Docker Engine that the machine does not have.
const ENGINES: [&str; 6] = ["--package", "jaco-it", "--features", "engines", "--test", "engines"];

/// In the names of the tests that hold this version against earlier releases, or of their modules.
const RELEASES: &str = "release";

impl Test {
    /// Runs all tests.
    pub(crate) fn all() -> Self {
        Self { engines: false, releases: false, filters: Vec::new(), kernel: false }
    }

    pub(crate) fn run(self) -> Result<ExitCode> {
        self.run_after(Parts::begin())
    }

    /// Runs as the last parts of a longer run.
    pub(crate) fn run_after(mut self, mut parts: Parts) -> Result<ExitCode> {
        if self.kernel {
            return crate::kernel::test(&self.filters);
        }
        if self.releases {
            self.filters.push(RELEASES.to_owned());
        }
        ensure_tools()?;
        ensure_test_tools()?;
        parts.end("tools of the tests");
        println!("==> build the static probe");
        let probe = Artifact { package: "jaco-probe", is_static: true, is_release: false };
        let probe = build_binary(probe)?;
        let has_nextest = has_nextest()?;
        let tests: &[&str] = if self.engines { &ENGINES } else { &["--workspace"] };
        println!("==> build the tests");
        let jaco = build_jaco_and_tests()?;
        parts.end("build");
        if self.filters.is_empty() && !self.engines {
            // On its own: in one build with the rest, the product would have the mistakes too.
            parts.background.add("find mistakes put in on purpose", mistakes(has_nextest)?);
        }
        let mut runner = runner(has_nextest, tests, &self.filters)?;
        runner.env("JACO_TEST_PROBE", probe).env("JACO_TEST_BIN", jaco);
        if self.filters.is_empty() || self.releases {
            println!("==> prepare the first release");
            if let Some(first) = first_release()? {
                runner.env("JACO_TEST_FIRST_RELEASE", first);
            }
            parts.end("first release");
        }
        if has_nextest {
            return Ok(exit_code(parts.test(&mut runner)?));
        }
        parts.background.finish()?;
        println!("==> test");
        Ok(exit_code(runner.status().context("cannot start the test runner")?))
    }
}

fn has_nextest() -> Result<bool> {
    let mut probe = cargo(["nextest", "--version"])?;
    let status = probe.stdout(Stdio::null()).stderr(Stdio::null()).status();
    Ok(status.context("cannot start cargo")?.success())
}

/// The one test that needs code which no product has.
fn mistakes(has_nextest: bool) -> Result<Command> {
    let runner: &[&str] = if has_nextest { &["nextest", "run"] } else { &["test"] };
    // Of the whole workspace, so that all else is shared with the build of the other tests.
    let build = ["--workspace", "--features", "jaco-sim/seeded-bugs", "--test", "bugs"];
    cargo(runner.iter().copied().chain(build))
}

/// nextest where it is installed: it runs each test in a process of its own.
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
    fn mistakes_are_in_a_build_of_their_own() {
        for has_nextest in [true, false] {
            let command = mistakes(has_nextest).unwrap();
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
