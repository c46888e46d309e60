//! Runs the product's volume agent outside a cluster, with the test in the place of its daemon.
//!
//! So a test can settle the clone of a standby with the code that a promotion runs.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::symlink;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use jaco_lab::{Host, ledger, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::builder::jaco_binary;
use crate::data::moves;

/// Timeout for an agent to connect, also from an emulated guest, and for its next request.
pub const TIMEOUT: Duration = Duration::from_mins(5);

/// The socket of one agent. Dropping it kills an agent that it has started.
#[derive(Debug)]
pub struct AgentSocket {
    directory: TempDir,
    listener: UnixListener,
    process: Option<Child>,
}

/// A connection of an agent. The agent ends when its first one closes.
#[derive(Debug)]
pub struct Connection(pub UnixStream);

/// A standby that is one whole point.
#[derive(Clone, Copy, Debug)]
pub struct Whole {
    /// It has each write that was acknowledged before this time.
    pub time: SystemTime,
    /// True if its point has WAL of PostgreSQL.
    pub is_covered_by_wal: bool,
}

impl AgentSocket {
    /// Listens in a directory that has the same path on the machine and on the host.
    pub fn listen(host: &Host) -> Result<AgentSocket> {
        let directory = TempDir::new_in(host.data_dir())?;
        let listener = UnixListener::bind(directory.path().join("socket"))?;
        listener.set_nonblocking(true)?;
        symlink(std::path::absolute(jaco_binary()?)?, directory.path().join("jacod"))?;
        Ok(AgentSocket { directory, listener, process: None })
    }

    /// Listens, and starts an agent on the host.
    pub fn start(host: &Host) -> Result<AgentSocket> {
        let mut socket = AgentSocket::listen(host)?;
        let mut agent = host.command(socket.program());
        socket.process = Some(agent.arg("volume-agent").arg(socket.path()).spawn()?);
        Ok(socket)
    }

    /// Like [`AgentSocket::start`], as the user and in the PID namespace of the host's ledger server.
    pub fn start_wal_receiver(host: &Host) -> Result<AgentSocket> {
        let mut socket = AgentSocket::listen(host)?;
        let mut wal_receiver = host.command("nsenter");
        wal_receiver.arg(format!("--target={}", moves::server(host)?.pid()));
        wal_receiver.args(["--pid", "unshare", "--mount-proc"]);
        wal_receiver.args(["setpriv", "--reuid=999", "--regid=999", "--clear-groups"]);
        // The program and the socket belong to root.
        wal_receiver.args(["--inh-caps=+dac_override", "--ambient-caps=+dac_override"]);
        socket.process = Some(
            wal_receiver.arg(socket.program()).arg("volume-agent").arg(socket.path()).spawn()?,
        );
        Ok(socket)
    }

    /// Returns the binary under test, by the name under which it can be an agent.
    #[must_use]
    pub fn program(&self) -> PathBuf {
        self.directory.path().join("jacod")
    }

    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.directory.path().join("socket")
    }

    /// Waits for the first connection, and sends the task on it.
    pub fn assign(&self, task: &Value) -> Result<Connection> {
        let (_, first) = self.accept()?;
        first.answer(&json!({ "Task": task }), &[])?;
        Ok(first)
    }

    /// Waits for the next connection, and for its first request.
    pub fn accept(&self) -> Result<(Value, Connection)> {
        let connection = until("a connection of the agent", TIMEOUT, || self.try_accept())?;
        Ok((connection.receive()?, connection))
    }

    pub fn try_accept(&self) -> Result<Option<Connection>> {
        let stream = match self.listener.accept() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            accepted => accepted?.0,
        };
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Some(Connection(stream)))
    }
}

impl Drop for AgentSocket {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            // The agent may have ended already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

impl Connection {
    /// Waits for a request, which must have no payload.
    pub fn receive(&self) -> Result<Value> {
        Ok(self.receive_with_payload()?.0)
    }

    pub fn receive_with_payload(&self) -> Result<(Value, Vec<u8>)> {
        let mut lengths = [[0; 4]; 2];
        (&self.0).read_exact(lengths.as_flattened_mut()).context("the agent sends no request")?;
        let [mut message, mut payload] =
            lengths.map(|length| vec![0; u32::from_be_bytes(length) as usize]);
        (&self.0).read_exact(&mut message)?;
        (&self.0).read_exact(&mut payload)?;
        Ok((serde_json::from_slice(&message)?, payload))
    }

    pub fn answer(&self, answer: &Value, payload: &[u8]) -> Result<()> {
        self.send(&json!({ "Ok": answer }), payload)
    }

    pub fn send(&self, message: &Value, payload: &[u8]) -> Result<()> {
        Ok((&self.0).write_all(&frame(message, payload)?)?)
    }
}

/// Encodes a message and its payload as an agent reads them.
pub fn frame(message: &Value, payload: &[u8]) -> Result<Vec<u8>> {
    let message = message.to_string();
    let message_length = u32::try_from(message.len())?.to_be_bytes();
    let payload_length = u32::try_from(payload.len())?.to_be_bytes();
    Ok([&message_length[..], &payload_length[..], message.as_bytes(), payload].concat())
}

impl Whole {
    /// Reads the state of a standby. Returns `None` for any other than a whole one.
    #[must_use]
    pub fn of_state(state: &Value) -> Option<Whole> {
        let time = UNIX_EPOCH + Duration::from_millis(state["Whole"]["time"].as_u64()?);
        Some(Whole { time, is_covered_by_wal: state["Whole"]["is_logged"] == true })
    }
}

/// Returns the agent's description of the volume of a ledger's server.
#[must_use]
pub fn part(volume: &str) -> Value {
    json!({ "kind": { "volume": volume }, "service": "db", "target": ledger::DATA })
}

/// Describes a standby of the volume with this compose key. Its copy is `data` in `directory`, and
/// its work directory is `work`.
#[must_use]
pub fn standby_copies(volume: &str, directory: &Path) -> Value {
    let shift = json!({ "uid": 0, "gid": 0 });
    json!({
        "places": [{ "part": part(volume), "directory": directory.join("data") }],
        "work": directory.join("work"),
        "id_shifts": { "from": shift, "to": shift },
        "former": null,
    })
}

/// Settles the [`standby_copies`] in a directory of the host, as a promotion does.
pub fn settle(host: &Host, volume: &str, directory: &Path) -> Result<Whole> {
    let socket = AgentSocket::start(host)?;
    let first = socket.assign(&json!({ "Settle": standby_copies(volume, directory) }))?;
    let result = first.receive()?;
    let whole = Whole::of_state(&result["Finish"]["Ok"]["Standby"]);
    whole.with_context(|| format!("the standby is not whole: {result}"))
}
