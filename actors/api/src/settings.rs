//! Handlers for `/v1/cluster/settings`.

use crate::context::Api;
use crate::request::{RequestContext, parse_body};
use crate::response::ApiResult;
use actix_web::HttpResponse;
use actix_web::web::{Bytes, Data};
use jaco_model::command::Command;
use jaco_model::view::{ChangeSettingsRequest, SettingsView};
use jaco_state::State;

/// `GET /v1/cluster/settings`
pub(crate) async fn settings(api: Data<Api>) -> ApiResult<HttpResponse> {
    let view = show(&api, &*api.state()?)?;
    Ok(HttpResponse::Ok().json(view))
}

/// `POST /v1/cluster/settings`; responds with the settings that the request names.
pub(crate) async fn change(
    api: Data<Api>,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    let ChangeSettingsRequest { set, remove } = parse_body(&bytes)?;
    api.state()?;
    let removed = remove.iter().map(|key| (key, None));
    for (key, value) in set.iter().map(|(key, value)| (key, Some(value.as_str()))).chain(removed) {
        api.backend.check_setting(key, value)?;
    }
    let requested: Vec<String> = set.keys().chain(&remove).cloned().collect();
    api.propose(&request, Command::ChangeSettings { set, remove }).await?;
    let mut view = show(&api, &*api.read(true).await?)?;
    view.settings.retain(|key, _| requested.contains(key));
    Ok(HttpResponse::Ok().json(view))
}

fn show(api: &Api, state: &State) -> ApiResult<SettingsView> {
    let Some(cluster) = &state.cluster else { return Ok(SettingsView::default()) };
    let mut view = api.backend.settings(&cluster.settings)?;
    // The cluster stores this setting from `cluster init` on, so the local value never applies.
    if let Some(limit) = view.settings.get_mut("history_limit") {
        (limit.value, limit.source) = (cluster.history_limit.to_string(), "cluster".to_owned());
    }
    Ok(view)
}
