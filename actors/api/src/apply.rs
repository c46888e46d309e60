//! `POST /v1/deployments` and `POST /v1/plan`: from resolved documents to a revision.

use crate::answer::{Answer, Refusal};
use crate::change::{body, unexpected_reply};
use crate::look::status_word;
use crate::pins::Pins;
use crate::server::{Api, Request};
use crate::{Membership, inventory, project};
use actix_web::HttpResponse;
use actix_web::web::{Bytes, Data};
use jaco_manifest::node::{FileId, Node};
use jaco_manifest::{Input, Outcome, PathKind, Problems, Site, parse_document_of};
use jaco_model::command::{ApplyDeployment, Command, Reply};
use jaco_model::entity::{Documents, Origin};
use jaco_model::spec::{DeploymentSpec, FailureAction, PortMode, ServiceSpec};
use jaco_model::view::{
    AppliedView, ApplyRequest, DocumentsRequest, PlanRequest, ResolveImage, Warning,
};
use jaco_model::{
    DeploymentName, ErrorCode, Fault, NodeName, Revision, ServiceName, WallMs, level,
};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Largest document, in bytes.
const DOCUMENT_MAX: usize = 4 * 1024 * 1024;

/// `POST /v1/deployments`
pub(crate) async fn apply(api: Data<Api>, request: Request, bytes: Bytes) -> Answer<HttpResponse> {
    let wanted: ApplyRequest = body(&bytes)?;
    let started = api.backend.now();
    let Prepared { state, mut wish, pins, mut warnings } =
        prepare(&api, wanted.documents, wanted.resolve_image).await?;
    if wanted.no_rollback {
        wish.spec.services.values_mut().for_each(pause_on_failure);
    }
    (wish.expected_revision, wish.origin) = (wanted.expect_revision.map(Revision), wanted.origin);
    if state.feature_level() < level::COMPOSE {
        wish.origin.repository.clear();
    }
    for content in wish.spec.files().map(|file| &file.content).collect::<BTreeSet<_>>() {
        api.backend.content()?.replicate(content).await?;
    }
    warnings.extend(pins.share(&api, &request, &wish.spec).await?);
    let deployment = wish.spec.name.clone();
    // The caller may have given up on a long transfer and applied something else meanwhile.
    if !api.state()?.images.ptr_eq(&state.images) {
        wish.expected_revision
            .get_or_insert(state.current(&deployment).map_or(Revision(0), |it| it.number));
    }
    let reply = api.propose(&request, Command::Apply(Box::new(wish))).await?;
    Ok(HttpResponse::Ok().json(applied(&api, &deployment, reply, warnings, started)?))
}

/// An apply that is ready to be proposed or previewed.
struct Prepared {
    state: Arc<State>,
    wish: ApplyDeployment,
    pins: Pins,
    warnings: Vec<Warning>,
}

/// Compiles the documents for this cluster, and pins their files and images.
async fn prepare(
    api: &Api,
    documents: DocumentsRequest,
    resolve: ResolveImage,
) -> Answer<Prepared> {
    let project = documents.project.clone().unwrap_or_default();
    // An older state could pin a secret from before its rotation. Without a leader, `plan` still answers.
    let me = match api.backend.membership().borrow().clone() {
        Membership::Member { node, leader } => Some((node, leader.is_some())),
        Membership::Uninitialized | Membership::CatchingUp | Membership::Failed(_) => None,
    };
    let state = api.read(matches!(me, Some((_, true))) && api.state()?.keyring().is_some()).await?;
    let is_local = project.directory.starts_with('/') && project.host_id == jaco_kit::host_id();
    let home =
        me.filter(|_| is_local).and_then(|(node, _)| state.nodes.get(&node)).map(AsRef::as_ref);
    let site = project::site(&state, &DeploymentName::new(&documents.name), &project, home);
    let Accepted { mut spec, privileged, mut warnings, built } =
        compile(api, &documents, site.clone())?;
    project::pin_files(&state, &mut spec, &project)?;
    warnings.extend(project::warnings(&state, &spec, &site));
    warnings.extend(inventory::follow_data(api, &state, &mut spec, &project, home).await?);
    let pins =
        Pins::resolve(api, &state, &spec, resolve, project.clone()).await.map_err(|fault| {
            let is_built =
                fault.detail("service").is_some_and(|name| built.contains(&ServiceName::new(name)));
            if is_built { fault.with("hint", "`jaco apply --build` builds it") } else { fault }
        })?;
    warnings.extend(pins.warnings().chain(hidden_clients(&spec)));
    let documents = Documents {
        compose: project::without_secrets(documents.compose, &spec),
        jaco: documents.jaco,
    };
    let wish = ApplyDeployment {
        spec,
        documents,
        images: pins.by_service(),
        expected_revision: None,
        origin: Origin::default(),
        privileged,
    };
    warnings.extend(jaco_state::budget_warnings(&state, &wish.spec, api.backend.now()));
    Ok(Prepared { state, wish, pins, warnings })
}

