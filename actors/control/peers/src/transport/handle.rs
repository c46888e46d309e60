//! [`Peers`], the public handle of the transport.

use jaco_kit::{Branch, task};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures_util::future::BoxFuture;
use jaco_model::NodeId;
use jaco_raft_core::encode_message;
use jaco_raft_core::eraftpb::{Message, MessageType};
use jaco_wire::peer::{Method, Purpose};
use tokio::runtime::{self, Runtime};
use tokio::sync::oneshot;

use crate::error::Error;
use crate::tls::{Identity, RosterEntry, peer_server_config};
use crate::transport::call_error::{CallError, CallResult, PAYLOAD_MAX};
use crate::transport::config::{Config, Handler};
use crate::transport::counters::{Counters, count};
use crate::transport::peer::Peer;
use crate::transport::shared::{Shared, lock};
use crate::transport::stream::ByteStream;
use crate::transport::{accept, dial, release, rpc_client, snapshot_send, socket, stream_client};

/// Carries encoded calls and streams to peers. The results may be polled on any runtime.
pub trait Transport: Send + Sync + 'static {
    /// Starts a call. Dropping the future cancels it.
    fn call(
        &self,
        node: &NodeId,
        method: Method,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'static, CallResult>;

    /// Opens a stream, sends `input` and returns the peer's direction. Dropping that ends both.
    fn stream(
        &self,
        node: &NodeId,
        method: Method,
        payload: Vec<u8>,
        input: ByteStream,
    ) -> ByteStream;
}

/// Handle of the peer transport. Cheap to clone; dropping the last clone stops the transport.
#[derive(Clone, Debug)]
pub struct Peers {
    shared: Arc<Shared>,
    threads: Arc<[Thread; 2]>,
    address: SocketAddr,
}

impl Peers {
    /// Opens the peer port and starts the threads.
    ///
    /// # Errors
    /// If the port cannot be opened or a thread not started.
    pub fn start(
        config: Config,
        identity: Identity,
        roster: Vec<RosterEntry>,
        handler: Arc<dyn Handler>,
    ) -> Result<Peers, Error> {
        let listen = config.listen;
        let opened = socket::listen(listen);
        let listener = opened.map_err(|source| Error::Listen { address: listen, source })?;
        let new_runtime =
            || runtime::Builder::new_current_thread().enable_all().build().map_err(Error::Thread);
        let runtime = new_runtime()?;
        let streams = new_runtime()?;
        let handle = runtime.handle().clone();
        let (listener, address) = {
            // `from_std` registers the socket with the current runtime.
            let _inside = handle.enter();
            tokio::net::TcpListener::from_std(listener)
                .and_then(|listener| listener.local_addr().map(|address| (listener, address)))
                .map_err(|source| Error::Listen { address: listen, source })?
        };
        let shared =
            Shared::new(config, identity, handler, handle.clone(), streams.handle().clone());
        let shared = Arc::new(shared);
        let server = peer_server_config(&shared.identity, &shared.roster)?;
        shared.set_roster(roster);
        let accept = accept::run(shared.clone(), listener, server);
        handle.spawn(task::essential(Branch::Control, "peer-listener", accept));
        let threads = [
            Thread::start("peers", runtime, &shared)?,
            Thread::start("streams", streams, &shared)?,
        ];
        Ok(Peers { shared, threads: Arc::new(threads), address })
    }

    /// Returns the bound address of the peer port.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Accepts peers at a further address, until the result is dropped.
    pub fn listen_also(&self, address: SocketAddr) -> Result<task::AbortOnDrop, Error> {
        let _inside = self.shared.runtime.enter();
        let opened = socket::listen(address).and_then(tokio::net::TcpListener::from_std);
        let listener = opened.map_err(|source| Error::Listen { address, source })?;
        let server = peer_server_config(&self.shared.identity, &self.shared.roster)?;
        lock(&self.shared.reached).remove(&address);
        let accept = accept::run(self.shared.clone(), listener, server);
        let running = self.shared.runtime.spawn(task::isolated("further-listener", accept));
        Ok(task::AbortOnDrop::of(&running))
    }

    /// Returns true if a member has connected to the listener at `address`.
    pub fn was_reached_at(&self, address: SocketAddr) -> bool {
        lock(&self.shared.reached).contains(&address)
    }

    /// Returns the `host:port` at which this node dials a peer.
    pub fn address_of(&self, node: &NodeId) -> Option<String> {
        Some(self.shared.peer(node)?.address.clone())
    }

    /// Returns true if a new connection to `address` leads to the member `node`.
    pub async fn reaches(&self, node: &NodeId, address: &str) -> bool {
        let Some(listed) = self.shared.roster.members().get(node).cloned() else { return false };
        let entry = RosterEntry { address: address.to_owned(), ..listed };
        let (peer, _requests) = Peer::new(&entry, &self.shared.config.limits);
        dial::dial(&self.shared, &peer, Purpose::Calls).await.is_ok()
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
            if bytes.len() > PAYLOAD_MAX {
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

    /// Returns the time since the last contact with a peer, or `None` if there was none.
    pub fn since_last_contact(&self, node: &NodeId) -> Option<Duration> {
        self.shared.peer(node)?.since_last_contact(self.shared.clock.mono())
    }

    pub fn counters(&self) -> Counters {
        self.shared.counters.snapshot()
    }

    /// Closes all connections and stops the threads. Waits for them, except for the calling one.
    pub fn shutdown(&self) {
        self.threads.iter().for_each(Thread::stop);
    }
}

impl Transport for Peers {
    fn call(
        &self,
        node: &NodeId,
        method: Method,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'static, CallResult> {
        let peer = self.shared.peer(node).ok_or(CallError::Unreachable);
        let call = async move {
            let peer = peer?;
            match rpc_client::call(&peer, method, payload, timeout).await {
                Err(CallError::Unreachable) if release::is_too_old(&peer) => Err(CallError::TooOld),
                result => result,
            }
        };
        let task = self.shared.runtime.spawn(task::awaited("peer-call", call));
        let abort = task::AbortOnDrop::of(&task);
        Box::pin(async move {
            let _abort = abort;
            task.await.unwrap_or(Err(CallError::Closed))
        })
    }

    fn stream(
        &self,
        node: &NodeId,
        method: Method,
        payload: Vec<u8>,
        input: ByteStream,
    ) -> ByteStream {
        stream_client::open(&self.shared, node, method, payload, input)
            .unwrap_or_else(CallError::into_stream)
    }
}

/// A thread that runs tasks of the transport until it is stopped or dropped.
#[derive(Debug)]
struct Thread(Mutex<Option<(oneshot::Sender<()>, JoinHandle<()>)>>);

impl Thread {
    fn start(name: &'static str, runtime: Runtime, shared: &Arc<Shared>) -> Result<Thread, Error> {
        let (stop, stopped) = oneshot::channel();
        let shared = shared.clone();
        let running = task::thread(Branch::Control, name, move || {
            // Dropping the sender is the stop signal.
            let _ = runtime.block_on(stopped);
            shared.retire_all();
            // Do not wait for blocking DNS lookups.
            runtime.shutdown_background();
        });
        Ok(Thread(Mutex::new(Some((stop, running.map_err(Error::Thread)?)))))
    }

    fn stop(&self) {
        let Some((stop, running)) = lock(&self.0).take() else { return };
        drop(stop);
        if running.thread().id() != thread::current().id() {
            // The thread reports its own panic.
            let _ = running.join();
        }
    }
}
