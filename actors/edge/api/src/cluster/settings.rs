//! Handlers for `/v1/cluster/settings`.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field, rfc3339};
use futures_util::future::join_all;
use jaco_api_core::settings;
use jaco_endpoints::view::{ChangeSettingsRequest, SettingView, SettingsView};
use jaco_endpoints::{ChangeSettings, GetSettings};
use jaco_inspect::InventoryRequest;
use jaco_model::command::Command;
use jaco_model::entity::{ClusterMeta, Ipam, NodeStatus, SecretSetting, SettingText};
use jaco_model::spec::EntrySettings;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Handle for GetSettings {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<SettingsView> {
        let view = show(&api, &*api.state()?)?;
        Ok(SettingsView { warnings: api.backend.unopened_settings(), ..view })
    }
}

impl Handle for ChangeSettings {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<SettingsView> {
        // The digest of the request is stored, and that of a secret would confirm a guess.
        let mut public = self.body.clone();
        public.set.extend(public.secrets.keys().map(|key| (key.clone(), String::new())));
        public.secrets.clear();
        let (_, view) = api.write(&request.with_body(&public), prepare(&api, self.body)).await?;
        Ok(view)
    }
}

async fn prepare(api: &Api, params: ChangeSettingsRequest) -> ApiResult<(Command, SettingsView)> {
    let before = api.state()?;
    let requested = Vec::from_iter(params.keys().cloned());
    let ChangeSettingsRequest { set, secrets, remove } = params;
    let removed = remove.iter().map(|key| (key, None));
    for (key, value) in set.iter().map(|(key, value)| (key, Some(value.as_str()))).chain(removed) {
        match key.as_str() {
            Ipam::POOL_SETTING => check_pool(api, value).await?,
            _ => api.backend.check_setting(key, value)?,
        }
    }
    let command = if secrets.is_empty() {
        Command::ChangeSettings { set, remove: remove.clone() }
    } else {
        let secrets = store_secrets(api, secrets).await?;
        Command::ChangeSecretSettings { set, remove: remove.clone(), secrets }
    };
    let after = api.preview(&command)?;
    let changes_entry = requested.iter().any(|key| EntrySettings::is_key(key));
    if changes_entry || settings::changes_providers_of_entry(&before, &after) {
        crate::traffic::entry::check_change(api, &command).await?;
    }
    let mut view = show(api, &after)?;
    view.settings.retain(|key, _| requested.contains(key));
    view.warnings = settings::warnings(&before, &after, &remove);
    Ok((command, view))
}

/// Checks all values, and then puts each into the content store of two nodes.
async fn store_secrets(
    api: &Api,
    secrets: BTreeMap<String, SettingText>,
) -> ApiResult<Vec<SecretSetting>> {
    let mut checked = Vec::new();
    for (key, text) in secrets {
        let bytes = text.encode();
        let type_name = api.backend.check_secret_setting(key.clone(), text).await?;
        checked.push((key, type_name.to_owned(), bytes));
    }
    api.require_majority().await?;
    let mut records = Vec::new();
    for (key, type_name, bytes) in checked {
        let content = api.content.add(bytes).await?;
        api.content.replicate(&content).await?;
        records.push(SecretSetting {
            key,
            type_name,
            content,
            updated_at: api.now(),
            failure: None,
        });
    }
    Ok(records)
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
            return Err(fault.with("pool", new.pool).with_host(&node.name).into());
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
    let pool = SettingView::live(state.pool().to_string(), "cluster");
    view.settings.insert(Ipam::POOL_SETTING.to_owned(), pool);
    if let Some((key, value)) = cluster.settings.get_key_value(ClusterMeta::RECOVERY_KEY) {
        view.settings.insert(key.clone(), SettingView::live(value, "cluster"));
    }
    for (key, secret) in &state.secret_settings {
        let updated_at = Some(rfc3339(secret.updated_at));
        let shown = SettingView { updated_at, ..SettingView::live(&secret.type_name, "cluster") };
        view.settings.insert(key.clone(), shown);
    }
    Ok(view)
}
