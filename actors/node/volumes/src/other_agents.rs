//! Agents for work that is not about volumes. They share the thread of the others, and the removal
//! of what a killed daemon has left.

use crate::agent::AgentFile;
use crate::volumes::{Volumes, engine_fault};
use jaco_model::Fault;
use jaco_runtime::{AgentContainer, AgentMount, AgentPlan, AgentSource};

impl Volumes {
    /// Runs `work` off the main thread, until it ends or the future is dropped. A panic becomes an
    /// error.
    pub async fn run_on_worker<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Fault>> + Send + 'static,
    ) -> Result<T, Fault> {
        self.worker.run(work).await
    }

    pub fn new_agent_file(&self) -> Result<AgentFile, Fault> {
        self.sockets.new_file()
    }

    /// Starts `jacod VERB` without capabilities. It has a tmpfs at `scratch`, and can read each of
    /// `files` at its path in the container.
    pub async fn start_confined_agent(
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
            owner: self.sockets.owner().to_owned(),
            arguments: vec![verb.to_owned()],
            mounts,
            may_write: false,
            has_trusted_attributes: false,
            scratch: Some(scratch.to_owned()),
        };
        self.engine().await?.start_agent(plan).await.map_err(engine_fault)
    }
}
