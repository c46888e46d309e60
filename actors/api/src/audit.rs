//! `GET /v1/audit`: filters and follows the audit log.

use crate::context::Api;
use crate::response::ApiResult;
use crate::stream::{ndjson, next_state};
use actix_web::HttpResponse;
use actix_web::web::{Data, Query};
use futures_util::stream;
use jaco_model::entity::{AuditEvent, AuditType};
use serde::Deserialize;

/// Query of `GET /v1/audit`; times in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AuditQuery {
    since: Option<u64>,
    until: Option<u64>,
    /// Comma-separated types.
    #[serde(rename = "type")]
    kinds: Option<String>,
    identity: Option<String>,
    #[serde(default)]
    follow: bool,
}

impl AuditQuery {
    fn wants(&self, event: &AuditEvent) -> bool {
        let has_type = |list| AuditType::parse_list(list).any(|kind| kind == event.kind);
        self.since.is_none_or(|since| event.ts.0 >= since)
            && self.until.is_none_or(|until| event.ts.0 < until)
            && self.kinds.as_deref().is_none_or(has_type)
            && self.identity.as_deref().is_none_or(|who| who == event.identity.as_str())
    }
}

/// `GET /v1/audit`; with `follow` one event per line as they happen.
pub(crate) async fn list(api: Data<Api>, query: Query<AuditQuery>) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let events = state.audit().filter(|event| query.wants(event));
    if !query.follow {
        return Ok(HttpResponse::Ok().json(events.collect::<Vec<_>>()));
    }
    let query = query.into_inner();
    let states = api.states.clone();
    let batches = stream::unfold((states, 0, true), move |(mut states, after, first)| {
        let query = query.clone();
        async move {
            if !first {
                next_state(&mut states).await?;
            }
            let state = states.borrow_and_update().clone();
            let events = state.audit().filter(|event| event.raft_index > after);
            let events: Vec<_> = events.filter(|event| query.wants(event)).cloned().collect();
            Some((stream::iter(events), (states, state.applied_index, false)))
        }
    });
    Ok(ndjson(futures_util::StreamExt::flatten(batches)))
}
