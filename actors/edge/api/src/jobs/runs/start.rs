//! Starts a one-off run: finds its service, admits the caller, and pins its image.
//!
//! The run of a deployed image by a privileged caller asks no node and no registry.

use super::{command, replied, request};
use crate::cluster::nodes::find_node;
use crate::deploy::apply::pin_alone;
use crate::jobs::sessions::check_run_privilege;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::target::find_deployment;
use jaco_api_core::Program;
use jaco_endpoints::StartRun;
use jaco_endpoints::view::{RunRequest, RunView, Warning};
use jaco_model::command::{Command, NewRun, RunChange};
use jaco_model::entity::RevisionRecord;
use jaco_model::spec::{Dependency, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use jaco_state::State;
use std::sync::Arc;

impl Handle for StartRun {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RunView> {
        let request = request.with_body(&request::without_secrets(&self.body));
        let prepare = prepare(&api, &request, &self.name, self.body);
        let (reply, warnings) = api.write(&request, prepare).await?;
        Ok(RunView { warnings, ..replied(&api, reply)? })
    }
}

async fn prepare(
    api: &Api,
    request: &RequestContext,
    name: &str,
    wanted: RunRequest,
) -> ApiResult<(Command, Vec<Warning>)> {
    let (options, active_deadline) = request::parse(&wanted)?;
    let state = api.state()?;
    let rights = &request.caller.rights;
    let deployment = find_deployment(&state, name)?;
    let record = state.current(&deployment).ok_or_else(|| {
        Fault::new(ErrorCode::Conflict, format!("deployment \"{name}\" has no current revision"))
    })?;
    let service = record.spec.runnable(&wanted.service);
    let service = service.ok_or_else(|| unknown_service(record, &wanted.service))?;
    let node = wanted.node.map(|host| find_node(&state, &host)).transpose()?;
    check_run_privilege(api, rights, &record.spec, &service.name).await?;
    let nodes = state.nodes.values().map(AsRef::as_ref);
    Program::of_container(&service.for_run(&options).container).check(nodes)?;
    let down = service
        .depends_on
        .iter()
        .filter_map(|dependency| dependency_down(&state, &deployment, dependency));
    let mut warnings = Vec::from_iter(down);
    let mut image = None;
    let is_pinned = record.images.contains_key(&service.name);
    if !is_pinned {
        let enabled = record.spec.with_image_of(service);
        image = enabled.and_then(|enabled| record.images.get(&enabled.name)).cloned();
    }
    if (!is_pinned && image.is_none()) || wanted.image.is_some() {
        let mut own = ServiceSpec::clone(service);
        own.container.image = wanted.image.unwrap_or(own.container.image);
        own.placement.hosts = node.map_or(own.placement.hosts, |node| vec![node.name.clone()]);
        let cluster = api.unfiltered();
        let project = wanted.project.unwrap_or_default();
        image = pin_alone(&cluster, request, &record.spec, own, project, &mut warnings).await?;
    }
    let service = service.name.clone();
    let revision = record.number;
    let node = node.map(|node| node.id.clone());
    let new = NewRun { deployment, service, revision, image, options, node, active_deadline };
    Ok((command(RunChange::Start(new)), warnings))
}

fn dependency_down(
    state: &State,
    deployment: &DeploymentName,
    dependency: &Dependency,
) -> Option<Warning> {
    let unmet = jaco_state::dependency_met(state, deployment, dependency).err()?;
    let service = &dependency.service;
    let found = unmet.dependency_state().unwrap_or("down");
    let message = format!("the dependency {deployment}/{service} is {found}; a run starts none");
    Some(Fault { message, ..unmet })
}

/// Explains a name that the revision lacks, although its documents may have it.
fn unknown_service(record: &RevisionRecord, name: &str) -> Fault {
    let spec = &record.spec;
    let revision = record.number;
    let document = jaco_manifest::parse_document(&record.documents.compose, "").ok();
    let listed = document.as_ref().and_then(|document| document.get(jaco_manifest::DISABLED_KEY));
    if listed.and_then(|disabled| disabled.get(name)).is_none() {
        let message = format!("deployment \"{}\" has no service named \"{name}\"", spec.name);
        let known = spec.services.keys().chain(spec.disabled.keys()).map(ServiceName::as_str);
        let fault = Fault::new(ErrorCode::UnknownService, message);
        return fault.suggesting(name, known).with_service(name);
    }
    let message = format!(
        "{name} is in a disabled profile and was not stored with revision {revision}: it has an \
         error, or needs a build, privileges or files of its own"
    );
    let fault = Fault::new(ErrorCode::UnknownService, message).with_service(name);
    let hint = "apply with its profile enabled and `scale: 0`";
    fault.with("reason", "disabled_profile").with("hint", hint)
}
