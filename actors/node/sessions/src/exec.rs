//! A command in a container, or in a debug container beside it.

use crate::calls::Container;
use crate::session::{Input, Output, Session, engine_fault};
use jaco_endpoints::ExecRequest;
use jaco_endpoints::frame::{Control, Frame, STDERR, STDIN, STDOUT, Signal};
use jaco_endpoints::view::ProjectFiles;
use jaco_images::{Images, Lookup};
use jaco_model::access::Rights;
use jaco_model::work::SessionKind;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::process::{self, NotStarted, Process, ProcessSpec};
use jaco_runtime::{DebugContainer, WantedImage};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The programs that are tried, in order, without a command.
const SHELLS: [&str; 2] = ["bash", "sh"];

/// A command that has been admitted.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Command {
    request: ExecRequest,
    /// The caller may use the images of other deployments.
    sees_all_images: bool,
    /// A debug container may inspect the processes of other users.
    may_trace: bool,
}

impl Command {
    pub(crate) fn new(request: ExecRequest, rights: &Rights) -> Command {
        Command { request, sees_all_images: rights.deploys_all(), may_trace: rights.privileged }
    }

    pub(crate) fn kind(&self) -> SessionKind {
        if self.request.image.is_some() { SessionKind::Debug } else { SessionKind::Exec }
    }
}

pub(crate) async fn run(
    session: Session,
    input: Input,
    command: Command,
    images: Arc<Images>,
) -> Result<u8, Fault> {
    session.await_copies().await?;
    let debug = match &command.request.image {
        Some(image) => Some(start_debug_container(&session, image, &command, &images).await?),
        None => None,
    };
    let id = debug.as_ref().map_or(&*session.container.id, DebugContainer::id);
    run_in(&session, input, id, &command.request).await
}

/// Runs the command in the container `id`, which is that of the session or one beside it.
pub(crate) async fn run_in(
    session: &Session,
    mut input: Input,
    id: &str,
    request: &ExecRequest,
) -> Result<u8, Fault> {
    let guard = session.driver.guard_command(&session.container.id);
    let process = start(session, id, request).await?;
    let Session { output, container, engine, .. } = session;
    let has_terminal = request.terminal.is_some();
    let relay = async {
        tokio::select! {
            code = pass_output(&process, container, output) => code,
            Err(fault) = pass_input(&process, &mut input, has_terminal) => Err(fault),
        }
    };
    let (code, stop) = process.guarded(guard, relay, || session.explain_stop()).await;
    if let Some(cause) = stop {
        return Err(terminated(&cause, code.ok()));
    }
    let code = code?;
    let exit = process.explain_exit(code).await;
    if exit.memory_kill.is_some() {
        output.notice(format!("The command {exit}")).await?;
    } else if code == process::KILLED && !engine.keeps_running(&container.id).await {
        output
            .notice(format!("{} has stopped, and the command with it", container.instance))
            .await?;
    }
    Ok(code)
}

/// The end of a command whose container stops. It is a failure also if the program exits with 0.
fn terminated(cause: &str, exit_code: Option<u8>) -> Fault {
    let fault = Fault::new(ErrorCode::Stopped, format!("the command got SIGTERM, because {cause}"));
    match exit_code {
        Some(0) | None => fault,
        Some(code) => fault.with("exit_status", code),
    }
}

