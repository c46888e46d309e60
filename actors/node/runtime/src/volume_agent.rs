//! The container of a volume agent: its start, the cause of its end, and its removal.
//!
//! It lacks the cluster's label, so the runtime core neither sees nor adopts it.

mod copy_container;
mod file_head;
mod host_trial;
mod image;
mod keeper;
mod postgres;
mod request;
mod scratch;
mod server_container;
mod storage;
mod weight;

pub use copy_container::{CopyContainer, CopyMount};
pub use host_trial::{HostTrial, TrialProgram, TrialStep};
pub use keeper::KEEPER_VERB;
pub(crate) use keeper::is_keeper;
pub use postgres::PostgresProcess;
pub use request::{AgentMount, AgentPlan, AgentSource};
pub use scratch::ScratchVolume;
pub use server_container::{Completed, ServerContainer, ServerPlan};
pub use storage::VolumeLayout;
pub use weight::AgentWeight;

use crate::engine::Engine;
use crate::error::{fault, ignore_not_found, is_not_found, last_512};
use crate::jobs::attach::Output;
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, ListContainersOptionsBuilder, RemoveContainerOptionsBuilder,
};
use jaco_kit::task;
use jaco_runtime_core::EngineFault;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::net::unix::OwnedWriteHalf;

/// The label of an agent's container. Its value is [`AgentPlan::owner`].
const AGENT_LABEL: &str = "jaco.volume_agent";
/// The value of that label for the container in which an upgrade runs the old server.
const SERVER_ROLE: &str = "server";

const OP: &str = "start the volume agent";
const REMOVE_AGAIN_AFTER: Duration = Duration::from_secs(5);
const INSPECT_EVERY: Duration = Duration::from_millis(200);

/// Cleared once the kernel has refused a weight. The engine cannot tell that beforehand.
static HAS_WEIGHTS: AtomicBool = AtomicBool::new(true);

/// A running agent. Dropping it removes the container.
#[derive(Debug)]
pub struct AgentContainer {
    removal: Removal,
    output: Output,
    /// The engine would take its shutdown for the end of the attachment.
    _input: OwnedWriteHalf,
    /// The end of all that the process has printed.
    printed: String,
}

/// The way in which the process of an agent has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentEnd {
    OutOfMemory,
    Exited {
        code: i64,
        printed: String,
    },
    /// Someone else has removed the container.
    Removed,
}

impl Engine {
    /// Starts an agent. Imports the image first if the engine lacks it.
    pub async fn start_agent(&self, plan: AgentPlan) -> Result<AgentContainer, EngineFault> {
        let engine = self.clone();
        // A removal must not overtake the creation, so this outlasts its caller.
        let start = tokio::spawn(task::awaited("agent-start", async move {
            match engine.try_agent(&plan, HAS_WEIGHTS.load(Relaxed)).await {
                Err(fault) if is_about_weights(&fault.reason) => {
                    HAS_WEIGHTS.store(false, Relaxed);
                    // The removal of the first container may still be under way.
                    let name = format!("{}-2", plan.name);
                    engine.try_agent(&AgentPlan { name, ..plan }, false).await
                }
                started => started,
            }
        }));
        start.await.map_err(|error| refusal(error.to_string()))?
    }

    async fn try_agent(
        &self,
        plan: &AgentPlan,
        has_weights: bool,
    ) -> Result<AgentContainer, EngineFault> {
        let is_remapped = self.remapped_root().await? != Default::default();
        let image = image::name().map_err(|error| image::unreadable(&error))?;
        let body = request::body(plan, image, is_remapped, has_weights);
        let options = CreateContainerOptionsBuilder::new().name(&plan.name).build();
        let docker = self.command_client();
        let removal = Removal(Some((self.clone(), plan.name.clone())));
        let mut created = docker.create_container(Some(options.clone()), body.clone()).await;
        if created.as_ref().is_err_and(is_not_found) {
            self.import_agent_image(image).await?;
            created = docker.create_container(Some(options), body).await;
        }
        let id = created.map_err(|error| fault(OP, &error))?.id;
        self.reject_invented_volumes(plan).await?;
        let (output, _input) = self.attach_container(&id).await?;
        docker.start_container(&id, None).await.map_err(|error| fault(OP, &error))?;
        Ok(AgentContainer { removal, output, _input, printed: String::new() })
    }

