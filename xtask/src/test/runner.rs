//! Runs suites one after the other, and builds and installs what each needs.

use std::collections::BTreeSet;
use std::process::{ExitCode, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use jaco_it::release::PACKAGES_VARIABLE;
use jaco_lab::{DevBuild, Release, ensure_test_tools, ensure_tools, probe_binary};

use super::journal::Journal;
use super::selection::{Filter, Scope, Selection, slow_tests};
use super::suites::{Part, Suite};
use super::targets::Target;
use super::{nextest, packages};
use crate::phases::{Phases, now};
use crate::workspace::step;

/// A resumed run repeats the shorter tests, because a command line has no room for all names.
const WORTH_RECORDING: Duration = Duration::from_secs(10);

/// One run of `cargo xtask test`.
#[derive(Debug)]
pub(super) struct Runner {
    pub(super) build: DevBuild,
    /// False if the tests of an earlier release are skipped unless its binary is at hand.
    pub(super) builds_releases: bool,
    pub(super) writes_figures: bool,
    pub(super) filter: Filter,
    pub(super) journal: Journal,
    pub(super) phases: Phases,
}

impl Runner {
    /// A failure does not keep the later suites from running.
    pub(super) fn run(mut self, suites: &[&Suite], left_out: &[&Suite]) -> Result<ExitCode> {
        if let Some(binary) = std::env::var_os("JACO_TEST_BIN") {
            println!("==> JACO_TEST_BIN is set, so the labs run {}", binary.display());
        }
        let mut code = ExitCode::SUCCESS;
        let mut lines = Vec::new();
        for suite in suites {
            if left_out.contains(suite) {
                lines.push(format!("{:<9} left out", suite.name));
                continue;
            }
            println!("==> suite {}", suite.name);
            let started = now();
            let has_passed = self.run_suite(suite)?;
            if !has_passed {
                code = ExitCode::FAILURE;
            }
            lines.push(self.result_line(suite, has_passed, started.elapsed()));
        }
        if suites.len() > 1 {
            println!("\n{}", lines.join("\n"));
        }
        Ok(code)
    }

    fn result_line(&self, suite: &Suite, has_passed: bool, time: Duration) -> String {
        let result = if has_passed { "passed" } else { "FAILED" };
        let mut line = format!("{:<9} {result} {:>6.1} min", suite.name, time.as_secs_f64() / 60.0);
        let commits = Vec::from_iter(self.journal.other_commits(suite.parts));
        if !commits.is_empty() {
            line += &format!(", with the passes at {}", commits.join(", "));
        }
        line
    }

    fn run_suite(&mut self, suite: &Suite) -> Result<bool> {
        let mut has_passed = true;
        for &part in suite.parts {
            if self.journal.has_passed(part) {
                continue;
            }
            match self.run_part(suite, part) {
                Ok(true) => self.journal.record_part(part)?,
                Ok(false) => has_passed = false,
                Err(error) => {
                    eprintln!("error: {error:#}");
                    has_passed = false;
                }
            }
        }
        Ok(has_passed)
    }

    /// Returns false if tests have failed and have said so.
    fn run_part(&mut self, suite: &Suite, part: Part) -> Result<bool> {
        let words = &self.filter.words;
        match part {
            Part::Tests(scope) => return self.run_tests(suite, scope),
            Part::Api => crate::api::test(&self.build.jaco()?)?,
            Part::Plug => crate::plug::test(&self.build.jaco()?, self.writes_figures)?,
            Part::Guest(guest) => {
                if self.filter.packages.is_empty() && guest.is_selected_by(words) {
                    guest.test(words)?;
                }
            }
        }
        Ok(true)
    }

    fn run_tests(&mut self, suite: &Suite, scope: Scope) -> Result<bool> {
        let part = Part::Tests(scope);
        let targets = Target::all()?;
        let mut selection = Selection::new(&targets, &slow_tests()?, scope, &self.filter)?;
        let releases = self.choose_releases(&mut selection)?;
        ensure!(!selection.targets.is_empty(), "no test is left to run");
        selection.skip_exactly(self.journal.passed_tests(part));

        let is_whole = scope == Scope::Default && self.filter.is_empty();
        // The tests of CI do not depend on our reading of the source.
        let flags = if is_whole { ["--workspace".into()].into() } else { selection.cargo_flags() };
        let needs_lab = selection.targets.iter().any(|target| target.needs_lab);
        self.install_and_build(&flags, needs_lab)?;
        if is_whole {
            self.check_the_other_targets(&targets)?;
            println!("this suite leaves out the slow tests; see `cargo xtask test --list`");
        }

        let mut nextest = nextest::command(self.build)?;
        nextest.args(flags).args(["--filterset", &selection.filterset()]);
        if self.journal.passed_tests(part).next().is_some() {
            nextest.arg("--no-tests=pass");
        }
        if needs_lab {
            // Docker starts thousands of short Go processes, which need not collect their garbage.
            nextest.env("JACO_TEST_PROBE", probe_binary()?).env("GOGC", "800");
        }
        if selection.targets.iter().any(Target::needs_jaco) {
            nextest.env("JACO_TEST_BIN", self.build.jaco()?);
        }
        if selection.targets.iter().any(Target::needs_packages) {
            nextest.env(PACKAGES_VARIABLE, packages::directory(self.build)?);
        }
        // A build inside a test would take it past its time limit.
        releases.iter().try_for_each(|release| release.binary().map(drop))?;
        self.phases.end("programs that the tests run");

        nextest::run(nextest, suite.name, &mut self.phases, |test, time| {
            if time >= WORTH_RECORDING {
                self.journal.record_test(part, test)?;
            }
            Ok(())
        })
    }

    /// Returns the releases that the tests need. Nextest counts the tests of a missing one as
    /// skipped, so none passes without having run.
    fn choose_releases(&self, selection: &mut Selection) -> Result<Vec<Release>> {
        let mut needed = Vec::new();
        for release in Release::ALL {
            if !selection.has_test_with(release.test_word) {
                continue;
            }
            if self.builds_releases || release.is_at_hand()? {
                needed.push(release);
            } else {
                let version = release.version;
                println!("skipping the tests with {version}; --releases builds it and runs them");
                selection.skip(&[release.test_word.to_owned()]);
            }
        }
        Ok(needed)
    }

    /// The build needs none of the tools, so it runs while they are downloaded.
    fn install_and_build(&mut self, flags: &BTreeSet<String>, needs_lab: bool) -> Result<()> {
        let install = || {
            if needs_lab {
                ensure_tools()?;
                ensure_test_tools()?;
            }
            anyhow::Ok(())
        };
        // This format only keeps cargo from listing every binary.
        let mut build =
            self.build.cargo(&["test", "--no-run", "--message-format=json-render-diagnostics"])?;
        thread::scope(|scope| {
            let tools = scope.spawn(install);
            step("build the tests", build.args(flags).stdout(Stdio::null()))?;
            tools.join().map_err(|_| anyhow!("installing the tools panicked"))?
        })?;
        self.phases.end("install tools and build");
        Ok(())
    }

    /// Tests the client form. A linted build also compiles the code that this suite does not run.
    fn check_the_other_targets(&mut self, targets: &[Target]) -> Result<()> {
        if self.build == DevBuild::Linted {
            let mut build = self.build.cargo(&["build", "--workspace", "--bins"])?;
            let others = targets.iter().filter(|target| !target.is_default);
            self.phases
                .run("lint the other suites", build.args(others.flat_map(Target::cargo_flags)))?;
        }
        crate::client::test(self.build)?;
        self.phases.end("client form");
        Ok(())
    }
}
