//! Compiles resolved documents for one cluster, and checks the result.

use crate::project::{self, Home};
use crate::wildcards;
use jaco_endpoints::view::{ApplyRequest, DocumentsRequest, Warning};
use jaco_manifest::node::{FileId, Node};
use jaco_manifest::{
    ClusterContext, HostData, ImagePort, Input, Outcome, PathKind, Problems, parse_document_of,
};
use jaco_model::access::Rights;
use jaco_model::client_address::ClientOption;
use jaco_model::entity::Documents;
use jaco_model::spec::{DeploymentSpec, PortMode, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName, level};
use jaco_state::{State, routed_specs};
use std::collections::{BTreeMap, BTreeSet};

/// Largest document, in bytes.
const DOCUMENT_MAX: usize = 4 * 1024 * 1024;
/// File names used in error positions.
const FILES: [&str; 2] = ["compose.yaml", "jaco.yaml"];

/// Documents that have compiled. Their files and images are not pinned yet.
#[derive(Clone, Debug)]
pub struct Compiled {
    pub spec: DeploymentSpec,
    /// The documents as the state may store them.
    pub documents: Documents,
    /// The privileged fields of each service.
    pub privileged: BTreeMap<ServiceName, Vec<String>>,
    pub warnings: Vec<Warning>,
    /// The services with `build`.
    pub built: BTreeSet<ServiceName>,
    /// The routes whose ports are provisional.
    pub image_ports: Vec<ImagePort>,
    /// The mounted host paths of which only the nodes can say whether they are files.
    pub doubtful_sources: BTreeSet<String>,
    /// As in [`Outcome::unspecified_volumes`].
    pub unspecified_volumes: BTreeSet<String>,
}

/// The settings under `admission` that the compiler enforces.
#[derive(Clone, Debug, Default)]
pub struct AdmissionRules {
    pub bind_paths: Vec<String>,
    pub requires_label: bool,
}

/// All the errors of a manifest.
#[derive(Debug)]
pub struct Rejection(pub Vec<Fault>);

impl Compiled {
    /// Returns the result for documents that compile to `spec` without any remark.
    pub fn new(spec: DeploymentSpec, documents: Documents) -> Compiled {
        Compiled {
            spec,
            documents,
            privileged: BTreeMap::new(),
            warnings: Vec::new(),
            built: BTreeSet::new(),
            image_ports: Vec::new(),
            doubtful_sources: BTreeSet::new(),
            unspecified_volumes: BTreeSet::new(),
        }
    }
}

impl From<Fault> for Rejection {
    fn from(fault: Fault) -> Rejection {
        Rejection(vec![fault])
    }
}

impl From<Problems> for Rejection {
    fn from(problems: Problems) -> Rejection {
        Rejection(problems.faults())
    }
}

/// Repeats the client's checks, with the cluster's state and this node's admission rules.
pub fn compile(
    state: &State,
    home: Option<&Home>,
    rules: AdmissionRules,
    rights: &Rights,
    host_data: HostData,
    request: DocumentsRequest,
) -> Result<Compiled, Rejection> {
    let name = DeploymentName::new(&request.name);
    let project = request.project.clone().unwrap_or_default();
    project::check_rebind(state, &name, &project, home)?;
    let (compose, overlay) = parse(&request)?;
    let site = project::site(state, &name, &project, home);
    let path_kind = |path: &str| project.paths.get(path).copied().unwrap_or(PathKind::Missing);
    let real_path = |path: &str| project::real_path(&project, path);
    let executable = |name: &str| project::executable(&project, name);
    let mut input = Input {
        executable: Some(&executable),
        cluster: ClusterContext { adds_binds: rights.privileged, host_data, ..site },
        overlay: overlay.as_ref(),
        name: Some(&request.name),
        bind_paths: rules.bind_paths,
        requires_label: rules.requires_label,
        secrets: request.secrets,
        configs: request.configs,
        ..Input::new(&compose, FILES.map(str::to_owned).to_vec())
    };
    if request.project.is_some() {
        input.path_kind = Some(&path_kind);
    }
    if project.directory.starts_with('/') {
        input.real_path = Some(&real_path);
    }
    let outcome = jaco_manifest::compile(&input);
    check_problems(&outcome)?;
    check_route_content(&input, &outcome)?;

    let Outcome { spec, problems, privileged, builds, image_ports, .. } = outcome;
    let spec = spec.ok_or_else(no_result)?;
    let mut warnings = Vec::new();
    for problem in &problems.warnings {
        warnings.push(problem.fault(problems.file(problem.at.file)));
    }
    warnings.extend(wildcards::warnings(&spec, &mut routed_specs(state)));
    warnings.extend(project::warnings(state, &spec, &input.cluster));
    let documents = Documents { compose: storable(&spec, request.compose), jaco: request.jaco };
    let built = builds.into_keys().collect();
    Ok(Compiled {
        spec,
        documents,
        privileged,
        warnings,
        built,
        image_ports,
        doubtful_sources: outcome.doubtful_sources,
        unspecified_volumes: outcome.unspecified_volumes,
    })
}

/// Rejects a manifest with errors, or else with unsupported features.
fn check_problems(outcome: &Outcome) -> Result<(), Rejection> {
    for errors in [&outcome.problems.errors, &outcome.unimplemented] {
        if !errors.is_empty() {
            return Err(Problems { errors: errors.clone(), ..outcome.problems.clone() }.into());
        }
    }
    Ok(())
}

