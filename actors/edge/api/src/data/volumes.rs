//! Handlers for `/v1/volumes`.
//!
//! A host path of a removed node counts as a volume while a replica waits for it.

use crate::cluster::nodes::find_node;
use crate::data::{anonymous_volumes, retired_volumes, standbys, volume_copies};
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field, not_found};
use jaco_endpoints::view::{CopyRole, RemovedVolumeView, VolumeView};
use jaco_endpoints::{AdoptVolume, ListVolumes, RemoveVolume};
use jaco_inspect::InventoryRequest;
use jaco_model::command::Command;
use jaco_model::entity::{Instance, Node, Volume};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_state::{LostData, State, host_of};
use std::sync::Arc;

impl Handle for ListVolumes {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<VolumeView>> {
        let state = api.state()?;
        let mut rows = volume_copies::listed(&state, all(&state));
        anonymous_volumes::add_to(&state, &mut rows);
        standbys::complete_volumes(&api, &state, &mut rows).await;
        rows.extend(retired_volumes::listed(&state));
        Ok(rows)
    }
}

impl Handle for RemoveVolume {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RemovedVolumeView> {
        let prepare = async {
            let state = api.state()?;
            let host = self.query.node.as_deref();
            if let Some(number) = self.query.copy {
                anonymous_volumes::check_not_pattern(&state, &self.name)?;
                let (command, view) = volume_copies::removal(&state, &self.name, number, host)?;
                volume_copies::check_not_primary(&state, &view)?;
                return Ok((command, view));
            }
            if let Some(removal) = retired_volumes::removal(&state, &self.name, host)? {
                return Ok(removal);
            }
            if let Some(removal) = anonymous_volumes::removal(&state, &self.name, host)? {
                return Ok(removal);
            }
            if let Some(number) = volume_copies::missing(&state, &self.name, host) {
                return Ok(volume_copies::removal(&state, &self.name, number, host)?);
            }
            let (node, view) = match select(all(&state), &self.name, host, "node") {
                Err(fault) if fault.code == ErrorCode::NotFound => {
                    let number = volume_copies::primary(&state, &self.name, host, fault)?;
                    return Ok(volume_copies::removal(&state, &self.name, number, host)?);
                }
                selected => selected?,
            };
            let VolumeView { name, host, adopted, lost, .. } = view;
            let in_local_backups = retired_volumes::is_in_local_backups(&state, &name, &node);
            let command = Command::RemoveVolume { name: name.clone(), node: Some(node) };
            let data_kept = adopted || lost;
            Ok((command, RemovedVolumeView { name, host, data_kept, copy: None, in_local_backups }))
        };
        let (_, view) = api.write(&request, prepare).await?;
        Ok(view)
    }
}

impl Handle for AdoptVolume {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<VolumeView> {
        let prepare = async {
            let state = api.state()?;
            let to = find_node(&state, &self.body.node)?;
            let (from, view) = select_lost(&state, &self.name, self.body.from.as_deref())?;
            check_present(&api, to, &view).await?;
            let command = Command::AdoptVolume { name: view.name.clone(), from, to: to.id.clone() };
            let after = api.preview(&command)?;
            let record = after.volumes.get(&(view.name.clone(), to.id.clone()));
            let adopted = record.is_some_and(|volume| after.is_adopted(volume));
            Ok((command, VolumeView { host: to.name.to_string(), lost: false, adopted, ..view }))
        };
        let (_, view) = api.write(&request.with_body(&self.body), prepare).await?;
        Ok(view)
    }
}

/// Rejects a node without the data, on which the replica would start empty. A path that the node
/// cannot see is taken on the caller's word.
async fn check_present(api: &Api, node: &Node, view: &VolumeView) -> Result<(), Fault> {
    let name = &view.name;
    let mut request = InventoryRequest::default();
    let is_path = view.driver == PATH_DRIVER;
    if is_path {
        request.paths.insert(name.clone());
    } else {
        request.volumes.insert(name.clone());
    }
    let found = api.backend.inventory(&node.id, &request).await?;
    let may_have_path = is_path && found.paths.get(name) != Some(&false);
    if found.volumes.contains_key(name) || may_have_path {
        return Ok(());
    }
    let fault = not_found("volume", name, format!("{} does not have {name}", node.name));
    let hint = "copy the data there first, under the same name; `jaco volume rm` starts empty";
    Err(fault.with("hint", hint))
}

