//! Runs each test in a control group, which gives it its share of the CPU and counts its time.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::CpuGroup;
use jaco_lab::cpu_log::{self, Consumer};

use crate::workspace::exit_code;

/// The first argument with which nextest starts this program around a test.
pub(crate) const WRAPPER_TASK: &str = "run-in-group";

/// The start of a group's name. The rest is the process id of its maker.
const GROUP_PREFIX: &str = "jaco-test-";

/// Number of tests in the table.
const DEAREST: usize = 15;

/// Returns the weight of a test in this group of `.config/nextest.toml`. A lab's hosts have 100.
fn weight_of(test_group: &str) -> u32 {
    match test_group {
        // These have no deadlines, and use the time in which the others wait.
        "compute" => 1,
        // The drivers' tests are short, have the closest deadlines, and are not retried.
        "@global" => 300,
        _ => 100,
    }
}

/// Fails without root, or where the control groups are read-only.
pub(super) fn check_support() -> Result<()> {
    own_group(weight_of("")).map(CpuGroup::remove_if_empty)
}

/// Runs a test binary with its arguments.
pub(crate) fn run_in_group(mut args: impl Iterator<Item = OsString>) -> Result<ExitCode> {
    let program = args.next().context("the test binary is missing")?;
    let Ok(test_group) = env::var("NEXTEST_TEST_GROUP") else {
        return Err(Command::new(program).args(args).exec()).context("cannot list the tests");
    };
    let group = own_group(weight_of(&test_group))?;
    let mut test = group.command(&Command::new(program));
    // No test needs cargo's directories, which each program of a lab would search for each library.
    test.args(args).env_remove("LD_LIBRARY_PATH");
    let status = test.status().context("cannot start the test")?;
    cpu_log::record(Consumer::Test, group.time()?)?;
    group.remove_if_empty();
    ensure!(status.code().is_some(), "the test has ended with {status}");
    Ok(exit_code(status))
}

fn own_group(weight: u32) -> Result<CpuGroup> {
    let group = CpuGroup::create(&format!("{GROUP_PREFIX}{}", std::process::id()))?;
    group.set_weight(weight)?;
    Ok(group)
}

/// Removes the groups of tests that were killed, or whose processes have outlived them.
pub(super) fn remove_left_groups() {
    for (name, group) in CpuGroup::list() {
        let Some(maker) = name.strip_prefix(GROUP_PREFIX) else { continue };
        if !Path::new("/proc").join(maker).is_dir() {
            group.remove_if_empty();
        }
    }
}

/// A time for each [`Consumer`].
type Times = [Duration; Consumer::ALL.len()];

/// Returns the sum of a log and its dearest tests.
pub(super) fn table(log: &str) -> String {
    let mut by_test: BTreeMap<&str, Times> = BTreeMap::new();
    let mut sum = Times::default();
    for (test, consumer, time) in log.lines().filter_map(cpu_log::parse) {
        by_test.entry(test).or_default()[consumer as usize] += time;
        sum[consumer as usize] += time;
    }
    let mut rows = Vec::from_iter(by_test);
    rows.sort_by_key(|(_, times)| Reverse(times.iter().sum::<Duration>()));
    rows.truncate(DEAREST);
    rows.insert(0, ("all tests", sum));

    let names = Consumer::ALL.map(|consumer| format!("{:>11}", consumer.name())).concat();
    let mut table = format!("CPU seconds{names}\n");
    let cell = |time: Duration| format!("{:>11.0}", time.as_secs_f64());
    for (test, times) in rows {
        table += &format!("{}{}  {test}\n", cell(times.iter().sum()), times.map(cell).concat());
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_labs_and_tries_of_a_test_add_up() {
        let log =
            "9000 test sim seeds\n4000 engines it::a b\n5000 engines it::a b\n2000 test it::a b\n";
        let squeeze = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
        assert_eq!(
            Vec::from_iter(table(log).lines().map(squeeze)),
            [
                "CPU seconds test daemons engines containers",
                "20 11 0 9 0 all tests",
                "11 2 0 9 0 it::a b",
                "9 9 0 0 0 sim seeds",
            ]
        );
    }
}
