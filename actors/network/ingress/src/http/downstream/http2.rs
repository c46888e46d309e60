//! Serves an HTTP/2 connection with hyper.

use super::connection_info::ConnectionInfo;
use super::connection_state::ConnectionState;
use super::http2_rejections;
use super::http2_stream::Http2Stream;
use super::service::{HANDSHAKE_TIMEOUT, serve_request, shutdown_grace};
use crate::http::lifecycle::Phase;
use crate::http::shared::Worker;
use crate::http::telemetry::counters::increment;
use crate::http::util::executor::LocalExecutor;
use crate::http::util::wake_flag::WakeFlag;
use hyper::body::Incoming;
use hyper::http::uri::PathAndQuery;
use hyper::service::service_fn;
use hyper::{Request, Uri};
use hyper_util::rt::{TokioIo, TokioTimer};
use jaco_ingress_core::request::framing::{FramingError, MAX_FIELDS, MAX_HEAD_LEN, MAX_TARGET_LEN};
use jaco_ingress_core::request::request_target::{escaped, raw_bytes};
use jaco_kit::Clock;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

/// The bytes of a request body that a client may send before the proxy reads any.
pub(crate) const STREAM_WINDOW: u32 = 256 * 1024;

/// The reason for closing a connection gracefully.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CloseReason {
    /// The proxy is draining or retired, or a limit was reached.
    Requested,
    /// The idle timeout expired.
    Idle,
}

/// Serves a connection until it ends.
pub(crate) async fn serve<S>(worker: Rc<Worker>, stream: S, info: ConnectionInfo)
where
    S: AsyncRead + AsyncWrite + Unpin + 'static,
{
    let shared = worker.shared.clone();
    let phase = worker.phase.clone();
    let state = info.state.clone();
    let client = info.client;
    let idle = info.idle_timeout(&shared.config);
    let info = Rc::new(info);
    let task_worker = worker.clone();
    let task_info = info.clone();
    let on_rejection =
        move |rejection| http2_rejections::record_rejection(&task_worker, &task_info, rejection);
    let guarded = Http2Stream::new(stream, shared.config.clock, on_rejection);
    let task_worker = worker.clone();
    let task_info = info.clone();
    let paths = guarded.clone();
    // Boxed, because the future is moved several times before it is spawned.
    let service = service_fn(move |mut request| {
        if let Some(framing_error) = restore_and_check_target(&paths, &mut request) {
            request.extensions_mut().insert(framing_error);
        }
        Box::pin(serve_request(task_worker.clone(), task_info.clone(), request))
    });
    let io = TokioIo::new(guarded.clone());
    let mut connection = pin!(builder().serve_connection(io, service));
    let mut reason = pin!(close_reason(&state, phase.clone(), idle));
    let flag = WakeFlag::new();
    let reason = poll_fn(|cx| flag.poll(cx, |cx| reason.as_mut().poll(cx)));
    let ended = tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        reason = reason => {
            connection.as_mut().graceful_shutdown();
            tokio::select! {
                ended = connection.as_mut() => ended,
                () = close_timeout(reason, &state, phase, shared.config.clock, idle) => Ok(()),
            }
        }
    };
    if let Some(flood) = guarded.flood() {
        increment(&shared.counters.floods);
        tracing::info!(client = %client, ?flood, "connection closed for an HTTP/2 frame flood");
        http2_rejections::record_flood(&worker, &info);
        guarded.close_with_goaway().await;
    } else if let Err(error) = ended {
        http2_rejections::record_error(&worker, &info, &error);
        tracing::debug!(%error, "client connection failed");
    }
}

/// Restores a path that was replaced before parsing, and applies the same limits as for HTTP/1 (RFC
/// 9113, 8.3.1). Returns the reason if the request must be rejected.
fn restore_and_check_target<S>(
    paths: &Http2Stream<S>,
    request: &mut Request<Incoming>,
) -> Option<FramingError> {
    if request.headers().len() > MAX_FIELDS {
        return Some(FramingError::LongHeader);
    }
    let target = request.uri().path_and_query().map_or("", PathAndQuery::as_str);
    let path = if target.starts_with('?') {
        paths.path(target).unwrap_or_default()
    } else if raw_bytes(target.as_bytes()) == Some(0) {
        return (target.len() > MAX_TARGET_LEN).then_some(FramingError::LongTarget);
    } else {
        // The escaper misses some paths, as in CONTINUATION frames, and the parser accepts some raw
        // bytes.
        escaped(target.as_bytes())
    };
    if path.len() > MAX_TARGET_LEN {
        return Some(FramingError::LongTarget);
    }
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = path.parse().ok();
    match Uri::from_parts(parts) {
        Ok(uri) => *request.uri_mut() = uri,
        Err(_) => return Some(FramingError::Malformed),
    }
    None
}

fn builder() -> hyper::server::conn::http2::Builder<LocalExecutor> {
    let mut builder = hyper::server::conn::http2::Builder::new(LocalExecutor);
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(128)
        // The list size includes an overhead of 32 bytes per field (RFC 9113, 6.5.2).
        .max_header_list_size((MAX_HEAD_LEN + 32 * MAX_FIELDS) as u32)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(1024 * 1024)
        .max_send_buf_size(256 * 1024)
        // After a network stall, many requests can arrive together with their resets.
        .max_pending_accept_reset_streams(200)
        .max_local_error_reset_streams(200)
        .enable_connect_protocol();
    builder
}

/// Completes when the connection should be closed.
async fn close_reason(
    state: &ConnectionState,
    phase: watch::Receiver<Phase>,
    idle: Duration,
) -> CloseReason {
    tokio::select! {
        () = state.close_requested() => CloseReason::Requested,
        () = Phase::draining(phase) => CloseReason::Requested,
        () = idle_for(state, idle) => CloseReason::Idle,
    }
}

/// Completes when the connection has had no request for `idle`.
async fn idle_for(state: &ConnectionState, idle: Duration) {
    loop {
        let started = state.started();
        let was_busy = state.running() > 0;
        tokio::time::sleep(idle).await;
        if !was_busy && state.started() == started {
            return;
        }
    }
}

/// Completes when the graceful close has taken too long.
async fn close_timeout(
    reason: CloseReason,
    state: &ConnectionState,
    phase: watch::Receiver<Phase>,
    clock: Clock,
    idle: Duration,
) {
    match reason {
        CloseReason::Idle => tokio::time::sleep(HANDSHAKE_TIMEOUT).await,
        CloseReason::Requested => {
            let requested = clock.mono();
            tokio::select! {
                () = Phase::stopping(phase) => shutdown_grace(state, clock, requested).await,
                // A client that ignores GOAWAY would keep a retired proxy alive.
                () = idle_for(state, idle) => {}
            }
        }
    }
}
