//! Selects a host's Docker Engine release: the installed one, or that of another Debian suite.
//!
//! The files of another release lie over `/usr` in the host's mount namespace, as after an upgrade of
//! only Docker and its dependencies. So the host's `iptables` matches its engine, and all other
//! programs of the machine stay.

use std::path::Path;
use std::process::Command;
use std::str::FromStr;
use std::{env, fmt, fs};

use anyhow::{Context, Result, bail, ensure};

use crate::hosts::host::enter;
use crate::layout::HostLayout;
use crate::packages::debian_suite;
use crate::run::run;

/// A release of Docker Engine that a host may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EngineRelease {
    /// The release installed on the machine.
    Installed,
    /// 26.1, of Debian 13.
    V26,
    /// 28.5, of Debian 14.
    V28,
    /// Debian's newest, with the containerd image store, which a new Docker 29 has by default.
    Current,
}

impl EngineRelease {
    /// One of each version; oldest first if the machine runs Debian 12.
    pub const ALL: [Self; 3] = [Self::Installed, Self::V26, Self::V28];

    /// The environment variable with the release of the hosts for which a test names none.
    pub const VARIABLE: &str = "LAB_ENGINE";

    /// Returns the release that [`EngineRelease::VARIABLE`] names, or else the installed one.
    pub fn usual() -> Result<Self> {
        Self::named_or(Self::Installed)
    }

    /// Returns the release that [`EngineRelease::VARIABLE`] names, or else `default`.
    pub fn named_or(default: Self) -> Result<Self> {
        env::var(Self::VARIABLE).map_or(Ok(default), |name| name.parse())
    }

    /// Returns the Debian suite and version prefix, or `None` for the installed release.
    pub(crate) fn suite(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Installed => None,
            Self::V26 => Some(("trixie", "26.1")),
            Self::V28 | Self::Current => Some(("forky", "28.5")),
        }
    }

    fn name(self) -> &'static str {
        if self == Self::Current {
            return "current";
        }
        self.suite().map_or("installed", |(_, version)| version)
    }
}

impl fmt::Display for EngineRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for EngineRelease {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let all = [Self::Installed, Self::V26, Self::V28, Self::Current];
        let found = all.into_iter().find(|release| release.name() == text);
        found.with_context(|| {
            let known = all.map(Self::name).join(", ");
            format!("no engine release {text:?}; there are {known}")
        })
    }
}

/// Installs a release on a host whose engine is stopped.
pub(crate) fn install(host: &HostLayout, release: EngineRelease) -> Result<()> {
    let usr = debian_suite::usr(release)?;
    ensure!(fs::read_link("/bin").is_ok(), "/bin must be a link into /usr, as on Debian 12");
    fs::write(host.engine_release(), release.name())?;
    let mark = host.mount_directory().join("usr");
    let mut inside = enter(host, "sh");
    inside.args(["-ec", USR, "sh"]).arg(&mark);
    run(inside.args(&usr)).with_context(|| format!("{}: Docker Engine {release}", host.name))
}

/// Returns true if the host's engine has the containerd image store, unless a test configures another.
pub(crate) fn has_containerd_store(host: &HostLayout) -> bool {
    fs::read_to_string(host.engine_release())
        .is_ok_and(|name| name == EngineRelease::Current.name())
}

/// Lays the given directory over `/usr`, or restores the machine's if none is given. A marker
/// file records the mount. Running processes keep their open files.
const USR: &str = r#"
mark=$1; shift
if test -e "$mark"; then umount --lazy /usr; rm "$mark"; fi
for usr; do mount -t overlay -o "lowerdir=$usr:/usr" engine /usr; : >"$mark"; done
"#;

/// Downloads the releases in advance, so that a running lab does not have to wait.
pub(crate) fn prepare(releases: &[EngineRelease]) -> Result<()> {
    for release in releases {
        debian_suite::usr(*release).with_context(|| format!("Docker Engine {release}"))?;
    }
    Ok(())
}

/// The version that `dockerd --version` prints: `20.10.24+dfsg1`.
pub(crate) fn version_of(dockerd: &mut Command) -> Result<String> {
    let output = dockerd.arg("--version").output().context("dockerd --version")?;
    let printed = String::from_utf8_lossy(&output.stdout);
    match parse_version(&printed) {
        Some(version) => Ok(version.to_owned()),
        None => bail!("dockerd --version: {printed}{}", String::from_utf8_lossy(&output.stderr)),
    }
}

/// The version in `Docker version 20.10.24, build ...`.
fn parse_version(printed: &str) -> Option<&str> {
    printed.strip_prefix("Docker version ")?.split(',').next()
}

/// Returns true if `path` is an unpacked `/usr` with a dockerd.
pub(crate) fn is_usr(path: &Path) -> bool {
    path.join("sbin/dockerd").is_file()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_called_by_their_version() {
        for release in EngineRelease::ALL {
            assert_eq!(release.to_string().parse::<EngineRelease>().unwrap(), release);
        }
        let error = "27.0".parse::<EngineRelease>().unwrap_err().to_string();
        assert!(error.contains("28.5"), "{error}");
    }

    #[test]
    fn the_version_is_read_from_what_dockerd_prints() {
        let printed = "Docker version 20.10.24+dfsg1, build 5d6db84\n";
        assert_eq!(parse_version(printed), Some("20.10.24+dfsg1"));
        assert_eq!(parse_version("something else"), None);
    }
}
