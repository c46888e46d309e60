//! Serves an HTTP/2 connection with hyper.

use super::bell::Bell;
use super::connection::{self, HANDSHAKE, Peer};
use super::counters::count;
use super::driver::Phase;
use super::pulse::Pulse;
use super::unread;
use super::watched::Watched;
use super::worker::Worker;
use hyper::body::Incoming;
use hyper::http::uri::PathAndQuery;
use hyper::service::service_fn;
use hyper::{Request, Uri};
use hyper_util::rt::{TokioIo, TokioTimer};
use jaco_ingress_core::request::framing::{FIELDS, HEADER, TARGET, Wrong};
use jaco_ingress_core::request::request_target::{escaped, raw_bytes};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

/// The reason for closing a connection gracefully.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Over {
    /// The proxy is draining, or a limit was reached.
    Told,
    /// The idle timeout expired.
    Idle,
}

/// Serves a connection until it ends.
pub(super) async fn serve<S>(worker: Rc<Worker>, stream: S, peer: Peer)
where
    S: AsyncRead + AsyncWrite + Unpin + 'static,
{
    let shared = worker.shared.clone();
    let phase = worker.phase.clone();
    let (pulse, client) = (peer.pulse.clone(), peer.client);
    let idle = peer.idle_timeout(&shared.config);
    let peer = Rc::new(peer);
    let (who, whom) = (worker.clone(), peer.clone());
    let refused = move |refusal| unread::refused(&who, &whom, refusal);
    let watched = Watched::new(stream, shared.config.clock, refused);
    let (who, whom, paths) = (worker.clone(), peer.clone(), watched.clone());
    // Boxed, because the future is moved several times before it is spawned.
    let service = service_fn(move |mut request| {
        if let Some(wrong) = check(&paths, &mut request) {
            request.extensions_mut().insert(wrong);
        }
        Box::pin(connection::answer(who.clone(), whom.clone(), request))
    });
    let io = TokioIo::new(watched.clone());
    let mut connection = pin!(builder().serve_connection(io, service));
    let mut over = pin!(over(&pulse, phase.clone(), idle));
    let bell = Bell::new();
    let over = poll_fn(|cx| bell.poll(cx, |cx| over.as_mut().poll(cx)));
    let ended = tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        over = over => {
            connection.as_mut().graceful_shutdown();
            tokio::select! {
                ended = connection.as_mut() => ended,
                () = enough(over, &pulse, phase) => Ok(()),
            }
        }
    };
    if let Some(flood) = watched.flood() {
        count(&shared.counters.floods);
        tracing::info!(client = %client, ?flood, "a client sent too many frames and was cut off");
        unread::flooded(&worker, &peer);
        watched.part().await;
    } else if let Err(error) = ended {
        unread::ended(&worker, &peer, &error);
        tracing::debug!(%error, "a client's connection broke");
    }
}

/// Restores a path that was replaced before parsing, and applies the same limits as for HTTP/1 (RFC
/// 9113, 8.3.1). Returns the reason if the request must be rejected.
fn check<S>(paths: &Watched<S>, request: &mut Request<Incoming>) -> Option<Wrong> {
    if request.headers().len() > FIELDS {
        return Some(Wrong::LongHeader);
    }
    let target = request.uri().path_and_query().map_or("", PathAndQuery::as_str);
    let path = if target.starts_with('?') {
        paths.path(target).unwrap_or_default()
    } else if raw_bytes(target.as_bytes()) == Some(0) {
        return (target.len() > TARGET).then_some(Wrong::LongTarget);
    } else {
        // The escaper misses some paths, as in CONTINUATION frames, and the parser accepts some raw
        // bytes.
        escaped(target.as_bytes())
    };
    if path.len() > TARGET {
        return Some(Wrong::LongTarget);
    }
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = path.parse().ok();
    match Uri::from_parts(parts) {
        Ok(uri) => *request.uri_mut() = uri,
        Err(_) => return Some(Wrong::Malformed),
    }
    None
}

fn builder() -> hyper::server::conn::http2::Builder<Local> {
    let mut builder = hyper::server::conn::http2::Builder::new(Local);
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(128)
        // The list size includes an overhead of 32 bytes per field (RFC 9113, 6.5.2).
        .max_header_list_size((HEADER + 32 * FIELDS) as u32)
        .initial_stream_window_size(256 * 1024)
        .initial_connection_window_size(1024 * 1024)
        .max_send_buf_size(256 * 1024)
        // After a network stall, many requests can arrive together with their resets.
        .max_pending_accept_reset_streams(200)
        .max_local_error_reset_streams(200)
        .enable_connect_protocol();
    builder
}

/// Completes when the connection should be closed.
async fn over(pulse: &Pulse, phase: watch::Receiver<Phase>, idle: Duration) -> Over {
    let idle = async {
        loop {
            let begun = pulse.begun();
            tokio::time::sleep(idle).await;
            if pulse.running() == 0 && pulse.begun() == begun {
                return;
            }
        }
    };
    tokio::select! {
        () = pulse.ended() => Over::Told,
        () = Phase::draining(phase) => Over::Told,
        () = idle => Over::Idle,
    }
}

/// Completes when the graceful close has taken too long.
async fn enough(over: Over, pulse: &Pulse, phase: watch::Receiver<Phase>) {
    match over {
        Over::Idle => tokio::time::sleep(HANDSHAKE).await,
        Over::Told => {
            Phase::stopping(phase).await;
            connection::silence(pulse).await;
        }
    }
}

/// Spawns hyper's futures on the current worker thread, so they need not be `Send`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Local;

impl<F: Future<Output = ()> + 'static> hyper::rt::Executor<F> for Local {
    fn execute(&self, future: F) {
        tokio::task::spawn_local(future);
    }
}
