//! Handlers for `/v1/volumes`.

use crate::context::Api;
use crate::request::RequestContext;
use crate::response::ApiResult;
use actix_web::HttpResponse;
use actix_web::web::{Data, Path, Query};
use jaco_model::command::Command;
use jaco_model::entity::Instance;
use jaco_model::view::{RemovedVolumeView, VolumeView};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_state::State;
use serde::Deserialize;

/// `GET /v1/volumes`
pub(crate) async fn list(api: Data<Api>) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let volumes = state.volumes.values().map(|volume| {
        let users = state.instances_on(&volume.node).filter(|i| mounts(&state, i, &volume.key));
        let users = users.filter(|instance| instance.deployment == volume.deployment);
        let users = users.map(AsRef::as_ref).chain(state.users_of_file(volume));
        VolumeView {
            name: volume.name.clone(),
            deployment: volume.deployment.to_string(),
            host: jaco_state::host_of(&state, &volume.node),
            driver: volume.driver.clone(),
            in_use_by: users.map(|instance| instance.id.to_string()).collect(),
        }
    });
    Ok(HttpResponse::Ok().json(volumes.collect::<Vec<_>>()))
}

/// Query of `DELETE /v1/volumes/{name}`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct VolumeQuery {
    /// Selects the volume on this node, which may have left the cluster.
    node: Option<String>,
}

/// `DELETE /v1/volumes/{name}`
pub(crate) async fn remove(
    api: Data<Api>,
    name: Path<String>,
    query: Query<VolumeQuery>,
    request: RequestContext,
) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let name = name.into_inner();
    let holders: Vec<&NodeId> = state.volumes_named(&name).map(|volume| &volume.node).collect();
    let node = match &query.node {
        Some(host) => Some(holder(&state, &holders, &name, host)?),
        None => None,
    };
    let held_by = node.as_ref().or(holders.first().copied());
    let host = held_by.map(|node| jaco_state::host_of(&state, node)).unwrap_or_default();
    api.propose(&request, Command::RemoveVolume { name: name.clone(), node }).await?;
    Ok(HttpResponse::Accepted().json(RemovedVolumeView { name, host }))
}

/// Returns true if the instance mounts the named volume with this compose key.
fn mounts(state: &State, instance: &Instance, key: &str) -> bool {
    use jaco_model::spec::MountKind;
    let spec = state.spec_of(instance);
    spec.is_some_and(|spec| {
        let mut mounts = spec.container.mounts.iter();
        mounts.any(|m| matches!(&m.kind, MountKind::Volume { volume, .. } if volume == key))
    })
}

fn holder(state: &State, holders: &[&NodeId], volume: &str, host: &str) -> ApiResult<NodeId> {
    let named = holders.iter().find(|node| jaco_state::host_of(state, node) == host);
    let Some(named) = named else {
        let message = format!("{host} has no volume \"{volume}\"");
        let fault = Fault::new(ErrorCode::NotFound, message).with("kind", "volume");
        return Err(fault.with("name", volume).into());
    };
    Ok((*named).clone())
}
