//! Handlers for `/v1/cluster/settings`.

use crate::context::{Api, Handle};
use crate::request::RequestContext;
use crate::response::{ApiResult, invalid_field};
use futures_util::future::join_all;
use jaco_endpoints::view::{ChangeSettingsRequest, SettingView, SettingsView};
use jaco_endpoints::{ChangeSettings, GetSettings};
use jaco_inspect::InventoryRequest;
use jaco_model::command::Command;
use jaco_model::entity::{ClusterMeta, Ipam, NodeStatus};
use jaco_model::spec::EntrySettings;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use std::sync::Arc;

impl Handle for GetSettings {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<SettingsView> {
        show(&api, &*api.state()?)
    }
}

impl Handle for ChangeSettings {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<SettingsView> {
        let (_, view) = api.write(&request.with_body(&self.body), prepare(&api, self.body)).await?;
        Ok(view)
    }
}

async fn prepare(api: &Api, params: ChangeSettingsRequest) -> ApiResult<(Command, SettingsView)> {
    let ChangeSettingsRequest { set, remove } = params;
    let removed = remove.iter().map(|key| (key, None));
    for (key, value) in set.iter().map(|(key, value)| (key, Some(value.as_str()))).chain(removed) {
        match key.as_str() {
            Ipam::POOL_SETTING => check_pool(api, value).await?,
            _ => api.backend.check_setting(key, value)?,
        }
    }
    let requested: Vec<String> = set.keys().chain(&remove).cloned().collect();
    let command = Command::ChangeSettings { set, remove };
    if requested.iter().any(|key| EntrySettings::is_key(key)) {
        crate::entry::check_change(api, &command).await?;
    }
    let mut view = show(api, &api.preview(&command)?)?;
    view.settings.retain(|key, _| requested.contains(key));
    Ok((command, view))
}

/// Rejects a pool that conflicts with a network of any node that is not down. Growth cannot be
/// undone, so each of them must respond.
async fn check_pool(api: &Api, value: Option<&str>) -> ApiResult<()> {
    let Some(value) = value else {
        let message = "the pool can only grow, not be reset";
        return Err(invalid_field(Ipam::POOL_SETTING, "range", message).into());
    };
    let state = api.read(true).await?;
    let (old, new) = (state.ipam(), state.grown_ipam(value)?);
    if old == new {
        return Ok(());
    }
    let request = InventoryRequest { pool_growth: Some((old, new)), ..InventoryRequest::default() };
    let nodes = || state.nodes.values().filter(|node| node.status != NodeStatus::Down);
    let responses = join_all(nodes().map(|node| api.backend.inventory(&node.id, &request))).await;
    for (node, response) in nodes().zip(responses) {
        let hint = "the routes of each node are checked first; retry when it is ready or down";
        if let Some(other) = response.map_err(|fault| fault.with("hint", hint))?.pool_conflict {
            let message = format!("the pool {} overlaps {other} of {}", new.pool, node.name);
            let fault = Fault::new(ErrorCode::PoolConflict, message);
            return Err(fault.with("pool", new.pool).with("host", &node.name).into());
        }
    }
    Ok(())
}

fn show(api: &Api, state: &State) -> ApiResult<SettingsView> {
    let Some(cluster) = &state.cluster else { return Ok(SettingsView::default()) };
    let mut view = api.backend.settings(&cluster.settings)?;
    // The cluster stores these settings from `cluster init` on, so the local values never apply.
    if let Some(limit) = view.settings.get_mut("history_limit") {
        (limit.value, limit.source) = (cluster.history_limit.to_string(), "cluster".to_owned());
    }
    let pool = SettingView {
        value: state.pool().to_string(),
        source: "cluster".to_owned(),
        at_restart: false,
    };
    view.settings.insert(Ipam::POOL_SETTING.to_owned(), pool);
    if let Some((key, value)) = cluster.settings.get_key_value(ClusterMeta::RECOVERY_KEY) {
        let recovery_key =
            SettingView { value: value.clone(), source: "cluster".to_owned(), at_restart: false };
        view.settings.insert(key.clone(), recovery_key);
    }
    Ok(view)
}
