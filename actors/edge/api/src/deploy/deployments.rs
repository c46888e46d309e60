//! Handlers for `/v1/deployments`: list, inspect, history and scale.
//!
//! `apply.rs`, `rollback.rs`, `stop.rs`, `delete.rs` and `wait.rs` have the others.

use crate::data::volume_backups::operations;
use crate::deploy::apply::gather;
use crate::server::cluster_handle::Cluster;
use crate::server::compute::compute;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field, rfc3339, unexpected_reply};
use crate::server::target::find_deployment;
use crate::traffic::ports::with_ports;
use jaco_api_core::backups::local_views::{self, Announcement};
use jaco_api_core::scale_warnings;
use jaco_endpoints::view::{
    AppliedView, DeploymentState, DeploymentSummary, DeploymentView, RevisionView, ScaledService,
    ScaledView, ServiceMode, ServiceSummary, Warning,
};
use jaco_endpoints::{GetDeployment, GetHistory, ListDeployments, Scale};
use jaco_model::command::{Command, Reply};
use jaco_model::entity::{AuditEvent, AuditType, Deployment, RevisionCommand, RevisionRecord};
use jaco_model::spec::REPLICAS_MAX;
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision, ServiceName, WallMs};
use jaco_queries::scale_overrides;
use jaco_state::{DeploymentStatus, State};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Handle for ListDeployments {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<DeploymentSummary>> {
        let state = api.state()?;
        let ports = api.known_port_problems(&state, None).await;
        let shown =
            |name: &DeploymentName| with_ports(deployment_state(&api, &state, name), name, &ports);
        let summaries = state.deployments.values().map(|deployment| DeploymentSummary {
            name: deployment.name.to_string(),
            revision: deployment.revision.0,
            applied_revision: deployment.revision.0,
            previous_revision: deployment.previous.map(|revision| revision.0),
            state: shown(&deployment.name),
            status: shown(&deployment.name),
            services: state
                .current(&deployment.name)
                .map(|record| record.spec.services.keys().map(ToString::to_string).collect())
                .unwrap_or_default(),
        });
        Ok(summaries.collect())
    }
}

impl Handle for GetDeployment {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<DeploymentView> {
        let GetDeployment { name, query } = self;
        let state = api.state()?;
        let name = find_deployment(&state, &name)?;
        let Some(deployment) = state.deployments.get(&name) else {
            return Err(Fault::new(ErrorCode::Internal, "the deployment vanished").into());
        };
        let number = query.revision.map_or(deployment.revision, Revision);
        let record =
            state.revision(&name, number).ok_or_else(|| no_revision(&state, deployment, number))?;
        let (compose_yaml, compose_masked) = redact(&record.documents.compose, query.reveal);
        let (jaco_yaml, jaco_masked) = redact(&record.documents.jaco, query.reveal);
        let ports = api.known_port_problems(&state, Some(&name)).await;
        let shown = with_ports(deployment_state(&api, &state, &name), &name, &ports);
        Ok(DeploymentView {
            name: name.to_string(),
            revision: number.0,
            applied_revision: number.0,
            previous_revision: deployment.previous.map(|revision| revision.0),
            state: shown.clone(),
            status: shown,
            services: services(&state, deployment, record),
            jaco_yaml,
            compose_yaml,
            env_masked: compose_masked || jaco_masked,
            files: crate::deploy::files::mounted(&state, &record.spec),
            origin_directory: deployment.origin.directory.clone(),
            origin_user: deployment.origin.user.clone(),
            origin_repository: deployment.origin.repository.clone(),
        })
    }
}

impl Handle for GetHistory {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<RevisionView>> {
        let state = api.state()?;
        let name = find_deployment(&state, &self.name)?;
        let kept = state.revisions.iter().filter(|((deployment, _), _)| *deployment == name);
        let mut views: Vec<RevisionView> =
            kept.map(|(_, record)| revision(&state, record)).collect();
        views.reverse();
        Ok(views)
    }
}

