//! The hyper service of both HTTP versions: runs the request pipeline and decides on keep-alive.

use super::connection_info::ConnectionInfo;
use super::connection_state::ConnectionState;
use crate::http::body::Body;
use crate::http::headers;
use crate::http::lifecycle::LINGER;
use crate::http::request::pipeline;
use crate::http::shared::Worker;
use hyper::body::Incoming;
use hyper::header::CONNECTION;
use hyper::{Request, Response, StatusCode, Version};
use jaco_kit::Clock;
use jaco_kit_core::Mono;
use std::rc::Rc;
use std::time::Duration;

/// Timeout of the TLS handshake, and of the GOAWAY exchange on an idle connection.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time during shutdown in which a connection may still start a request, counted from its last use.
pub(crate) const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// Serves one request and decides if it is the last on its connection.
pub(crate) fn serve_request(
    worker: Rc<Worker>,
    downstream: Rc<ConnectionInfo>,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response<Body>, !>> {
    // The stages borrow the request, because each `async fn` stores its arguments twice.
    let mut request = request.map(Body::stream);
    async move {
        let max = worker.shared.config.requests_per_connection;
        let is_http1 = request.version() < Version::HTTP_2;
        let mut response =
            pipeline::respond(worker.clone(), downstream.clone(), &mut request).await;
        let shared = &worker.shared;
        let is_last = downstream.state.started() >= max
            || !worker.phase().is_serving()
            // Free the permit for clients that wait in the accept queue.
            || shared.limiter.is_full();
        if is_last && is_http1 && response.status() != StatusCode::SWITCHING_PROTOCOLS {
            headers::set(response.headers_mut(), CONNECTION, "close");
        } else if is_last {
            downstream.state.request_close();
        }
        Ok(*response)
    }
}

/// Completes after the shutdown grace period, or never if a request is active then. A connection
/// that was idle since `since` has used up that much of the period.
pub(crate) async fn shutdown_grace(state: &ConnectionState, clock: Clock, since: Mono) {
    let idle = match state.running() {
        0 => clock.mono().since(since.max(state.last_request_end())),
        _ => Duration::ZERO,
    };
    tokio::time::sleep(SHUTDOWN_GRACE.saturating_sub(idle).max(LINGER)).await;
    if state.running() > 0 {
        std::future::pending().await
    }
}
