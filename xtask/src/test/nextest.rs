//! Installs and starts cargo-nextest, which runs each test in its own process, and reads its output.

use std::env;
use std::fs;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::{DevBuild, cpu_log};

use super::cpu;
use crate::phases::Phases;
use crate::workspace::{cargo, step, target_dir};

/// The version for machines that have none.
const PACKAGE: &str = "cargo-nextest@0.9.155";

/// Returns `cargo nextest run`. A missing nextest is first built into the target directory.
pub(super) fn command(build: DevBuild) -> Result<Command> {
    let tools = target_dir()?.join("tools");
    let search = env::var_os("PATH").unwrap_or_default();
    let search = env::join_paths(env::split_paths(&search).chain([tools.join("bin")]))?;
    let version = cargo(["nextest", "--version"])?.env("PATH", &search).output()?;
    if !version.status.success() {
        // It mostly waits for the tests, so optimising it would take longer than it saves.
        let mut install = cargo(["install", "--locked", "--debug", PACKAGE])?;
        install.args(["--no-default-features", "--features=default-no-update", "--root"]);
        install.arg(&tools).env("PATH", &search);
        install.env("CARGO_PROFILE_DEV_DEBUG", "0").env("CARGO_INCREMENTAL", "0");
        step("build the test runner", &mut install)?;
    }
    let mut command = build.cargo(&["nextest", "run"])?;
    // Only a plain `cargo test` ignores tests. Here the filterset decides.
    command.arg("--run-ignored=all").env("PATH", search);
    Ok(command)
}

/// Runs the tests, and returns true if all have passed. `on_pass` gets the name and the duration of
/// each test that passes at its first try.
pub(super) fn run(
    mut nextest: Command,
    suite: &str,
    phases: &mut Phases,
    on_pass: impl FnMut(&str, Duration) -> Result<()>,
) -> Result<bool> {
    println!("==> test");
    let log = target_dir()?.join(format!("cpu-times-{suite}.txt"));
    fs::write(&log, "")?;
    match cpu::check_support() {
        Ok(()) => {
            // This path leads to the running program, also after a build has replaced its file.
            let wrapper = format!("/proc/{}/exe {}", std::process::id(), cpu::WRAPPER_TASK);
            nextest.arg(format!("--config=target.'cfg(unix)'.runner='{wrapper}'"));
            nextest.env(cpu_log::VARIABLE, &log);
        }
        Err(error) => println!("CPU time is neither shared out nor counted: {error:#}"),
    }
    if io::stderr().is_terminal() {
        nextest.env("CARGO_TERM_COLOR", "always");
    }
    let mut child = nextest.stderr(Stdio::piped()).spawn().context("cannot start nextest")?;
    let output = BufReader::new(child.stderr.take().context("no output of nextest")?);
    let tables = || {
        phases.end("tests");
        Ok(format!("\n{}\n{}\n", phases.take_table(), cpu::table(&fs::read_to_string(&log)?)))
    };
    let forwarded = forward_output(output, &mut io::stderr().lock(), on_pass, tables);
    let status = child.wait().context("cannot wait for nextest")?;
    cpu::remove_left_groups();
    forwarded.map(|()| status.success())
}

/// Forwards nextest's output and inserts the tables before its summary, which must stay last.
fn forward_output(
    output: impl BufRead,
    out: &mut impl Write,
    mut on_pass: impl FnMut(&str, Duration) -> Result<()>,
    mut tables: impl FnMut() -> Result<String>,
) -> Result<()> {
    // A divider is held back for one line, so that the tables go above the summary's divider.
    let mut divider = Vec::new();
    for line in output.split(b'\n') {
        let mut line = line?;
        line.push(b'\n');
        let text = without_colours(&String::from_utf8_lossy(&line));
        if let Some((test, time)) = parse_pass(&text) {
            on_pass(test, time)?;
        }
        if text.trim_start().starts_with("Summary [") {
            write!(out, "{}", tables()?)?;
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

/// Parses a line such as `PASS [   9.991s] ( 716/1424) jaco-it::ingress a_name`.
fn parse_pass(line: &str) -> Option<(&str, Duration)> {
    let (time, rest) = line.trim().strip_prefix("PASS [")?.split_once("s] (")?;
    let (_, test) = rest.split_once(") ")?;
    Some((test, Duration::try_from_secs_f64(time.trim().parse().ok()?).ok()?))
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
    fn passes_are_read_with_and_without_colours() {
        let test = |ms, name| Some((name, Duration::from_millis(ms)));
        for (line, is) in [
            ("     PASS [   9.991s] ( 716/1424) it::door a_name\n", test(9_991, "it::door a_name")),
            ("\u{1b}[32;1m PASS\u{1b}[0m [   0.004s] (1/2) x\u{1b}[36m y\u{1b}[0m", test(4, "x y")),
            ("        FAIL [ 103.770s] (723/1424) it::nets b", None),
            ("  TRY 2 PASS [ 103.770s] (723/1424) it::nets b", None),
            ("        SLOW [> 60.000s] (───) it::names c", None),
            ("     Summary [1461.095s] 1424 tests run: 1423 passed", None),
        ] {
            assert_eq!(parse_pass(&without_colours(line)), is, "{line}");
        }
    }

    #[test]
    fn the_runners_summary_stays_the_end() {
        let tests = "────\n Nextest run\n PASS [ 2.000s] (1/2) a b\n FAIL [ 7.000s] (2/2) a c\n";
        let summary = "────\n Summary [ 9.000s] 2 tests run: 1 passed\n";
        let mut out = Vec::new();
        let mut passed = Vec::new();
        let on_pass = |test: &str, _| {
            passed.push(test.to_owned());
            Ok(())
        };
        let output = format!("{tests}{summary}");
        forward_output(output.as_bytes(), &mut out, on_pass, || Ok("tables\n".into())).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), format!("{tests}tables\n{summary}"));
        assert_eq!(passed, ["a b"]);
    }
}