impl Handle for Scale {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ScaledView> {
        // The warnings are no part of the receipt, which nodes of any version must read.
        let mut warnings = Vec::new();
        let prepare = async {
            let deployment = find_deployment(&*api.state()?, &self.name)?;
            // Checked here, because all versions must apply a log entry in the same way.
            if let Some((service, replicas)) =
                self.body.services.iter().find(|(_, n)| **n > REPLICAS_MAX)
            {
                let message =
                    format!("replicas must be between 0 and {REPLICAS_MAX}, got {replicas}");
                let fault = invalid_field("replicas", "range", message);
                return Err(fault.with_service(service).into());
            }
            let services = self.body.services.iter().map(|(name, n)| (ServiceName::new(name), *n));
            let services = BTreeMap::from_iter(services);
            let command =
                Command::Scale { deployment: deployment.clone(), services: services.clone() };
            let facts = gather::facts(&api, api.states.unfiltered());
            warnings = compute(move || scale_warnings(&facts, &deployment, services)).await?;
            Ok((command, ()))
        };
        let (reply, (), work) = api.disrupt(&request.with_body(&self.body), prepare).await?;
        let Reply::Scaled { services } = reply else {
            return Err(unexpected_reply());
        };
        let services = services.into_iter();
        let services =
            services.map(|(name, (from, to))| ScaledService { name: name.to_string(), from, to });
        Ok(ScaledView { deployment: self.name, services: services.collect(), work, warnings })
    }
}

/// Builds the response of `apply` and `rollback`.
pub(crate) fn applied(
    api: &Cluster,
    deployment: &DeploymentName,
    reply: Reply,
    mut warnings: Vec<Warning>,
    started: WallMs,
) -> ApiResult<AppliedView> {
    let state = api.state()?;
    let (revision, previous, changed, restored, operation) = match reply {
        Reply::Revised { revision, previous, changed, restored } => {
            (revision, previous, changed, restored, None)
        }
        // The revision waits for the switch of that operation.
        Reply::Operation { id } => {
            let operation = state.data_operations.get(&id).ok_or_else(unexpected_reply)?;
            let tied = operation.tied_revision().ok_or_else(unexpected_reply)?;
            let restored = match tied.pending.as_ref().map(|pending| &pending.command) {
                Some(RevisionCommand::Rollback(rollback)) => rollback.to,
                Some(RevisionCommand::Apply(_)) | None => None,
            };
            let current = Revision(tied.number.0.saturating_sub(1));
            (current, None, false, restored, Some(operations::view(&state, operation)))
        }
        _ => return Err(unexpected_reply()),
    };
    let status = deployment_state(api, &state, deployment);
    let mut announcement = Announcement::default();
    if changed {
        announcement = local_views::announce(&state, deployment, revision);
        warnings.extend(jaco_api_core::follows::hold_warning(&state, deployment));
    }
    let elapsed_ms = api.now().0.saturating_sub(started.0);
    Ok(AppliedView {
        deployment: deployment.to_string(),
        revision: revision.0,
        applied_revision: revision.0,
        previous_revision: previous.map(|revision| revision.0),
        changed,
        state: status.clone(),
        status,
        rollback: None,
        started: Vec::new(),
        overrides: scale_overrides(&state, deployment),
        restored_revision: restored.map(|revision| revision.0),
        services: Vec::new(),
        uploads: state
            .revision(deployment, revision)
            .map(|record| jaco_api_core::files::uploads(&record.spec))
            .unwrap_or_default(),
        warnings,
        restores: Vec::new(),
        operation,
        further_operations: Vec::new(),
        undo: None,
        work: Vec::new(),
        visitors: Vec::new(),
        backup: announcement.backup,
        left_out: announcement.left_out,
        duration_seconds: elapsed_ms as f64 / 1_000.0,
    })
}

pub(crate) fn deployment_state(
    api: &Cluster,
    state: &State,
    name: &DeploymentName,
) -> DeploymentState {
    let now = api.backend.cluster_time();
    match state.deployments.get(name) {
        Some(deployment) => shown_state(jaco_why::deployment_health(state, deployment, now).status),
        None => DeploymentState::Deleted,
    }
}

