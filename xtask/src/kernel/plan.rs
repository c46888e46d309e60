//! The list of test runs in the guest, with their environments and arguments.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use jaco_lab::DevBuild;
use serde_json::Value;

/// One run of a test binary in the guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    /// The name in the report.
    pub(super) name: &'static str,
    /// The path on the host.
    pub(super) binary: PathBuf,
    /// Space-separated `NAME=value` pairs.
    pub(super) environment: &'static str,
    /// Filters and options for the test runner.
    pub(super) arguments: String,
    /// A shell command to run in the guest first.
    pub(super) before: &'static str,
}

/// A run whose binary is not yet built.
struct Row {
    name: &'static str,
    target: &'static str,
    before: &'static str,
    environment: &'static str,
    arguments: &'static str,
}

/// Packages and their test targets.
const TARGETS: [(&str, &str); 3] =
    [("jaco-netmesh", "netns"), ("jaco-firewall", "kernel"), ("jaco-dns", "dns")];

/// Commands that disable and enable the kernel's module autoloading.
const NO_MODULES: &str = "modprobe -a bridge veth tun; echo /bin/false > /proc/sys/kernel/modprobe";
const MODULES: &str = "echo /sbin/modprobe > /proc/sys/kernel/modprobe";

/// The first run checks that a missing WireGuard module is detected. It leaves the module unloaded,
/// so the second run covers autoloading.
const ROWS: [Row; 7] = [
    Row {
        name: "mesh-without-module",
        target: "netns",
        before: NO_MODULES,
        environment: "JACO_TEST_MESH_OFFER=userspace",
        arguments: "choice::",
    },
    Row {
        name: "mesh-with-module",
        target: "netns",
        before: MODULES,
        environment: "JACO_TEST_MESH_OFFER=kernel",
        arguments: "choice::the_kernels_tunnel_is_chosen_where_there_is_one",
    },
    Row {
        name: "mesh-kernel",
        target: "netns",
        before: "",
        environment: "JACO_TEST_MESH=kernel JACO_TEST_MESH_OFFER=kernel",
        arguments: "--skip helper::",
    },
    Row {
        name: "mesh-kernel-userspace",
        target: "netns",
        before: "",
        environment: "JACO_TEST_MESH=kernel,userspace",
        arguments: "--skip helper:: --skip choice::",
    },
    Row {
        name: "mesh-userspace-kernel",
        target: "netns",
        before: "",
        environment: "JACO_TEST_MESH=userspace,kernel",
        arguments: "--skip helper:: --skip choice::",
    },
    Row { name: "firewall", target: "kernel", before: "", environment: "", arguments: "" },
    // These tests use per-process addresses, because nextest gives each test its own process.
    Row { name: "dns", target: "dns", before: "", environment: "", arguments: "--test-threads=1" },
];

/// Builds the test binaries and returns the selected runs.
pub(super) fn runs(filters: &[String]) -> Result<Vec<Run>> {
    let mut command =
        DevBuild::Plain.cargo(&["test", "--no-run", "--message-format=json-render-diagnostics"])?;
    for (package, target) in TARGETS {
        command.args(["--package", package, "--test", target]);
    }
    let output = command.stderr(Stdio::inherit()).output().context("cannot start cargo")?;
    ensure!(output.status.success(), "cargo test --no-run: {}", output.status);
    let built = binaries(&String::from_utf8_lossy(&output.stdout));
    planned(&built, filters)
}

fn planned(built: &BTreeMap<String, PathBuf>, filters: &[String]) -> Result<Vec<Run>> {
    // A filter that names a run selects it. Other filters are passed to every test binary.
    let (names, tests): (Vec<&String>, Vec<&String>) =
        filters.iter().partition(|filter| ROWS.iter().any(|row| row.name == filter.as_str()));
    // The filters become part of a shell script.
    for test in &tests {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_:".contains(c);
        ensure!(test.chars().all(is_plain), "{test} is not a valid test filter");
    }
    let is_picked = |row: &&Row| names.is_empty() || names.iter().any(|name| *name == row.name);
    let run = |row: &Row| {
        let binary = built.get(row.target).with_context(|| format!("no test {}", row.target))?;
        let words = [row.arguments].into_iter().chain(tests.iter().map(|test| test.as_str()));
        let arguments = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
        let (name, before, environment) = (row.name, row.before, row.environment);
        Ok(Run { name, binary: binary.clone(), environment, arguments, before })
    };
    ROWS.iter().filter(is_picked).map(run).collect()
}

/// The executables in cargo's messages, by the name of their target.
fn binaries(messages: &str) -> BTreeMap<String, PathBuf> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let binary = |message: Value| {
        let path = message.get("executable")?.as_str()?.into();
        Some((message.get("target")?.get("name")?.as_str()?.to_owned(), path))
    };
    messages.filter_map(binary).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn built() -> BTreeMap<String, PathBuf> {
        let messages = "{\"reason\":\"compiler-artifact\",\"executable\":null}\n\
            {\"target\":{\"name\":\"netns\"},\"executable\":\"/t/netns\"}\n\
            {\"target\":{\"name\":\"kernel\"},\"executable\":\"/t/kernel\"}\n\
            {\"target\":{\"name\":\"dns\"},\"executable\":\"/t/dns\"}\n";
        binaries(messages)
    }

    #[test]
    fn every_row_has_its_binary() {
        let runs = planned(&built(), &[]).unwrap();
        assert_eq!(runs.len(), ROWS.len());
        assert_eq!(runs[0].binary, PathBuf::from("/t/netns"));
        assert!(planned(&BTreeMap::new(), &[]).is_err());
    }

    #[test]
    fn filters_pick_runs_and_tests() {
        let runs = planned(&built(), &["firewall".to_owned(), "table::".to_owned()]).unwrap();
        assert_eq!(runs.len(), 1);
        assert_eq!((runs[0].name, runs[0].arguments.as_str()), ("firewall", "table::"));
        assert!(planned(&built(), &["a; reboot".to_owned()]).is_err());
    }
}
