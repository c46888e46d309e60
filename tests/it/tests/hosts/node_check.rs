//! `jaco node check` on hosts whose engine or kernel denies something. Each only gets a warning.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use jaco_it::{Run, jaco_binary, list};
use jaco_lab::{Host, Lab, LabOptions};
use serde_json::json;

const TRIAL: [&str; 5] = ["container", "mount", "pause", "signal", "memory"];

/// Stands for a kernel that refuses a pause, and has no memory cgroup.
const LIMITED_RUNTIME: &str = r#"#!/bin/sh
for argument; do
    test "$argument" != pause || { echo "no freezer" >&2; exit 1; }
    test "$previous" != --bundle || sed -i 's/"limit":[0-9]*/"limit":-1/; s/"swap":[0-9]*/"swap":-1/' "$argument/config.json"
    previous=$argument
done
exec runc "$@"
"#;

#[test]
fn the_trial_container_finds_what_a_host_denies() -> Result<()> {
    let lab = Lab::up(LabOptions::new("node-check", 1))?;
    let host = &lab.hosts()[0];
    ensure!(warnings(host, "")?.is_empty(), "a sound host gets a warning");

    let hidden_directory = "mount -t tmpfs none /srv;";
    warns(host, hidden_directory, &[("mount", "secrets, configs")])?;

    // With this profile, the kernel itself denies the system call, as AppArmor would.
    let deny = |name: &str| {
        let denied = json!({ "names": [name], "action": "SCMP_ACT_ERRNO" });
        let profile = host.data_dir().join(format!("no-{name}.json"));
        let rules = json!({ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [denied] });
        fs::write(&profile, rules.to_string())?;
        host.configure_engine(&json!({ "seccomp-profile": profile }))
    };
    deny("kill")?;
    warns(host, "", &[("signal", "between its processes: Operation not permitted")])?;
    // Docker's snap fails at this call.
    deny("execve")?;
    warns(host, "", &[("container", "operation not permitted")])?;

    let runtime = host.data_dir().join("limited-runc");
    fs::write(&runtime, LIMITED_RUNTIME)?;
    fs::set_permissions(&runtime, Permissions::from_mode(0o755))?;
    let runtimes = json!({ "limited": { "path": runtime } });
    host.configure_engine(&json!({ "runtimes": runtimes, "default-runtime": "limited" }))?;
    warns(host, "", &[("pause", "standbys that pause"), ("memory", "cgroup_enable=memory")])?;
    lab.down()
}

fn warns(host: &Host, preparation: &str, expected: &[(&str, &str)]) -> Result<()> {
    let found = warnings(host, preparation)?;
    ensure!(found.len() == expected.len(), "{found:#?}");
    for ((id, text), (expected_id, words)) in found.iter().zip(expected) {
        ensure!(id == expected_id && text.contains(words), "{found:#?}");
    }
    Ok(())
}

/// Returns the id and the text of each warning of the trial. The check runs in a mount namespace of
/// its own after `preparation`, and must pass and leave nothing behind.
fn warnings(host: &Host, preparation: &str) -> Result<Vec<(String, String)>> {
    let settings = format!("--set data_dir=/srv/jaco --set docker_host={}", host.docker_host());
    let script = format!("{preparation} exec \"$0\" -o json node check {settings}");
    let mut check = host.command("unshare");
    check.args(["--mount", "sh", "-ec", &script]).arg(jaco_binary()?);
    let report = Run::of(&mut check)?.exits(0)?.json()?;
    let left = host.docker_output(&["ps", "--all", "--quiet"])?
        + &host.docker_output(&["images", "--all", "--quiet"])?;
    ensure!(left.is_empty(), "left behind: {left}");
    ensure!(fs::read_dir(host.path("/srv"))?.next().is_none(), "a directory is left behind");

    let mut found = Vec::new();
    let mut has_run = false;
    for check in list(&report["checks"])? {
        let id = check["id"].as_str().context("no id")?;
        has_run |= id == TRIAL[0];
        if TRIAL.contains(&id) && check["result"] != "ok" {
            found.push((id.to_owned(), check.to_string()));
        }
    }
    ensure!(has_run, "no trial: {report:#}");
    Ok(found)
}
