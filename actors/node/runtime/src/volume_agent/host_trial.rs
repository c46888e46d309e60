//! The trial container of `jaco node check`, which starts exactly as an agent does.
//!
//! An engine reports features that its kernel or its AppArmor profile then denies, so only a trial
//! tells. [`TrialProgram`] tries what can be seen from inside, and [`Engine::try_host`] the rest.

use super::request::{AgentMount, AgentPlan, AgentSource};
use super::{AgentContainer, AgentEnd, KEEPER_VERB, image};
use crate::engine::Engine;
use crate::error::error_message;
use bollard::query_parameters::RemoveImageOptions;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tokio::time::timeout;

const OWNER: &str = "check";
const MOUNT_TARGET: &str = "/trial";
const WRITTEN_FILE: &str = "written";
const REPORT_WITHIN: Duration = Duration::from_secs(30);

/// The files with a container's memory limit, under cgroup v2 and v1.
const LIMIT_FILES: [&str; 2] =
    ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];

/// The result of one step, with the reason of a failure.
pub type TrialStep = Result<(), String>;

/// The results of a trial container that has started.
#[derive(Debug)]
pub struct HostTrial {
    pub mount: TrialStep,
    pub pause: TrialStep,
    /// From one of its processes to another, and from the engine.
    pub signal: TrialStep,
    pub memory_limit: TrialStep,
}

/// The only program of the container, and its results.
#[derive(Debug, Serialize, Deserialize)]
pub struct TrialProgram {
    write: TrialStep,
    signal: TrialStep,
    memory_limit: TrialStep,
}

impl TrialProgram {
    /// The argument of `jacod` that runs it.
    pub const VERB: &str = "trial-container";
    /// It then ends by itself, in case that the check was interrupted or cannot kill it.
    pub const LIFETIME: Duration = Duration::from_mins(1);

    /// Returns the results as one line.
    pub fn run() -> String {
        let write = fs::write(Path::new(MOUNT_TARGET).join(WRITTEN_FILE), "");
        let results = TrialProgram {
            write: write.map_err(|error| error.to_string()),
            signal: kill_a_child().map_err(|error| format!("between its processes: {error}")),
            memory_limit: find_memory_limit(),
        };
        serde_json::to_string(&results).expect("the results have only texts")
    }
}

fn kill_a_child() -> std::io::Result<()> {
    let mut child = Command::new(image::PROGRAM).arg(KEEPER_VERB).spawn()?;
    child.kill()?;
    child.wait().map(drop)
}

fn find_memory_limit() -> TrialStep {
    let mut limits = LIMIT_FILES.iter().filter_map(|file| fs::read_to_string(file).ok());
    if limits.any(|limit| limit.trim().parse() == Ok(AgentPlan::MEMORY_MAX)) {
        return Ok(());
    }
    Err("its control group has none".to_owned())
}

impl Engine {
    /// Returns true for Docker's snap, which AppArmor confines.
    pub async fn is_snap(&self) -> bool {
        let info = self.get("/info").await.unwrap_or_default();
        info["DockerRootDir"].as_str().is_some_and(|path| path.starts_with("/var/snap/"))
    }

    /// Runs the trial with a mount of the empty `directory`, and removes its container and image.
    ///
    /// # Errors
    /// Returns the reason if the container does not start even without the mount.
    pub async fn try_host(&self, directory: &Path) -> Result<HostTrial, String> {
        let image = image::name().map_err(|error| image::unreadable(&error).reason)?;
        let had_image = self.inspect_image(image).await.is_ok();
        if !had_image {
            // The import of an agent would also remove the image of the installed daemon.
            self.import_own_binary(image).await.map_err(|fault| fault.reason)?;
        }
        let outcome = self.run_trial(directory).await;
        if !had_image {
            // This fails if the daemon has begun to use the image.
            let docker = self.command_client();
            let _ = docker.remove_image(image, None::<RemoveImageOptions>, None).await;
        }
        outcome
    }

    async fn run_trial(&self, directory: &Path) -> Result<HostTrial, String> {
        let (trial, mount) = match self.start_trial_container(Some(directory)).await {
            Ok(trial) => {
                let mount = trial.inside.write.clone().and_then(|()| find_written_file(directory));
                (trial, mount)
            }
            Err(reason) => (self.start_trial_container(None).await?, Err(reason)),
        };
        let Trial { name, container, inside } = trial;
        let docker = self.command_client();
        let pause = async {
            docker.pause_container(&name).await?;
            docker.unpause_container(&name).await
        };
        let pause = pause.await.map_err(|error| error_message(&error));
        let kill = docker.kill_container(&name, None).await;
        let kill = kill.map_err(|error| format!("from Docker: {}", error_message(&error)));
        container.remove().await;
        let (signal, memory_limit) = (inside.signal.and(kill), inside.memory_limit);
        Ok(HostTrial { mount, pause, signal, memory_limit })
    }

    async fn start_trial_container(&self, directory: Option<&Path>) -> Result<Trial, String> {
        let plan = plan(directory);
        let name = plan.name.clone();
        let mut container = match self.start_agent(plan).await {
            Ok(container) => container,
            Err(fault) => {
                // A removal in the background would not outlast this short process.
                let _ = self.remove_agent(&name).await;
                return Err(fault.reason);
            }
        };
        let report = timeout(REPORT_WITHIN, read_report(&mut container)).await;
        match report.unwrap_or_else(|_| Err("its program hangs".to_owned())) {
            Ok(inside) => Ok(Trial { name, container, inside }),
            Err(reason) => {
                container.remove().await;
                Err(reason)
            }
        }
    }
}

/// A trial container whose program has reported.
struct Trial {
    name: String,
    container: AgentContainer,
    inside: TrialProgram,
}

fn plan(directory: Option<&Path>) -> AgentPlan {
    let mount = directory.map(|directory| AgentMount {
        source: AgentSource::Path(directory.display().to_string()),
        target: MOUNT_TARGET.to_owned(),
        is_writable: true,
    });
    let attempt = if mount.is_some() { "mount" } else { "plain" };
    AgentPlan {
        name: format!("jaco-check-{}-{attempt}", std::process::id()),
        owner: OWNER.to_owned(),
        arguments: vec![TrialProgram::VERB.to_owned()],
        mounts: Vec::from_iter(mount),
        may_write: true,
        has_trusted_attributes: false,
        scratch: None,
        beside: None,
        confirms_commits: false,
    }
}

/// Fails with the words of the runtime if the program could not be executed.
async fn read_report(container: &mut AgentContainer) -> Result<TrialProgram, String> {
    while let Some((_, bytes)) = container.output.read().await {
        container.printed += &String::from_utf8_lossy(&bytes);
        if let Ok(report) = serde_json::from_str(&container.printed) {
            return Ok(report);
        }
    }
    Err(match container.ended().await {
        AgentEnd::Exited { code, printed } => format!("it exits with {code}: {}", printed.trim()),
        AgentEnd::OutOfMemory => "it was killed for lack of memory".to_owned(),
        AgentEnd::Removed => "somebody has removed it".to_owned(),
    })
}

fn find_written_file(directory: &Path) -> TrialStep {
    match fs::metadata(directory.join(WRITTEN_FILE)) {
        Ok(_) => Ok(()),
        Err(error) => Err(format!("the file that it has written is not there: {error}")),
    }
}
