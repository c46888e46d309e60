//! Serves an HTTP/1 connection with hyper.
//!
//! An idle connection is parked: hyper's state and buffers are dropped, and recreated for the next
//! request.

use super::connection_info::ConnectionInfo;
use super::http1_stream::{DownstreamIo, Http1Stream, ReadTimeouts};
use super::service::{serve_request, shutdown_grace};
use crate::http::lifecycle::Phase;
use crate::http::shared::Worker;
use crate::http::util::wake_flag::WakeFlag;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use jaco_ingress_core::request::framing::{MAX_FIELDS, MAX_HEAD_LEN};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;
use tokio::io::AsyncWriteExt;

/// Serves a connection until it ends.
pub(crate) async fn serve<S: DownstreamIo>(worker: Rc<Worker>, stream: S, info: ConnectionInfo) {
    let info = Rc::new(ConnectionInfo { http1_socket: Some(stream.socket()), ..info });
    let config = &worker.shared.config;
    let header = config.header_timeout;
    let idle = info.idle_timeout(config);
    let timeouts = ReadTimeouts { header, idle, clock: config.clock };
    let mut client = Http1Stream::new(stream, info.state.clone(), timeouts);
    let mut closing = pin!(Phase::closing(worker.phase.clone()));
    loop {
        // Boxed, so that the future's memory is freed while the connection is parked.
        let busy =
            Box::pin(serve_until_idle(worker.clone(), info.clone(), client, closing.as_mut()));
        client = match busy.await {
            Some(client) => client,
            None => return,
        };
        info.forwarding_cache.take();
        let is_readable = tokio::select! {
            is_readable = client.wait_readable() => is_readable,
            () = closing.as_mut() => false,
        };
        if !is_readable {
            // The client may have disconnected already.
            let _ = client.shutdown().await;
            return;
        }
    }
}

/// Serves requests until the connection can be parked. Returns `None` if it has ended.
async fn serve_until_idle<S: DownstreamIo>(
    worker: Rc<Worker>,
    info: Rc<ConnectionInfo>,
    client: Http1Stream<S>,
    mut closing: Pin<&mut impl Future<Output = ()>>,
) -> Option<Http1Stream<S>> {
    let state = info.state.clone();
    let builder = parser();
    let clock = worker.shared.config.clock;
    let began = clock.mono();
    let phase = worker.phase.clone();
    let service = service_fn(move |request| serve_request(worker.clone(), info.clone(), request));
    let connection = builder.serve_connection(TokioIo::new(client), service);
    let mut connection = connection.with_upgrades();
    let ended = poll_fn(|cx| match Pin::new(&mut connection).poll(cx) {
        Poll::Ready(ended) => Poll::Ready(Some(ended)),
        Poll::Pending if state.take_park_request() => Poll::Ready(None),
        Poll::Pending => Poll::Pending,
    });
    let flag = WakeFlag::new();
    let ended = tokio::select! {
        ended = ended => ended,
        () = poll_fn(|cx| flag.poll(cx, |cx| closing.as_mut().poll(cx))) => {
            // Before the first request, hyper would close without reading pending input.
            if state.started() > 0 {
                Pin::new(&mut connection).graceful_shutdown();
            }
            let given_up = async {
                // Only a stop may cut the end of a response that a slow client has not taken yet.
                if state.started() > 0 {
                    Phase::stopping(phase).await;
                }
                shutdown_grace(&state, clock, began).await;
            };
            Some(tokio::select! {
                ended = &mut connection => ended,
                () = given_up => Ok(()),
            })
        }
    };
    match ended {
        None => {
            let parts = connection.into_parts()?;
            let mut client = parts.io.into_inner();
            client.park(&parts.read_buf);
            return Some(client);
        }
        Some(Err(error)) => tracing::debug!(%error, "client connection failed"),
        Some(Ok(())) => {}
    }
    None
}

fn parser() -> Builder {
    let mut builder = Builder::new();
    builder
        // The stream wrapper enforces the timeout and passes on only complete heads. The size
        // limits are doubled because percent-encoding lengthens the target.
        .header_read_timeout(None)
        .max_headers(MAX_FIELDS)
        .max_header_size(2 * MAX_HEAD_LEN)
        .max_buf_size(2 * MAX_HEAD_LEN);
    builder
}
