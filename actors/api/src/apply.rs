//! `POST /v1/deployments` and `POST /v1/plan`: compiles resolved documents into a revision.

use crate::context::Api;
use crate::data_owner::Writers;
use crate::deployments::applied;
use crate::pins::Pins;
use crate::request::{RequestContext, parse_body};
use crate::response::{ApiError, ApiResult};
use crate::{Membership, adoption, existing_data, files, project};
use actix_web::HttpResponse;
use actix_web::web::{Bytes, Data};
use jaco_manifest::node::{FileId, Node};
use jaco_manifest::{ClusterContext, Input, Outcome, PathKind, Problems, parse_document_of};
use jaco_model::client_address::ClientOption;
use jaco_model::command::{ApplyDeployment, Command};
use jaco_model::entity::{Documents, Origin};
use jaco_model::spec::{DeploymentSpec, FailureAction, PortMode, ServiceSpec};
use jaco_model::view::{ApplyRequest, DocumentsRequest, PlanRequest, ResolveImage, Warning};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeName, Revision, ServiceName, level};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Largest document, in bytes.
const DOCUMENT_MAX: usize = 4 * 1024 * 1024;

/// `POST /v1/deployments`
pub(crate) async fn apply(
    api: Data<Api>,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    let wanted: ApplyRequest = parse_body(&bytes)?;
    let (started, request) = (api.backend.now(), request.with_body(&without_credentials(&wanted)));
    let deployment = DeploymentName::new(&wanted.documents.name);
    let (reply, (warnings, given_up)) = api.write(&request, stage(&api, &request, wanted)).await?;
    adoption::give_up(&api, &request, given_up).await?;
    Ok(HttpResponse::Ok().json(applied(&api, &deployment, reply, warnings, started)?))
}

/// Returns the request without passwords and inline secrets. Their digest would confirm a guess.
fn without_credentials(wanted: &ApplyRequest) -> ApplyRequest {
    let mut wanted = wanted.clone();
    let DocumentsRequest { compose, project, .. } = &mut wanted.documents;
    project.iter_mut().for_each(|project| project.logins.clear());
    if compose.contains("secrets")
        && let Ok(mut document) = jaco_manifest::parse_document(compose, "")
        && jaco_manifest::redact_secrets(&mut document)
    {
        *compose = jaco_manifest::emit(&document);
    }
    wanted
}

/// Stores the files and images of an apply. Returns its command, its warnings, and the data of
/// removed nodes that it gives up.
async fn stage(
    api: &Api,
    request: &RequestContext,
    wanted: ApplyRequest,
) -> ApiResult<(Command, (Vec<Warning>, adoption::GivenUp))> {
    let choice = wanted.documents.project.as_ref().and_then(|project| project.volumes);
    api.require_majority().await?;
    let Prepared { state, mut command, pins, mut warnings, bound_files, writers } =
        prepare(api, wanted.documents, wanted.resolve_image).await?;
    warnings.extend(writers.admit(wanted.share_data)?);
    command.discard_writes = wanted.discard_writes && state.feature_level() >= level::WRITTEN_FILES;
    warnings.extend(files::warnings(&state, &command.spec, command.discard_writes));
    if wanted.no_rollback {
        command.spec.services.values_mut().for_each(pause_on_failure);
    }
    (command.expected_revision, command.origin) =
        (wanted.expect_revision.map(Revision), wanted.origin);
    if state.feature_level() < level::COMPOSE {
        // Older nodes would drop this field, and their state hash would differ.
        command.origin.repository.clear();
    }
    // Replicate first, so that a committed revision does not depend on this node's copy.
    for content in command.spec.files().map(|file| &file.content).collect::<BTreeSet<_>>() {
        api.backend.content()?.replicate(content).await?;
    }
    warnings.extend(pins.share(api, request, &command.spec).await?);
    // The caller may have given up on a long transfer and applied something else meanwhile.
    let (latest, name) = (api.state()?, &command.spec.name);
    let revision = |state: &State| state.current(name).map_or(Revision(0), |it| it.number);
    let (before, now) = (revision(&state), revision(&latest));
    if now != before && command.expected_revision.is_none() && !latest.images.ptr_eq(&state.images)
    {
        let message =
            format!("deployment \"{name}\" is at revision {now}, not {before}: it was changed");
        let fault = Fault::new(ErrorCode::RevisionConflict, message).with("deployment", name);
        return Err(fault.with("revision", now).with("expected", before).into());
    }
    if !bound_files.is_empty() {
        api.backend.content()?.add_bound_files(name.clone(), bound_files).await?;
    }
    let given_up = adoption::given_up(&state, name, choice, &mut warnings);
    Ok((Command::Apply(Box::new(command)), (warnings, given_up)))
}

