//! Installs the programs that builds and labs need.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::apt;
use crate::browser::ensure_browser;
use crate::debian::Program;
use crate::python;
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

/// Programs that only tests need. They are separate because the registry package starts a systemd
/// service, which the demo must not do.
const TEST_PROGRAMS: [(&str, &str); 15] = [
    ("age", "age"),
    (apt::KEYS, "debian-archive-keyring"),
    ("dig", "bind9-dnsutils"),
    ("docker-registry", "docker-registry"),
    ("git", "git"),
    ("htpasswd", "apache2-utils"),
    ("minisign", "minisign"),
    ("musl-gcc", "musl-tools"),
    ("nano", "nano"),
    ("pgrep", "procps"),
    // The first release needs it to build.
    ("protoc", "protobuf-compiler"),
    (python::PIP, "python3-pip"),
    ("python3", "python3"),
    ("tmux", "tmux"),
    ("xz", "xz-utils"),
];

/// Programs for hosts with sshd. The server itself is unpacked, because its package starts it.
const SSH_PROGRAMS: [(&str, &str); 3] =
    [("ssh", "openssh-client"), ("sudo", "sudo"), ("useradd", "passwd")];

/// Reads `Y` if AppArmor is enabled. dockerd then needs the profile loader to start any container.
const APPARMOR: &str = "/sys/module/apparmor/parameters/enabled";

/// The loader of AppArmor profiles and its package.
const APPARMOR_LOADER: (&str, &str) = ("apparmor_parser", "apparmor");

/// Packages that are unpacked and not installed, and the program each is for.
const UNPACKED: [(&str, &str); 4] =
    [("knot", "knotd"), ("lighttpd", "lighttpd"), ("nginx", "nginx"), ("restic", "restic")];

/// Installs missing lab tools with apt, which requires root. Does nothing if none is missing.
pub fn ensure_tools() -> Result<()> {
    ensure_programs(&PROGRAMS)
}

/// Installs the tools that hosts with sshd need in addition to [`ensure_tools`].
pub fn ensure_ssh_tools() -> Result<()> {
    ensure_programs(&SSH_PROGRAMS)?;
    Program::sshd().map(drop)
}

/// Installs the tools that tests need in addition to [`ensure_tools`].
pub fn ensure_test_tools() -> Result<()> {
    ensure_programs(&TEST_PROGRAMS)?;
    ensure_ssh_tools()?;
    // Fill the cache in advance; otherwise the first test would download these.
    Program::pebble()?;
    Program::compose()?;
    Program::buildx()?;
    // Named build contexts need a newer BuildKit than that of Debian 12.
    crate::engine_release::prepare(&[crate::EngineRelease::V28])?;
    Program::traefik()?;
    Program::oauth2_proxy()?;
    Program::prometheus()?;
    Program::promtool()?;
    python::alembic_packages()?;
    python::receiver_packages()?;
    python::python_with_asyncssh()?;
    ensure_browser()?;
    UNPACKED.iter().try_for_each(|(package, name)| Program::fetch(package, name).map(|_| ()))
}

/// Installs the packages of those `programs` that are missing.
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
    apt_get(&["update"], &BTreeSet::new())?;
    apt_get(&["install", "--yes", "--no-install-recommends"], &packages)?;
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

fn apt_get(args: &[&str], packages: &BTreeSet<&str>) -> Result<()> {
    let status = Command::new("apt-get")
        .arg("--quiet")
        .args(args)
        .args(packages)
        .env("DEBIAN_FRONTEND", "noninteractive")
        .status()
        .context("cannot start apt-get")?;
    ensure!(status.success(), "apt-get {}: {status}", args.join(" "));
    Ok(())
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
