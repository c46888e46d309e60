//! Handlers for `/v1/networks`, and for `/v1/cluster/networks`, which deployments can share.

use crate::context::Api;
use crate::request::{RequestContext, parse_body};
use crate::response::ApiResult;
use actix_web::HttpResponse;
use actix_web::web::{Bytes, Data, Path};
use jaco_model::command::ResourceChange;
use jaco_model::entity::{Block, ClusterNetwork, Instance, Scope};
use jaco_model::view::{ClusterNetworkView, NetworkView, RemovedView};
use jaco_state::State;
use std::collections::BTreeMap;

/// `GET /v1/networks`
pub(crate) async fn list_in_use(api: Data<Api>) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let mut views = BTreeMap::new();
    for instance in state.instances.values() {
        for network in instance.status.addresses.keys() {
            let view = empty_view(&state, instance, network);
            let key = (view.name.clone(), view.deployment.clone(), view.host.clone());
            views.entry(key).or_insert(view).used += 1;
        }
    }
    Ok(HttpResponse::Ok().json(views.into_values().collect::<Vec<_>>()))
}

/// Describes one network of an instance on its node, with no addresses counted.
fn empty_view(state: &State, instance: &Instance, network: &str) -> NetworkView {
    let scope = state.specs_of(instance).map(|(spec, _)| spec.scope_of(network));
    let block = scope.and_then(|scope| state.block(&scope, &instance.node));
    NetworkView {
        name: jaco_model::name::network_name(&instance.deployment, network),
        deployment: instance.deployment.to_string(),
        host: jaco_state::host_of(state, &instance.node),
        subnet: block.map(|block| block.net.to_string()),
        used: 0,
        size: block.map(|block| Block::capacity(block.net.prefix_len())),
    }
}

/// `GET /v1/cluster/networks`
pub(crate) async fn list(api: Data<Api>) -> ApiResult<HttpResponse> {
    Ok(HttpResponse::Ok().json(views(&*api.state()?).collect::<Vec<_>>()))
}

/// `POST /v1/cluster/networks`
pub(crate) async fn create(
    api: Data<Api>,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    api.require_member()?;
    let network: ClusterNetwork = parse_body(&bytes)?;
    let prepare = async {
        let command = ResourceChange::CreateNetwork(network.clone()).into();
        let view = views(&api.preview(&command)?).find(|it| it.name == network.name);
        Ok((command, view))
    };
    let (_, view) = api.write(&request.with_body(&network), prepare).await?;
    Ok(HttpResponse::Ok().json(view))
}

/// `DELETE /v1/cluster/networks/{name}`
pub(crate) async fn remove(
    api: Data<Api>,
    name: Path<String>,
    request: RequestContext,
) -> ApiResult<HttpResponse> {
    let name = name.into_inner();
    let change = ResourceChange::RemoveNetwork(name.clone());
    api.write(&request, async { Ok((change.into(), ())) }).await?;
    Ok(HttpResponse::Ok().json(RemovedView { name }))
}

fn views(state: &State) -> impl Iterator<Item = ClusterNetworkView> {
    state.cluster_network_users().into_iter().map(|(name, users)| {
        let scope = Scope::of_cluster(&name);
        let spec = state.network_spec(&scope).unwrap_or_default();
        let blocks = state
            .nodes
            .keys()
            .filter_map(|node| Some(state.block(&scope, node)?.net.to_string()))
            .collect();
        let deployments = users.iter().map(ToString::to_string).collect();
        ClusterNetworkView {
            name,
            internal: spec.internal,
            labels: spec.labels,
            deployments,
            blocks,
        }
    })
}
