//! [`Peers`], the public handle of the transport.

use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures_util::Stream;
use jaco_model::NodeId;
use jaco_raft_core::encode_message;
use jaco_raft_core::eraftpb::{Message, MessageType};
use jaco_wire::peer::{FRAME_MAX, Method};
use tokio::runtime::{self, Runtime};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::error::Error;
use crate::tls::{Identity, RosterEntry, peer_server_config};
use crate::transport::accept;
use crate::transport::config::{Config, Handler};
use crate::transport::counters::{Counters, count};
use crate::transport::rpc_client::{self, CallError};
use crate::transport::rpc_stream::ResponseStream;
use crate::transport::shared::{Shared, lock};
use crate::transport::snapshot_send;

/// Largest message that fits into a frame. The raft core's messages are far smaller.
const MESSAGE_MAX: usize = FRAME_MAX - 64;

/// Handle of the peer transport. Cheap to clone; dropping the last clone stops the transport.
#[derive(Clone, Debug)]
pub struct Peers {
    shared: Arc<Shared>,
    thread: Arc<Thread>,
    address: SocketAddr,
}

/// The thread that runs all tasks of the transport.
#[derive(Debug)]
struct Thread {
    stop: Mutex<Option<oneshot::Sender<()>>>,
    running: Mutex<Option<JoinHandle<()>>>,
}

impl Drop for Thread {
    fn drop(&mut self) {
        drop(lock(&self.stop).take());
    }
}

/// Aborts the task of a call when the caller's future is dropped.
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Peers {
    /// Opens the peer port and starts the thread.
    ///
    /// # Errors
    /// If the port cannot be opened or the thread not started.
    pub fn start(
        config: Config,
        identity: Identity,
        roster: Vec<RosterEntry>,
        handler: Arc<dyn Handler>,
    ) -> Result<Peers, Error> {
        let listen = config.listen;
        let opened = TcpListener::bind(listen)
            .and_then(|listener| listener.set_nonblocking(true).map(|()| listener));
        let listener = opened.map_err(|source| Error::Listen { address: listen, source })?;
        let runtime =
            runtime::Builder::new_current_thread().enable_all().build().map_err(Error::Thread)?;
        let handle = runtime.handle().clone();
        let (listener, address) = {
            // `from_std` registers the socket with the current runtime.
            let _inside = handle.enter();
            tokio::net::TcpListener::from_std(listener)
                .and_then(|listener| listener.local_addr().map(|address| (listener, address)))
                .map_err(|source| Error::Listen { address: listen, source })?
        };
        let shared = Arc::new(Shared::new(config, identity, handler, handle.clone()));
        let server = peer_server_config(&shared.identity, &shared.roster)?;
        shared.set_roster(roster);
        handle.spawn(accept::run(shared.clone(), listener, server));
        let (stop, stopped) = oneshot::channel();
        let inside = shared.clone();
        let running = thread::Builder::new()
            .name("peers".into())
            .spawn(move || run(runtime, &inside, stopped))
            .map_err(Error::Thread)?;
        let thread = Thread { stop: Mutex::new(Some(stop)), running: Mutex::new(Some(running)) };
        Ok(Peers { shared, thread: Arc::new(thread), address })
    }

    /// Returns the bound address of the peer port.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Replaces the roster. Closes connections to removed members and reconnects to changed
    /// addresses. This node's own entry is ignored.
    pub fn set_roster(&self, roster: Vec<RosterEntry>) {
        self.shared.set_roster(roster);
    }

    /// Queues raft messages without blocking. Losses are reported to the handler, and the result of
    /// each snapshot is reported exactly once.
    pub fn send(&self, messages: Vec<Message>) {
        for message in messages {
            if message.msg_type == MessageType::MsgSnapshot as i32 {
                snapshot_send::send(&self.shared, message);
                continue;
            }
            let Some(peer) = self.shared.peer_by_raft_id(message.to) else {
                count(&self.shared.counters.dropped_messages);
                continue;
            };
            let bytes = encode_message(&message);
            if bytes.len() > MESSAGE_MAX {
                tracing::error!(raft_id = message.to, size = bytes.len(), "raft message too large");
                count(&self.shared.counters.dropped_messages);
                continue;
            }
            if !peer.queue.push(bytes) {
                count(&self.shared.counters.dropped_messages);
                self.shared.report_unreachable(&peer);
            }
        }
    }

    /// Calls a peer. The call starts immediately, and dropping the future cancels it. The future
    /// may be polled on any runtime.
    pub fn call(
        &self,
        node: &NodeId,
        method: Method,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> impl Future<Output = Result<Vec<u8>, CallError>> + Send + 'static + use<> {
        let peer = self.shared.peer(node);
        let (sender, response) = oneshot::channel();
        let task = self.shared.runtime.spawn(async move {
            let result = match peer {
                Some(peer) => rpc_client::call(peer.calls.clone(), method, payload, timeout).await,
                None => Err(CallError::Unreachable),
            };
            // The caller may be gone.
            let _ = sender.send(result);
        });
        let end = AbortOnDrop(task.abort_handle());
        async move {
            let _end = end;
            response.await.unwrap_or(Err(CallError::Closed))
        }
    }

    /// Opens a stream from a peer. No item follows an error. Dropping the stream cancels it on the
    /// peer.
    pub fn stream(
        &self,
        node: &NodeId,
        method: Method,
        payload: Vec<u8>,
    ) -> impl Stream<Item = Result<Vec<u8>, CallError>> + Send + Unpin + 'static + use<> {
        let peer = self.shared.peer(node).ok_or(CallError::Unreachable);
        let streams = peer.map(|peer| peer.streams.clone());
        ResponseStream::new(streams.and_then(|it| rpc_client::open_stream(it, method, payload)))
    }

    /// Returns the time since the last contact with a peer, or `None` if there was none.
    pub fn since_last_contact(&self, node: &NodeId) -> Option<Duration> {
        self.shared.peer(node)?.since_last_contact(self.shared.clock.mono())
    }

    pub fn counters(&self) -> Counters {
        self.shared.counters.snapshot()
    }

    /// Closes all connections and stops the thread. Joins the thread unless called from it.
    pub fn shutdown(&self) {
        drop(lock(&self.thread.stop).take());
        let running = lock(&self.thread.running).take();
        if let Some(running) = running
            && running.thread().id() != thread::current().id()
        {
            // In the daemon a panic on that thread has already ended the process.
            let _ = running.join();
        }
    }
}

/// Main function of the transport's thread.
fn run(runtime: Runtime, shared: &Shared, stopped: oneshot::Receiver<()>) {
    // Dropping the sender is the stop signal.
    let _ = runtime.block_on(stopped);
    shared.retire_all();
    // Do not wait for blocking DNS lookups.
    runtime.shutdown_background();
}