pub(crate) fn shown_state(status: DeploymentStatus) -> DeploymentState {
    match status {
        DeploymentStatus::Pending => DeploymentState::Pending,
        DeploymentStatus::Active => DeploymentState::Active,
        DeploymentStatus::Updating => DeploymentState::Updating,
        DeploymentStatus::Degraded => DeploymentState::Degraded,
        DeploymentStatus::Paused => DeploymentState::Paused,
        DeploymentStatus::Stopping => DeploymentState::Stopping,
        DeploymentStatus::Stopped => DeploymentState::Stopped,
        DeploymentStatus::Deleting => DeploymentState::Deleting,
    }
}

/// Redacts secrets unless `reveal` is set. Also returns whether anything was redacted.
fn redact(document: &str, reveal: bool) -> (String, bool) {
    if reveal || document.is_empty() {
        return (document.to_owned(), false);
    }
    // A stored document that no longer parses cannot be redacted, so it is withheld.
    let Ok(mut tree) = jaco_manifest::parse_document(document, "compose.yaml") else {
        return (String::new(), true);
    };
    if jaco_manifest::redact(&mut tree) {
        (jaco_manifest::emit(&tree), true)
    } else {
        (document.to_owned(), false)
    }
}

/// The error for a revision that is not in the history.
pub(crate) fn no_revision(state: &State, deployment: &Deployment, number: Revision) -> Fault {
    let kept = state.revisions.keys().filter(|(name, _)| *name == deployment.name);
    let kept: Vec<String> = kept.map(|(_, revision)| revision.to_string()).collect();
    let message = format!("deployment \"{}\" has no revision {number}", deployment.name);
    Fault::new(ErrorCode::RevisionNotFound, message)
        .with("revision", number)
        .with("kept", kept.join(", "))
}

fn services(
    state: &State,
    deployment: &Deployment,
    record: &RevisionRecord,
) -> Vec<ServiceSummary> {
    let services = record.spec.services.values().map(|service| {
        let image = record.images.get(&service.name);
        let networks = service.container.networks.iter();
        ServiceSummary {
            name: service.name.to_string(),
            replicas: state.wanted_replicas(deployment, service).unwrap_or_default(),
            placement: service.placement.policy.into(),
            hosts: service.placement.hosts.iter().map(ToString::to_string).collect(),
            networks: networks.map(|attachment| attachment.network.clone()).collect(),
            image: service.container.image.clone(),
            digest: image.map(|pin| pin.digest.clone()).unwrap_or_default(),
            mode: ServiceMode::from(service),
        }
    });
    services.collect()
}

pub(crate) fn revision(state: &State, record: &RevisionRecord) -> RevisionView {
    let pins = record.images.iter();
    let digests: BTreeMap<String, String> =
        pins.map(|(name, pin)| (name.to_string(), pin.digest.clone())).collect();
    RevisionView {
        revision: record.number.0,
        applied_at: rfc3339(record.applied_at),
        identity: record.identity.to_string(),
        os_user: record.os_user.clone().or_else(|| audited_user(state, record)),
        state: record.status.into(),
        status: record.status.into(),
        commit: record.commit.clone(),
        restored_from: record.restored_from.map(|revision| revision.0),
        failure: record.failure_details(),
        backup: local_views::of_revision(state, record),
        digests: digests.clone(),
        images: digests,
        summary: record.summary.to_string(),
        changes: changes(state, record),
        earlier_versions: Vec::from_iter(jaco_queries::earlier_versions(state, record)),
        undo: state.undo_command(&record.spec.name, record.number),
    }
}

fn changes(state: &State, record: &RevisionRecord) -> Vec<String> {
    if record.restored_from.is_some() {
        return Vec::new();
    }
    let before = state.revision(&record.spec.name, Revision(record.number.0.saturating_sub(1)));
    before.map(|before| jaco_api_core::describe_changes(before, record)).unwrap_or_default()
}

/// Looks up the user of a revision that was created below feature level 6.
fn audited_user(state: &State, record: &RevisionRecord) -> Option<String> {
    let is_cause = |event: &&AuditEvent| match event.kind {
        AuditType::Apply | AuditType::Rollback => {
            event.payload.get("deployment").is_some_and(|name| name == record.spec.name.as_str())
        }
        AuditType::SecretWrite | AuditType::ConfigWrite => true,
        _ => false,
    };
    let events = state.audit().filter(|event| event.ts == record.applied_at);
    events.filter(is_cause).find_map(|event| event.payload.get("os_user").cloned())
}
