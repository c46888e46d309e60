//! [`Agents`]: the engine, the thread and the directory that all agents of a node share.

use crate::files::{AgentFile, AgentFiles};
use crate::worker::Worker;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::{
    AgentContainer, AgentMount, AgentPlan, AgentSource, DriverHandle, Engine, EngineFault,
    engine_unavailable,
};
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The wait for the engine, which may start after the daemon.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(20);

/// The means to start agents on this node. Clones share everything.
#[derive(Clone)]
pub struct Agents {
    driver: Arc<OnceLock<DriverHandle>>,
    worker: Worker,
    files: Arc<AgentFiles>,
}

impl Agents {
    /// Starts nothing, and creates `directory` only with its first file.
    pub fn new(driver: Arc<OnceLock<DriverHandle>>, directory: PathBuf) -> Agents {
        Agents { driver, worker: Worker::default(), files: Arc::new(AgentFiles::new(directory)) }
    }

    pub fn worker(&self) -> &Worker {
        &self.worker
    }

    pub fn files(&self) -> &AgentFiles {
        &self.files
    }

    pub fn driver(&self) -> Result<&DriverHandle, Fault> {
        self.driver.get().ok_or_else(engine_unavailable)
    }

    pub async fn engine(&self) -> Result<Engine, Fault> {
        let connected = async {
            loop {
                match self.driver.get().and_then(DriverHandle::engine) {
                    Some(engine) => return engine,
                    None => sleep(Duration::from_millis(250)).await,
                }
            }
        };
        timeout(ENGINE_TIMEOUT, connected).await.map_err(|_| engine_unavailable())
    }

    /// Starts `jacod VERB` without capabilities. It has a tmpfs at `scratch`, and can read each of
    /// `files` at its path in the container.
    pub async fn start_confined(
        &self,
        name: &str,
        verb: &str,
        files: &[(&AgentFile, &str)],
        scratch: &str,
    ) -> Result<AgentContainer, Fault> {
        let mut mounts = Vec::new();
        for (file, target) in files {
            let source = AgentSource::Path(file.path().display().to_string());
            mounts.push(AgentMount { source, target: (*target).to_owned(), is_writable: false });
        }
        let plan = AgentPlan {
            name: name.to_owned(),
            owner: self.files.owner().to_owned(),
            arguments: vec![verb.to_owned()],
            mounts,
            may_write: false,
            has_trusted_attributes: false,
            scratch: Some(scratch.to_owned()),
            beside: None,
            confirms_commits: false,
        };
        self.engine().await?.start_agent(plan).await.map_err(engine_fault)
    }
}

impl fmt::Debug for Agents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Agents").field("files", &self.files).finish_non_exhaustive()
    }
}

pub fn engine_fault(fault: EngineFault) -> Fault {
    let code = fault.code_or(ErrorCode::DockerError);
    let EngineFault { op, reason, .. } = fault;
    Fault::new(code, format!("{op}: {reason}")).with_engine_operation(op)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_engine_without_room_gives_no_space() {
        for (cause, expected) in [
            ("no space left on device", ErrorCode::NoSpace),
            ("Disk quota exceeded", ErrorCode::NoSpace),
            ("permission denied", ErrorCode::DockerError),
        ] {
            let reason = format!("mkdir /var/lib/docker/x: {cause}");
            let fault = engine_fault(EngineFault { op: "create", reason, retry: true });
            assert_eq!(fault.code, expected, "{cause}");
        }
    }
}
