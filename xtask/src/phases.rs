//! Times the phases of a CI or test run, and adds the timings to nextest's output.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::workspace::step;

/// Number of slowest tests to list.
const SLOWEST: usize = 15;

/// The durations of the finished phases and the start of the current one.
#[derive(Debug)]
pub(crate) struct Phases {
    ended: Vec<(&'static str, Duration)>,
    started: Instant,
}

impl Phases {
    /// Starts the first phase.
    pub(crate) fn begin() -> Self {
        Self { ended: Vec::new(), started: now() }
    }

    /// Records the current phase under `name` and starts the next.
    pub(crate) fn end(&mut self, name: &'static str) {
        self.ended.push((name, self.started.elapsed()));
        self.started = now();
    }

    /// Runs a command that must succeed as one phase.
    pub(crate) fn run(&mut self, name: &'static str, command: &mut Command) -> Result<()> {
        step(name, command)?;
        self.end(name);
        Ok(())
    }

    /// Runs nextest as the last phase.
    pub(crate) fn test(self, nextest: &mut Command) -> Result<ExitStatus> {
        println!("==> test");
        if io::stderr().is_terminal() {
            nextest.env("CARGO_TERM_COLOR", "always");
        }
        let mut child = nextest.stderr(Stdio::piped()).spawn().context("cannot start nextest")?;
        let output = BufReader::new(child.stderr.take().context("no output of nextest")?);
        let forwarded = self.forward_output(output, &mut io::stderr().lock());
        forwarded.and(child.wait().context("cannot wait for nextest"))
    }

    /// Forwards nextest's output and inserts the timings before its summary, which must stay last.
    fn forward_output(mut self, output: impl BufRead, out: &mut impl Write) -> Result<()> {
        let mut tests = BTreeSet::new();
        // A divider is held back for one line, so that the timings go above the summary's divider.
        let mut divider = Vec::new();
        for line in output.split(b'\n') {
            let mut line = line?;
            line.push(b'\n');
            let text = without_colours(&String::from_utf8_lossy(&line));
            tests.extend(parse_test_result(&text));
            if text.trim_start().starts_with("Summary [") {
                self.end("tests");
                write!(out, "{}", self.table(&tests))?;
            }
            out.write_all(&std::mem::take(&mut divider))?;
            if text.starts_with('─') {
                divider = line;
            } else {
                out.write_all(&line)?;
            }
        }
        Ok(out.write_all(&divider)?)
    }

    fn table(&self, tests: &BTreeSet<(Duration, String)>) -> String {
        let all: f64 = self.ended.iter().map(|(_, time)| time.as_secs_f64()).sum();
        let mut table = format!("\n{all:>7.0} s  in total, of which\n");
        for (name, time) in &self.ended {
            let time = time.as_secs_f64();
            table += &format!("{time:>7.0} s  {:>3.0} %  {name}\n", 100.0 * time / all);
        }
        table += "\nThe slowest tests:\n";
        for (time, test) in tests.iter().rev().take(SLOWEST) {
            table += &format!("{:>7.0} s  {test}\n", time.as_secs_f64());
        }
        table + "\n"
    }
}

#[expect(clippy::disallowed_methods, reason = "tasks report their wall time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Parses the duration and name from a result line such as
/// `PASS [   9.991s] ( 716/1424) jaco-it::ingress a_name`.
fn parse_test_result(line: &str) -> Option<(Duration, String)> {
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
            assert_eq!(parse_test_result(&without_colours(line)), is, "{line}");
        }
    }

    #[test]
    fn the_runners_summary_stays_the_end() {
        let output = "────\n Nextest run\n PASS [ 2.000s] (1/2) a b\n PASS [ 7.000s] (2/2) a c\n\
                    ────\n Summary [ 9.000s] 2 tests run: 2 passed\n";
        let mut out = Vec::new();
        let mut phases = Phases::begin();
        phases.end("build");
        phases.forward_output(output.as_bytes(), &mut out).unwrap();
        let out = String::from_utf8(out).unwrap();
        let (tests, summary) = output.split_at(output.rfind("────").unwrap());
        let table = out.strip_prefix(tests).and_then(|rest| rest.strip_suffix(summary)).unwrap();
        assert!(table.contains(" %  build\n") && table.contains(" %  tests\n"), "{table}");
        assert!(table.ends_with("7 s  a c\n      2 s  a b\n\n"), "{table}");
    }
}
