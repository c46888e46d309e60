//! The image, the project and the clients of `streams.py`.

use std::io::{BufRead, BufReader, Write};
use std::net::IpAddr;
use std::process::{Child, ChildStdout, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::{Host, ImageFiles};

pub(crate) const COMPOSE: &str = include_str!("compose.yaml");

const IMAGE: &str = "streams:1";

/// Returns the image as an archive for `docker load`.
pub(crate) fn image() -> Result<Vec<u8>> {
    let texts = [("streams.py", include_str!("streams.py")), ("password", "secret")];
    ImageFiles::plain_python()?.into_postgres_image(&texts, IMAGE)
}

/// The clients of `streams.py`, in a container on the host's network.
pub(crate) struct Clients {
    host: String,
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl Clients {
    /// `interval` is the time between two exchanges of a client. New requests and datagrams are four
    /// times as frequent.
    pub(crate) fn start(host: &Host, server: IpAddr, interval: Duration) -> Result<Clients> {
        let mut run = host.docker(["run", "--rm", "--interactive", "--network", "host"]);
        run.args(["--env", "PGPASSWORD=secret", "--env", &format!("SERVER={server}"), IMAGE]);
        run.args(["python3", "/streams.py", "clients", &interval.as_secs_f64().to_string()]);
        let mut process = run.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let answers = BufReader::new(process.stdout.take().context("no stdout")?);
        Ok(Clients { host: host.name().to_owned(), process, answers })
    }

    /// Sends a command, and fails if a client has failed before or during `event`.
    pub(crate) fn tell(&mut self, command: &str, event: &str) -> Result<()> {
        writeln!(self.process.stdin.as_mut().context("no stdin")?, "{command}")?;
        let mut answer = String::new();
        self.answers.read_line(&mut answer)?;
        ensure!(answer.starts_with("ok"), "{event}: the clients answered {answer:?}");
        print!("{}, {event}: {answer}", self.host);
        Ok(())
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        // This closes their input, at which they exit.
        let _ = self.process.wait();
    }
}
