//! Runs suites one after the other, and builds and installs what each needs.

use std::collections::BTreeSet;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use jaco_it::install::release::PACKAGES_VARIABLE;
use jaco_lab::{
    DevBuild, EngineRelease, ensure_basic_test_tools, ensure_test_tools, ensure_tools, probe_binary,
};

use super::journal::Journal;
use super::selection::{Filter, Scope, Selection};
use super::suites::{Part, Suite};
use super::targets::Target;
use super::{nextest, omissions, packages};
use crate::lab_reaper::LabReaper;
use crate::phases::{Phases, now};
use crate::preflight;
use crate::workspace::is_ci;

/// A resumed run repeats the shorter tests, because a command line has no room for all names.
const WORTH_RECORDING: Duration = Duration::from_secs(10);

/// One run of `cargo xtask test`.
#[derive(Debug)]
pub(super) struct Runner {
    pub(super) build: DevBuild,
    /// True if no test is left out for lack of a release's binary.
    pub(super) builds_releases: bool,
    pub(super) writes_figures: bool,
    pub(super) targets: Vec<Target>,
    /// The names in the list of slow tests.
    pub(super) slow: Vec<String>,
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
        let _reaper = LabReaper::start()?;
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
        if matches!(part, Part::Api | Part::Plug) {
            preflight::check()?;
        }
        let words = &self.filter.words;
        let engine = EngineRelease::named_or(suite.engine(&self.filter))?;
        match part {
            Part::Tests(scope) => return self.run_tests(suite, scope, engine),
            Part::Api => crate::api::test(&self.build.jaco()?, engine)?,
            Part::Plug => crate::plug::test(&self.build.jaco()?, engine, self.writes_figures)?,
            Part::Guest(guest) => {
                if self.filter.packages.is_empty() && guest.is_selected_by(words) {
                    guest.test(words)?;
                }
            }
        }
        Ok(true)
    }

    fn run_tests(&mut self, suite: &Suite, scope: Scope, engine: EngineRelease) -> Result<bool> {
        let part = Part::Tests(scope);
        let mut selection = Selection::new(&self.targets, &self.slow, scope, &self.filter)?;
        if self.filter.is_empty() {
            preflight::check_build_space()?;
        }
        let mut omissions = Vec::new();
        if !is_ci() {
            omissions = omissions::leave_out(&mut selection, scope, self.builds_releases)?;
        }
        if selection.needs_lab() {
            preflight::check().map_err(|obstacle| explain_refusal(obstacle, scope))?;
        }
        // They are printed before the long build, and again where the result is read.
        omissions.iter().for_each(|omission| println!("\n{omission}\n"));
        ensure!(!selection.targets.is_empty(), "no test is left to run");
        selection.skip_exactly(self.journal.passed_tests(part));

        let has_the_rest = scope == Scope::Extended && self.filter.is_empty();
        let mut flags = selection.cargo_flags();
        if has_the_rest {
            // This also lints the slow tests. Each target is named, because `--tests` leaves out
            // those with `test = false`, even beside their `--test`.
            let shared = self.targets.iter().filter(|target| target.own_suite().is_none());
            flags.extend(shared.flat_map(Target::cargo_flags));
        }
        self.install_and_build(&flags, &selection)?;
        if has_the_rest {
            self.check_the_other_targets()?;
        }

        let mut nextest = nextest::command(self.build)?;
        nextest.args(flags).args(["--filterset", &selection.filterset()]);
        if self.journal.passed_tests(part).next().is_some() {
            nextest.arg("--no-tests=pass");
        }
        if selection.needs_lab() {
            println!("==> the labs run with {}={engine}", EngineRelease::VARIABLE);
            nextest.env(EngineRelease::VARIABLE, engine.to_string());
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
        for release in selection.releases() {
            release.binary()?;
        }
        self.phases.end("programs that the tests run");

        let has_passed = nextest::run(nextest, suite.name, &mut self.phases, |test, time| {
            if time >= WORTH_RECORDING {
                self.journal.record_test(part, test)?;
            }
            Ok(())
        })?;
        omissions.iter().for_each(|omission| println!("\n{omission}\n"));
        Ok(has_passed)
    }

    /// The tools come first, so that a package that cannot be installed costs no build.
    fn install_and_build(&mut self, flags: &BTreeSet<String>, selection: &Selection) -> Result<()> {
        if selection.needs_lab() {
            ensure_tools()?;
            if selection.is_within_default_suite() {
                ensure_basic_test_tools()?;
            } else {
                ensure_test_tools()?;
            }
            self.phases.end("install tools");
        }
        // This format only keeps cargo from listing every binary.
        let mut build =
            self.build.cargo(&["test", "--no-run", "--message-format=json-render-diagnostics"])?;
        self.phases.run("build the tests", build.args(flags).stdout(Stdio::null()))
    }

    /// Tests the client form. A linted build also compiles the code that this suite does not run.
    fn check_the_other_targets(&mut self) -> Result<()> {
        if self.build == DevBuild::Linted {
            let mut build = self.build.cargo(&["build", "--workspace", "--bins"])?;
            let others = self.targets.iter().filter(|target| target.own_suite().is_some());
            self.phases
                .run("lint the other suites", build.args(others.flat_map(Target::cargo_flags)))?;
        }
        crate::client::test(self.build)?;
        self.phases.end("client form");
        Ok(())
    }
}

/// The default suite goes on without its labs, except in continuous integration.
fn explain_refusal(obstacle: anyhow::Error, scope: Scope) -> anyhow::Error {
    if scope == Scope::Default && is_ci() {
        return anyhow!("{obstacle:#}\nCI is set, so no test is left out.");
    }
    obstacle
}