/// Rejects a manifest without the content that its routes refer to.
fn check_route_content(input: &Input<'_>, outcome: &Outcome) -> Result<(), Fault> {
    if let Some(name) =
        outcome.needed_secrets.keys().find(|name| !input.secrets.contains_key(*name))
    {
        return Err(content_not_sent(ErrorCode::UnknownSecret, "secret", name));
    }
    if let Some(name) =
        outcome.needed_configs.keys().find(|name| !input.configs.contains_key(*name))
    {
        return Err(content_not_sent(ErrorCode::UnknownConfig, "config", name));
    }
    Ok(())
}

fn content_not_sent(code: ErrorCode, kind: &str, name: &str) -> Fault {
    let message = format!("the content of {kind} \"{name}\" was not sent with the documents");
    Fault::new(code, message).with(kind, name).with_missing_content(name)
}

fn no_result() -> Fault {
    Fault::new(ErrorCode::Internal, "the compiler returned neither a spec nor an error")
}

/// Removes inline secrets. Without mounted files, the document stays as earlier revisions have it.
fn storable(spec: &DeploymentSpec, compose: String) -> String {
    if spec.files().next().is_none() {
        return compose;
    }
    without_secrets(&compose).unwrap_or(compose)
}

/// Parses both documents. Rejects keys that only the client can resolve, such as `env_file`.
fn parse(documents: &DocumentsRequest) -> Result<(Node, Option<Node>), Rejection> {
    for document in [&documents.compose, &documents.jaco] {
        if document.len() > DOCUMENT_MAX {
            return Err(too_large(document).into());
        }
    }
    let compose = parse_document_of(&documents.compose, &FILES, FileId(0))?;
    let mut problems = Problems { files: vec![FILES[0].to_owned()], ..Problems::default() };
    jaco_manifest::check_resolved(&compose, &mut problems);
    problems.finish();
    if !problems.errors.is_empty() {
        return Err(problems.into());
    }
    if documents.jaco.is_empty() {
        return Ok((compose, None));
    }
    let overlay = parse_document_of(&documents.jaco, &FILES, FileId(1))?;
    Ok((compose, Some(overlay)))
}

fn too_large(document: &str) -> Fault {
    Fault::new(ErrorCode::LimitExceeded, "a document is larger than 4 MiB")
        .with("limit", DOCUMENT_MAX)
        .with("size", document.len())
}

/// Returns the request without passwords and inline secrets. Their digest would confirm a guess.
pub fn without_credentials(mut wanted: ApplyRequest) -> ApplyRequest {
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
    if !jaco_manifest::redact_secrets(&mut document) {
        return None;
    }
    Some(jaco_manifest::emit(&document))
}

/// Corrects the client's notice about the port of a database, which assumes the newest feature level.
pub(crate) fn open_database_notices(state: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let mut notices = Vec::new();
    if state.feature_level() >= level::PRIVATE_PORTS {
        return notices;
    }
    for (name, service) in &spec.services {
        for port in service.ports.iter().filter(|port| port.host_ip.is_none()) {
            if let Some(published) = port.published
                && spec.publishes_database(name, port)
            {
                let message = format!(
                    "services.{name}: port {published} stays open to the internet until an apply \
                     at feature level {}; bind it to 127.0.0.1 or another private address",
                    level::PRIVATE_PORTS
                );
                let fault = Fault::new(ErrorCode::VersionSkew, message).with_service(name);
                notices.push(fault.marked_as_notice());
            }
        }
    }
    notices
}

/// Warns about services that see their clients under a private address, which defeats their IP
/// allow lists.
pub(crate) fn client_address_warnings(state: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let services = spec.services.values();
    services.filter_map(|service| client_address_warning(state, spec, service)).collect()
}

fn client_address_warning(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Option<Warning> {
    for port in &service.ports {
        let Some(published) = port.published else { continue };
        // All clients of a private port have a private address anyway.
        let options = &port.options;
        if port.mode != PortMode::Ingress || options.proxy_protocol.is_some() || options.is_private
        {
            continue;
        }
        let reason = match spec.hides_clients(service, port) {
            Some(reason) => Some(reason.to_owned()),
            None => lossy_tunnel(state, service),
        };
        let Some(reason) = reason else { continue };
        let name = &service.name;
        let message = format!(
            "services.{name}: clients of port {published} may appear with a private address, \
             because {reason}; `mode: host` keeps theirs"
        );
        return Some(Fault::new(ErrorCode::Unsupported, message).with_service(name));
    }
    None
}

/// Names a node of the service to which some tunnel cannot carry the address of a client.
fn lossy_tunnel(state: &State, service: &ServiceSpec) -> Option<String> {
    let meshed = || state.nodes.values().filter(|node| node.facts.mesh.is_some());
    let mut targets = meshed().filter(|node| service.placement.admits(node));
    let node = targets.find(|to| meshed().any(|from| ClientOption::between(from, to).is_none()))?;
    Some(format!("the kernel of {} has no WireGuard", node.name))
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
        let error = &parse(&documents).unwrap_err().0[0];
        assert!(error.to_string().starts_with("env_file_unresolved"), "{error}");
    }
}