/// An apply that is ready to be proposed or previewed.
struct Prepared {
    state: Arc<State>,
    command: ApplyDeployment,
    pins: Pins,
    /// The files that are bound in place for the first time.
    bound_files: BTreeSet<String>,
    warnings: Vec<Warning>,
    writers: Writers,
}

/// Compiles the documents for this cluster, and pins their files and images.
async fn prepare(
    api: &Api,
    documents: DocumentsRequest,
    resolve: ResolveImage,
) -> ApiResult<Prepared> {
    let project = documents.project.clone().unwrap_or_default();
    let name = DeploymentName::new(&documents.name);
    files::collect_writes(api, Some(&name)).await;
    // A stale state could pin a secret from before its rotation, so read consistently. Without a
    // leader, use the local state so that `plan` still works.
    let me = match api.backend.membership().borrow().clone() {
        Membership::Member { node, leader } => Some((node, leader.is_some())),
        Membership::Uninitialized | Membership::CatchingUp | Membership::Failed(_) => None,
    };
    let state = api.read(matches!(me, Some((_, true))) && api.state()?.keyring().is_some()).await?;
    let is_local = project.directory.starts_with('/') && project.host_id == jaco_kit::host_id();
    let home =
        me.filter(|_| is_local).and_then(|(node, _)| state.nodes.get(&node)).map(AsRef::as_ref);
    let bound_before = match home {
        Some(_) => api.backend.content()?.bound_files(&name).await?,
        None => BTreeSet::new(),
    };
    let site = project::site(&state, &name, &project, home, bound_before.clone());
    let Accepted { mut spec, privileged, mut warnings, built } =
        compile(api, &documents, site.clone())?;
    project::pin_files(&state, &mut spec, &project)?;
    warnings.extend(project::warnings(&state, &spec, &site));
    warnings.extend(project::gone_paths(api, &spec, &site, &project).await);
    let mut bound_files = project::bound_files(&spec, &project);
    bound_files.retain(|path| home.is_some() && !bound_before.contains(path));
    warnings.extend(existing_data::apply_to_spec(api, &state, &mut spec, &project, home).await?);
    adoption::check_matched(api, &state, &spec, &project).await?;
    let writers = Writers::find(api, &state, &spec, &project.directory).await?;
    let pins =
        Pins::resolve(api, &state, &spec, resolve, project.clone()).await.map_err(|fault| {
            let is_built =
                fault.detail("service").is_some_and(|name| built.contains(&ServiceName::new(name)));
            if is_built { fault.with("hint", "`jaco apply --build` builds it") } else { fault }
        })?;
    warnings.extend(pins.warnings().chain(client_address_warnings(&state, &spec)));
    let documents = Documents {
        compose: project::without_secrets(documents.compose, &spec),
        jaco: documents.jaco,
    };
    let command = ApplyDeployment {
        spec,
        documents,
        images: pins.by_service(),
        expected_revision: None,
        origin: Origin::default(),
        discard_writes: false,
        privileged,
    };
    warnings.extend(jaco_state::budget_warnings(&state, &command.spec, api.backend.now()));
    Ok(Prepared { state, command, pins, bound_files, warnings, writers })
}

