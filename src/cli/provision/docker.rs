//! Installs Docker Engine from packages, on a host that has none and with the user's consent.
//!
//! An engine that exists is never replaced or started, because somebody may have stopped it on
//! purpose.

use super::session::{Session, reason};
use crate::output::prompt::{has_terminal, require_yes};
use crate::output::{eprint_line, notice};
use crate::{Failure, Globals, Outcome};
use jaco_manifest::without_passwords;
use jaco_model::{ErrorCode, Fault};
use std::process::Output;

/// The commands that install the engine, by `ID` or `ID_LIKE` of os-release(5). None asks a question,
/// and each can be repeated.
const PACKAGES: [(&str, &[&str]); 7] = [
    (
        "debian",
        &[
            "apt-get update",
            // Debian only recommends AppArmor's tools, the CA certificates and, from 13 on, the
            // `docker` command. needrestart would restart other services.
            "DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 \
             apt-get install --yes --no-remove --install-recommends docker.io",
        ],
    ),
    ("amzn", &["dnf install --assumeyes docker"]),
    ("rhel", DOCKER_CE),
    // Oracle Linux names only Fedora as its relative.
    ("ol", DOCKER_CE),
    ("fedora", &["dnf install --assumeyes moby-engine"]),
    ("suse", &["zypper --non-interactive install docker"]),
    // Arch supports a refresh of the lists only together with an upgrade of the whole system.
    ("arch", &["pacman -S --needed --noconfirm docker"]),
];

const DOCKER_CE: &[&str] = &[
    "dnf install --assumeyes dnf-plugins-core",
    "dnf config-manager --add-repo https://download.docker.com/linux/rhel/docker-ce.repo",
    // From release 10 on, the modules of Docker's firewall rules are in a package of their own.
    "modprobe xt_addrtype || dnf install --assumeyes kernel-modules-extra-$(uname -r)",
    "dnf install --assumeyes docker-ce",
];

const START: &str = "systemctl enable --now docker";

/// Prints a word for [`Found`]. A package that dpkg has never configured is no engine, but the
/// remainder of a failed installation. Nor is a socket on which nothing listens.
const SURVEY: &str = r#"PATH=$PATH:/usr/local/sbin
package=$(dpkg-query --show --showformat='${db:Status-Status}:${Config-Version}' docker.io)
echo
if test -e /snap/docker/current || test -e /var/lib/snapd/snap/docker/current; then echo snap
elif head -c 500 "$(command -v docker)" | grep -q podman; then echo podman
elif grep -q '/run/docker.sock$' /proc/net/unix; then echo engine
elif test -f /etc/systemd/system/docker.service; then echo engine
elif command -v dockerd && ! echo "$package" | grep -Eqx '(unpacked|half-.*):'; then echo engine
elif test -d /var/lib/docker/containers; then echo data
else echo nothing
fi"#;

/// Runs each argument as a command. If one fails, prints its index, and the end of its output as the
/// error.
///
/// A new server often updates itself, so a command is repeated for ten minutes while apt, zypper or
/// pacman is locked; dnf waits by itself. A lost connection ends that wait at the `echo`, but it
/// interrupts no command, because their output is captured.
const RUN: &str = r#"export LC_ALL=C
locked='Could not get lock|System management is locked|unable to lock database'
index=0 tries_left=200
for command; do
    until output=$(sh -c "$command" 2>&1 </dev/null); do
        tries_left=$((tries_left - 1))
        if test $tries_left = 0 || ! printf %s "$output" | grep -Eq "$locked"; then
            printf '%s\n' "$output" | tail -n 10 >&2
            printf '\n%s\n' $index
            exit 1
        fi
        sleep 3
        echo waiting || exit
    done
    index=$((index + 1))
done"#;

/// An installation that is possible, and that the user has requested or can be asked about.
#[derive(Debug)]
pub(super) struct Installation {
    commands: Vec<&'static str>,
    consent: Consent,
}

impl Installation {
    /// Examines a host on which no engine responds. Returns `None` if it has one nevertheless.
    pub(super) fn plan(
        session: &Session,
        distribution: &str,
        consent: Consent,
    ) -> Result<Option<Installation>, Failure> {
        let found = Found::parse(&session.run(&["sh", "-c", SURVEY], "")?);
        Ok(decide(&session.destination.host, found, distribution, consent)?)
    }

