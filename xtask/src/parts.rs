//! The parts of a run with their times, and the runner of the tests as the last of them.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::background::{Background, Times};
use crate::run::step;

/// Tests that are named as the slowest.
const SLOWEST: usize = 15;

/// The parts that have ended, and the begin of the next.
#[derive(Debug)]
pub(crate) struct Parts {
    ended: Times,
    /// The checks that run beside the tests.
    pub(crate) background: Background,
    begun: Instant,
}

impl Parts {
    /// Begins the first part.
    pub(crate) fn begin() -> Self {
        Self { ended: Vec::new(), background: Background::default(), begun: now() }
    }

    /// Ends a part, all since the one before.
    pub(crate) fn end(&mut self, name: &'static str) {
        self.ended.push((name, self.begun.elapsed()));
        self.begun = now();
    }

    /// Announces and runs a command as a part; its failure is an error.
    pub(crate) fn run(&mut self, name: &'static str, command: &mut Command) -> Result<()> {
        step(name, command)?;
        self.end(name);
        Ok(())
    }

    /// Runs nextest as the last part.
    pub(crate) fn test(self, nextest: &mut Command) -> Result<ExitStatus> {
        println!("==> test");
        if io::stderr().is_terminal() {
            nextest.args(["--color", "always"]);
        }
        let mut child = nextest.stderr(Stdio::piped()).spawn().context("cannot start nextest")?;
        let told = BufReader::new(child.stderr.take().context("no output of nextest")?);
        let checked = self.pass_on(told, &mut io::stderr().lock());
        checked.and(child.wait().context("nextest is lost"))
    }

    /// Passes on what nextest says. Where the time went is told before its summary, so that this
    /// stays the end.
    fn pass_on(mut self, told: impl BufRead, out: &mut impl Write) -> Result<()> {
        let mut checked = Ok(Times::new());
        let mut tests = BTreeSet::new();
        // The line that divides the summary from the tests comes before it.
        let mut divider = Vec::new();
        for line in told.split(b'\n') {
            let mut line = line?;
            line.push(b'\n');
            let text = without_colours(&String::from_utf8_lossy(&line));
            tests.extend(ended_test(&text));
            if text.trim_start().starts_with("Starting ") {
                self.background.start();
            }
            if text.trim_start().starts_with("Summary [") {
                self.end("tests");
                checked = self.background.finish();
                self.end("the rest of the checks beside the tests");
                write!(out, "{}", self.table(checked.as_deref().unwrap_or_default(), &tests))?;
            }
            out.write_all(&std::mem::take(&mut divider))?;
            if text.starts_with('─') {
                divider = line;
            } else {
                out.write_all(&line)?;
            }
        }
        out.write_all(&divider)?;
        // No check is skipped, whatever the runner printed.
        checked.and(self.background.finish()).map(drop)
    }

    fn table(&self, checks: &[(&str, Duration)], tests: &BTreeSet<(Duration, String)>) -> String {
        let all: f64 = self.ended.iter().map(|(_, time)| time.as_secs_f64()).sum();
        let mut table = format!("\n{all:>7.0} s  in all, of which\n");
        for (name, time) in &self.ended {
            let time = time.as_secs_f64();
            table += &format!("{time:>7.0} s  {:>3.0} %  {name}\n", 100.0 * time / all);
        }
        for (name, time) in checks {
            table += &format!("{:>7.0} s  beside the tests: {name}\n", time.as_secs_f64());
        }
        table += "\nThe slowest tests:\n";
        for (time, test) in tests.iter().rev().take(SLOWEST) {
            table += &format!("{:>7.0} s  {test}\n", time.as_secs_f64());
        }
        table + "\n"
    }
}

#[expect(clippy::disallowed_methods, reason = "how long parts take is what is told here")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Time and name of a test in the line that tells of its end, such as
/// `PASS [   9.991s] ( 716/1424) jaco-it::ingress a_name`.
fn ended_test(line: &str) -> Option<(Duration, String)> {
    let (word, rest) = line.trim_start().split_once(" [")?;
    let (time, rest) = rest.split_once("s] (")?;
    let (_, name) = rest.split_once(") ")?;
    let time = Duration::try_from_secs_f64(time.trim().parse().ok()?).ok()?;
    let is_end = word.ends_with("PASS") || word.ends_with("FAIL") || word.ends_with("TIMEOUT");
    is_end.then(|| (time, name.trim_end().to_owned()))
}

fn without_colours(text: &str) -> String {
    let mut parts = text.split('\u{1b}');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |all, part| all + part.split_once('m').map_or("", |(_, rest)| rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ends_of_tests_are_read_with_and_without_colours() {
        let test = |ms, name: &str| Some((Duration::from_millis(ms), name.to_owned()));
        for (line, is) in [
            ("     PASS [   9.991s] ( 716/1424) it::door a_name\n", test(9_991, "it::door a_name")),
            ("  TRY 1 FAIL [ 103.770s] (723/1424) it::nets b", test(103_770, "it::nets b")),
            ("\u{1b}[32;1m PASS\u{1b}[0m [   0.004s] (1/2) x\u{1b}[36m y\u{1b}[0m", test(4, "x y")),
            ("        SLOW [> 60.000s] (───) it::names c", None),
            ("     Summary [1461.095s] 1424 tests run: 1423 passed", None),
        ] {
            assert_eq!(ended_test(&without_colours(line)), is, "{line}");
        }
    }

    #[test]
    fn a_check_that_fails_beside_the_tests_fails_the_run() {
        for told in [" Starting 1 test\n Summary [ 1.000s] 1 test run: 1 passed\n", ""] {
            let mut parts = Parts::begin();
            parts.background.add("lints", Command::new("false"));
            let error = parts.pass_on(told.as_bytes(), &mut Vec::new()).unwrap_err();
            assert!(error.to_string().starts_with("lints failed"), "{error}");
        }
    }

    #[test]
    fn the_runners_summary_stays_the_end() {
        let told = "────\n Nextest run\n PASS [ 2.000s] (1/2) a b\n PASS [ 7.000s] (2/2) a c\n\
                    ────\n Summary [ 9.000s] 2 tests run: 2 passed\n";
        let mut out = Vec::new();
        let mut parts = Parts::begin();
        parts.end("build");
        parts.pass_on(told.as_bytes(), &mut out).unwrap();
        let out = String::from_utf8(out).unwrap();
        let (tests, summary) = told.split_at(told.rfind("────").unwrap());
        let table = out.strip_prefix(tests).and_then(|rest| rest.strip_suffix(summary)).unwrap();
        assert!(table.contains(" %  build\n") && table.contains(" %  tests\n"), "{table}");
        assert!(table.ends_with("7 s  a c\n      2 s  a b\n\n"), "{table}");
    }
}
