//! Serves an HTTP/1 connection with hyper.
//!
//! An idle connection is parked: hyper's state and buffers are dropped, and recreated for the next
//! request.

use super::client::{Client, Limits, Socket};
use super::connection::{Peer, answer, silence};
use super::driver::Phase;
use super::worker::Worker;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use jaco_ingress_core::request::framing::{FIELDS, HEADER};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;
use tokio::io::AsyncWriteExt;

/// Serves a connection until it ends.
pub(super) async fn serve<S: Socket>(worker: Rc<Worker>, stream: S, peer: Peer) {
    let peer = Rc::new(peer);
    let config = &worker.shared.config;
    let (header, idle) = (config.header_timeout, peer.idle_timeout(config));
    let limits = Limits { header, idle, clock: config.clock };
    let mut client = Client::new(stream, peer.pulse.clone(), limits);
    let mut stopping = pin!(Phase::stopping(worker.phase.clone()));
    loop {
        // Boxed, so that the future's memory is freed while the connection is parked.
        let busy = Box::pin(requests(worker.clone(), peer.clone(), client, stopping.as_mut()));
        client = match busy.await {
            Some(client) => client,
            None => return,
        };
        peer.told.take();
        let speaks = tokio::select! {
            speaks = client.speaks() => speaks,
            () = stopping.as_mut() => false,
        };
        if !speaks {
            // The client may have disconnected already.
            let _ = client.shutdown().await;
            return;
        }
    }
}

/// Serves requests until the connection can be parked. Returns `None` if it has ended.
async fn requests<S: Socket>(
    worker: Rc<Worker>,
    peer: Rc<Peer>,
    client: Client<S>,
    mut stopping: Pin<&mut impl Future<Output = ()>>,
) -> Option<Client<S>> {
    let (pulse, builder) = (peer.pulse.clone(), parser());
    let service = service_fn(move |request| answer(worker.clone(), peer.clone(), request));
    let connection = builder.serve_connection(TokioIo::new(client), service);
    let mut connection = connection.with_upgrades();
    let ended = poll_fn(|cx| match Pin::new(&mut connection).poll(cx) {
        Poll::Ready(ended) => Poll::Ready(Some(ended)),
        Poll::Pending if pulse.takes_rest() => Poll::Ready(None),
        Poll::Pending => Poll::Pending,
    });
    let ended = tokio::select! {
        ended = ended => ended,
        () = stopping.as_mut() => {
            // Before the first request, hyper would close without reading pending input.
            if pulse.begun() > 0 {
                Pin::new(&mut connection).graceful_shutdown();
            }
            Some(tokio::select! {
                ended = &mut connection => ended,
                () = silence(&pulse) => Ok(()),
            })
        }
    };
    match ended {
        None => {
            let parts = connection.into_parts()?;
            let mut client = parts.io.into_inner();
            client.rest(&parts.read_buf);
            return Some(client);
        }
        Some(Err(error)) => tracing::debug!(%error, "a client's connection broke"),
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
        .max_headers(FIELDS)
        .max_header_size(2 * HEADER)
        .max_buf_size(2 * HEADER);
    builder
}
