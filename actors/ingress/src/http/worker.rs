//! A worker thread: its command loop, accept loops and graceful shutdown.

use super::connection;
use super::counters::{count, uncount};
use super::driver::{Phase, Shared};
use super::loads::Routes;
use super::pool::Pool;
use jaco_ingress_core::{ListenKey, ListenKind};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet, LocalSet, spawn_local};

/// A message from the driver handle to a worker.
#[derive(Debug)]
pub(super) enum Order {
    Listen(ListenKey, TcpListener),
    Unlisten(ListenKey),
    Swapped,
}

/// Limits for emptying the accept queue at shutdown: the wait per connection, and the total.
const QUEUED: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(200));

/// State of one worker thread, shared by its connections.
pub(super) struct Worker {
    pub(super) shared: Arc<Shared>,
    pub(super) pool: Rc<Pool>,
    pub(super) tls: Arc<rustls::ServerConfig>,
    pub(super) phase: watch::Receiver<Phase>,
    pub(super) routes: Routes,
    random: Cell<u64>,
}

impl Worker {
    /// Returns a non-cryptographic random number (xorshift*).
    pub(super) fn random(&self) -> u64 {
        let mut x = self.random.get();
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        self.random.set(x);
        x.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }
}

/// Spawns a worker thread with its own single-threaded runtime.
pub(super) fn start(
    shared: Arc<Shared>,
    inbox: mpsc::UnboundedReceiver<Order>,
    phase: watch::Receiver<Phase>,
    seed: u64,
) -> Result<(), super::Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let tls = shared.certificates.server(&shared.tickets)?;
    std::thread::Builder::new().name("ingress".to_owned()).spawn(move || {
        let set = LocalSet::new();
        set.block_on(&runtime, async move {
            let pool = Rc::new(Pool::default());
            // The state of xorshift must not be zero.
            let random = Cell::new(seed | 1);
            run(
                Rc::new(Worker { shared, pool, tls, phase, routes: Routes::default(), random }),
                inbox,
            )
            .await;
        });
    })?;
    Ok(())
}

async fn run(worker: Rc<Worker>, mut inbox: mpsc::UnboundedReceiver<Order>) {
    let mut open: BTreeMap<ListenKey, AbortHandle> = BTreeMap::new();
    let mut accepting = JoinSet::new();
    let mut stopping = pin!(Phase::stopping(worker.phase.clone()));
    let mut sweep = tokio::time::interval(Duration::from_secs(10));
    loop {
        tokio::select! {
            // Commands come first, so that listeners sent just before shutdown are drained too.
            biased;
            order = inbox.recv() => match order {
                None => return,
                Some(Order::Listen(key, listener)) => {
                    let accept = accept(worker.clone(), key.kind, listener);
                    open.insert(key, accepting.spawn_local(accept));
                }
                Some(Order::Unlisten(key)) => if let Some(task) = open.remove(&key) { task.abort() },
                Some(Order::Swapped) => {
                    let table = worker.shared.table.load();
                    worker.pool.keep(&table);
                    worker.routes.keep(&table);
                }
            },
            _ = sweep.tick() => worker.pool.sweep(),
            () = stopping.as_mut() => break,
            Some(_) = accepting.join_next(), if !accepting.is_empty() => {}
        }
    }
    let within = match *worker.phase.borrow() {
        Phase::Stopping(within) => within,
        Phase::Serving | Phase::Draining => Duration::ZERO,
    };
    // Connections watch the same signal and close themselves.
    let _ = tokio::time::timeout(within, async {
        while accepting.join_next().await.is_some() {}
        while !worker.shared.crowd.is_gone() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

async fn accept(worker: Rc<Worker>, kind: ListenKind, listener: TcpListener) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "cannot wait for connections"),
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
        while tokio::time::timeout(QUEUED.0, accept_one(&worker, kind, &listener)).await.is_ok() {}
    };
    let _ = tokio::time::timeout(QUEUED.1, queued).await;
}

async fn accept_one(worker: &Rc<Worker>, kind: ListenKind, listener: &tokio::net::TcpListener) {
    let crowd = &worker.shared.crowd;
    crowd.room().await;
    match listener.accept().await {
        Ok((stream, peer)) => {
            // No await may follow: cancellation would drop the accepted connection.
            let place = crowd.place();
            let _ = prepare(&stream, worker.shared.config.stalled);
            let worker = worker.clone();
            count(&worker.shared.counters.open);
            spawn_local(async move {
                connection::serve(worker.clone(), stream, peer, kind, place).await;
                uncount(&worker.shared.counters.open);
            });
        }
        Err(error) => {
            tracing::warn!(%error, "cannot accept a connection");
            // Errors such as EMFILE persist, so avoid a busy loop.
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Sets the socket options. The send timeout keeps a client that stops reading from occupying a
/// replica.
fn prepare(stream: &tokio::net::TcpStream, stalled: Duration) -> io::Result<()> {
    stream.set_nodelay(true)?;
    socket2::SockRef::from(stream).set_tcp_user_timeout(Some(stalled))?;
    let keepalive = socket2::TcpKeepalive::new().with_time(Duration::from_secs(60));
    socket2::SockRef::from(stream).set_tcp_keepalive(&keepalive)
}