async fn start_debug_container(
    session: &Session,
    reference: &str,
    command: &Command,
    images: &Images,
) -> Result<DebugContainer, Fault> {
    let Session { container, engine, driver, .. } = session;
    let lookup = Lookup { reference: reference.to_owned(), ..Lookup::default() };
    let policy = lookup.policy;
    let none = ProjectFiles::default();
    let found = if command.sees_all_images {
        images.resolve(&container.deployment, lookup, &none).await
    } else {
        images.resolve_confined(&container.deployment, lookup, &none).await
    };
    let hint = "without a registry, `jaco image push IMAGE` brings an image to the cluster";
    let found = found.map_err(|fault| fault.with("hint", hint))?;
    let wanted = WantedImage { pin: found.pin, policy, platform: None };
    let failed = |fault: jaco_runtime::PullFault| {
        Fault::new(ErrorCode::ImagePullFailed, format!("{reference}: {}", fault.message))
    };
    let name = wanted.pin.exact_name();
    if engine.pinned_image(&name).await.map_err(failed)?.is_none() {
        session.output.notice(format!("Fetching {reference}")).await?;
        driver.pulls().fetch(engine, wanted, found.login.as_slice()).await.map_err(failed)?;
    }
    let image = engine.pinned_image(&name).await.map_err(failed)?.map_or(name, |(name, _)| name);
    let started = engine.start_debug_container(&container.id, image, command.may_trace).await;
    started.map_err(|fault| engine_fault(container, &fault))
}

async fn start(session: &Session, id: &str, request: &ExecRequest) -> Result<Process, Fault> {
    let commands = if request.command.is_empty() {
        SHELLS.iter().map(|shell| vec![(*shell).to_owned()]).collect()
    } else {
        vec![request.command.clone()]
    };
    let place = request.image.clone().unwrap_or_else(|| session.container.instance.to_string());
    let program =
        request.command.first().map_or("bash or sh".to_owned(), |name| format!("{name:?}"));
    for command in commands {
        let spec = ProcessSpec {
            command,
            user: request.user.clone(),
            working_dir: request.working_dir.clone(),
            environment: request.environment.clone(),
            is_privileged: request.privileged,
            terminal: request.terminal.map(|size| (size.columns, size.rows)),
        };
        match session.driver.start_after_pause(&session.engine, id, spec).await {
            Ok(process) => return Ok(process),
            Err(NotStarted::Missing) => {}
            Err(NotStarted::NotExecutable) => {
                let message = format!("{program} in {place} is not executable");
                return Err(
                    Fault::new(ErrorCode::PermissionDenied, message).with("exit_status", 126)
                );
            }
            Err(NotStarted::Refused(reason)) => {
                let message = format!("{}: {reason}", session.container.instance);
                return Err(
                    Fault::new(ErrorCode::DockerError, message).with_engine_operation("exec")
                );
            }
            Err(NotStarted::Engine(fault)) => return Err(engine_fault(&session.container, &fault)),
        }
    }
    let hint = if program.contains(' ') && !request.command.is_empty() {
        "a line for a shell needs one: sh -c '...'"
    } else {
        "`jaco debug --image IMAGE` brings tools to a container that lacks them"
    };
    let fault = Fault::new(ErrorCode::NotFound, format!("{place} has no program {program}"));
    Err(fault.with("exit_status", 127).with("hint", hint))
}

/// Returns the exit code after all output.
pub(crate) async fn pass_output(
    process: &Process,
    container: &Container,
    output: &Output,
) -> Result<u8, Fault> {
    while let Some((is_stderr, bytes)) = process.read().await {
        let frame = Frame::Data(if is_stderr { STDERR } else { STDOUT }, bytes);
        tokio::select! {
            biased;
            sent = output.send(frame) => sent?,
            never = process.keep_output() => match never {},
        }
    }
    process.exit_code().await.map_err(|fault| engine_fault(container, &fault))
}

pub(crate) async fn pass_input(
    process: &Process,
    input: &mut Input,
    has_terminal: bool,
) -> Result<!, Fault> {
    loop {
        match input.next().await? {
            Frame::Data(STDIN, bytes) => process.write(&bytes).await,
            // The engine would close the output of a terminal with its input.
            Frame::Control(Control::End { .. }) if !has_terminal => process.end_input().await,
            Frame::Control(Control::Resize(size)) => process.resize(size.columns, size.rows).await,
            Frame::Control(Control::Signal { signal }) => process.signal(match signal {
                Signal::Interrupt => process::Signal::INT,
                Signal::Terminate => process::Signal::TERM,
                Signal::Quit => process::Signal::QUIT,
            }),
            Frame::Data(..) | Frame::Control(_) => {}
        }
    }
}
