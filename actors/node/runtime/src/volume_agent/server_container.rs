//! A container of a service's image in which an upgrade runs its commands, without a network.
//!
//! Its first process only waits for the end of its input. That comes when the daemon lets go or dies,
//! so no server outlives the upgrade that has started it.

use super::copy_container::{self, CopyContainer, CopyMount};
use super::postgres::PostgresProcess;
use super::{AGENT_LABEL, SERVER_ROLE};
use crate::driver::DriverHandle;
use crate::engine::Engine;
use crate::process::{NotStarted, Process, ProcessSpec, failed};
use bollard::models::{ContainerCreateBody, Mount, MountType};
use jaco_kit::task;
use jaco_model::DeploymentName;
use jaco_model::spec::ContainerSpec;
use jaco_runtime_core::EngineFault;
use std::time::Duration;
use tokio::time::timeout;

/// The time for which a server on data in use may shut down, once its upgrade is given up.
const SHUTDOWN_GRACE: Duration = Duration::from_mins(5);
/// Enough for the names of half a million tables.
const OUTPUT_BYTES_MAX: usize = 32 << 20;
/// The end of a command's errors that is kept.
const ERROR_BYTES_KEPT: usize = 4 << 10;

/// One container to start.
#[derive(Debug)]
pub struct ServerPlan<'a> {
    /// The engine's name of the image.
    pub image: String,
    pub deployment: &'a DeploymentName,
    /// It gives the variables, the uploaded files and the user, but not the entrypoint.
    pub service: &'a ContainerSpec,
    /// Overrides the service's user.
    pub user: Option<String>,
    pub first_process: Vec<String>,
    pub writable: Vec<CopyMount>,
    pub read_only: Vec<CopyMount>,
    /// Puts a tmpfs in the place of each `VOLUME` of the image. The engine would make an anonymous volume
    /// there, which nothing could attribute to JACO if a power cut undid its removal.
    pub hides_image_volumes: bool,
    /// It writes to a primary. No service then starts on that before the container has ended.
    pub writes_primary: bool,
    /// A running server whose socket its commands need. It gets that server's user and PID namespace.
    pub client_of: Option<&'a PostgresProcess>,
}

/// A running container. Dropping it removes the container.
#[derive(Debug)]
pub struct ServerContainer {
    engine: Engine,
    id: String,
    /// Taken only by the drop.
    running: Option<(CopyContainer, Process)>,
    writes_primary: bool,
}

/// The result of a command that has run to its end.
#[derive(Debug, Default)]
pub struct Completed {
    pub code: u8,
    pub output: Vec<u8>,
    /// The end of its standard error.
    pub errors: String,
}

impl ServerContainer {
    pub async fn start(
        driver: &DriverHandle,
        engine: &Engine,
        plan: ServerPlan<'_>,
    ) -> Result<ServerContainer, EngineFault> {
        let ServerPlan { service, writes_primary, .. } = plan;
        copy_container::require_volumes(engine, &plan.writable).await?;
        copy_container::require_volumes(engine, &plan.read_only).await?;
        let writable = |mount| Mount { read_only: Some(false), ..copy_container::read_only(mount) };
        let read_only = plan.read_only.iter().map(copy_container::read_only);
        let mut mounts = Vec::from_iter(plan.writable.iter().map(writable).chain(read_only));
        if plan.hides_image_volumes {
            let paths = engine.volumes_of_image(&plan.image).await?;
            mounts.extend(paths.into_iter().flatten().map(tmpfs));
        }

        let mut base = copy_container::confined(plan.image, service.security.userns_host);
        if writes_primary {
            base.labels = Some([(AGENT_LABEL.to_owned(), SERVER_ROLE.to_owned())].into());
        }
        let variables = service.environment.iter().map(|(name, value)| format!("{name}={value}"));
        let mut body = ContainerCreateBody {
            entrypoint: Some(plan.first_process),
            env: Some(variables.collect()),
            user: plan.user.or_else(|| service.user.clone()),
            open_stdin: Some(true),
            stdin_once: Some(true),
            ..base.clone()
        };
        let host = body.host_config.get_or_insert_default();
        host.mounts = Some(mounts);
        host.group_add = Some(service.group_add.clone());
        if let Some(server) = plan.client_of {
            server.admit(&mut body);
        }
        let mut request = copy_container::request_for(body);
        copy_container::bind_uploads(driver, engine, plan.deployment, service, &mut request)
            .await?;

        let container = copy_container::create(engine, base, request.body).await?;
        let id = container.id().to_owned();
        let first_process = engine.attach_run(&id, false).await?;
        engine.request_start(&id).await?;
        let running = Some((container, first_process));
        Ok(ServerContainer { engine: engine.clone(), id, running, writes_primary })
    }

    pub fn id(&self) -> &str {
        &self.id
    }

    /// Ends the input of the first process, and waits for the end of the container.
    pub async fn finish(&self) -> Result<Completed, EngineFault> {
        let (_, first_process) = self.running.as_ref().expect("it is not being dropped");
        complete(first_process, &[]).await
    }
}

fn tmpfs(target: String) -> Mount {
    Mount { typ: Some(MountType::TMPFS), target: Some(target), ..Mount::default() }
}

impl Drop for ServerContainer {
    fn drop(&mut self) {
        let runtime = tokio::runtime::Handle::try_current().ok();
        let Some(((container, first_process), runtime)) = self.running.take().zip(runtime) else {
            return;
        };
        if !self.writes_primary {
            return;
        }
        let engine = self.engine.clone();
        runtime.spawn(task::isolated("server-shutdown", async move {
            if engine.keeps_running(container.id()).await {
                let _ = timeout(SHUTDOWN_GRACE, complete(&first_process, &[])).await;
            }
        }));
    }
}

impl Engine {
    /// Runs a command in a running container to its end. Dropping the future kills the command.
    pub async fn run_to_end(
        &self,
        container: &str,
        spec: ProcessSpec,
        input: &[u8],
    ) -> Result<Completed, EngineFault> {
        complete(&self.start_command(container, spec).await?, input).await
    }

    /// Like [`Engine::start_process`], for a caller to whom all reasons against the start are the same.
    pub async fn start_command(
        &self,
        container: &str,
        spec: ProcessSpec,
    ) -> Result<Process, EngineFault> {
        let program = spec.command.first().cloned().unwrap_or_default();
        self.start_process(container, spec).await.map_err(|reason| match reason {
            NotStarted::Missing | NotStarted::NotExecutable => {
                failed(format!("the image has no program {program}"))
            }
            NotStarted::Refused(reason) => failed(reason),
            NotStarted::Engine(fault) => fault,
        })
    }
}

async fn complete(process: &Process, input: &[u8]) -> Result<Completed, EngineFault> {
    let write = async {
        process.write(input).await;
        process.end_input().await;
        Ok(())
    };
    let read = async {
        let (mut output, mut errors) = (Vec::new(), Vec::new());
        while let Some((is_error, bytes)) = process.read().await {
            if is_error {
                errors.extend(bytes);
                errors.drain(..errors.len().saturating_sub(ERROR_BYTES_KEPT));
            } else {
                output.extend(bytes);
            }
            if output.len() > OUTPUT_BYTES_MAX {
                return Err(failed("a command has printed more than 32 MiB"));
            }
        }
        if process.is_output_cut().await {
            return Err(failed("the connection to the Docker Engine broke"));
        }
        Ok((output, String::from_utf8_lossy(&errors).into_owned()))
    };
    let ((), (output, errors)) = tokio::try_join!(write, read)?;
    Ok(Completed { code: process.exit_code().await?, output, errors })
}
