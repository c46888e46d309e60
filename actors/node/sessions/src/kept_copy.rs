//! A session with a retired or diverged copy: a download from it, or a command on a clone of it.

use crate::backup::{self, Extract};
use crate::calls::{Container, Work};
use crate::copy;
use crate::exec::{pass_input, pass_output};
use crate::session::{Input, Session};
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_endpoints::frame::{Frame, STDOUT};
use jaco_endpoints::{CopyRequest, ExecRequest};
use jaco_model::catalog::Extraction;
use jaco_model::entity::ImagePin;
use jaco_model::spec::ContainerSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, InstanceId, NodeId};
use jaco_peers::rpc::{Items, Method, Raw, Rpc, StreamCall};
use jaco_runtime::{CopyContainer, CopyMount, EngineFault, PullFault, WantedImage};
use serde::{Deserialize, Serialize};

/// The parts of a copy that one service mounts, and the means to look at them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeptCopy {
    pub node: NodeId,
    pub deployment: DeploymentName,
    /// Names the copy in the audit log and in messages. No such instance exists.
    pub instance: InstanceId,
    pub image: ImagePin,
    pub service: ContainerSpec,
    pub mounts: Vec<CopyMount>,
    /// Set instead of `mounts` if the node must first fetch the files from a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Extraction>,
}

/// The request of the session's stream.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct OpenCopy {
    copy: KeptCopy,
    action: Action,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
    Download { path: String, follow_link: bool },
    Run(Box<ExecRequest>),
}

impl StreamCall for OpenCopy {
    const METHOD: Method = Method::OpenCopy;
    type Input = Raw;
    type Output = Raw;
}

impl OpenCopy {
    /// The id follows once the container exists.
    pub(crate) fn container(&self) -> Container {
        let KeptCopy { instance, deployment, .. } = &self.copy;
        Container { id: String::new(), instance: instance.clone(), deployment: deployment.clone() }
    }
}

/// Opens a session with a copy on any node. `work` is a command or a download.
pub fn open_copy(rpc: &Rpc, copy: KeptCopy, work: Work, input: Items<Vec<u8>>) -> Items<Vec<u8>> {
    let action = match work {
        Work::Exec(request, _) => Action::Run(Box::new(request)),
        Work::Copy(CopyRequest::Download { path, follow_link }) => {
            Action::Download { path, follow_link }
        }
        Work::Copy(CopyRequest::Upload { .. }) | Work::Attach(_) | Work::ForwardPorts => {
            let fault = Fault::new(ErrorCode::Internal, "a copy takes no such session");
            return stream::iter([Err(fault)]).boxed();
        }
    };
    let node = copy.node.clone();
    let output = rpc.duplex(&node, OpenCopy { copy, action }, input.map_ok(Raw).boxed());
    output.map_ok(|Raw(frame)| frame).boxed()
}

pub(crate) async fn run(
    session: Session,
    input: Input,
    call: OpenCopy,
    extract: Extract,
) -> Result<u8, Fault> {
    let OpenCopy { mut copy, action } = call;
    if let Some(extraction) = copy.backup.take() {
        return backup::run(session, input, copy, extraction, action, extract).await;
    }
    let image = fetch_image(&session, &copy).await?;
    perform(session, input, &copy, image, action).await
}

/// Performs the action without a change to the files of `copy`.
pub(crate) async fn perform(
    mut session: Session,
    input: Input,
    copy: &KeptCopy,
    image: String,
    action: Action,
) -> Result<u8, Fault> {
    let reader = CopyContainer::reader(&session.engine, image, &copy.service, &copy.mounts).await;
    let reader = reader.map_err(|fault| not_opened(copy, &fault))?;
    match action {
        Action::Download { path, follow_link } => {
            reader.id().clone_into(&mut session.container.id);
            copy::run(session, input, CopyRequest::Download { path, follow_link }).await
        }
        Action::Run(request) => {
            let notice = "Cloning the copy; the clone is removed when the command ends";
            session.output.notice(notice.to_owned()).await?;
            let clone = reader.into_clone(&copy.mounts).await;
            let clone = clone.map_err(|fault| not_opened(copy, &fault))?;
            run_on(&session, input, copy, &clone, *request).await
        }
    }
}

/// Returns the engine's name of the service's image.
pub(crate) async fn fetch_image(session: &Session, copy: &KeptCopy) -> Result<String, Fault> {
    let reference = &copy.image.reference;
    let failed = |fault: PullFault| {
        Fault::new(ErrorCode::ImagePullFailed, format!("{reference}: {}", fault.message))
            .before_start()
    };
    let exact = copy.image.exact_name();
    if let Some((name, _)) = session.engine.pinned_image(&exact).await.map_err(failed)? {
        return Ok(name);
    }
    session.output.notice(format!("Fetching {reference}")).await?;
    let wanted = WantedImage {
        pin: copy.image.clone(),
        policy: copy.service.pull_policy,
        platform: copy.service.platform.clone(),
    };
    session.driver.pull_ahead(copy.deployment.clone(), wanted).await.map_err(failed)?;
    let found = session.engine.pinned_image(&exact).await.map_err(failed)?;
    Ok(found.map_or(exact, |(name, _)| name))
}

/// Runs the command in a new container with the mounts of `files`.
pub(crate) async fn run_on(
    session: &Session,
    mut input: Input,
    copy: &KeptCopy,
    files: &CopyContainer,
    request: ExecRequest,
) -> Result<u8, Fault> {
    let Session { driver, container, output, .. } = session;
    let terminal = request.terminal.map(|size| (size.columns, size.rows));
    let service = with_request(copy.service.clone(), request);
    let started = files.start_command(driver, &copy.deployment, &service, terminal).await;
    let (_command, process) = started.map_err(|fault| not_opened(copy, &fault))?;
    // The first data tells the client that its keys now go to the program.
    output.send(Frame::Data(STDOUT, Vec::new())).await?;
    tokio::select! {
        code = pass_output(&process, container, output) => code,
        Err(fault) = pass_input(&process, &mut input, terminal.is_some()) => Err(fault),
    }
}

/// Applies the flags as `docker compose run` does.
fn with_request(mut service: ContainerSpec, request: ExecRequest) -> ContainerSpec {
    if request.entrypoint.is_some() || !request.command.is_empty() {
        service.command = Some(request.command);
    }
    service.entrypoint = request.entrypoint.or(service.entrypoint);
    service.user = request.user.or(service.user);
    service.working_dir = request.working_dir.or(service.working_dir);
    let variables = request.environment.iter().filter_map(|variable| variable.split_once('='));
    service.environment.extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
    service
}

pub(crate) fn not_opened(copy: &KeptCopy, fault: &EngineFault) -> Fault {
    let message = format!("{}: {}", copy.instance.replica, fault.reason);
    let code = fault.code_or(ErrorCode::DockerError);
    Fault::new(code, message).with_engine_operation(fault.op).before_start()
}
