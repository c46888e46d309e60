//! Debian's restic with its defaults, which include compression and a cache.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use jaco_lab::{Program, output};

use crate::measure::timed;

pub(super) struct Restic {
    program: Program,
    /// It has the repository, the cache and the restored files.
    directory: PathBuf,
}

impl Restic {
    pub(super) fn init(directory: &Path) -> Result<Restic> {
        fs::create_dir(directory)?;
        let program = Program::fetch("restic", "restic")?;
        let restic = Restic { program, directory: directory.to_owned() };
        output(restic.command().arg("init"))?;
        Ok(restic)
    }

    pub(super) fn repository(&self) -> PathBuf {
        self.directory.join("repository")
    }

    pub(super) fn back_up(&self, volume: &Path) -> Result<Duration> {
        self.sync()?;
        Ok(timed(|| output(self.command().current_dir(volume).args(["backup", "."])))?.0)
    }

    pub(super) fn restore(&self) -> Result<Duration> {
        let mut restore = self.command();
        restore.args(["restore", "latest", "--target"]).arg(self.directory.join("restored"));
        self.sync()?;
        Ok(timed(|| output(&mut restore).and_then(|_| self.sync()))?.0)
    }

    fn sync(&self) -> Result<()> {
        Ok(rustix::fs::syncfs(File::open(&self.directory)?)?)
    }

    fn command(&self) -> Command {
        let mut command = self.program.command();
        command.env("RESTIC_REPOSITORY", self.repository()).env("RESTIC_PASSWORD", "bench");
        command.env("RESTIC_CACHE_DIR", self.directory.join("cache"));
        command
    }
}
