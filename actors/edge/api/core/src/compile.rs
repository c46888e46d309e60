//! Compiles resolved documents for one cluster, and checks the result.

use super::dns_provider;
use super::project::{self, Home};
use super::wildcards;
use crate::cluster_handle::NodeConfig;
use crate::custom_certificate;
use crate::response::{ApiError, ApiResult};
use jaco_endpoints::view::{ApplyRequest, DocumentsRequest, Warning};
use jaco_manifest::node::{FileId, Node};
use jaco_manifest::{ClusterContext, Input, Outcome, PathKind, Problems, parse_document_of};
use jaco_model::client_address::ClientOption;
use jaco_model::entity::Documents;
use jaco_model::spec::{DeploymentSpec, PortMode};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName, WallMs};
use jaco_state::{State, routed_specs};
use std::collections::{BTreeMap, BTreeSet};

/// Largest document, in bytes.
const DOCUMENT_MAX: usize = 4 * 1024 * 1024;
/// File names used in error positions.
const FILES: [&str; 2] = ["compose.yaml", "jaco.yaml"];

/// Documents that compiled and passed all checks.
pub(super) struct Compiled {
    pub(super) spec: DeploymentSpec,
    /// The documents as the state may hold them.
    pub(super) documents: Documents,
    pub(super) privileged: BTreeMap<ServiceName, Vec<String>>,
    pub(super) warnings: Vec<Warning>,
    /// The services with `build`.
    pub(super) built: BTreeSet<ServiceName>,
    pub(super) image_ports: Vec<jaco_manifest::ImagePort>,
}

/// Repeats the client's checks, applies this node's admission rules, and pins the files.
pub(super) fn compile(
    state: &State,
    home: Option<&Home>,
    config: &NodeConfig,
    now: WallMs,
    documents: DocumentsRequest,
    adds_binds: bool,
) -> ApiResult<Compiled> {
    let (compose, overlay) = parse(&documents)?;
    let has_project = documents.project.is_some();
    let project = documents.project.unwrap_or_default();
    let site = project::site(state, &DeploymentName::new(&documents.name), &project, home);
    let path_kind = |path: &str| project.paths.get(path).copied().unwrap_or(PathKind::Missing);
    let real_path = |path: &str| project::real_path(&project, path);
    let executable = |name: &str| {
        project
            .content
            .get(name)
            .filter(|_| project.executables.iter().any(|it| it == name))
            .cloned()
    };
    let input = Input {
        executable: Some(&executable),
        cluster: ClusterContext { adds_binds, ..site },
        path_kind: has_project.then_some(&path_kind as _),
        real_path: project.directory.starts_with('/').then_some(&real_path as _),
        overlay: overlay.as_ref(),
        name: Some(&documents.name),
        bind_paths: config.admission.bind_paths.clone(),
        requires_label: config.admission.requires_label,
        secrets: documents.secrets,
        configs: documents.configs,
        ..Input::new(&compose, FILES.map(str::to_owned).to_vec())
    };
    let outcome = jaco_manifest::compile(&input);
    check(&input, &outcome)?;
    let Outcome { spec, problems, privileged, builds, image_ports, .. } = outcome;
    let mut spec = spec.ok_or_else(|| {
        Fault::new(ErrorCode::Internal, "the compiler returned neither a spec nor an error")
    })?;
    config.admission.check_mounts(&spec)?;
    custom_certificate::check(&spec, now)?;
    dns_provider::resolve(&mut spec, &config.dns_providers)?;
    project::pin_files(state, &mut spec, &project)?;
    let warnings = problems.warnings.iter().map(|it| it.fault(problems.file(it.at.file)));
    let warnings = warnings.chain(wildcards::warnings(&spec, &mut routed_specs(state)));
    let warnings = warnings.chain(project::warnings(state, &spec, &input.cluster)).collect();
    // Without mounted files, keep the document exactly as older nodes store it.
    let redacted = spec.files().next().and_then(|_| without_secrets(&documents.compose));
    let compose = redacted.unwrap_or(documents.compose);
    let documents = Documents { compose, jaco: documents.jaco };
    let built = builds.into_keys().collect();
    Ok(Compiled { spec, documents, privileged, warnings, built, image_ports })
}

/// Rejects a manifest with errors, with unsupported features, or without the content that its
/// routes refer to.
fn check(input: &Input<'_>, outcome: &Outcome) -> ApiResult<()> {
    let Outcome { problems, unimplemented, needed_secrets, needed_configs, .. } = outcome;
    if let Some(errors) = [&problems.errors, unimplemented].into_iter().find(|it| !it.is_empty()) {
        let rejected = Problems { errors: errors.clone(), ..problems.clone() };
        return Err(ApiError::from_faults(rejected.faults()));
    }
    let not_sent = |code, kind: &str, name: &String| {
        let message = format!("the content of {kind} \"{name}\" was not sent with the documents");
        Err(Fault::new(code, message).with(kind, name).into())
    };
    if let Some(name) = needed_secrets.keys().find(|it| !input.secrets.contains_key(*it)) {
        return not_sent(ErrorCode::UnknownSecret, "secret", name);
    }
    match needed_configs.keys().find(|it| !input.configs.contains_key(*it)) {
        Some(name) => not_sent(ErrorCode::UnknownConfig, "config", name),
        None => Ok(()),
    }
}

/// Parses both documents. Rejects keys that only the client can resolve, such as `env_file`.
fn parse(documents: &DocumentsRequest) -> ApiResult<(Node, Option<Node>)> {
    for document in [&documents.compose, &documents.jaco] {
        if document.len() > DOCUMENT_MAX {
            let fault = Fault::new(ErrorCode::LimitExceeded, "a document is larger than 4 MiB");
            let fault = fault.with("limit", DOCUMENT_MAX).with("size", document.len());
            return Err(fault.into());
        }
    }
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

/// Returns the request without passwords and inline secrets. Their digest would confirm a guess.
pub(super) fn without_credentials(mut wanted: ApplyRequest) -> ApplyRequest {
    let DocumentsRequest { compose, project, .. } = &mut wanted.documents;
    if let Some(project) = project {
        project.logins.clear();
        project.proxies.clear();
    }
    if compose.contains("secrets")
        && let Some(redacted) = without_secrets(compose)
    {
        *compose = redacted;
    }
    wanted
}

/// Returns a compose document without its inline secrets, if it has any.
fn without_secrets(compose: &str) -> Option<String> {
    let mut document = jaco_manifest::parse_document(compose, "").ok()?;
    jaco_manifest::redact_secrets(&mut document).then(|| jaco_manifest::emit(&document))
}

/// Warns about services that see their clients under a private address, which defeats their IP
/// allow lists.
pub(super) fn client_address_warnings(
    state: &State,
    spec: &DeploymentSpec,
) -> impl Iterator<Item = Warning> {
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

#[cfg(test)]
mod tests {
    use super::*;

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
        assert!(error.to_string().starts_with("env_file_unresolved"), "{error}");
    }
}
