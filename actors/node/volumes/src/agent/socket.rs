//! The socket on which the daemon accepts the connections of one agent.

use super::Connection;
use jaco_agents::{AgentFile, AgentFiles};
use jaco_model::{ErrorCode, Fault};
use std::path::Path;
use tokio::net::UnixListener;

/// The socket of one agent. Dropping it removes the file.
#[derive(Debug)]
pub(crate) struct Socket {
    listener: UnixListener,
    file: AgentFile,
}

impl Socket {
    pub(super) fn listen(files: &AgentFiles) -> Result<Socket, Fault> {
        let file = files.new_file()?;
        Ok(Socket { listener: file.listen()?, file })
    }

    pub(super) fn name(&self) -> &str {
        self.file.name()
    }

    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    /// Waits for the agent's next connection. Cancel safe.
    pub(crate) async fn accept(&self) -> Result<Connection, Fault> {
        let (stream, _) = self.listener.accept().await.map_err(|error| {
            Fault::new(ErrorCode::Internal, format!("cannot accept the volume agent: {error}"))
        })?;
        Ok(Connection(stream))
    }
}