    /// Shows the commands, asks if it must, and runs them.
    pub(super) fn run(&self, globals: &Globals, session: &Session) -> Outcome {
        let host = &session.destination.host;
        let must_ask = self.consent == Consent::Ask;
        if must_ask || !globals.quiet {
            // Not wrapped, so that the commands can be copied.
            eprint_line(&format!(
                "{host} has no Docker Engine. These commands install it as root:\n  {}",
                self.commands.join("\n  ")
            ));
        }
        if must_ask {
            let declined = "Nothing was installed. Install Docker yourself, then run this again.";
            require_yes(&format!("Run them on {host}?")).inspect_err(|_| eprint_line(declined))?;
        }
        notice(globals, &format!("{host}: installing Docker Engine, which can take some minutes"));
        let mut words = vec!["sh", "-c", RUN, "sh"];
        words.extend(&self.commands);
        let output = session.output(&words, "")?;
        if output.status.success() {
            return Ok(());
        }
        Err(match self.failed_command(host, &output) {
            Some(fault) => fault.into(),
            None => session.failure("installing Docker Engine", &output),
        })
    }

    /// Explains a failure of [`RUN`]. Returns `None` if that was interrupted.
    fn failed_command(&self, host: &str, output: &Output) -> Option<Fault> {
        let index: usize = String::from_utf8_lossy(&output.stdout).lines().last()?.parse().ok()?;
        let command = *self.commands.get(index)?;
        let message = format!("{host}: `{command}` failed: {}", without_passwords(&reason(output)));
        let hint = if command == START {
            "`journalctl -u docker` there shows why; start Docker, then run the same command again"
        } else {
            // Without a mirror, `apt-get update` only warns, and the package is then unknown.
            "check that the host reaches its package mirror, correct the error there, and run the \
             same command again"
        };
        Some(Fault::new(ErrorCode::DockerError, message).with("hint", hint))
    }
}

/// The user's consent to an installation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consent {
    Given,
    Ask,
    Missing,
}

impl Consent {
    /// `--yes` forbids a question, but is no consent: scripts pass it for other reasons.
    pub(super) fn of(globals: &Globals, has_flag: bool) -> Consent {
        if has_flag {
            Consent::Given
        } else if has_terminal() && !globals.yes {
            Consent::Ask
        } else {
            Consent::Missing
        }
    }
}

/// The part of Docker that a host has.
#[derive(Clone, Copy, Debug)]
enum Found {
    Nothing,
    Engine,
    Snap,
    /// The `docker` command of the package podman-docker.
    Podman,
    /// The containers of a removed engine, which a new one would start.
    Data,
}

impl Found {
    fn parse(survey: &str) -> Found {
        match survey.lines().last() {
            Some("nothing") => Found::Nothing,
            Some("snap") => Found::Snap,
            Some("podman") => Found::Podman,
            Some("data") => Found::Data,
            _ => Found::Engine,
        }
    }
}

fn decide(
    host: &str,
    found: Found,
    distribution: &str,
    consent: Consent,
) -> Result<Option<Installation>, Fault> {
    let refuse = |problem: &str, hint: &str| {
        Err(Fault::new(ErrorCode::Unsupported, format!("{host} {problem}")).with("hint", hint))
    };
    match (found, commands(distribution)) {
        (Found::Engine, _) => Ok(None),
        (Found::Snap, _) => refuse(
            "has Docker as a snap, which is stopped or too old",
            "`snap start docker` there starts it, and `snap refresh docker` updates it",
        ),
        (Found::Podman, _) => refuse(
            "has no Docker Engine, and its `docker` command runs Podman",
            "remove the package podman-docker there, then run the same command again",
        ),
        (Found::Data, _) => refuse(
            "has no Docker Engine, but the data of an earlier one in /var/lib/docker",
            "install that engine again yourself, or move the directory away",
        ),
        (Found::Nothing, None) => refuse(
            "has no Docker Engine, and jaco cannot install it on this system",
            "install it: https://docs.docker.com/engine/install/",
        ),
        (Found::Nothing, Some(commands)) if consent == Consent::Missing => refuse(
            "has no Docker Engine",
            &format!("add --install-docker, which runs as root there: {}", commands.join(" && ")),
        ),
        (Found::Nothing, Some(commands)) => Ok(Some(Installation { commands, consent })),
    }
}

/// Returns the commands for the first of the IDs that is known, which is the closest relative.
fn commands(distribution: &str) -> Option<Vec<&'static str>> {
    let packages_of = |id| PACKAGES.iter().find(|(known, _)| *known == id);
    let (_, install) = distribution.split(' ').find_map(packages_of)?;
    Some(install.iter().copied().chain([START]).collect())
}

#[cfg(test)]
mod tests;
