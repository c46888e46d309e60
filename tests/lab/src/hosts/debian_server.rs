//! Servers as a provider delivers them: a whole Debian with systemd, sshd, sudo and apt, but without
//! Docker. They share only the kernel with the machine.
//!
//! Their apt has one source, a directory with Debian's packages of Docker, and no lists yet.

use std::fs::{self, File};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::hosts::host::{Host, enter};
use crate::layout::{DATA_ROOT, HOSTS_MAX};
use crate::network::links;
use crate::packages::apt::{self, Apt};
use crate::packages::debian_suite::{cache_key, once};
use crate::run::run;
use crate::{Lab, SUDO_USER, ensure_programs, until};

const BOOTSTRAP: &str = include_str!("debian_server/bootstrap.sh");
const REPOSITORY: &str = include_str!("debian_server/repository.sh");
const BOOT: &str = include_str!("debian_server/boot.sh");

/// A regular expression, because only Debian 13 and later have `docker-cli`.
const DOCKER_PACKAGES: &str = "^docker(.io|-cli)$";

const BOOT_TIMEOUT: Duration = Duration::from_mins(2);

impl Lab {
    /// Boots one server for each suite, named after it. They are not among [`Lab::hosts`].
    ///
    /// Run commands on them from a [`Laptop`](crate::Laptop): [`Host::command`] enters only their
    /// network.
    pub fn add_debian_servers(&self, suites: &[&str]) -> Result<Vec<Host>> {
        let mut servers = Vec::new();
        // The outsider has the index before these.
        for (suite, index) in suites.iter().zip(HOSTS_MAX + 2..) {
            let mut layout = self.layout().host(index);
            layout.name = (*suite).to_owned();
            links::create_host(&layout)?;
            links::connect_host(self.layout(), &layout)?;
            let files = [installation(suite)?, layout.private_root()];
            run(Command::new("cp").args(["--archive", "--no-target-directory"]).args(files))?;
            let server = Host { layout };
            boot(&server)?;
            servers.push(server);
        }
        Ok(servers)
    }
}

/// Returns the files of a server, which are made on first use.
fn installation(suite: &str) -> Result<PathBuf> {
    let key = cache_key(&[BOOTSTRAP, REPOSITORY, DOCKER_PACKAGES].concat());
    let root = Path::new(DATA_ROOT).join(format!("servers/{suite}-{key}"));
    once(&root, &format!("Debian {suite}"), || root.is_dir(), |staging| install(staging, suite))?;
    Ok(root)
}

fn install(root: &Path, suite: &str) -> Result<()> {
    ensure_programs(&[("debootstrap", "debootstrap")])?;
    run(Command::new("sh").args(["-ec", BOOTSTRAP, "sh"]).arg(root).arg(suite).arg(apt::mirror()))?;
    let apt = Apt::new(root, suite)?;
    // Download only what the server lacks.
    fs::copy(root.join("var/lib/dpkg/status"), root.join("apt/status"))?;
    apt.run(&["update"])?;
    apt.run(&["install", "--yes", "--download-only", DOCKER_PACKAGES])?;
    run(Command::new("sh").args(["-ec", REPOSITORY, "sh"]).arg(root).args(apt.downloaded()?))?;
    Ok(fs::remove_dir_all(root.join("apt"))?)
}

/// Starts systemd, which ends with the lab, and waits for sshd.
fn boot(server: &Host) -> Result<()> {
    let layout = &server.layout;
    let log = layout.log("boot");
    let mut command = enter(layout, "setsid");
    command.args("--fork unshare --mount --ipc --pid --fork sh -ec".split(' ')).args([BOOT, "sh"]);
    command.arg(layout.private_root()).arg(format!("{}/{}", layout.cgroup, layout.name));
    command.arg(SUDO_USER).stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log)?);
    ensure!(command.status()?.success(), "cannot boot {}", layout.name);
    until("sshd to listen", BOOT_TIMEOUT, || Ok(TcpStream::connect((layout.address, 22)).ok()))
        .with_context(|| fs::read_to_string(&log).unwrap_or_default())?;
    Ok(())
}
