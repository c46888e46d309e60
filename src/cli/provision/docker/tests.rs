//! Tests of the decision to install Docker, and of the script that runs the commands.

use super::*;
use std::fs;
use std::process::Command;

#[test]
fn each_distribution_gets_the_package_of_its_closest_relative() {
    for (distribution, wanted) in [
        ("ubuntu debian", " docker.io && "),
        ("amzn fedora", "dnf install --assumeyes docker && "),
        ("rocky rhel centos fedora", " docker-ce && "),
        ("ol fedora", " docker-ce && "),
        ("fedora ", " moby-engine && "),
        ("opensuse-leap suse opensuse", "zypper "),
        ("manjaro arch", "pacman "),
        ("nixos ", "https://docs.docker.com/engine/install/"),
        ("", "https://docs.docker.com/engine/install/"),
    ] {
        let fault = decide("a", Found::Nothing, distribution, Consent::Missing).unwrap_err();
        assert!(fault.detail("hint").unwrap().contains(wanted), "{distribution}");
    }
}

#[test]
fn only_a_known_system_without_docker_gets_it_and_only_with_consent() {
    let mut installed = Vec::new();
    for survey in ["nothing", "engine", "snap", "podman", "data", "", "nothing\nGoodbye"] {
        for distribution in ["debian", "nixos"] {
            for consent in [Consent::Given, Consent::Ask, Consent::Missing] {
                if let Ok(Some(plan)) = decide("a", Found::parse(survey), distribution, consent) {
                    installed.push((survey, distribution, plan.consent));
                }
            }
        }
    }
    let wanted = [("nothing", "debian", Consent::Given), ("nothing", "debian", Consent::Ask)];
    assert_eq!(installed, wanted);
}

/// Runs [`RUN`] without its pauses. Returns the fault, and the lines that the commands wrote to `log`.
fn run(commands: &[&'static str]) -> std::io::Result<(Option<Fault>, String)> {
    let directory = tempfile::tempdir()?;
    let script = format!("alias sleep=:\nexport URL=https://me:secret@mirror.test\n{RUN}");
    let mut shell = Command::new("sh");
    let output =
        shell.args(["-c", &script, "sh"]).args(commands).current_dir(&directory).output()?;
    let installation = Installation { commands: commands.to_vec(), consent: Consent::Given };
    let log = fs::read_to_string(directory.path().join("log"))?;
    Ok((installation.failed_command("a", &output), log))
}

#[test]
fn a_failed_command_is_the_last_and_is_named_without_the_password_of_a_mirror() {
    let (fault, log) = run(&["echo 1 >>log", "echo no $URL; false", "echo 3 >>log"]).unwrap();
    let wanted = "a: `echo no $URL; false` failed: no https://me:***@mirror.test";
    assert_eq!((fault.unwrap().message.as_str(), log.as_str()), (wanted, "1\n"));
}

#[test]
fn only_the_locked_command_is_repeated() {
    let locked_once =
        "echo 2 >>log; test -e free || { touch free; echo Could not get lock; false; }";
    let (fault, log) = run(&["echo 1 >>log", locked_once, "echo 3 >>log"]).unwrap();
    assert!(fault.is_none());
    assert_eq!(log, "1\n2\n2\n3\n");
}

#[test]
fn a_lock_that_stays_is_an_error() {
    let (fault, log) = run(&["echo >>log; echo unable to lock database; false"]).unwrap();
    assert!(fault.unwrap().message.ends_with("failed: unable to lock database"));
    assert_eq!(log.lines().count(), 200);
}
