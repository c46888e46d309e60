//! The peer: Debian's rsync over SSH, with plain Docker around it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use jaco_lab::ledger::{DATA, Ledger};
use jaco_lab::{Host, Laptop, Program, output};

use super::{DATABASE, Round};

const SERVER: &str = "db";
const CLIENT: &str = "client";

/// Without the last flag, rsync misses a change in the second of the previous one.
const FLAGS: [&str; 6] =
    ["--archive", "--hard-links", "--numeric-ids", "--delete", "--inplace", "--modify-window=-1"];

/// The exit code for files that have vanished, as the log of a running server does.
const VANISHED: i32 = 24;

pub(super) struct Rsync<'a> {
    program: Program,
    source: Laptop,
    /// The database's directory on the source.
    directory: PathBuf,
    destination: &'a Host,
    client: Ledger,
}

impl<'a> Rsync<'a> {
    /// Starts the client's container, in which the server's name has the addresses of both hosts.
    pub(super) fn new(
        source: &Host,
        directory: PathBuf,
        destination: &'a Host,
        client: &Host,
    ) -> Result<Rsync<'a>> {
        let mut run = client.docker(["run", "--detach", "--network=host", "--name", CLIENT]);
        for host in [source, destination] {
            run.arg(format!("--add-host={SERVER}:{}", host.address()));
        }
        output(run.args(["--env=RESOLV_MULTI=on", DATABASE.image(), "sleep", "infinity"]))?;
        Ok(Rsync {
            program: Program::fetch("rsync", "rsync")?,
            source: Laptop::new(source, &[destination])?,
            directory,
            destination,
            client: Ledger::in_container(client, CLIENT),
        })
    }

    /// Starts the database on the source, moves it, checks it, and removes the new copy.
    pub(super) fn move_once(&self) -> Result<Round> {
        let source = self.source.host();
        let copy = self.destination.data_dir().join("moved");
        start_server(source, &self.directory)?;
        rustix::fs::syncfs(File::open(source.data_dir())?)?;
        let writer = self.client.write_to(SERVER)?;
        let (round, commits) = Round::of(&writer, || {
            self.copy_to(&copy)?;
            source.run_docker(&["stop", "--time=60", SERVER])?;
            self.copy_to(&copy)?;
            start_server(self.destination, &copy)
        })?;
        drop(writer);
        Ledger::in_container(self.destination, SERVER).verify(&commits)?;
        for host in [source, self.destination] {
            host.run_docker(&["rm", "--force", SERVER])?;
        }
        fs::remove_dir_all(copy)?;
        Ok(round)
    }

    fn copy_to(&self, copy: &Path) -> Result<()> {
        let mut command = self.source.command(self.program.path());
        command.envs(self.program.environment());
        let remote = jaco_lab::shell_line(&self.program.command());
        command.args(FLAGS).args(["--rsync-path", &remote]);
        command.arg(format!("{}/", self.directory.display()));
        let status =
            command.arg(format!("{}:{}", self.destination.name(), copy.display())).status()?;
        ensure!(status.success() || status.code() == Some(VANISHED), "rsync: {status}");
        Ok(())
    }
}

fn start_server(host: &Host, directory: &Path) -> Result<()> {
    let volume = format!("--volume={}:{DATA}", directory.display());
    host.run_docker(&[
        "run",
        "--detach",
        "--network=host",
        "--name",
        SERVER,
        &volume,
        DATABASE.image(),
    ])
}
