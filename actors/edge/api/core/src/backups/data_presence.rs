//! Decides whether a group has data that `restore_from` must leave alone.
//!
//! The records of volumes and directories outlast the data, so an idle group's node is asked.

use crate::cluster_handle::Cluster;
use jaco_endpoints::view::Warning;
use jaco_inspect::InventoryRequest;
use jaco_model::data::DataSource;
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault};
use jaco_state::{DataGroup, State, command_for};

/// The data of a group in this cluster.
pub(super) enum Presence {
    Absent,
    /// The warning says where the data is. Only a group that runs and has no `backup` has none.
    Present(Option<Warning>),
}

pub(super) async fn presence(
    cluster: &Cluster,
    state: &State,
    spec: &DeploymentSpec,
    group: &DataGroup,
) -> Result<Presence, Fault> {
    let key = &group.key;
    // The advice is in the message, because `apply` prints no hints of warnings.
    let kept = |code, reason: String| {
        Presence::Present(Some(Fault::new(code, format!("{key} is not restored: {reason}"))))
    };
    let node = group.node.as_ref().and_then(|id| state.nodes.get(id));
    let (instances, foreign) = (state.group_instances(group), foreign_volume(state, spec, group));
    let replace = format!("`{}` replaces it by a backup", command_for("restore", key));
    Ok(match (node, foreign) {
        // Its data is newer than every backup.
        (Some(node), _) if node.status == NodeStatus::Down => {
            let message =
                format!("{key} is not restored: its data is on {}, which is down", node.name);
            let hint =
                format!("`jaco volume restore {key} --node NAME` moves on without that data");
            let warning = Fault::new(ErrorCode::NodeUnreachable, message).with("hint", hint);
            Presence::Present(Some(warning))
        }
        (Some(node), _) if instances.iter().any(|it| it.status.state.is_ready()) => {
            if group.backup.is_none() {
                return Ok(Presence::Present(None));
            }
            // It may have started empty, and a backup of that may be the newest by now.
            let reason = format!(
                "it runs on the data that it has on {}; {replace}, and `{}` lists those for --at",
                node.name,
                command_for("backups", key)
            );
            kept(ErrorCode::AlreadyExists, reason)
        }
        (_, Some(name)) => {
            kept(ErrorCode::AlreadyExists, format!("its volume {name} is external or adopted"))
        }
        (None, None) => Presence::Absent,
        (Some(node), None) if !instances.is_empty() || has_unnamed_parts(state, group) => {
            let reason = format!("its replicas have their data on {}; {replace}", node.name);
            kept(ErrorCode::AlreadyExists, reason)
        }
        (Some(node), None) => {
            let [present, absent] = look_up(cluster, node, group).await?;
            if present.is_empty() {
                return Ok(Presence::Absent);
            }
            let but = if absent.is_empty() { "" } else { ", but nothing in " };
            let (host, present, absent) = (&node.name, present.join(", "), absent.join(", "));
            let reason = format!("{host} has its data in {present}{but}{absent}; {replace}");
            kept(ErrorCode::AlreadyExists, reason)
        }
    })
}

/// Returns the name of an external or adopted volume of the group.
fn foreign_volume<'a>(
    state: &State,
    spec: &DeploymentSpec,
    group: &'a DataGroup,
) -> Option<&'a String> {
    let is_adopted = |name: &String| {
        let mut adopted = spec.volumes.values().flat_map(|volume| volume.adopted());
        adopted.any(|(adopted, node)| adopted == *name && state.nodes.contains_key(node))
    };
    group.parts.iter().find_map(|(_, source)| match source {
        DataSource::Volume { name, is_external } if *is_external || is_adopted(name) => Some(name),
        _ => None,
    })
}

/// Returns true if the group has had volumes that only an image may declare, which no request names.
fn has_unnamed_parts(state: &State, group: &DataGroup) -> bool {
    let records = state.revisions.values().filter(|it| it.spec.name == group.key.deployment);
    let mut services = records.flat_map(|it| &it.with_anonymous_volumes);
    services.any(|it| group.services.contains(it))
}

/// Returns the names of the parts that the node may have data in, and those of the others.
async fn look_up(
    cluster: &Cluster,
    node: &Node,
    group: &DataGroup,
) -> Result<[Vec<String>; 2], Fault> {
    let names = group.parts.iter().map(|(part, source)| source.copy_name(part));
    let (paths, volumes) = names.partition(|name| DataSource::parse(name).is_directory());
    let request = InventoryRequest { paths, volumes, ..InventoryRequest::default() };
    let found = cluster.backend.inventory(&node.id, &request).await.map_err(|fault| {
        let (host, key) = (&node.name, &group.key);
        let message = format!("{host} cannot tell if it has the data of {key}: {}", fault.message);
        Fault { message, ..fault }
    })?;
    let may_have = |name: &String| match DataSource::parse(name) {
        DataSource::Directory(_) => found.has_content(name) || !found.paths.contains_key(name),
        _ => found.volumes.contains_key(name),
    };
    let (present, absent) = request.volumes.into_iter().chain(request.paths).partition(may_have);
    Ok([present, absent])
}
