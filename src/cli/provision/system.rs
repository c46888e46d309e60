//! Facts about a host that a shell can gather, and the checks that come before a binary is copied.

use super::session::Session;
use crate::connect::ssh::printable;
use crate::release::PACKAGE_MARKER;
use crate::{Failure, time};
use jaco_model::{ErrorCode, Fault};

/// The installed binary.
pub(super) const INSTALLED: &str = "/usr/local/bin/jaco";

/// Prints the facts as `key=value`. It needs no privileges; `$1` is the installed binary, and `$2`
/// the marker of a package.
const SCRIPT: &str = r#"echo
echo "system=$(uname -s)"
echo "processor=$(uname -m)"
echo "uid=$(id -u)"
echo "user=$(id -un)"
echo "distribution=$(. /etc/os-release && echo "$ID $ID_LIKE")"
if test -d /run/systemd/system; then echo systemd=yes; fi
if test -x "$1"; then echo "version=$("$1" --version)"; echo "checksum=$(sha256sum <"$1")"; fi
if test -f "$2"; then echo "package=$(cat "$2")"; fi
echo "time=$(date +%s)""#;

/// A cluster refuses a node whose clock differs by more.
const SKEW_MAX_SECONDS: u64 = 5 * 60;

/// The output of [`SCRIPT`].
pub(super) struct System {
    facts: String,
    /// This machine's time when the output arrived, in seconds.
    received_at: u64,
}

impl System {
    pub(super) fn of(session: &Session) -> Result<System, Failure> {
        let facts = session.run(&["sh", "-c", SCRIPT, "sh", INSTALLED, PACKAGE_MARKER], "")?;
        Ok(System { facts, received_at: time::now() / 1_000 })
    }

    /// Returns the value of a fact, which is empty if it is unknown.
    fn fact(&self, key: &str) -> String {
        fact(&self.facts, key)
    }

    /// Returns the processor as `uname -m` prints it.
    pub(super) fn processor(&self) -> String {
        self.fact("processor")
    }

    /// Returns `ID` and `ID_LIKE` of os-release(5), separated by spaces.
    pub(super) fn distribution(&self) -> String {
        self.fact("distribution")
    }

    /// Returns the name of the user, unless it is root.
    pub(super) fn unprivileged_user(&self) -> Option<String> {
        (self.fact("uid") != "0").then(|| self.fact("user"))
    }

    pub(super) fn installed_version(&self) -> Option<String> {
        Some(self.fact("version")).filter(|version| !version.is_empty())
    }

    /// Fails unless systemd runs, and the binary is in its usual place.
    pub(super) fn require_service(&self, host: &str) -> Result<(), Fault> {
        if self.fact("systemd").is_empty() || self.fact("checksum").is_empty() {
            let message = format!("{host} does not run {INSTALLED} under systemd");
            return Err(Fault::new(ErrorCode::Unsupported, message));
        }
        Ok(())
    }

    /// Returns the package manager that has installed JACO, if any.
    pub(super) fn package_manager(&self) -> Option<String> {
        Some(self.fact("package")).filter(|manager| !manager.is_empty())
    }

    pub(super) fn has_installed(&self, checksum: &str) -> bool {
        self.fact("checksum").starts_with(checksum)
    }

    /// Checks the operating system, the presence of systemd, and the clock.
    pub(super) fn check(&self, host: &str) -> Result<(), Fault> {
        let unsupported = |what: &str| Fault::new(ErrorCode::Unsupported, format!("{host} {what}"));
        let system = self.fact("system");
        if system != "Linux" {
            return Err(unsupported(&format!("runs {system}, but a node needs Linux")));
        }
        if self.fact("systemd").is_empty() {
            let hint = "copy jaco there and run `jaco install --no-systemd`";
            return Err(unsupported("does not run systemd").with("hint", hint));
        }
        let skew = self.fact("time").parse().map_or(0, |time| self.received_at.abs_diff(time));
        if skew > SKEW_MAX_SECONDS {
            let message = format!("the clocks of {host} and this machine differ by {skew} s");
            let hint = "correct the wrong one, for instance with `timedatectl set-ntp true`";
            return Err(Fault::new(ErrorCode::ClockSkew, message).with("hint", hint));
        }
        Ok(())
    }
}

/// Returns the value of the line `key=value` in the output of a script, or else an empty text.
pub(super) fn fact(output: &str, key: &str) -> String {
    let value = output.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    printable(value.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "Welcome\nsystem=Linux\nsystemd=yes\ntime=1000\n";

    fn refusal(facts: String) -> Option<String> {
        let fault = System { facts, received_at: 1_200 }.check("a").err()?;
        Some(format!("{fault}; {}", fault.detail("hint").unwrap_or_default()))
    }

    #[test]
    fn an_unsuitable_system_is_named() {
        assert_eq!(refusal(GOOD.to_owned()), None);
        for (good, bad, message) in [
            ("Linux", "FreeBSD", "unsupported: a runs FreeBSD"),
            ("systemd=yes", "", "unsupported: a does not run systemd"),
            ("1000", "800", "clock_skew: the clocks of a and this machine differ by 400 s"),
        ] {
            assert!(refusal(GOOD.replace(good, bad)).unwrap().starts_with(message), "{message}");
        }
    }
}
