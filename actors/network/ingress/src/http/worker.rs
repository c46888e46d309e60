//! A worker thread: its command loop, accept loops and graceful shutdown.

use super::downstream::handshake;
use super::lifecycle::{Error, Phase};
use super::shared::{Shared, Worker};
use super::telemetry::counters::{decrement, increment};
use super::upstream::pool::Pool;
use super::upstream::registry::RouteCache;
use jaco_ingress_core::ListenKind;
use jaco_kit::descriptors::Purpose;
use jaco_kit::{Branch, task};
use std::cell::Cell;
use std::io;
use std::net::TcpListener;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinSet, spawn_local};

/// A message from the driver handle to a worker.
#[derive(Debug)]
pub(crate) enum Command {
    Listen(ListenKind, TcpListener),
    CloseListeners(oneshot::Sender<()>),
    /// Only wakes the worker, which looks at the table after every command. So a full queue may
    /// drop it.
    TableChanged,
}

/// Limits for emptying the accept queue at shutdown: the wait per connection, and the total.
const BACKLOG_DRAIN: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(200));

/// The thread on which a worker runs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Thread {
    /// A new one, with its own single-threaded runtime.
    Own,
    Current,
}

pub(crate) fn start(
    thread: Thread,
    shared: Arc<Shared>,
    inbox: mpsc::Receiver<Command>,
    phase: watch::Receiver<Phase>,
    seed: u64,
) -> Result<(), Error> {
    const NAME: &str = "ingress-http";
    let tls = shared.certificates.server(&shared.tickets)?;
    let serve = move || {
        let pool = Rc::new(Pool::new(shared.config.clock));
        let routes = Rc::new(RouteCache::default());
        // The state of xorshift must not be zero.
        let random = Cell::new(seed | 1);
        run(Rc::new(Worker { shared, pool, tls, phase, routes, random }), inbox)
    };
    match thread {
        Thread::Own => task::event_loop(Branch::Network, NAME, serve)?,
        Thread::Current => drop(spawn_local(task::essential(Branch::Network, NAME, serve()))),
    }
    Ok(())
}

async fn run(worker: Rc<Worker>, mut inbox: mpsc::Receiver<Command>) {
    let mut accepting = JoinSet::new();
    let mut stopping = pin!(Phase::stopping(worker.phase.clone()));
    let mut sweep = tokio::time::interval(Duration::from_secs(10));
    loop {
        tokio::select! {
            // Commands come first, so that listeners sent just before shutdown are drained too.
            biased;
            command = inbox.recv() => {
                let Some(command) = command else { return };
                match command {
                    Command::Listen(kind, listener) => {
                        let accept = accept(worker.clone(), kind, listener);
                        accepting.spawn_local(task::essential(
                            Branch::Network,
                            "http-listener",
                            accept,
                        ));
                    }
                    Command::CloseListeners(done) => {
                        accepting.shutdown().await;
                        let _ = done.send(());
                    }
                    Command::TableChanged => {}
                }
                let table = worker.shared.table.load();
                worker.pool.prune(&table);
                worker.routes.prune(&table);
            }
            _ = sweep.tick() => worker.pool.sweep(),
            () = stopping.as_mut() => break,
            Some(_) = accepting.join_next(), if !accepting.is_empty() => {}
        }
    }
    let within = match worker.phase() {
        Phase::Stopping(within) => within,
        Phase::Serving | Phase::Draining | Phase::Leaving(_) | Phase::Retired(_) => Duration::ZERO,
    };
    // Connections watch the same signal and close themselves.
    let _ = tokio::time::timeout(within, async {
        while accepting.join_next().await.is_some() {}
        while worker.shared.limiter.held() > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

async fn accept(worker: Rc<Worker>, kind: ListenKind, listener: TcpListener) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "cannot register a listening socket"),
    };
    let forever = async {
        loop {
            accept_one(&worker, kind, &listener).await;
        }
    };
    tokio::select! {
        () = forever => {}
        () = Phase::stopping(worker.phase.clone()) => {}
    }
    // Closing the listener would reset the connections that the kernel has already established.
    let queued = async {
        while tokio::time::timeout(BACKLOG_DRAIN.0, accept_one(&worker, kind, &listener))
            .await
            .is_ok()
        {}
    };
    let _ = tokio::time::timeout(BACKLOG_DRAIN.1, queued).await;
}

async fn accept_one(worker: &Rc<Worker>, kind: ListenKind, listener: &tokio::net::TcpListener) {
    let limiter = &worker.shared.limiter;
    limiter.wait_for_capacity().await;
    match listener.accept().await {
        Ok((stream, from)) => {
            // No await may follow: cancellation would drop the accepted connection.
            let Ok(stream) = Purpose::Ingress.admit(stream) else { return };
            let node_permit = limiter.acquire_node();
            let _ = configure_socket(&stream, worker.shared.config.send_timeout);
            let open = OpenConnection::count(worker_for(worker, &stream));
            spawn_local(task::isolated("http-connection", async move {
                handshake::serve(open.worker.clone(), stream, from, kind, node_permit).await;
                drop(open);
            }));
        }
        Err(error) => {
            tracing::warn!(%error, "cannot accept a connection");
            // Errors such as EMFILE persist, so avoid a busy loop.
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

fn worker_for(worker: &Rc<Worker>, stream: &tokio::net::TcpStream) -> Rc<Worker> {
    let entry = worker.shared.table.load().entry;
    if let Some(entry) = entry
        && stream.local_addr().is_ok_and(|local| entry.contains(local.ip()))
    {
        return Rc::new(worker.at_entry());
    }
    worker.clone()
}

/// Counts a connection as open until dropped.
struct OpenConnection {
    worker: Rc<Worker>,
}

impl OpenConnection {
    fn count(worker: Rc<Worker>) -> OpenConnection {
        increment(&worker.shared.counters.open);
        OpenConnection { worker }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        decrement(&self.worker.shared.counters.open);
    }
}

/// Sets the socket options. The send timeout keeps a client that stops reading from occupying a
/// replica.
fn configure_socket(stream: &tokio::net::TcpStream, send_timeout: Duration) -> io::Result<()> {
    stream.set_nodelay(true)?;
    socket2::SockRef::from(stream).set_tcp_user_timeout(Some(send_timeout))?;
    let keepalive = socket2::TcpKeepalive::new().with_time(Duration::from_secs(60));
    socket2::SockRef::from(stream).set_tcp_keepalive(&keepalive)
}