/// Warns about services that see their clients under a private address, which defeats their IP
/// allow lists.
fn client_address_warnings(state: &State, spec: &DeploymentSpec) -> impl Iterator<Item = Warning> {
    let meshed = || state.nodes.values().filter(|it| it.facts.mesh.is_some());
    spec.services.values().filter_map(move |service| {
        let lossy_tunnel = || {
            let mut targets = meshed().filter(|it| service.placement.admits(it));
            let level = state.feature_level();
            let node = targets
                .find(|to| meshed().any(|from| ClientOption::between(from, to, level).is_none()))?;
            Some(format!("the kernel of {} has no WireGuard", node.name))
        };
        let mut balanced = service
            .ports
            .iter()
            .filter(|it| it.mode == PortMode::Ingress && it.options.proxy_protocol.is_none());
        let (port, reason) = balanced.find_map(|port| {
            let reason = || spec.hides_clients(service, port).map(str::to_owned);
            Some((port.published?, reason().or_else(lossy_tunnel)?))
        })?;
        let name = &service.name;
        let message = format!(
            "services.{name}: clients of port {port} may appear with a private address, because \
             {reason}; `mode: host` keeps theirs"
        );
        Some(Fault::new(ErrorCode::Unsupported, message).with("service", name))
    })
}

fn pause_on_failure(service: &mut ServiceSpec) {
    if service.update.failure_action == FailureAction::Rollback {
        service.update.failure_action = FailureAction::Pause;
    }
}

/// `POST /v1/plan`
pub(crate) async fn plan(api: Data<Api>, bytes: Bytes) -> ApiResult<HttpResponse> {
    let wanted: PlanRequest = parse_body(&bytes)?;
    let Prepared { state, mut command, mut warnings, writers, .. } =
        prepare(&api, wanted.documents, wanted.resolve_image).await?;
    let without = wanted.without_nodes.into_iter().map(NodeName::new).collect();
    // A plan warns about written files and goes on, so that the change can be previewed.
    warnings.extend(files::warnings(&state, &command.spec, false));
    command.discard_writes = true;
    let uploads = files::uploads(&command.spec);
    let mut view = api.backend.plan(&state, command, without)?;
    view.uploads = uploads;
    view.warnings.extend(warnings);
    writers.annotate(&mut view);
    Ok(HttpResponse::Ok().json(view))
}

/// Documents that compiled and passed all checks.
struct Accepted {
    spec: DeploymentSpec,
    privileged: BTreeMap<ServiceName, Vec<String>>,
    warnings: Vec<Warning>,
    /// The services with `build`.
    built: BTreeSet<ServiceName>,
}

