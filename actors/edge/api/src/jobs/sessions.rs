//! Admits sessions with containers: chooses the instance, checks the right, and records the caller.

mod attach;
pub(crate) mod backup;
mod choice;
mod kept_copy;
mod privilege;
mod relay;

pub(crate) use privilege::check_run_privilege;
pub(crate) use relay::read_first_line;

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field};
use jaco_api_core::Program;
use jaco_endpoints::{
    CopyFiles, CopyRequest, Exec, ExecRequest, ForwardPorts, Opened, SessionQuery,
};
use jaco_model::command::{Command, SessionKind};
use jaco_model::entity::Instance;
use jaco_model::spec::MountKind;
use jaco_model::{DeploymentName, ErrorCode, Fault, InstanceId, RunId};
use jaco_sessions::{KeptCopy, Work};
use jaco_state::State;
use std::sync::Arc;
use std::time::Duration;

/// A session waits this long for its audit event.
const RECORD_TIMEOUT: Duration = Duration::from_secs(3);

/// A session that may begin.
pub(crate) struct Admitted {
    api: Arc<Api>,
    subject: Subject,
    work: Work,
    opened: Opened,
}

/// The container of a session.
enum Subject {
    Instance(Arc<Instance>),
    /// A run, which may still wait for a node.
    Run(RunId),
    /// A container that the node makes for a retired or diverged copy, or for a backup.
    Copy(Box<KeptCopy>),
}

impl Handle for Exec {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Admitted> {
        let rights = request.caller.rights.clone();
        if self.body.privileged && !rights.privileged {
            let message = "the token needs the privileged right to run a privileged command";
            let fault = Fault::new(ErrorCode::PrivilegedRequired, message).with("needs", "token");
            return Err(fault.into());
        }
        check_sizes(&*api.state()?, &self.body)?;
        let kind = if self.body.image.is_some() { SessionKind::Debug } else { SessionKind::Exec };
        admit(api, &request, &self.query, kind, Work::Exec(self.body, rights)).await
    }
}

fn check_sizes(state: &State, exec: &ExecRequest) -> Result<(), Fault> {
    let program = Program::default()
        .with_arguments("entrypoint", exec.entrypoint.as_deref().unwrap_or_default())
        .with_arguments("command", &exec.command)
        .with_variables(exec.environment.iter().filter_map(|variable| variable.split_once('=')));
    program.check(state.nodes.values().map(AsRef::as_ref))
}

impl Handle for CopyFiles {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Admitted> {
        let kind = match self.body {
            CopyRequest::Download { .. } => SessionKind::CopyOut,
            CopyRequest::Upload { .. } => SessionKind::CopyIn,
        };
        admit(api, &request, &self.query, kind, Work::Copy(self.body)).await
    }
}

impl Handle for ForwardPorts {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Admitted> {
        admit(api, &request, &self.query, SessionKind::PortForward, Work::ForwardPorts).await
    }
}

async fn admit(
    api: Arc<Api>,
    request: &RequestContext,
    query: &SessionQuery,
    kind: SessionKind,
    work: Work,
) -> ApiResult<Admitted> {
    if query.names_backup() {
        if query.copy.is_some() {
            return Err(invalid_field("copy", "conflict", "copy excludes backup and at").into());
        }
        return backup::admit(api, request, query, kind, work).await;
    }
    if query.backup_target.is_some() {
        return Err(invalid_field("at", "required", "backup_target needs backup or at").into());
    }
    if let Some(number) = query.copy {
        return kept_copy::admit(api, request, query, number, kind, work).await;
    }
    kept_copy::check_no_option_of_copy(query, &work)?;
    let state = api.state()?;
    let instance = choice::choose(&state, query, &api.backend.peer_reachability().suspects)?;
    if !request.caller.rights.privileged {
        privilege::check_unprivileged(&api, &instance, kind).await?;
    }
    let opened = Opened {
        replica: instance.id.replica.to_string(),
        instance: instance.id.to_string(),
        host: jaco_state::host_of(&state, &instance.node),
        has_own_data: has_own_data(&state, &instance),
        copy: None,
        warning: record(&api, request, &instance.deployment, &instance.id, kind).await?,
    };
    Ok(Admitted { api, subject: Subject::Instance(instance), work, opened })
}

fn has_own_data(state: &State, instance: &Instance) -> bool {
    state.specs_of(instance).is_some_and(|(spec, service)| {
        service.container.mounts.iter().any(|mount| match &mount.kind {
            MountKind::Volume { volume, .. } => {
                spec.volumes.get(volume).is_some_and(|volume| volume.per_replica)
            }
            _ => false,
        })
    })
}

/// Writes the audit event. Returns a warning if the cluster cannot: sessions are needed most when
/// it is in trouble.
async fn record(
    api: &Api,
    request: &RequestContext,
    deployment: &DeploymentName,
    id: &InstanceId,
    kind: SessionKind,
) -> Result<Option<String>, Fault> {
    let command =
        Command::RecordSession { kind, deployment: deployment.clone(), instance: id.clone() };
    let recorded = match api.missing_leader() {
        Some(fault) if fault.code == ErrorCode::QuorumLost => Err(fault),
        _ => tokio::time::timeout(RECORD_TIMEOUT, api.propose_extra(request, command))
            .await
            .unwrap_or_else(|_| Err(Fault::new(ErrorCode::NoLeader, "no leader has answered"))),
    };
    match recorded {
        Ok(()) => Ok(None),
        Err(fault) if matches!(fault.code.http_status(), 401 | 403) => Err(fault),
        Err(fault) => {
            let identity = &request.caller.identity;
            tracing::warn!(%identity, instance = %id, ?kind, %fault, "a session lacks its audit event");
            Ok(Some(format!("only the log of this node records the session: {}", fault.message)))
        }
    }
}
