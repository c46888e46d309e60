//! `cargo xtask test`: the command line, which chooses suites and tests.

mod areas;
mod changed;
mod cpu;
mod journal;
mod names;
mod nextest;
mod omissions;
mod packages;
mod rules;
mod runner;
mod selection;
mod suites;
mod targets;

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use argh::{EarlyExit, FromArgs};
use jaco_lab::DevBuild;

use self::changed::Choice;
use self::journal::Journal;
use self::runner::Runner;
use self::selection::{Filter, slow_tests};
use self::suites::{CHANGED, DEFAULT, EXTENDED, RELEASES, SUITES, Suite};
use self::targets::Target;
use crate::phases::Phases;
use crate::preflight;

pub(crate) use cpu::{WRAPPER_TASK, run_in_group};
pub(crate) use rules::violations;

/// Install missing tools, then build and run tests: the default suite, unless you name others.
#[derive(Debug, Default, FromArgs)]
#[argh(
    subcommand,
    name = "test",
    example = "cargo xtask test -p jaco-state --lint",
    example = "cargo xtask test the_guide_runs",
    example = "cargo xtask test --changed",
    example = "cargo xtask test --moves",
    example = "cargo xtask test --all --without kernel",
    example = "UPDATE_GOLDEN=1 cargo xtask test -p jaco-state",
    note = "Labs need root and install system packages. Where none can run, the default suite",
    note = "runs its other tests and says so; with CI set, it fails.",
    note = "UPDATE_GOLDEN=1 rewrites golden files. docs/testing.md has more variables."
)]
pub(crate) struct Test {
    /// print the table of suites, or with --changed its choice, and run nothing
    #[argh(switch)]
    list: bool,
    /// run this suite; may be repeated, and --NAME is short for --suite NAME
    #[argh(option, from_str_fn(suites::find))]
    suite: Vec<&'static Suite>,
    /// run the slow labs that guard the files which differ from main, committed or not
    #[argh(switch)]
    changed: bool,
    /// with --changed: compare with this revision instead of main
    #[argh(option)]
    since: Option<String>,
    /// run every suite, which takes hours, and print a line for each
    #[argh(switch)]
    all: bool,
    /// with --all: leave out this suite; may be repeated
    #[argh(option, from_str_fn(suites::find))]
    without: Vec<&'static Suite>,
    /// with --all: go on with the last run, and do not repeat what it has passed
    #[argh(switch)]
    resume: bool,
    /// compile with clippy and rustdoc, as `cargo xtask ci` does; not for guests
    #[argh(switch)]
    lint: bool,
    /// with --plug: record the figures in docs/internals/measurements.md
    #[argh(switch)]
    write: bool,
    /// build and run only the tests of this package; may be repeated
    #[argh(option, short = 'p')]
    package: Vec<String>,
    /// build and run only the tests whose name contains one of these, also extended and slow ones
    #[argh(positional)]
    filters: Vec<String>,
}

/// Runs the task with the arguments after its name.
pub(crate) fn run(args: impl Iterator<Item = OsString>) -> Result<ExitCode> {
    let args = Vec::from_iter(args.map(|arg| arg.to_string_lossy().into_owned()));
    match Test::parse(args.iter().map(String::as_str)) {
        Ok(test) => test.run(),
        Err(EarlyExit { output, status: Ok(()) }) => {
            println!("{output}");
            Ok(ExitCode::SUCCESS)
        }
        Err(EarlyExit { output, status: Err(()) }) => bail!("{}", output.trim_end()),
    }
}

/// Lints all code and runs the suites of CI, as the last phases of a longer run.
pub(crate) fn lint_and_test(phases: Phases) -> Result<ExitCode> {
    Test { lint: true, suite: vec![&DEFAULT, &EXTENDED], ..Test::default() }.run_after(phases)
}

