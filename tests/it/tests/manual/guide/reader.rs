//! Takes the steps of the pages in a terminal, and checks what each command prints.
//!
//! The transcript goes to the standard output.

use std::fs;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use jaco_it::{pause, unix_ms};

use super::directions::{Course, Direction, Kind, Page};
use super::steps::{self, Action, Step};
use super::terminal::{Screen, Terminal};
use super::{excerpt, output};

const PAUSE: Duration = Duration::from_secs(1);

/// The consequence of a step that fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnFailure {
    Stop,
    KeepGoing,
}

/// A person who follows the guide.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    terminal: Terminal,
    course: &'a Course,
    on_failure: OnFailure,
    failures: Vec<String>,
    start_ms: u64,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(terminal: Terminal, course: &'a Course, on_failure: OnFailure) -> Self {
        Reader { terminal, course, on_failure, failures: Vec::new(), start_ms: unix_ms() }
    }

    pub(crate) fn set_up(&mut self) -> Result<()> {
        let course = self.course;
        course.set_up.iter().try_for_each(|step| self.take(course.file, step, &[]))
    }

    pub(crate) fn follow(&mut self, page: &Page, text: &str) -> Result<()> {
        let course = self.course;
        for step in steps::of_page(text).with_context(|| page.name.clone())? {
            let all = course.common.iter().chain(&page.directions);
            let directions: Vec<_> = all.filter(|direction| direction.applies_to(&step)).collect();
            let kinds: Vec<Kind> = directions.iter().map(|direction| direction.kind).collect();
            self.take_hidden(&directions, Kind::Before)?;
            self.take_hidden(&directions, Kind::InsteadOf)?;
            if !kinds.contains(&Kind::Skip) && !kinds.contains(&Kind::InsteadOf) {
                self.take(&page.name, &step, &kinds)?;
            }
            self.take_hidden(&directions, Kind::After)?;
        }
        Ok(())
    }

    /// Returns the failures after which the reader has kept going.
    pub(crate) fn failures(&self) -> &[String] {
        &self.failures
    }

    fn take_hidden(&mut self, directions: &[&Direction], kind: Kind) -> Result<()> {
        let of_kind = directions.iter().filter(|direction| direction.kind == kind);
        let mut steps = of_kind.flat_map(|direction| &direction.steps);
        steps.try_for_each(|step| self.take(self.course.file, step, &[]))
    }

    fn take(&mut self, page: &str, step: &Step, kinds: &[Kind]) -> Result<()> {
        let place = format!("{page}:{}", step.line);
        let seconds = unix_ms().saturating_sub(self.start_ms) / 1000;
        writeln!(io::stdout(), "--- {place}, after {seconds} s")?;
        let Err(error) = self.act(&step.action, kinds) else { return Ok(()) };
        let failure = format!("{place}: {error:#}\n");
        if self.on_failure == OnFailure::Stop {
            bail!("{failure}");
        }
        writeln!(io::stdout(), "FAILED {}", failure.lines().next().unwrap_or_default())?;
        self.failures.push(failure);
        Ok(())
    }

    fn act(&mut self, action: &Action, kinds: &[Kind]) -> Result<()> {
        match action {
            Action::Save { file, text } => self.save(file, text),
            Action::Merge { file, text } => {
                let present = fs::read_to_string(self.terminal.path(file)?);
                let present = present.with_context(|| format!("no {file} for the excerpt"))?;
                self.save(file, &excerpt::merge(&present, text)?)
            }
            Action::Run { command, expected } => {
                let screen = self.run(command, expected, kinds)?;
                writeln!(io::stdout(), "$ {command}\n{}", screen.output)?;
                let Err(error) = check(&screen, expected, kinds) else { return Ok(()) };
                let expected = expected.join("\n");
                bail!("{error}\n$ {command}\nexpected:\n{expected}\nactual:\n{}", screen.output)
            }
        }
    }

    fn save(&mut self, file: &str, text: &str) -> Result<()> {
        let path = self.terminal.path(file)?;
        fs::create_dir_all(path.parent().context("a file has a directory")?)?;
        fs::write(path, text)?;
        Ok(writeln!(io::stdout(), "saved {file}")?)
    }

    fn run(&mut self, command: &str, expected: &[String], kinds: &[Kind]) -> Result<Screen> {
        let patience = self.patience();
        if kinds.contains(&Kind::Interrupt) {
            let is_shown = |shown: &str| output::first_missing(expected, shown).is_none();
            return self.terminal.run_until(command, patience, is_shown);
        }
        let start_ms = unix_ms();
        loop {
            let screen = self.terminal.run(command)?;
            let waited = Duration::from_millis(unix_ms().saturating_sub(start_ms));
            let may_repeat = kinds.contains(&Kind::Repeat) && waited < patience;
            if !may_repeat || check(&screen, expected, kinds).is_ok() {
                return Ok(screen);
            }
            pause(PAUSE);
        }
    }

    /// Returns the time to wait for an output. A run that expects differences waits less.
    fn patience(&self) -> Duration {
        match self.on_failure {
            OnFailure::Stop => Duration::from_secs(90),
            OnFailure::KeepGoing => Duration::from_secs(8),
        }
    }
}

fn check(screen: &Screen, expected: &[String], kinds: &[Kind]) -> Result<()> {
    let must_fail = output::shows_failure(expected) || kinds.contains(&Kind::ExpectFailure);
    // An interrupted command has no exit code.
    let code = screen.exit_code.unwrap_or(0);
    ensure!((code != 0) == must_fail, "the command exits with {code}");
    if let Some(line) = output::first_missing(expected, &screen.output) {
        bail!("the output lacks the line: {line}");
    }
    Ok(())
}
