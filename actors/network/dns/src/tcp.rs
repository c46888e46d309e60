//! Serves DNS over TCP on one gateway, with pipelining and out-of-order answers (RFC 7766).

use crate::counters::count;
use crate::handler::{Outcome, QueryHandler};
use crate::udp::client_address;
use jaco_dns_core::Transport;
use jaco_kit::descriptors::Purpose;
use jaco_kit::task;
use std::future::poll_fn;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Timeout for receiving a complete query, and for writing an answer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum queued answers per connection. Reading stops while the queue is full.
const QUEUE_MAX: usize = 64;
/// Delay after an accept error.
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// Accepts connections until the task is aborted, which also closes them.
pub(crate) async fn serve(handler: Rc<QueryHandler>, listener: TcpListener) {
    let mut connections = JoinSet::new();
    loop {
        // Reap finished tasks, which the set would otherwise keep.
        while connections.try_join_next().is_some() {}
        let accept = poll_fn(|context| {
            if handler.is_stopping.get() { Poll::Pending } else { listener.poll_accept(context) }
        });
        let (stream, peer) = match accept.await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "cannot accept a dns connection");
                tokio::time::sleep(ERROR_DELAY).await;
                continue;
            }
        };
        let Some(source) = client_address(peer).filter(|source| handler.is_known(*source)) else {
            count(&handler.counters.ignored);
            continue;
        };
        let Ok(stream) = Purpose::Dns.admit(stream) else {
            count(&handler.counters.connections_refused);
            continue;
        };
        let Some(permit) = ConnectionPermit::acquire(&handler, source) else {
            count(&handler.counters.connections_refused);
            continue;
        };
        let connection = serve_connection(handler.clone(), stream, permit);
        connections.spawn_local(task::isolated("dns-connection", connection));
    }
}

/// A permit for one TCP connection of a container; released on drop.
struct ConnectionPermit {
    handler: Rc<QueryHandler>,
    source: Ipv4Addr,
    _in_flight: watch::Receiver<()>,
}

impl ConnectionPermit {
    fn acquire(handler: &Rc<QueryHandler>, source: Ipv4Addr) -> Option<ConnectionPermit> {
        let is_free = handler.connections.borrow_mut().try_acquire(source);
        is_free.then(|| ConnectionPermit {
            handler: handler.clone(),
            source,
            _in_flight: handler.in_flight.subscribe(),
        })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.handler.connections.borrow_mut().release(self.source);
    }
}

async fn serve_connection(handler: Rc<QueryHandler>, stream: TcpStream, permit: ConnectionPermit) {
    let (read, write) = stream.into_split();
    let (answers, waiting) = mpsc::channel(QUEUE_MAX);
    // Each half ends the other through the channel: the writer stops after the last answer, and the
    // reader stops when a write has failed.
    let reading = read_queries(&handler, read, permit.source, answers);
    tokio::join!(reading, write_answers(write, waiting));
}

async fn read_queries(
    handler: &Rc<QueryHandler>,
    read: OwnedReadHalf,
    source: Ipv4Addr,
    answers: mpsc::Sender<Vec<u8>>,
) {
    let mut read = BufReader::new(read);
    let mut packet = Vec::new();
    let mut out = Vec::new();
    loop {
        let next = timeout(IDLE_TIMEOUT, next_message(&mut read, &mut packet));
        let is_complete = tokio::select! {
            read = next => matches!(read, Ok(Ok(()))),
            () = answers.closed() => false,
        };
        // Also close the connection if the container has been removed.
        if !is_complete || !handler.is_known(source) {
            return;
        }
        match handler.handle(source, &packet, Transport::Tcp, &mut out) {
            Outcome::Ignore => {}
            Outcome::Answered => {
                if answers.send(std::mem::take(&mut out)).await.is_err() {
                    return;
                }
            }
            Outcome::Forward(forward) => {
                let handler = handler.clone();
                let answers = answers.clone();
                tokio::task::spawn_local(task::isolated("dns-forward", async move {
                    let answer = handler.forwarder.resolve(&handler, forward).await;
                    // The connection may have closed in the meantime.
                    let _ = answers.send(answer).await;
                }));
            }
        }
    }
}

async fn next_message(
    read: &mut BufReader<OwnedReadHalf>,
    packet: &mut Vec<u8>,
) -> std::io::Result<()> {
    let length = usize::from(read.read_u16().await?);
    packet.resize(length, 0);
    read.read_exact(packet).await.map(|_| ())
}

async fn write_answers(mut write: OwnedWriteHalf, mut waiting: mpsc::Receiver<Vec<u8>>) {
    let mut framed = Vec::new();
    while let Some(first) = waiting.recv().await {
        framed.clear();
        frame(&mut framed, &first);
        // Coalesce all queued answers into one write.
        while let Ok(next) = waiting.try_recv() {
            frame(&mut framed, &next);
        }
        if !matches!(timeout(IDLE_TIMEOUT, write.write_all(&framed)).await, Ok(Ok(()))) {
            return;
        }
    }
}

/// Appends an answer with its two-byte length prefix.
fn frame(framed: &mut Vec<u8>, answer: &[u8]) {
    let length = u16::try_from(answer.len()).unwrap_or(0);
    framed.extend_from_slice(&length.to_be_bytes());
    framed.extend_from_slice(&answer[..usize::from(length)]);
}
