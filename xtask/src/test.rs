//! `cargo xtask test`: builds and runs the tests.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use argh::FromArgs;
use jaco_lab::{
    Artifact, build_binary, build_jaco_and_tests, ensure_test_tools, ensure_tools, probe_binary,
};

use crate::phases::Phases;
use crate::releases::Releases;
use crate::slow_tests;
use crate::workspace::{cargo, exit_code};

/// Install missing tools, then build and run the tests of the workspace.
#[derive(Debug, Default, FromArgs)]
#[argh(subcommand, name = "test")]
pub(crate) struct Test {
    /// also run the slow tests that tests/slow.txt lists
    #[argh(switch)]
    all: bool,
    /// run the tests with other Docker Engine releases instead; downloads them on first use
    #[argh(switch)]
    engines: bool,
    /// run the moves of large databases, and moves under faults, instead
    #[argh(switch)]
    moves: bool,
    /// run the standbys of databases under load, and standbys under faults, instead
    #[argh(switch)]
    standby: bool,
    /// run the tests of the entry with two nodes, a command, names and an upgrade instead
    #[argh(switch)]
    entry: bool,
    /// cut the power of a host under a site with a database instead, 12 times or ROUNDS=N times
    #[argh(switch)]
    plug: bool,
    /// with --plug: record the figures in docs/internals/measurements.md
    #[argh(switch)]
    write: bool,
    /// check backups of databases under load instead; the variable POINTS sets their number (50)
    #[argh(switch)]
    points: bool,
    /// run the tests with real S3 servers instead; installs SeaweedFS and MinIO with micromamba
    #[argh(switch)]
    s3: bool,
    /// run the tests with a real forge instead; installs Gitea with micromamba
    #[argh(switch)]
    gitea: bool,
    /// run only the compatibility tests, and build every earlier release for them
    #[argh(switch)]
    releases: bool,
    /// check the OpenAPI document and a lab node against it instead; installs tools from PyPI
    #[argh(switch)]
    api: bool,
    /// run only tests whose name contains one of these
    #[argh(positional)]
    filters: Vec<String>,

    /// run the kernel tests in a Debian guest instead; filters may name its runs
    #[argh(switch)]
    kernel: bool,
}

/// Cargo arguments for the tests that need other Docker Engine releases.
const ENGINES: [&str; 6] = ["--package", "jaco-it", "--features", "engines", "--test", "engines"];

/// Cargo arguments for the backups of databases. With the whole workspace selected, the dependencies
/// have the features with which they are already compiled.
const POINTS: [&str; 3] = ["--workspace", "--test", "points"];

/// Cargo arguments for the moves that take too long for every run.
const MOVES: [&str; 3] = ["--workspace", "--test", "hard_moves"];

/// Cargo arguments for the standbys that take too long for every run.
const STANDBY: [&str; 5] =
    ["--workspace", "--test", "hard_standbys", "--test", "standby_databases"];

/// Cargo arguments for the tests of the entry that take too long for every run.
const ENTRY: [&str; 3] = ["--workspace", "--test", "hard_entry"];

/// Cargo arguments for the tests that need an S3 server, which their manifests leave out of other runs.
/// A selection of packages would change the features of dependencies, and rebuild them.
const S3: [&str; 5] = ["--workspace", "--test", "s3", "--test", "remote_targets"];

/// Cargo arguments for the tests that need Gitea.
const GITEA: [&str; 3] = ["--workspace", "--test", "gitea"];

/// Every compatibility test has this word in its name or module path.
const RELEASES: &str = "release";

impl Test {
    pub(crate) fn run(self) -> Result<ExitCode> {
        self.run_after(Phases::begin(), None)
    }

