//! `GET /v1/audit`: filters and follows the audit log.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::stream::Watched;
use futures_util::{StreamExt, stream};
use jaco_endpoints::{AuditQuery, ListAudit};
use jaco_model::entity::{AuditEvent, AuditType};
use jaco_state::State;
use std::sync::Arc;

impl Handle for ListAudit {
    async fn handle(
        self,
        api: Arc<Api>,
        _: RequestContext,
    ) -> ApiResult<Watched<Vec<AuditEvent>, AuditEvent>> {
        let state = api.state()?;
        if !self.query.follow {
            return Ok(Watched::Once(events(&state, &self.query, 0)));
        }
        let start = (api.states.clone(), self.query, None);
        let batches = stream::unfold(start, |(mut states, query, after)| async move {
            if after.is_some() {
                states.settled().await?;
            }
            let state = states.take_current();
            let events = events(&state, &query, after.unwrap_or(0));
            Some((stream::iter(events), (states, query, Some(state.applied_index))))
        });
        Ok(Watched::Stream(batches.flatten().boxed_local()))
    }
}

/// Returns the matching events that follow the log index `after`.
fn events(state: &State, query: &AuditQuery, after: u64) -> Vec<AuditEvent> {
    let is_wanted = |event: &&AuditEvent| {
        let has_type = |list| AuditType::parse_list(list).any(|kind| kind == event.kind);
        event.raft_index > after
            && query.since.is_none_or(|since| event.ts.0 >= since)
            && query.until.is_none_or(|until| event.ts.0 < until)
            && query.kinds.as_deref().is_none_or(has_type)
            && query.identity.as_deref().is_none_or(|who| who == event.identity.as_str())
    };
    state.audit().filter(is_wanted).cloned().collect()
}