/// Repeats the client's checks, then applies this node's admission rules and rejects unsupported
/// features.
fn compile(
    api: &Api,
    documents: &DocumentsRequest,
    site: ClusterContext<'_>,
) -> ApiResult<Accepted> {
    for document in [&documents.compose, &documents.jaco] {
        if document.len() > DOCUMENT_MAX {
            let fault = Fault::new(ErrorCode::LimitExceeded, "a document is larger than 4 MiB");
            let fault = fault.with("limit", DOCUMENT_MAX).with("size", document.len());
            return Err(fault.into());
        }
    }
    let (compose, overlay) = parse(documents)?;
    let admission = api.backend.admission();
    let look = documents
        .project
        .as_ref()
        .map(|it| |path: &str| it.paths.get(path).copied().unwrap_or(PathKind::Missing));
    let project = documents.project.as_ref().filter(|it| it.directory.starts_with('/'));
    let real_path = project.map(|it| |path: &str| project::real_path(it, path));
    let outcome = jaco_manifest::compile(&Input {
        cluster: site,
        path_kind: look.as_ref().map(|look| look as _),
        real_path: real_path.as_ref().map(|real_path| real_path as _),
        overlay: overlay.as_ref(),
        name: Some(&documents.name),
        bind_paths: admission.bind_paths.clone(),
        requires_label: admission.requires_label,
        secrets: documents.secrets.clone(),
        configs: documents.configs.clone(),
        ..Input::new(&compose, FILES.map(str::to_owned).to_vec())
    });
    let Outcome {
        spec,
        problems,
        unimplemented: not_in_version,
        privileged,
        needed_secrets: wanted,
        needed_configs: wanted_configs,
        builds,
        ..
    } = outcome;
    let warnings = problems.warnings.iter().map(|p| p.fault(problems.file(p.at.file))).collect();
    if !problems.errors.is_empty() {
        return Err(ApiError::from_faults(problems.faults()));
    }
    if !not_in_version.is_empty() {
        let rejected = Problems { errors: not_in_version, ..problems };
        return Err(ApiError::from_faults(rejected.faults()));
    }
    if let Some(name) = wanted.keys().find(|name| !documents.secrets.contains_key(*name)) {
        let message = format!("the content of secret \"{name}\" was not sent with the documents");
        return Err(Fault::new(ErrorCode::UnknownSecret, message).with("secret", name).into());
    }
    let mut configs = wanted_configs.keys();
    if let Some(name) = configs.find(|name| !documents.configs.contains_key(*name)) {
        let message = format!("the content of config \"{name}\" was not sent with the documents");
        return Err(Fault::new(ErrorCode::UnknownConfig, message).with("config", name).into());
    }
    if let Some(spec) = &spec {
        admission.check_mounts(spec)?;
        crate::custom_certificate::check(spec, api.backend.now())?;
    }
    match spec {
        Some(mut spec) => {
            crate::dns_provider::resolve(&mut spec, &api.backend.dns_providers())?;
            Ok(Accepted { spec, privileged, warnings, built: builds.into_keys().collect() })
        }
        None => Err(Fault::new(
            ErrorCode::Internal,
            "the compiler returned neither a spec nor an error",
        )
        .into()),
    }
}

/// File names used in error positions.
const FILES: [&str; 2] = ["compose.yaml", "jaco.yaml"];

/// Parses both documents. Rejects keys that only the client can resolve, such as `env_file`.
fn parse(documents: &DocumentsRequest) -> ApiResult<(Node, Option<Node>)> {
    let rejected = |problems: Problems| ApiError::from_faults(problems.faults());
    let compose = parse_document_of(&documents.compose, &FILES, FileId(0)).map_err(rejected)?;
    let mut problems = Problems { files: vec![FILES[0].to_owned()], ..Problems::default() };
    jaco_manifest::check_resolved(&compose, &mut problems);
    problems.finish();
    if !problems.errors.is_empty() {
        return Err(rejected(problems));
    }
    if documents.jaco.is_empty() {
        return Ok((compose, None));
    }
    let overlay = parse_document_of(&documents.jaco, &FILES, FileId(1)).map_err(rejected)?;
    Ok((compose, Some(overlay)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use actix_web::ResponseError;

    #[test]
    fn faults_of_the_overlay_point_into_the_overlay() {
        let documents = DocumentsRequest {
            name: "shop".to_owned(),
            compose: "services: {web: {image: a}}".to_owned(),
            jaco: "services:\n  - name: web\n    replicas: -1\n".to_owned(),
            ..DocumentsRequest::default()
        };
        let (compose, overlay) = parse(&documents).unwrap();
        let outcome = jaco_manifest::compile(&Input {
            overlay: overlay.as_ref(),
            name: Some(&documents.name),
            ..Input::new(&compose, FILES.map(str::to_owned).to_vec())
        });
        let faults = outcome.problems.faults();
        assert_eq!(faults[0].detail("file"), Some("jaco.yaml"), "{faults:?}");
        assert_eq!(faults[0].detail("line"), Some("3"));
    }

    #[test]
    fn keys_that_only_a_client_can_resolve_are_rejected() {
        let documents = DocumentsRequest {
            name: "shop".to_owned(),
            compose: "services: {web: {image: a, env_file: x.env}}".to_owned(),
            jaco: String::new(),
            ..DocumentsRequest::default()
        };
        let error = parse(&documents).unwrap_err();
        assert_eq!(error.status_code(), 422);
        assert!(error.to_string().starts_with("env_file_unresolved"), "{error}");
    }
}
