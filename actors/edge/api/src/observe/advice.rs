//! `GET /v1/advice`: gathers the facts from which the core decides what production needs.

use crate::cluster::recovery::backup_rows;
use crate::data::standbys::read_sync;
use crate::server::backend::ChannelDigests;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use futures_util::future::{join, join_all};
use jaco_api_core::advice::{Channels, Observed, advise, log_drivers_request};
use jaco_api_core::standbys::sync::SyncReading;
use jaco_api_core::{Inventory, InventoryRequest};
use jaco_endpoints::GetAdvice;
use jaco_endpoints::view::Advice;
use jaco_model::NodeId;
use jaco_model::entity::{GroupKey, NodeStatus};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Handle for GetAdvice {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<Advice>> {
        let state = api.with_own_defects(api.state()?);
        let (channels, inventories) = if state.is_partial() {
            (BTreeMap::new(), BTreeMap::new())
        } else {
            join(channels(&api, &state), inventories(&api, &state)).await
        };
        let mut log_drivers = BTreeMap::new();
        let mut reboot_reasons = BTreeMap::new();
        for (node, inventory) in inventories {
            log_drivers.extend(inventory.log_drivers.map(|drivers| (node.clone(), drivers)));
            reboot_reasons.extend(inventory.reboot_reason.map(|reason| (node, reason)));
        }
        let observed = Observed {
            now: api.backend.cluster_time(),
            suspects: api.backend.peer_reachability().suspects,
            lacks_leader: api.missing_leader().is_some(),
            channels,
            log_drivers,
            reboot_reasons,
            sync: sync_readings(&api, &state).await,
            schedules: backup_rows(&api, &state, &request.caller),
        };
        Ok(advise(&state, &observed))
    }
}

async fn sync_readings(api: &Api, state: &State) -> BTreeMap<GroupKey, SyncReading> {
    let calls = state.standbys.values().map(|standby| async move {
        Some((standby.group.clone(), read_sync(api, standby).await?))
    });
    join_all(calls).await.into_iter().flatten().collect()
}

/// Asks all nodes that are not down for their log drivers, and whether they want a reboot.
async fn inventories(api: &Api, state: &State) -> BTreeMap<NodeId, Inventory> {
    let nodes = Vec::from_iter(state.nodes.values().filter(|node| node.status != NodeStatus::Down));
    let ask = |node: &NodeId| {
        let request =
            InventoryRequest { asks_reboot_reason: true, ..log_drivers_request(state, node) };
        api.backend.inventory(node, &request)
    };
    let replies = join_all(nodes.iter().map(|node| ask(&node.id))).await;
    let answers = nodes.iter().zip(replies);
    answers.filter_map(|(node, reply)| Some((node.id.clone(), reply.ok()?))).collect()
}

/// Asks all nodes that are not down for their alert channels, and returns the answers.
async fn channels(api: &Api, state: &State) -> BTreeMap<NodeId, Channels> {
    let nodes = Vec::from_iter(state.nodes.values().filter(|node| node.status != NodeStatus::Down));
    let replies = join_all(nodes.iter().map(|node| api.backend.channel_digests(&node.id))).await;
    let answers = nodes.iter().zip(replies);
    answers.filter_map(|(node, reply)| Some((node.id.clone(), names(reply.ok()?)))).collect()
}

fn names(digests: ChannelDigests) -> Channels {
    let mut channels = Channels::default();
    for (name, digest) in digests {
        if digest.is_empty() {
            channels.unreadable.insert(name);
        } else {
            channels.usable.insert(name);
        }
    }
    channels
}
