//! Installs the programs that builds and labs need.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::clients::browser::ensure_browser;
use crate::packages::apt;
use crate::packages::debian::{Program, has_micromamba};
use crate::packages::python;
use crate::report::report;

/// Programs and the Debian packages that have them.
const PROGRAMS: [(&str, &str); 16] = [
    ("containerd", "containerd"),
    ("curl", "curl"),
    ("dockerd", "docker.io"),
    ("hostname", "hostname"),
    ("ip", "iproute2"),
    ("iptables", "iptables"),
    ("mkfs.ext4", "e2fsprogs"),
    ("mount", "mount"),
    ("nft", "nftables"),
    ("nsenter", "util-linux"),
    ("openssl", "openssl"),
    ("pebble", "pebble"),
    ("runc", "runc"),
    ("setpriv", "util-linux"),
    ("setsid", "util-linux"),
    ("unshare", "util-linux"),
];

/// From Debian 13 on, `docker.io` lacks the client. Before, this package does not exist.
const DOCKER_CLIENT: (&str, &str) = ("docker", "docker-cli");

/// Cuts the disk of a host.
pub(crate) const XFS_IO: (&str, &str) = ("xfs_io", "xfsprogs");

/// Programs that the labs of the default suite need beside those of the demo.
const BASIC_TEST_PROGRAMS: [(&str, &str); 5] =
    [("git", "git"), ("pgrep", "procps"), (python::PYTHON, "python3"), XFS_IO, ("xz", "xz-utils")];

/// Programs that only the other tests need.
const TEST_PROGRAMS: [(&str, &str); 10] = [
    ("age", "age"),
    (apt::KEYS, "debian-archive-keyring"),
    ("dig", "bind9-dnsutils"),
    ("htpasswd", "apache2-utils"),
    ("minisign", "minisign"),
    ("musl-gcc", "musl-tools"),
    ("nano", "nano"),
    // The build of release 0.1.0 needs it.
    ("protoc", "protobuf-compiler"),
    (python::PIP, "python3-pip"),
    ("tmux", "tmux"),
];

/// Programs for hosts with sshd. The server itself is unpacked, because its package starts it.
const SSH_PROGRAMS: [(&str, &str); 3] =
    [("ssh", "openssh-client"), ("sudo", "sudo"), ("useradd", "passwd")];

/// Reads `Y` if AppArmor is enabled. dockerd then needs the profile loader to start any container.
const APPARMOR: &str = "/sys/module/apparmor/parameters/enabled";

/// The loader of AppArmor profiles and its package.
const APPARMOR_LOADER: (&str, &str) = ("apparmor_parser", "apparmor");

/// Packages that are unpacked and not installed, and the program each is for.
const UNPACKED: [(&str, &str); 4] = [
    ("knot", "knotd"),
    ("lighttpd", "lighttpd"),
    ("nginx", "nginx"),
    ("docker-registry", "docker-registry"),
];

/// Installs missing lab tools with apt, which requires root. Does nothing if none is missing.
pub fn ensure_tools() -> Result<()> {
    ensure_programs(&PROGRAMS)?;
    ensure_programs(&[DOCKER_CLIENT])
}

/// Installs the tools that hosts with sshd need in addition to [`ensure_tools`].
pub fn ensure_ssh_tools() -> Result<()> {
    ensure_programs(&SSH_PROGRAMS)?;
    Program::sshd().map(drop)
}

/// Installs the tools that the default suite needs in addition to [`ensure_tools`].
pub fn ensure_basic_test_tools() -> Result<()> {
    ensure_programs(&BASIC_TEST_PROGRAMS)?;
    ensure_ssh_tools()?;
    Program::fetch("postgresql", "postgres")?;
    Program::fetch("restic", "restic").map(drop)
}

/// Installs the tools that all tests need in addition to [`ensure_tools`].
pub fn ensure_test_tools() -> Result<()> {
    ensure_basic_test_tools()?;
    ensure_programs(&TEST_PROGRAMS)?;
    // Fill the cache in advance; otherwise the first test would download these.
    Program::pebble()?;
    Program::compose()?;
    Program::buildx()?;
    // Named build contexts need a newer BuildKit than that of Debian 12.
    crate::hosts::engine_release::prepare(&[crate::EngineRelease::V28])?;
    if has_micromamba() {
        Program::traefik()?;
        Program::oauth2_proxy()?;
    }
    Program::prometheus()?;
    Program::promtool()?;
    python::alembic_packages()?;
    python::receiver_packages()?;
    python::python_with_asyncssh()?;
    ensure_browser()?;
    UNPACKED.iter().try_for_each(|(package, name)| Program::fetch(package, name).map(|_| ()))
}

/// Installs the packages of those `programs` that are missing. Their services stay off.
pub fn ensure_programs(programs: &[(&'static str, &'static str)]) -> Result<()> {
    let search = env::var("PATH").unwrap_or_default();
    let confined = fs::read_to_string(APPARMOR).is_ok_and(|enabled| enabled.trim() == "Y");
    let packages = missing(programs, confined, |program| is_installed(&search, program));
    if packages.is_empty() {
        return Ok(());
    }
    let list = packages.iter().copied().collect::<Vec<_>>().join(" ");
    ensure!(
        rustix::process::geteuid().is_root(),
        "missing packages: {list}; install them or run this as root"
    );
    ensure!(is_installed(&search, "apt-get"), "missing, and there is no apt-get here: {list}");
    report(&format!("installing {list}"));
    let mut install = Command::new("sh");
    install.args(["-c", include_str!("install_packages.sh"), "sh"]).args(&packages);
    let status = install.status().context("cannot start sh")?;
    ensure!(status.success(), "cannot install {list}: {status}");
    match missing(programs, confined, |program| is_installed(&search, program)).len() {
        0 => Ok(()),
        _ => bail!("{list} are installed, but not all programs are in PATH ({search})"),
    }
}

fn missing(
    programs: &[(&'static str, &'static str)],
    confined: bool,
    is_installed: impl Fn(&str) -> bool,
) -> BTreeSet<&'static str> {
    let needs_loader = confined && programs.iter().any(|(program, _)| *program == "dockerd");
    let needed = programs.iter().copied().chain(needs_loader.then_some(APPARMOR_LOADER));
    needed.filter(|(program, _)| !is_installed(program)).map(|(_, package)| package).collect()
}

/// Returns true if `program` is in the search path, or is an absolute path that exists.
fn is_installed(search: &str, program: &str) -> bool {
    search.split(':').any(|directory| Path::new(directory).join(program).is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_are_named_once_and_only_when_missing() {
        assert!(missing(&PROGRAMS, true, |_| true).is_empty());
        assert_eq!(
            missing(&PROGRAMS, true, |p| p != "apparmor_parser"),
            BTreeSet::from(["apparmor"])
        );
        let packages =
            missing(&PROGRAMS, false, |program| !["nsenter", "unshare", "nft"].contains(&program));
        assert_eq!(packages, BTreeSet::from(["nftables", "util-linux"]));
    }

    #[test]
    fn only_an_engine_needs_the_loader_of_apparmor() {
        assert!(missing(&SSH_PROGRAMS, true, |program| program != "apparmor_parser").is_empty());
    }
}