/// The driver that is shown for a host path.
pub(crate) const PATH_DRIVER: &str = "bind";

/// Describes each volume and lost host path, with the id of its node.
fn all(state: &State) -> impl Iterator<Item = (NodeId, VolumeView)> {
    let volumes = state.volumes.values().map(|volume| (volume.node.clone(), view(state, volume)));
    let paths = state.lost_data().into_iter().filter(LostData::is_path).map(|lost| {
        let view = VolumeView {
            name: lost.name,
            deployment: lost.deployment.to_string(),
            host: host_of(state, &lost.node),
            driver: PATH_DRIVER.to_owned(),
            lost: true,
            role: CopyRole::Primary,
            ..VolumeView::default()
        };
        (lost.node, view)
    });
    volumes.chain(paths)
}

pub(crate) fn view(state: &State, volume: &Volume) -> VolumeView {
    let users =
        state.instances_on(&volume.node).filter(|instance| mounts(state, instance, &volume.name));
    let users = users.filter(|instance| instance.deployment == volume.deployment);
    let users = users.map(AsRef::as_ref).chain(state.users_of_file(volume));
    let stopped = state.stopped_users(volume).map(|last| last.id.replica.to_string());
    let view = VolumeView {
        name: volume.name.clone(),
        deployment: volume.deployment.to_string(),
        host: host_of(state, &volume.node),
        driver: volume.driver.clone(),
        in_use_by: users.map(|instance| instance.id.to_string()).chain(stopped).collect(),
        adopted: state.is_adopted(volume),
        lost: !state.nodes.contains_key(&volume.node),
        removing: volume.removing,
        role: CopyRole::Primary,
        ..VolumeView::default()
    };
    match state.primary_copy(&volume.name, &volume.node) {
        Some(copy) => volume_copies::with_copy(view, copy),
        None => view,
    }
}

/// Returns true if the instance mounts the volume that has this name in the engine.
fn mounts(state: &State, instance: &Instance, name: &str) -> bool {
    state.specs_of(instance).is_some_and(|(spec, service)| {
        let mut volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
        volumes.any(|volume| volume.name_for(&instance.slot) == name)
    })
}

fn select_lost(
    state: &State,
    name: &str,
    host: Option<&str>,
) -> Result<(NodeId, VolumeView), Fault> {
    let lost = all(state).filter(|(_, view)| view.lost);
    select(lost, name, host, "from").map_err(|fault| match fault.code {
        ErrorCode::NotFound => Fault {
            message: format!("{} on a removed node", fault.message),
            ..fault.with("hint", "a node that is gone for good: jaco node remove --force HOST")
        },
        _ => fault,
    })
}

/// Selects the one volume of this name, on `host` if given. `field` is the request's name for `host`.
pub(crate) fn select(
    volumes: impl Iterator<Item = (NodeId, VolumeView)>,
    name: &str,
    host: Option<&str>,
    field: &str,
) -> Result<(NodeId, VolumeView), Fault> {
    let named =
        volumes.filter(|(_, view)| view.name == name && host.is_none_or(|host| view.host == host));
    let mut named: Vec<_> = named.collect();
    // A host that has returned can have a record under each of its ids. The old one goes first.
    named.sort_by_key(|(_, view)| (view.host.clone(), !view.lost));
    named.dedup_by_key(|(_, view)| view.host.clone());
    if named.len() > 1 {
        let hosts = Vec::from_iter(named.iter().map(|(_, view)| view.host.as_str())).join(", ");
        let message = format!("volume \"{name}\" is on {hosts}; say which one is meant");
        let fault = invalid_field(field, "required", message).with("hosts", hosts);
        return Err(fault.with("hint", format!("--{field} HOST")));
    }
    named.pop().ok_or_else(|| {
        let message = match host {
            Some(host) => format!("{host} has no volume \"{name}\""),
            None => format!("there is no volume \"{name}\""),
        };
        not_found("volume", name, message)
    })
}