/// Names the services whose address lists would take every client for a neighbour.
fn hidden_clients(spec: &DeploymentSpec) -> impl Iterator<Item = Warning> {
    spec.services.values().filter_map(|service| {
        let mut balanced = service.ports.iter().filter(|it| it.mode == PortMode::Ingress && it.options.proxy_protocol.is_none());
        let (port, reason) = balanced.find_map(|port| port.published.zip(spec.hides_clients(service, port)))?;
        let name = &service.name;
        let message = format!("services.{name}: clients of port {port} appear with a private address, because {reason}; `mode: host` keeps theirs");
        Some(Fault::new(ErrorCode::Unsupported, message).with("service", name))
    })
}

fn pause_on_failure(service: &mut ServiceSpec) {
    if service.update.failure_action == FailureAction::Rollback {
        service.update.failure_action = FailureAction::Pause;
    }
}

/// `POST /v1/plan`
pub(crate) async fn plan(api: Data<Api>, bytes: Bytes) -> Answer<HttpResponse> {
    let wanted: PlanRequest = body(&bytes)?;
    let Prepared { state, wish, warnings, .. } =
        prepare(&api, wanted.documents, wanted.resolve_image).await?;
    let without = wanted.without_nodes.into_iter().map(NodeName::new).collect();
    let mut view = api.backend.plan(&state, wish, without)?;
    view.warnings.extend(warnings);
    Ok(HttpResponse::Ok().json(view))
}

/// A document that passed every check of this version.
struct Accepted {
    spec: DeploymentSpec,
    privileged: BTreeMap<ServiceName, Vec<String>>,
    warnings: Vec<Warning>,
    /// The services with `build`.
    built: BTreeSet<ServiceName>,
}

/// Checks the documents as the client did, and refuses what this version does not run.
fn compile(api: &Api, documents: &DocumentsRequest, site: Site<'_>) -> Answer<Accepted> {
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
    let outcome = jaco_manifest::compile(&Input {
        site,
        look: look.as_ref().map(|look| look as _),
        overlay: overlay.as_ref(),
        name: Some(&documents.name),
        bind_paths: admission.bind_paths.clone(),
        requires_label: admission.requires_label,
        secrets: documents.secrets.clone(),
        configs: documents.configs.clone(),
        ..Input::new(&compose, FILES.map(str::to_owned).to_vec())
    });
    let Outcome {
        spec, problems, not_in_version, privileged, wanted, wanted_configs, builds, ..
    } = outcome;
    let warnings = problems.warnings.iter().map(|p| p.fault(problems.file(p.at.file))).collect();
    if !problems.errors.is_empty() {
        return Err(Refusal::of_manifest(problems.faults()));
    }
    if !not_in_version.is_empty() {
        let refused = Problems { errors: not_in_version, ..problems };
        return Err(Refusal::of_manifest(refused.faults()));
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
        crate::certificate::check(spec, api.backend.now())?;
    }
    match spec {
        Some(mut spec) => {
            crate::challenge::resolve(&mut spec, &api.backend.dns_providers())?;
            Ok(Accepted { spec, privileged, warnings, built: builds.into_keys().collect() })
        }
        None => {
            Err(Fault::new(ErrorCode::Internal, "the documents gave neither spec nor error").into())
        }
    }
}

/// What the documents are called in positions.
const FILES: [&str; 2] = ["compose.yaml", "jaco.yaml"];

/// Both documents as trees; what only a client can resolve is refused.
fn parse(documents: &DocumentsRequest) -> Answer<(Node, Option<Node>)> {
    let refused = |problems: Problems| Refusal::of_manifest(problems.faults());
    let compose = parse_document_of(&documents.compose, &FILES, FileId(0)).map_err(refused)?;
    let mut problems = Problems { files: vec![FILES[0].to_owned()], ..Problems::default() };
    jaco_manifest::check_resolved(&compose, &mut problems);
    problems.finish();
    if !problems.errors.is_empty() {
        return Err(refused(problems));
    }
    if documents.jaco.is_empty() {
        return Ok((compose, None));
    }
    let overlay = parse_document_of(&documents.jaco, &FILES, FileId(1)).map_err(refused)?;
    Ok((compose, Some(overlay)))
}

/// The answer of `apply` and `rollback`.
pub(crate) fn applied(
    api: &Api,
    deployment: &DeploymentName,
    reply: Reply,
    warnings: Vec<Warning>,
    started: WallMs,
) -> Answer<AppliedView> {
    let Reply::Revised { revision, previous, changed, restored } = reply else {
        return Err(unexpected_reply());
    };
    let state = api.state()?;
    let status = status_word(&state, deployment);
    let elapsed_ms = api.backend.now().0.saturating_sub(started.0);
    Ok(AppliedView {
        deployment: deployment.to_string(),
        revision: revision.0,
        applied_revision: revision.0,
        previous_revision: previous.map(|revision| revision.0),
        changed,
        state: status.clone(),
        status,
        rollback: None,
        restored_revision: restored.map(|revision| revision.0),
        services: Vec::new(),
        warnings,
        duration_seconds: elapsed_ms as f64 / 1_000.0,
    })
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
    fn what_only_a_client_can_resolve_is_refused() {
        let documents = DocumentsRequest {
            name: "shop".to_owned(),
            compose: "services: {web: {image: a, env_file: x.env}}".to_owned(),
            jaco: String::new(),
            ..DocumentsRequest::default()
        };
        let refusal = parse(&documents).unwrap_err();
        assert_eq!(refusal.status_code(), 422);
        assert!(refusal.to_string().starts_with("env_file_unresolved"), "{refusal}");
    }
}