    /// Removes the containers of all agents but those of `owner`, who also keeps the keeper.
    pub async fn remove_other_agents(&self, owner: Option<&str>) -> Result<(), EngineFault> {
        let filters = HashMap::from([("label", vec![AGENT_LABEL])]);
        let options = ListContainersOptionsBuilder::new().all(true).filters(&filters).build();
        let listed = self.query_client().list_containers(Some(options)).await;
        for agent in listed.map_err(|error| fault("list", &error))? {
            let labels = agent.labels.unwrap_or_default();
            let stays = owner.is_some_and(|owner| {
                is_keeper(&labels) || labels.get(AGENT_LABEL).is_some_and(|label| label == owner)
            });
            if is_agent(&labels) && !stays {
                self.remove_agent(&agent.id.unwrap_or_default()).await?;
            }
        }
        Ok(())
    }

    /// Removes all that agents have left in the engine. None of it is data.
    pub(crate) async fn purge_agents(&self) -> Result<(), EngineFault> {
        self.remove_other_agents(None).await?;
        self.retain_work_volumes(|_| false).await?;
        self.remove_agent_images(None).await
    }

    async fn remove_agent(&self, container: &str) -> Result<(), EngineFault> {
        // Only anonymous volumes go with it, which are clones.
        let options = RemoveContainerOptionsBuilder::new().force(true).v(true).build();
        let removed = self.command_client().remove_container(container, Some(options)).await;
        ignore_not_found("remove the volume agent", removed)
    }
}

impl AgentContainer {
    pub fn weight(&self) -> AgentWeight {
        AgentWeight(if HAS_WEIGHTS.load(Relaxed) { self.removal.0.clone() } else { None })
    }

    /// Waits for the end of the process. Cancel safe, but for a part of what it prints.
    pub async fn ended(&mut self) -> AgentEnd {
        while let Some((_, bytes)) = self.output.read().await {
            self.printed =
                last_512(&format!("{} {}", self.printed, String::from_utf8_lossy(&bytes)));
        }
        // The output also ends if the engine restarts, and before the engine records an exit.
        while let Some((engine, name)) = &self.removal.0 {
            match engine.inspect_container(name).await.map(|found| found.state.unwrap_or_default())
            {
                Err(error) if is_not_found(&error) => break,
                Ok(state) if state.oom_killed == Some(true) => return AgentEnd::OutOfMemory,
                Ok(state) if state.running == Some(false) => {
                    let code = state.exit_code.unwrap_or_default();
                    return AgentEnd::Exited { code, printed: self.printed.clone() };
                }
                _ => tokio::time::sleep(INSPECT_EVERY).await,
            }
        }
        AgentEnd::Removed
    }

    /// Removes the container. After a failure, the removal goes on in the background.
    pub async fn remove(mut self) {
        if let Some((engine, name)) = &self.removal.0
            && engine.remove_agent(name).await.is_ok()
        {
            self.removal.0 = None;
        }
    }
}

/// Removes a container when dropped, as soon as the engine answers.
#[derive(Debug)]
struct Removal(Option<(Engine, String)>);

impl Drop for Removal {
    fn drop(&mut self) {
        // Without a runtime the daemon is exiting, and the next one removes the container.
        let runtime = tokio::runtime::Handle::try_current().ok();
        let Some(((engine, name), runtime)) = self.0.take().zip(runtime) else { return };
        runtime.spawn(task::isolated("agent-removal", async move {
            while let Err(fault) = engine.remove_agent(&name).await {
                tracing::debug!(name, reason = fault.reason, "cannot remove a volume agent yet");
                tokio::time::sleep(REMOVE_AGAIN_AFTER).await;
            }
        }));
    }
}

/// Returns true for the labels of an agent. A service cannot pose as one by setting the label.
pub(crate) fn is_agent(labels: &HashMap<String, String>) -> bool {
    labels.contains_key(AGENT_LABEL)
        && !labels.contains_key(jaco_runtime_core::Label::ClusterId.key())
}

/// Returns true for an agent beside which a service may run. The lock file of PostgreSQL does not keep
/// the server of an upgrade and that of the service apart, because they share no process ids.
pub(crate) fn is_harmless_agent(labels: &HashMap<String, String>) -> bool {
    is_agent(labels) && labels[AGENT_LABEL] != SERVER_ROLE
}

/// Recognises the errors of runc and crun about `io.weight`, `blkio.weight` and `cpu.weight`.
fn is_about_weights(reason: &str) -> bool {
    [".weight", "cpu.shares", "controller `io`", "controller `cpu`"]
        .iter()
        .any(|text| reason.contains(text))
}

fn refusal(reason: String) -> EngineFault {
    EngineFault { op: OP, reason, retry: false }
}
