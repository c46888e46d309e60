//! A root directory with only BusyBox, curl and ssh, in which a user other than root works.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use jaco_it::Run;
use jaco_it::install::site::Site;
use jaco_lab::{Host, Program, output};

use crate::FILES;

/// The user's machine.
pub(crate) struct BareLaptop<'a> {
    host: &'a Host,
    root: PathBuf,
}

impl<'a> BareLaptop<'a> {
    /// Copies the names, trusted roots and SSH keys that the site's laptop has now.
    pub(crate) fn new(site: &'a Site<'_>) -> Result<Self> {
        let host = site.laptop.host();
        let root = host.data_dir().join("laptop");
        for (package, name) in [("busybox", "busybox"), ("curl", "curl"), ("openssh-client", "ssh")]
        {
            for (inside, source) in Program::fetch(package, name)?.files()? {
                let copy = root.join(inside);
                fs::create_dir_all(copy.parent().context("a file has a directory")?)?;
                fs::copy(source, copy)?;
            }
        }
        let mut set_up = host.command("sh");
        output(set_up.arg(Path::new(FILES).join("laptop.sh")).args([&root, &site.jaco]))?;
        Ok(BareLaptop { host, root })
    }

    pub(crate) fn home(&self) -> PathBuf {
        self.root.join("home/ann")
    }

    /// Adds a key for releases, for a binary that has none built in.
    pub(crate) fn trust(&self, key: &Path) -> Result<()> {
        let keys = self.root.join("etc/jaco/release-keys");
        fs::create_dir_all(&keys)?;
        Ok(fs::write(keys.join("lab.pub"), fs::read(key)?)?)
    }

    /// Runs a line in the user's home directory.
    pub(crate) fn run(&self, line: &str) -> Result<Run> {
        let mut command = self.host.command("chroot");
        command.arg("--userspec=ann:ann").arg(&self.root);
        command.args([
            "/bin/env",
            "-i",
            "HOME=/home/ann",
            "PATH=/home/ann/.local/bin:/usr/bin:/bin",
        ]);
        Run::of(command.args(["sh", "-c", &format!("cd && {line}")]))
    }
}
