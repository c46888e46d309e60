//! `GET /metrics`: the daemon's metrics, reduced to the deployments that the caller may read.

use crate::context::{Api, Handle};
use crate::request::RequestContext;
use crate::response::ApiResult;
use actix_web::web::Bytes;
use jaco_endpoints::GetMetrics;
use jaco_model::{ErrorCode, Fault};
use jaco_state::{State, routed_specs};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Handle for GetMetrics {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Bytes> {
        let text = api.backend.metrics().ok_or_else(|| {
            Fault::new(ErrorCode::NotFound, "metrics are switched off (`metrics.enabled`)")
                .with("kind", "call")
        })?;
        Ok(match request.caller.rights.reads_all() {
            true => text.into(),
            false => series_of(&api.states.current(), &text).into(),
        })
    }
}

/// Keeps the comments, and the series whose labels name a service or domain of `state`. The
/// service decides, because deployments can share a domain.
fn series_of(state: &State, text: &str) -> String {
    let routes = routed_specs(state).flat_map(|spec| &spec.routes);
    let domains: BTreeSet<&str> = routes.map(|route| route.domain.as_str()).collect();
    let is_kept = |line: &&str| match label(line, "service") {
        Some(service) => {
            service.split_once('/').is_some_and(|(name, _)| state.deployments.contains_key(name))
        }
        None => {
            line.starts_with('#') || label(line, "domain").is_some_and(|it| domains.contains(it))
        }
    };
    text.split_inclusive('\n').filter(is_kept).collect()
}

/// Returns the value of a label. A quote within a value is escaped, so no value imitates a label.
fn label<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    let mut starts = ['{', ','].into_iter().map(|before| format!("{before}{key}=\""));
    let (_, rest) = starts.find_map(|start| line.split_once(&start))?;
    Some(rest.split_once('"')?.0)
}