impl Test {
    fn parse<'a>(args: impl Iterator<Item = &'a str>) -> Result<Test, EarlyExit> {
        let mut words = Vec::new();
        for arg in args {
            match arg.strip_prefix("--").map(suites::find) {
                Some(Ok(suite)) => words.extend(["--suite", suite.name]),
                _ => words.push(arg),
            }
        }
        Test::from_args(&["cargo", "xtask", "test"], &words)
    }

    pub(crate) fn run(self) -> Result<ExitCode> {
        if self.list && !self.changed {
            SUITES.iter().for_each(|suite| println!("{:<9} {}", suite.name, suite.about));
            return Ok(ExitCode::SUCCESS);
        }
        self.run_after(Phases::begin())
    }

    fn run_after(self, phases: Phases) -> Result<ExitCode> {
        let suites = self.suites()?;
        let targets = Target::all()?;
        let slow = slow_tests()?;
        let mut filter = self.filter();
        if self.changed {
            let paths = changed::paths_since(self.since.as_deref().unwrap_or("main"))?;
            let choice = Choice::new(&paths, &targets, &slow)?;
            println!("{choice}");
            filter.words = choice.tests();
            if self.list || filter.is_empty() {
                return Ok(ExitCode::SUCCESS);
            }
        }
        if self.runs_all() {
            preflight::check()?;
        }
        let journal = if self.runs_all() { Journal::open(self.resume)? } else { Journal::none() };
        let runner = Runner {
            build: if self.lint { DevBuild::Linted } else { DevBuild::Plain },
            builds_releases: self.all || suites.contains(&&RELEASES),
            writes_figures: self.write,
            targets,
            slow,
            filter,
            journal,
            phases,
        };
        runner.run(&suites, &self.without)
    }

    fn filter(&self) -> Filter {
        Filter { packages: self.package.clone(), words: self.filters.clone() }
    }

    /// A filter or a suite beside `--all` narrows the run as it does alone.
    fn runs_all(&self) -> bool {
        self.all && self.suite.is_empty() && self.package.is_empty() && self.filters.is_empty()
    }

    fn suites(&self) -> Result<Vec<&'static Suite>> {
        ensure!(self.changed || self.since.is_none(), "--since needs --changed");
        let has_own_choice = self.all || !self.suite.is_empty() || !self.filter().is_empty();
        ensure!(
            !(self.changed && has_own_choice),
            "--changed chooses the tests; leave out --all, suites, packages and filters"
        );
        let has_plug = self.runs_all() || self.suite.iter().any(|suite| suite.name == "plug");
        ensure!(has_plug || !self.write, "--write needs --plug");
        if self.runs_all() {
            // The default, extended and slow suites have all of its tests.
            return Ok(SUITES.iter().filter(|suite| **suite != RELEASES).collect());
        }
        ensure!(
            !self.resume && self.without.is_empty(),
            "--resume and --without need --all, without a suite, a package or a filter"
        );
        if self.changed {
            return Ok(vec![&CHANGED]);
        }
        self.suite.iter().try_for_each(|suite| suite.check_filter(&self.filter()))?;
        Ok(if self.suite.is_empty() { vec![&DEFAULT] } else { self.suite.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suites_of(line: &str) -> Result<String> {
        let suites = Test::parse(line.split_whitespace()).unwrap().suites()?;
        Ok(Vec::from_iter(suites.iter().map(|suite| suite.name)).join(" "))
    }

    #[test]
    fn each_suite_has_a_switch() {
        for name in "engines moves standby entry plug points recipes s3 gitea releases api kernel"
            .split(' ')
        {
            assert_eq!(suites_of(&format!("--{name}")).unwrap(), name);
        }
        assert_eq!(suites_of("--suite s3 --plug --write").unwrap(), "s3 plug");
        assert_eq!(suites_of("--changed").unwrap(), "changed");
        assert_eq!(suites_of("").unwrap(), "default");
    }

    #[test]
    fn a_suite_of_several_tests_accepts_a_word() {
        for name in "engines moves standby entry points recipes s3 gitea releases kernel".split(' ')
        {
            assert_eq!(suites_of(&format!("--{name} word")).unwrap(), name);
        }
    }

    #[test]
    fn all_has_the_plug_and_the_guests() {
        let expected = "default extended slow gitea install entry networks engines s3 api plug \
                        points recipes moves standby sync sites upgrades kernel";
        assert_eq!(suites_of("--all").unwrap(), expected);
        assert_eq!(suites_of("--all word").unwrap(), "default");
    }

    #[test]
    fn only_the_command_of_the_readme_has_the_installed_engine() {
        let engines_of = |line: &str| {
            let test = Test::parse(line.split_whitespace()).unwrap();
            let suites = test.suites().unwrap();
            Vec::from_iter(suites.iter().map(|suite| suite.engine(&test.filter()).to_string()))
        };
        assert_eq!(engines_of("--lint"), ["installed"]);
        assert_eq!(engines_of("word"), ["current"]);
        assert_eq!(engines_of("--default --extended --plug"), ["installed", "current", "current"]);
    }

    #[test]
    fn a_flag_that_would_do_nothing_is_refused() {
        for line in [
            "--write",
            "--since main",
            "--changed word",
            "--changed --moves",
            "--resume",
            "--without kernel",
            "--all --resume word",
            "--plug word",
            "--api -p jaco",
            "--kernel -p jaco",
        ] {
            assert!(suites_of(line).is_err(), "{line}");
        }
        let unknown = Test::parse(["--suite", "move"].into_iter()).unwrap_err();
        assert!(unknown.output.contains("moves, standby"), "{}", unknown.output);
    }
}