    /// Runs the tests as the last phases of a longer run. `compiler` replaces rustc for the crates
    /// of the workspace.
    pub(crate) fn run_after(
        mut self,
        mut phases: Phases,
        compiler: Option<&Path>,
    ) -> Result<ExitCode> {
        ensure!(self.plug || !self.write, "--write needs --plug");
        if self.plug {
            return crate::plug::test(self.write).map(|()| ExitCode::SUCCESS);
        }
        if self.kernel {
            return crate::kernel::test(&self.filters);
        }
        if self.api {
            return crate::api::test().map(|()| ExitCode::SUCCESS);
        }
        if self.points {
            return points();
        }
        if self.releases {
            self.filters.push(RELEASES.to_owned());
        }
        let env = compiler.map(|compiler| ("RUSTC_WORKSPACE_WRAPPER", compiler));
        let (probe, jaco) = install_and_build(env.as_slice())?;
        phases.end("install tools and build");
        let runs_own_targets = self.moves || self.standby || self.entry || self.s3 || self.gitea;
        let runs_workspace = self.filters.is_empty() && !self.engines && !runs_own_targets;
        if runs_workspace {
            crate::client::test(env.as_slice())?;
            // Puts the full form back in the place that both share. Nothing is compiled.
            build_jaco_and_tests(env.as_slice())?;
            phases.end("client form");
        }
        let has_nextest = has_nextest()?;
        let tests: &[&str] = match self {
            Self { engines: true, .. } => &ENGINES,
            Self { moves: true, .. } => &MOVES,
            Self { standby: true, .. } => &STANDBY,
            Self { entry: true, .. } => &ENTRY,
            Self { s3: true, .. } => &S3,
            Self { gitea: true, .. } => &GITEA,
            _ => &["--workspace"],
        };
        let releases = Releases::choose(self.releases || std::env::var_os("CI").is_some())?;
        let mut skipped = releases.skipped_tests();
        let slow = slow_tests::names()?;
        if runs_workspace && !self.all {
            println!("skipping {} slow tests; `cargo xtask test --all` runs them", slow.len());
            skipped.extend(slow.iter().map(String::as_str));
        }
        let mut runner = runner(has_nextest, tests, &self.filters, &skipped)?;
        runner.envs(env).env("JACO_TEST_PROBE", probe).env("JACO_TEST_BIN", jaco);
        // Docker starts thousands of short Go processes, which need not collect their garbage.
        runner.env("GOGC", "800");
        if self.filters.is_empty() && !runs_own_targets || self.releases {
            releases.prepare()?;
            phases.end("earlier releases");
        }
        let status = if has_nextest {
            phases.test(&mut runner)?
        } else {
            println!("==> test");
            runner.status().context("cannot start the test runner")?
        };
        if self.standby && self.filters.is_empty() && status.success() {
            return crate::kernel::test(&[crate::kernel::POWER_CUT.to_owned()]);
        }
        Ok(exit_code(status))
    }
}

/// Runs without nextest, which would hide the progress and limit the time.
fn points() -> Result<ExitCode> {
    ensure_tools()?;
    let given = std::env::var_os("JACO_TEST_BIN");
    let jaco =
        given.map_or_else(|| build_jaco_and_tests(&[]), |path| Ok(std::path::absolute(path)?))?;
    let mut runner = runner(false, &POINTS, &["--nocapture".to_owned()], &[])?;
    runner.env("JACO_TEST_PROBE", probe_binary()?).env("JACO_TEST_BIN", jaco);
    Ok(exit_code(runner.status().context("cannot start the test runner")?))
}

/// Returns the paths of the probe and of `jaco`. The build needs none of the tools, so it runs
/// while they are downloaded.
fn install_and_build(env: &[(&str, &Path)]) -> Result<(PathBuf, PathBuf)> {
    thread::scope(|scope| {
        let tools = scope.spawn(|| ensure_tools().and_then(|()| ensure_test_tools()));
        println!("==> build the tests");
        let jaco = build_jaco_and_tests(env)?;
        println!("==> build the static probe");
        let probe = Artifact { package: "jaco-probe", is_static: true, is_release: false };
        let probe = build_binary(probe)?;
        tools.join().map_err(|_| anyhow!("installing the tools panicked"))??;
        Ok((probe, jaco))
    })
}

fn has_nextest() -> Result<bool> {
    let mut probe = cargo(["nextest", "--version"])?;
    let status = probe.stdout(Stdio::null()).stderr(Stdio::null()).status();
    Ok(status.context("cannot start cargo")?.success())
}

/// Prefers nextest, which runs each test in its own process.
fn runner(
    has_nextest: bool,
    tests: &[&str],
    filters: &[String],
    skipped: &[&str],
) -> Result<Command> {
    let mut command =
        if has_nextest { cargo(["nextest", "run"])? } else { cargo(["test", "--no-fail-fast"])? };
    // Both take the arguments of libtest after the separator.
    command.args(tests).arg("--");
    for word in skipped {
        command.args(["--skip", word]);
    }
    command.args(filters);
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_reach_both_runners() {
        for has_nextest in [true, false] {
            let filters = ["one".into(), "two".into()];
            let command = runner(has_nextest, &ENGINES, &filters, &["old"]).unwrap();
            let args: Vec<_> = command.get_args().filter_map(|arg| arg.to_str()).collect();
            let expected = ["--test", "engines", "--", "--skip", "old", "one", "two"];
            assert!(args.ends_with(&expected), "{args:?}");
        }
    }
}
