//! `GET /metrics`: the daemon's metrics, reduced to the deployments that the caller may read. Also
//! times the API's own requests.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use actix_web::web::{self, Bytes};
use actix_web::{HttpResponse, ResponseError};
use jaco_endpoints::{GetMetrics, Route};
use jaco_kit::Stopwatch;
use jaco_model::{ErrorCode, Fault};
use jaco_state::{State, routed_specs};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// A scrape reads files on a thread of its own. Callers without a token must not start many.
static SCRAPES: Semaphore = Semaphore::const_new(1);

impl Handle for GetMetrics {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Bytes> {
        let backend = api.backend.clone();
        let permit = SCRAPES.acquire().await;
        let (text, _) = web::block(move || (backend.metrics(), permit)).await.map_err(|_| {
            Fault::new(ErrorCode::Internal, "the scrape has hit a bug; see the daemon's log")
        })?;
        let text = text.ok_or_else(|| {
            Fault::new(ErrorCode::NotFound, "metrics are switched off (`metrics.enabled`)")
                .about_endpoint()
        })?;
        Ok(if request.caller.rights.reads_all() {
            text.into()
        } else {
            series_of(&api.states.current(), &text).into()
        })
    }
}

/// Keeps the comments, and the series whose labels name a deployment, service or domain of
/// `state`. The domain comes last, because deployments can share one.
pub(crate) fn series_of(state: &State, text: &str) -> String {
    let routes = routed_specs(state).flat_map(|spec| &spec.routes);
    let domains: BTreeSet<&str> = routes.map(|route| route.domain.as_str()).collect();
    let is_kept = |line: &&str| match deployment_of(line) {
        Some(name) => state.deployments.contains_key(name),
        None => {
            line.starts_with('#')
                || label(line, "domain").is_some_and(|domain| domains.contains(domain))
        }
    };
    text.split_inclusive('\n').filter(is_kept).collect()
}

fn deployment_of(line: &str) -> Option<&str> {
    label(line, "deployment").or_else(|| label(line, "service")?.split('/').next())
}

/// Returns the value of a label. A quote within a value is escaped, so no value imitates a label.
fn label<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    let mut starts = ['{', ','].into_iter().map(|before| format!("{before}{key}=\""));
    let (_, rest) = starts.find_map(|start| line.split_once(&start))?;
    Some(rest.split_once('"')?.0)
}

/// Measures a request until its response begins.
#[derive(Clone, Copy)]
pub(crate) struct Timing(Route, Stopwatch);

impl Timing {
    pub(crate) fn start(route: Route) -> Timing {
        Timing(route, Stopwatch::start())
    }

    pub(crate) fn record(self, response: &ApiResult<HttpResponse>) {
        let Timing(route, stopwatch) = self;
        let method = format!("{} {}", route.method.as_str(), route.path);
        let status =
            response.as_ref().map_or_else(|error| error.status_code(), HttpResponse::status);
        let labels = [("method", method), ("code", status.as_str().to_owned())];
        metrics::histogram!("jaco_rpc_seconds", &labels).record(stopwatch.elapsed());
    }
}
