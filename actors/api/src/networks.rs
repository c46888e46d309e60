//! Calls about the networks of the cluster, which several deployments join.

use crate::answer::Answer;
use crate::change::body;
use crate::server::{Api, Request};
use actix_web::HttpResponse;
use actix_web::web::{Bytes, Data, Path};
use jaco_model::command::ResourceChange;
use jaco_model::entity::{ClusterNetwork, Scope};
use jaco_model::view::{ClusterNetworkView, RemovedView};
use jaco_state::State;

/// `GET /v1/cluster/networks`
pub(crate) async fn list(api: Data<Api>) -> Answer<HttpResponse> {
    Ok(HttpResponse::Ok().json(views(&*api.state()?).collect::<Vec<_>>()))
}

/// `POST /v1/cluster/networks`
pub(crate) async fn create(api: Data<Api>, request: Request, bytes: Bytes) -> Answer<HttpResponse> {
    api.member()?;
    let network: ClusterNetwork = body(&bytes)?;
    let name = network.name.clone();
    api.change(&request, ResourceChange::CreateNetwork(network)).await?;
    Ok(HttpResponse::Ok().json(views(&*api.state()?).find(|it| it.name == name)))
}

/// `DELETE /v1/cluster/networks/{name}`
pub(crate) async fn remove(
    api: Data<Api>,
    name: Path<String>,
    request: Request,
) -> Answer<HttpResponse> {
    api.member()?;
    let name = name.into_inner();
    api.change(&request, ResourceChange::RemoveNetwork(name.clone())).await?;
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
