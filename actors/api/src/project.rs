//! Binds an apply to the caller's project: the node that has its directory, and its uploaded files.

use jaco_manifest::ClusterContext;
use jaco_model::entity::Node;
use jaco_model::spec::{DeploymentSpec, ObjectKind};
use jaco_model::view::{ProjectFiles, VolumeChoice, Warning};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision};
use jaco_state::State;

/// Describes the cluster to the manifest compiler. `home` is the node with the project directory.
pub(crate) fn site<'a>(
    state: &'a State,
    name: &DeploymentName,
    project: &'a ProjectFiles,
    home: Option<&Node>,
) -> ClusterContext<'a> {
    let current = state.current(name).map(|record| &*record.spec);
    let kept =
        state.revisions.range((name.clone(), Revision(0))..=(name.clone(), Revision(u64::MAX)));
    // Search earlier revisions too: a profile may have disabled the service that has the data.
    let bound = kept.rev().map(|(_, it)| it.spec.bound_paths()).find(|it| !it.is_empty());
    let held = state
        .volumes
        .values()
        .filter(|it| it.deployment == *name && !it.removing)
        .map(|it| &it.key);
    ClusterContext {
        level: state.feature_level(),
        directory: home.map(|_| project.directory.as_str()),
        node: home.map(|node| node.name.clone()),
        bound: bound.unwrap_or_default(),
        nodes: state.nodes.values().map(AsRef::as_ref).collect(),
        current,
        volumes: held.chain(current.iter().flat_map(|spec| spec.volumes.keys())).cloned().collect(),
        rebinds: project.volumes == Some(VolumeChoice::Rebind),
    }
}

/// Pins each mounted file to the uploaded content, or to the newest version of an external object.
pub(crate) fn pin_files(
    state: &State,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
) -> Result<(), Fault> {
    let deployment = spec.name.clone();
    for file in spec.files_mut() {
        let source = &file.source;
        let content = match source.external() {
            Some(wanted) => {
                state.resolve_object(&deployment, wanted).map(|it| &it.content).ok_or_else(|| {
                    let (kind, name) = (wanted.kind, &wanted.name);
                    let code = if kind == ObjectKind::Secret {
                        ErrorCode::UnknownSecret
                    } else {
                        ErrorCode::UnknownConfig
                    };
                    let fault = Fault::new(code, format!("the cluster has no {kind} \"{name}\""));
                    fault
                        .with(kind.as_str(), name)
                        .with("hint", format!("jaco {kind} create {name} FILE"))
                })
            }
            None => project.content.get(&source.to_string()).ok_or_else(|| {
                Fault::new(
                    ErrorCode::ValidationFailed,
                    format!("{source} was not sent with the documents"),
                )
                .with("reason", "required")
            }),
        };
        file.content = content?.clone();
    }
    Ok(())
}

/// Redacts inline secrets from the compose document before it enters the replicated state.
pub(crate) fn without_secrets(compose: String, spec: &DeploymentSpec) -> String {
    // Without mounted files, keep the document exactly as older nodes store it.
    let parsed = spec.files().next().and_then(|_| jaco_manifest::parse_document(&compose, "").ok());
    parsed
        .and_then(|mut it| jaco_manifest::redact_secrets(&mut it).then(|| jaco_manifest::emit(&it)))
        .unwrap_or(compose)
}

/// Warns about services that a bound directory pins to a node, and about a bound directory that is
/// not the caller's.
pub(crate) fn warnings(
    state: &State,
    spec: &DeploymentSpec,
    site: &ClusterContext<'_>,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (name, service) in &spec.services {
        let bound = &service.placement.bound_paths;
        let Some(at) = bound.values().next() else { continue };
        let paths = bound.keys().map(|path| format!("./{path}")).collect::<Vec<_>>().join(", ");
        let (node, directory) = (&at.node, at.directory.as_str());
        let message = if (site.node.as_ref(), site.directory) != (Some(node), Some(directory)) {
            format!(
                "{name} keeps {paths} of {node}:{directory}, not those here; --rebind switches, without the data"
            )
        } else if state.nodes.len() > 1 && !service.placement.constraints.contains(&at.constraint())
        {
            format!(
                "{name} binds {paths} below {directory} of the node that it is placed on; with :ro the files are copied to each node"
            )
        } else if state.nodes.len() > 1 {
            format!(
                "{name} stays on {node}, where {paths} can be written; with :ro the files are copied to other nodes and it can move"
            )
        } else {
            continue;
        };
        warnings.push(
            Fault::new(ErrorCode::ValidationFailed, message)
                .with("service", name)
                .with("host", node),
        );
    }
    warnings
}
