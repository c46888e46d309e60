//! A connection to a database that sends nothing, and waits for an answer without a timeout.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::Node;
use jaco_it::data::bank::Bank;
use jaco_lab::until;

const SCRIPT: &str = r#"
import os, socket, sys
connection = socket.create_connection(("db", int(os.environ["PORT"])))
print("connected", flush=True)
try:
    connection.recv(1)
except ConnectionResetError:
    sys.exit(0)
sys.exit(1)
"#;

/// The reset follows the switch, which is before the start of the new server.
const RESET_TIMEOUT: Duration = Duration::from_secs(5);

/// The process of the client. It ends with its connection, or with the lab.
pub(crate) struct SilentClient(Child);

impl SilentClient {
    /// Connects from the container of the bank's client on this node.
    pub(crate) fn connect(node: &Node, bank: &Bank) -> Result<SilentClient> {
        let container = node.container(bank.name(), "client")?.id;
        let mut command = node.host().docker(["exec", &container, "python3", "-c", SCRIPT]);
        let mut process = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let mut line = String::new();
        BufReader::new(process.stdout.as_mut().context("no stdout")?).read_line(&mut line)?;
        ensure!(line == "connected\n", "the silent client has not connected");
        Ok(SilentClient(process))
    }

    pub(crate) fn still_waits(&mut self) -> Result<()> {
        ensure!(self.0.try_wait()?.is_none(), "the silent connection has ended before the switch");
        Ok(())
    }

    pub(crate) fn is_reset(&mut self) -> Result<()> {
        let status =
            until("the end of the silent connection", RESET_TIMEOUT, || Ok(self.0.try_wait()?))?;
        ensure!(status.success(), "the silent connection has ended without a reset: {status}");
        Ok(())
    }
}
