//! A Debian guest with systemd, Docker and ufw, in which JACO is installed as a user would.
//!
//! The steps are in `systemd.sh`, which the guest runs at each boot.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::guest::{self, Root};
use super::packages::{System, output};

/// The filter that selects this guest.
pub(super) const RUN: &str = "systemd";

const PACKAGES: &str =
    "systemd-sysv,dbus,kmod,iproute2,docker.io,apparmor,ufw,busybox-static,openssh-server,sudo";

/// The boots of each new disk: an installation over SSH, and an upgrade of the first release.
const DISKS: [&[&str]; 2] = [&["ssh"], &["install", "reboot"]];

const UNIT: &str = "[Unit]
After=docker.service ufw.service ssh.service systemd-user-sessions.service
SuccessAction=reboot
FailureAction=reboot
[Service]
ExecStart=/bin/bash /opt/test.sh
StandardOutput=tty
";

/// Boots the guest from each disk and returns true if all steps passed.
pub(super) fn test(cache: &Path, system: &System) -> Result<bool> {
    println!("==> make a disk with Debian and JACO");
    let base = debian(cache, system)?;
    let (root, disk) = (cache.join("staged"), cache.join("debian.ext4"));
    output(Command::new("rm").arg("-rf").arg(&root))?;
    output(Command::new("cp").arg("-al").args([&base, &root]))?;
    populate_root(&root, system)?;
    let mut is_success = true;
    for boots in DISKS {
        fs::write(root.join("opt/boots"), boots.join("\n") + "\n")?;
        output(Command::new("rm").arg("-f").arg(&disk))?;
        output(Command::new("mkfs.ext4").arg("-d").args([&root, &disk]).arg("4G"))?;
        for boot in boots {
            let log = cache.join(format!("serial-{boot}.log"));
            is_success &= guest::boot(&log, system, Root::Disk(&disk))?.print_results(&[boot]);
        }
    }
    Ok(is_success)
}

/// Installs Debian into a directory, unless it is there with these packages.
fn debian(cache: &Path, system: &System) -> Result<PathBuf> {
    let (root, marker) = (cache.join("debian"), cache.join("debian.complete"));
    if !fs::read_to_string(&marker).is_ok_and(|packages| packages == PACKAGES) {
        output(Command::new("rm").arg("-rf").arg(&root))?;
        let mut unpack = Command::new(system.file("usr/sbin/debootstrap")?);
        unpack.env("DEBOOTSTRAP_DIR", system.directory("usr/share/debootstrap"));
        unpack.args(["--foreign", "--variant=minbase", &format!("--include={PACKAGES}")]);
        output(unpack.arg("bookworm").arg(&root))?;
        // Package scripts must not touch the host's firewall, mounts or processes.
        let mut configure = Command::new("unshare");
        configure.args(["--net", "--mount", "--pid", "--fork", "chroot"]).arg(&root);
        output(configure.args(["/debootstrap/debootstrap", "--second-stage"]))?;
        fs::write(marker, PACKAGES)?;
    }
    Ok(root)
}

/// Adds modules, both versions of JACO and the test. Existing files are hard links into the cache.
fn populate_root(root: &Path, system: &System) -> Result<()> {
    let modules = root.join("usr/lib/modules");
    fs::create_dir_all(&modules)?;
    output(Command::new("cp").arg("-al").args([system.modules(), modules]))?;
    output(Command::new("chroot").arg(root).args(["depmod", &system.version]))?;
    let legacy = ["update-alternatives", "--set", "iptables", "/usr/sbin/iptables-legacy"];
    output(Command::new("chroot").arg(root).args(legacy))?;
    let old = jaco_lab::Release::FIRST.binary()?.context("the history lacks the first release")?;
    let new = match std::env::var_os("JACO_TEST_BIN") {
        Some(built) => built.into(),
        None => jaco_lab::build_jaco_and_tests(&[])?,
    };
    for (binary, place) in [(old, "opt/jaco-old"), (new, "opt/jaco-new")] {
        output(Command::new("strip").arg("-o").args([root.join(place), binary]))?;
    }
    fs::write(root.join("opt/test.sh"), include_str!("systemd.sh"))?;
    fs::write(root.join("etc/hostname"), "guest\n")?;
    let units = root.join("etc/systemd/system");
    fs::write(units.join("test.service"), UNIT)?;
    symlink("../test.service", units.join("multi-user.target.wants/test.service"))?;
    for masked in ["getty.target", "timers.target"] {
        symlink("/dev/null", units.join(masked))?;
    }
    Ok(())
}
