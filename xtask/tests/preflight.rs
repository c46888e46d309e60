//! The README's commands refuse a machine that cannot run labs, before they install or build.
//!
//! Each test starts as root, and takes one thing away.

#![cfg(test)]

use std::process::Command;

use jaco_it::Run;

/// It may still read the clone and the toolchain, which can be in root's home.
const AS_NOBODY: &str = "setpriv --reuid 65534 --regid 65534 --clear-groups \
                         --inh-caps +dac_read_search --ambient-caps +dac_read_search";

/// Runs a task after `prefix`, in its own mount namespace. Returns the error with which it must end.
fn refusal(prefix: &str, task: &str) -> String {
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "sh", "-ec", &format!(r#"{prefix} "$0" {task}"#)]);
    shell.arg(env!("CARGO_BIN_EXE_xtask")).env("CI", "true");
    let run = Run::of(&mut shell).unwrap().exits(1).unwrap();
    assert!(!run.stdout.contains("install") && !run.stdout.contains("build"), "{run:?}");
    run.stderr
}

#[test]
fn a_user_gets_a_line_for_sudo_that_needs_no_rustup() {
    let error = refusal(AS_NOBODY, "demo --nodes 3");
    let line = error.lines().find_map(|line| line.trim().strip_prefix("sudo ")).expect(&error);
    let cargo = line.strip_suffix(" xtask demo --nodes 3").expect(line);
    // sudo clears the environment like this.
    let mut shell = Command::new("sh");
    shell.env_clear().env("HOME", "/nonexistent").args(["-c", &format!("{cargo} --version")]);
    assert!(Run::of(&mut shell).unwrap().exits(0).unwrap().stdout.starts_with("cargo 1."));
}

#[test]
fn root_in_a_container_learns_what_it_lacks() {
    for (prefix, cause) in [
        ("setpriv --bounding-set -sys_admin --inh-caps -all", "cannot set up a namespace"),
        ("setpriv --bounding-set -net_admin --inh-caps -all", "lacks CAP_NET_ADMIN"),
        ("mount --bind -o ro /proc/sys /proc/sys;", "cannot set up a namespace"),
        ("mount -t tmpfs -o ro none /sys/fs/cgroup;", "cannot create a control group"),
        ("mount -t tmpfs none /sys/fs/cgroup;", "has no control groups"),
    ] {
        let error = refusal(prefix, "demo");
        assert!(error.contains(cause) && error.contains("--privileged"), "{prefix}: {error}");
    }
}

#[test]
fn a_small_disk_is_refused() {
    let error =
        refusal("mount -t tmpfs -o X-mount.mkdir,size=100m none /var/lib/jaco-lab;", "demo");
    assert!(error.contains("the disk of /var/lib/jaco-lab has 0.1 GB free"), "{error}");
    let error = refusal(
        "mount -t tmpfs -o size=100m none /dev/shm; CARGO_BUILD_BUILD_DIR=/dev/shm",
        "test",
    );
    assert!(error.contains("the disk of /dev/shm has 0.1 GB free"), "{error}");
}

#[test]
fn in_ci_no_lab_is_left_out() {
    let error = refusal(AS_NOBODY, "test");
    assert!(error.starts_with("error: labs need root") && error.contains("CI is set"), "{error}");
}
