//! A Debian guest with systemd, Docker and ufw, which runs a script at each boot.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use jaco_lab::{ImageFiles, Release, output};

use super::guest::{self, Root};
use super::packages::System;

const PACKAGES: &str =
    "systemd-sysv,dbus,kmod,iproute2,docker.io,apparmor,ufw,busybox-static,openssh-server,sudo";

const UNIT: &str = "[Unit]
After=docker.service ufw.service ssh.service systemd-user-sessions.service
SuccessAction=reboot
FailureAction=reboot
[Service]
ExecStart=/bin/bash /opt/test.sh
StandardOutput=tty
";

/// An installation of Debian, which is cached under its name.
pub(super) struct Base {
    pub(super) name: &'static str,
    pub(super) extra_packages: &'static [&'static str],
    /// A script that completes the installation. It runs on this machine, and its arguments are the
    /// directory of the installation and the version of the kernel.
    pub(super) set_up: &'static str,
    pub(super) kernel_arguments: &'static str,
}

impl Base {
    pub(super) const PLAIN: Self =
        Self { name: "debian", extra_packages: &[], set_up: "", kernel_arguments: "" };
}

/// The files of a guest. Those of Debian are hard links into the cache.
pub(super) struct Debian<'a> {
    pub(super) root: PathBuf,
    system: &'a System,
    kernel_arguments: &'static str,
}

impl<'a> Debian<'a> {
    /// Stages a guest with `script`, the last release as /opt/jaco-old and this version as
    /// /opt/jaco-new.
    pub(super) fn stage(
        cache: &Path,
        system: &'a System,
        base: &Base,
        script: &str,
    ) -> Result<Self> {
        println!("==> make a disk with Debian and JACO");
        let installed = bootstrap(cache, system, base)?;
        let root = cache.join("staged");
        output(Command::new("rm").arg("-rf").arg(&root))?;
        output(Command::new("cp").arg("-al").args([&installed, &root]))?;
        populate_root(&root, system)?;
        fs::write(root.join("opt/test.sh"), [include_str!("debian.sh"), script].concat())?;
        Ok(Self { root, system, kernel_arguments: base.kernel_arguments })
    }

    /// Stages a guest with an image of PostgreSQL, whose `script` may use the steps in `postgres.sh`.
    pub(super) fn stage_with_postgres(
        cache: &Path,
        system: &'a System,
        base: &Base,
        script: &str,
    ) -> Result<Self> {
        let script = [include_str!("postgres.sh"), script].concat();
        let guest = Self::stage(cache, system, base, &script)?;
        let texts = [("password", "unused"), ("docker-entrypoint-initdb.d/empty.sql", "")];
        let image = ImageFiles::default().into_postgres_image(&texts, "postgres:15")?;
        fs::write(guest.root.join("opt/postgres.tar"), image)?;
        Ok(guest)
    }

    /// Makes a new disk and boots it once for each name. Returns true if all steps passed.
    pub(super) fn boot(&self, boots: &[&str]) -> Result<bool> {
        let disk = self.root.with_file_name("debian.ext4");
        self.make_disk(&disk, boots)?;
        let mut is_success = true;
        for boot in boots {
            let log = self.root.with_file_name(format!("serial-{boot}.log"));
            let root = Root::Disk { image: &disk, kernel_arguments: self.kernel_arguments };
            is_success &= guest::boot(&log, self.system, root)?.print_results(&[boot]);
        }
        Ok(is_success)
    }

    /// Replaces `disk` by a new one, whose script gets these names for its boots.
    pub(super) fn make_disk(&self, disk: &Path, boots: &[&str]) -> Result<()> {
        fs::write(self.root.join("opt/boots"), boots.join("\n") + "\n")?;
        output(Command::new("rm").arg("-f").arg(disk))?;
        output(Command::new("mkfs.ext4").arg("-d").arg(&self.root).arg(disk).arg("4G")).map(drop)
    }
}

/// Installs Debian into a directory, unless it was made in the same way before.
fn bootstrap(cache: &Path, system: &System, base: &Base) -> Result<PathBuf> {
    let root = cache.join(base.name);
    let marker = root.with_extension("complete");
    let packages = [&[PACKAGES], base.extra_packages].concat().join(",");
    let recipe = [&packages, &system.version, base.set_up].join("\n");
    if !fs::read_to_string(&marker).is_ok_and(|installed| installed == recipe) {
        output(Command::new("rm").arg("-rf").arg(&root))?;
        let mut unpack = Command::new(system.file("usr/sbin/debootstrap")?);
        unpack.env("DEBOOTSTRAP_DIR", system.directory("usr/share/debootstrap"));
        unpack.args(["--foreign", "--variant=minbase", &format!("--include={packages}")]);
        output(unpack.arg("bookworm").arg(&root))?;
        // Package scripts must not touch the host's firewall, mounts or processes.
        let mut configure = Command::new("unshare");
        configure.args(["--net", "--mount", "--pid", "--fork", "chroot"]).arg(&root);
        output(configure.args(["/debootstrap/debootstrap", "--second-stage"]))?;
        let mut set_up = Command::new("bash");
        output(set_up.args(["-euc", base.set_up, "set-up"]).arg(&root).arg(&system.version))?;
        fs::write(marker, recipe)?;
    }
    Ok(root)
}

/// Adds modules, both versions of JACO and the unit of the test.
fn populate_root(root: &Path, system: &System) -> Result<()> {
    let modules = root.join("usr/lib/modules");
    fs::create_dir_all(&modules)?;
    output(Command::new("cp").arg("-al").args([system.modules(), modules]))?;
    output(Command::new("chroot").arg(root).args(["depmod", &system.version]))?;
    let legacy = ["update-alternatives", "--set", "iptables", "/usr/sbin/iptables-legacy"];
    output(Command::new("chroot").arg(root).args(legacy))?;
    let old = Release::LAST.binary()?;
    let new = jaco_it::jaco_binary()?;
    for (binary, place) in [(old, "opt/jaco-old"), (new, "opt/jaco-new")] {
        output(Command::new("strip").arg("-o").args([root.join(place), binary]))?;
    }
    fs::write(root.join("etc/hostname"), "guest\n")?;
    let units = root.join("etc/systemd/system");
    fs::write(units.join("test.service"), UNIT)?;
    symlink("../test.service", units.join("multi-user.target.wants/test.service"))?;
    for masked in ["getty.target", "timers.target"] {
        symlink("/dev/null", units.join(masked))?;
    }
    Ok(())
}
