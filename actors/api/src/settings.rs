//! Calls about the settings of the whole cluster.

use crate::answer::Answer;
use crate::change::body;
use crate::server::{Api, Request};
use actix_web::HttpResponse;
use actix_web::web::{Bytes, Data};
use jaco_model::command::Command;
use jaco_model::view::{ChangeSettingsRequest, SettingsView};
use jaco_state::State;

/// `GET /v1/cluster/settings`
pub(crate) async fn settings(api: Data<Api>) -> Answer<HttpResponse> {
    let view = show(&api, &*api.state()?)?;
    Ok(HttpResponse::Ok().json(view))
}

/// `POST /v1/cluster/settings`; answers with those that were asked for.
pub(crate) async fn change(api: Data<Api>, request: Request, bytes: Bytes) -> Answer<HttpResponse> {
    let ChangeSettingsRequest { set, remove } = body(&bytes)?;
    api.state()?;
    let removed = remove.iter().map(|key| (key, None));
    for (key, value) in set.iter().map(|(key, value)| (key, Some(value.as_str()))).chain(removed) {
        api.backend.check_setting(key, value)?;
    }
    let asked: Vec<String> = set.keys().chain(&remove).cloned().collect();
    api.propose(&request, Command::ChangeSettings { set, remove }).await?;
    let mut view = show(&api, &*api.read(true).await?)?;
    view.settings.retain(|key, _| asked.contains(key));
    Ok(HttpResponse::Ok().json(view))
}

fn show(api: &Api, state: &State) -> Answer<SettingsView> {
    let Some(cluster) = &state.cluster else { return Ok(SettingsView::default()) };
    let mut view = api.backend.settings(&cluster.settings)?;
    // This one is the cluster's from its first day.
    if let Some(limit) = view.settings.get_mut("history_limit") {
        (limit.value, limit.source) = (cluster.history_limit.to_string(), "cluster".to_owned());
    }
    Ok(view)
}
