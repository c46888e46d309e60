//! Gives the verbs their files, and keeps them from the user's Docker, logins and contexts.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::{env, fs, thread};

const MARKER: &str = "WAIT_TEST_HOME";
const COMPOSE: &str = "name: shop\nservices:\n  web:\n    image: registry.test/web:1\n";
/// A `git` that only names the current directory as the root of a checkout.
const GIT: &str = "#!/bin/sh\n[ \"$*\" = 'rev-parse --show-toplevel' ] && pwd -P\n";

pub(super) fn is_entered() -> bool {
    env::var_os(MARKER).is_some()
}

/// Runs the current test in a process whose home and `PATH` are a temporary directory.
pub(super) fn run_test_inside() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path();
    fs::create_dir(home.join("project")).unwrap();
    fs::write(home.join("project/compose.yaml"), COMPOSE).unwrap();
    fs::write(home.join("value"), "text").unwrap();
    fs::write(home.join("git"), GIT).unwrap();
    fs::set_permissions(home.join("git"), fs::Permissions::from_mode(0o700)).unwrap();
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", thread::current().name().unwrap()]).current_dir(home);
    command.env_clear().envs([MARKER, "HOME", "PATH"].map(|name| (name, home)));
    command.envs(env::vars_os().filter(|(name, _)| name == "RUST_MIN_STACK"));
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains(" 1 passed"), "{text}");
}
