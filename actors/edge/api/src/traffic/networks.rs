//! Handlers for `/v1/networks`, and for `/v1/cluster/networks`, which deployments can share.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, unexpected_reply};
use jaco_endpoints::view::{ClusterNetworkView, NetworkView, RemovedView};
use jaco_endpoints::{
    CreateClusterNetwork, ListClusterNetworks, ListNetworks, RemoveClusterNetwork,
};
use jaco_model::command::ResourceChange;
use jaco_model::entity::{Block, Instance, Scope};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Handle for ListNetworks {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<NetworkView>> {
        let state = api.state()?;
        let mut views = BTreeMap::new();
        for instance in state.instances.values() {
            for network in instance.status.addresses.keys() {
                let view = empty_view(&state, instance, network);
                let key = (view.name.clone(), view.deployment.clone(), view.host.clone());
                views.entry(key).or_insert(view).used += 1;
            }
        }
        Ok(views.into_values().collect())
    }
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

impl Handle for ListClusterNetworks {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<ClusterNetworkView>> {
        Ok(views(&*api.state()?).collect())
    }
}

impl Handle for CreateClusterNetwork {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ClusterNetworkView> {
        let prepare = async {
            let command = ResourceChange::CreateNetwork(self.body.clone()).into();
            let view =
                views(&api.preview(&command)?).find(|network| network.name == self.body.name);
            Ok((command, view))
        };
        let (_, view) = api.write(&request.with_body(&self.body), prepare).await?;
        view.ok_or_else(unexpected_reply)
    }
}

impl Handle for RemoveClusterNetwork {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RemovedView> {
        let change = ResourceChange::RemoveNetwork(self.name.clone());
        api.write(&request, async { Ok((change.into(), ())) }).await?;
        Ok(RemovedView { name: self.name })
    }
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
