//! A container with tools, in the process and network namespaces of one that lacks them.

use crate::engine::Engine;
use crate::error::fault;
use crate::jobs::attach::Output;
use bollard::models::{ContainerCreateBody, HealthConfig, HostConfig, HostConfigLogConfig};
use bollard::query_parameters::RemoveContainerOptionsBuilder;
use jaco_kit::task;
use jaco_runtime_core::EngineFault;
use tokio::net::unix::OwnedWriteHalf;

const OP: &str = "debug";

/// A container whose first process is a shell that waits for input from this value. The engine
/// therefore removes it when this value is dropped, and also when the daemon is killed.
#[derive(Debug)]
pub struct DebugContainer {
    id: String,
    _streams: (Output, OwnedWriteHalf),
}

impl DebugContainer {
    pub fn id(&self) -> &str {
        &self.id
    }
}

impl Engine {
    /// Starts a container of `image` beside `target`. With `may_trace`, it can inspect the
    /// processes of all users there.
    pub async fn start_debug_container(
        &self,
        target: &str,
        image: String,
        may_trace: bool,
    ) -> Result<DebugContainer, EngineFault> {
        // A container that was created but not started would stay, so this outlasts its caller.
        let start = start(self.clone(), body(target, image, may_trace));
        let start = tokio::spawn(task::awaited("debug-start", start));
        start.await.map_err(|error| EngineFault {
            op: OP,
            reason: error.to_string(),
            retry: false,
        })?
    }
}

fn body(target: &str, image: String, may_trace: bool) -> ContainerCreateBody {
    let shared = Some(format!("container:{target}"));
    let host = HostConfig {
        auto_remove: Some(true),
        pid_mode: shared.clone(),
        network_mode: shared,
        cap_add: if may_trace { Some(vec!["SYS_PTRACE".to_owned()]) } else { None },
        log_config: Some(HostConfigLogConfig { typ: Some("none".to_owned()), config: None }),
        ..HostConfig::default()
    };
    ContainerCreateBody {
        image: Some(image),
        entrypoint: Some(vec!["sh".to_owned()]),
        open_stdin: Some(true),
        stdin_once: Some(true),
        healthcheck: Some(HealthConfig {
            test: Some(vec!["NONE".to_owned()]),
            ..Default::default()
        }),
        labels: Some([("jaco.debug".to_owned(), target.to_owned())].into()),
        host_config: Some(host),
        ..ContainerCreateBody::default()
    }
}

async fn start(engine: Engine, body: ContainerCreateBody) -> Result<DebugContainer, EngineFault> {
    let docker = engine.command_client();
    let id = docker.create_container(None, body).await.map_err(|error| fault(OP, &error))?.id;
    let started = async {
        let streams = engine.attach_container(&id).await?;
        docker.start_container(&id, None).await.map_err(|error| fault(OP, &error))?;
        Ok::<_, EngineFault>(streams)
    };
    match started.await {
        Ok(streams) => Ok(DebugContainer { id, _streams: streams }),
        Err(mut fault) => {
            let options = RemoveContainerOptionsBuilder::new().force(true).v(true).build();
            // The engine may have removed it already.
            let _ = docker.remove_container(&id, Some(options)).await;
            if fault.reason.contains("not found in $PATH") {
                "a debug image needs `sh`, and this one lacks it".clone_into(&mut fault.reason);
            }
            Err(fault)
        }
    }
}
