//! The responder's thread, which opens and closes listeners, and its handle.

use crate::counters::{Counters, Counts, UpstreamView};
use crate::forwarder::Forwarder;
use crate::handler::QueryHandler;
use crate::sockets::GatewayStore;
use crate::upstreams::Upstreams;
use crate::{sockets, tcp, udp};
use arc_swap::ArcSwap;
use jaco_dns_core::{Effect, Explanation, Input, Zones, explain};
use jaco_kit::{Branch, Clock, DriverQueue, Entropy, task};
use jaco_kit_core::OpId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

/// Maximum time that a stop waits for forwarded queries and TCP connections.
const STOP_MAX: Duration = Duration::from_secs(1);

/// Gateways and waiting commands together. A host has at most a few thousand bridges.
const QUEUE_CAPACITY: usize = 16_384;

/// Configuration of the responder.
#[derive(Clone, Debug)]
pub struct Config {
    /// The port to listen on at every gateway; normally 53.
    pub port: u16,
    /// Upstream resolvers; empty to use those in `resolv_conf`.
    pub forwarders: Vec<SocketAddr>,
    /// Path of the host's resolv.conf, which is reloaded when it changes.
    pub resolv_conf: PathBuf,
    pub clock: Clock,
    /// Lets the sockets outlive the process.
    pub store: Option<Arc<dyn GatewayStore>>,
}

impl Config {
    /// Returns the defaults: port 53 and the host's resolvers.
    pub fn new(clock: Clock) -> Config {
        let resolv_conf = PathBuf::from("/etc/resolv.conf");
        Config { port: 53, forwarders: Vec::new(), resolv_conf, clock, store: None }
    }
}

/// An error while starting the responder.
#[derive(Debug, thiserror::Error)]
#[error("cannot start the DNS responder")]
pub struct Error(#[from] io::Error);

/// A handle to the running responder. Dropping the last clone closes the sockets.
#[derive(Clone)]
pub struct DriverHandle {
    commands: DriverQueue<Ipv4Addr, Command>,
    deliver: Deliver,
    zones: Arc<ArcSwap<Zones>>,
    counters: Arc<Counters>,
    upstreams: Arc<ArcSwap<Vec<UpstreamView>>>,
    listening: Listening,
}

type Listening = Arc<Gateways>;

/// The status of the listeners, readable from other threads.
#[derive(Default)]
struct Gateways {
    open: ArcSwap<BTreeSet<Ipv4Addr>>,
    /// Gateways on which another process uses the port.
    taken: ArcSwap<BTreeSet<Ipv4Addr>>,
}

/// Passes results to the core, from the handles and from the thread.
#[derive(Clone)]
struct Deliver(Arc<Mutex<dyn Fn(Input) + Send>>);

impl Deliver {
    fn listening(&self, op: OpId, result: Result<(), String>) {
        let deliver = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        deliver(Input::Listening { op, result });
    }
}

/// A request that must run on the responder's thread.
#[derive(Debug)]
enum Command {
    Listen { op: OpId, bridge: String, gateway: Ipv4Addr },
    Unlisten { gateway: Ipv4Addr },
    Stop(oneshot::Sender<()>),
}

impl DriverHandle {
    /// Starts the thread. Inputs go to `deliver`, which must not block.
    ///
    /// # Errors
    /// Fails if the thread, the runtime or the RNG seed cannot be created.
    pub fn spawn(
        config: Config,
        deliver: impl Fn(Input) + Send + 'static,
    ) -> Result<DriverHandle, Error> {
        let (commands, inbox) = DriverQueue::new(QUEUE_CAPACITY);
        let handle = DriverHandle::new(commands, deliver);
        let seed = Entropy.seed()?;
        // The thread must not keep its own queue open.
        let DriverHandle { commands: _, deliver, zones, counters, upstreams, listening } =
            handle.clone();
        task::event_loop(Branch::Network, "dns-responder", move || {
            let Config { port, forwarders, resolv_conf, clock, store } = config;
            let resolvers = Upstreams::new(forwarders, resolv_conf, clock);
            let forwarder = Forwarder::new(resolvers, upstreams);
            let handler = QueryHandler::new(zones, clock, counters, forwarder, seed);
            let open = BTreeMap::new();
            Responder { handler, port, store, deliver, open, listening }.run(inbox)
        })?;
        Ok(handle)
    }

    fn new(
        commands: DriverQueue<Ipv4Addr, Command>,
        deliver: impl Fn(Input) + Send + 'static,
    ) -> DriverHandle {
        DriverHandle {
            commands,
            deliver: Deliver(Arc::new(Mutex::new(deliver))),
            zones: Arc::default(),
            counters: Arc::default(),
            upstreams: Arc::default(),
            listening: Listening::default(),
        }
    }

    /// Performs an effect. New zones apply immediately; a `Listen` produces exactly one input.
    pub fn run(&self, effect: Effect) {
        match effect {
            Effect::Serve(zones) => self.zones.store(zones),
            Effect::Listen { op, bridge, gateway } => {
                match self.commands.reserve_opening(gateway) {
                    Ok(opening) => opening.send(Command::Listen { op, bridge, gateway }),
                    Err(full) => self.deliver.listening(op, Err(full.to_string())),
                }
            }
            Effect::Unlisten { gateway } => {
                self.commands.close(&gateway, Command::Unlisten { gateway });
            }
        }
    }

    /// Stops reading queries, which then queue in the stored sockets, and waits up to a second for
    /// the answers to earlier ones. Does nothing without a store.
    pub async fn stop(&self) {
        let (done, stopped) = oneshot::channel();
        self.commands.send(Command::Stop(done)).await;
        // An error means that the thread has already exited.
        let _ = stopped.await;
    }

    pub fn counts(&self) -> Counts {
        self.counters.counts()
    }

    /// Returns the answer that the container at `source` would currently get for `name`.
    pub fn explain(&self, source: Ipv4Addr, name: &str) -> Explanation {
        explain(&self.zones.load(), source, name)
    }

    /// Returns the gateways with open sockets.
    pub fn listening(&self) -> Arc<BTreeSet<Ipv4Addr>> {
        self.listening.open.load_full()
    }

    /// Returns true if another process uses the port on any gateway.
    pub fn is_port_taken(&self) -> bool {
        !self.listening.taken.load().is_empty()
    }

    /// Returns the status of the node's upstream resolvers; empty until they are first needed.
    pub fn upstreams(&self) -> Arc<Vec<UpstreamView>> {
        self.upstreams.load_full()
    }
}

impl fmt::Debug for DriverHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DriverHandle").field("counts", &self.counts()).finish_non_exhaustive()
    }
}

/// Sockets of one gateway; they close when dropped.
struct Listener {
    bridge: String,
    /// Index of the interface that the sockets are bound to.
    index: u32,
    address: SocketAddr,
    tasks: JoinSet<()>,
}

/// The state of the responder's thread.
struct Responder {
    handler: Rc<QueryHandler>,
    port: u16,
    store: Option<Arc<dyn GatewayStore>>,
    deliver: Deliver,
    open: BTreeMap<Ipv4Addr, Listener>,
    listening: Listening,
}

impl Responder {
    async fn run(mut self, mut inbox: mpsc::Receiver<Command>) {
        while let Some(command) = inbox.recv().await {
            match command {
                Command::Listen { op, bridge, gateway } => {
                    let result = self.listen(&bridge, gateway).await;
                    let kind = result.as_ref().err().map(io::Error::kind);
                    self.set_port_taken(gateway, kind == Some(io::ErrorKind::AddrInUse));
                    self.deliver.listening(op, result.map_err(|error| error.to_string()));
                }
                Command::Unlisten { gateway } => {
                    self.set_port_taken(gateway, false);
                    self.close(gateway).await;
                }
                Command::Stop(done) => {
                    if self.store.is_some() {
                        self.handler.is_stopping.set(true);
                        let _ =
                            tokio::time::timeout(STOP_MAX, self.handler.in_flight.closed()).await;
                    }
                    let _ = done.send(());
                }
            }
        }
    }

    async fn listen(&mut self, bridge: &str, gateway: Ipv4Addr) -> io::Result<()> {
        let index = sockets::interface_index(bridge);
        if let Some(open) = self.open.get(&gateway) {
            let is_same = open.bridge == bridge && index.as_ref().is_ok_and(|at| *at == open.index);
            if is_same {
                self.probe_for_loops();
                return Ok(());
            }
            // The bridge was removed or recreated, so the old sockets receive nothing.
            self.close(gateway).await;
        }
        let index = index?;
        let sockets = sockets::open(self.store.as_deref(), bridge, (gateway, self.port).into())?;
        let address = sockets.udp.local_addr()?;
        let mut tasks = JoinSet::new();
        let udp = udp::serve(self.handler.clone(), sockets.udp);
        let tcp = tcp::serve(self.handler.clone(), sockets.tcp);
        tasks.spawn_local(task::essential(Branch::Network, "dns-listener", udp));
        tasks.spawn_local(task::essential(Branch::Network, "dns-listener", tcp));
        let bridge = bridge.to_owned();
        tracing::debug!(%gateway, bridge, "dns responder listens on a bridge");
        self.open.insert(gateway, Listener { bridge, index, address, tasks });
        self.handler.forwarder.set_listening(address, true);
        self.publish_status();
        self.probe_for_loops();
        Ok(())
    }

    /// Starts loop detection, unless the current upstream resolvers were already probed.
    fn probe_for_loops(&self) {
        let handler = self.handler.clone();
        tokio::task::spawn_local(task::isolated("dns-loop-probe", async move {
            handler.forwarder.probe_for_loops(&handler).await
        }));
    }

    /// Closes a gateway's sockets and waits for that, so that the address can be bound again.
    async fn close(&mut self, gateway: Ipv4Addr) {
        if let Some(mut open) = self.open.remove(&gateway) {
            open.tasks.shutdown().await;
            if let Some(store) = &self.store {
                store.close(open.address);
            }
            self.handler.forwarder.set_listening(open.address, false);
            self.publish_status();
        }
    }

    fn set_port_taken(&self, gateway: Ipv4Addr, is_taken: bool) {
        let mut taken = BTreeSet::clone(&self.listening.taken.load());
        if is_taken {
            taken.insert(gateway);
        } else {
            taken.remove(&gateway);
        }
        self.listening.taken.store(Arc::new(taken));
    }

    /// Publishes the set of open gateways to the handles.
    fn publish_status(&self) {
        self.listening.open.store(Arc::new(self.open.keys().copied().collect()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_full_queue_fails_a_listen_and_still_takes_an_unlisten() {
        let (commands, mut inbox) = DriverQueue::new(2);
        let (inputs, delivered) = std::sync::mpsc::channel();
        let handle = DriverHandle::new(commands, move |input| inputs.send(input).unwrap());
        let gateway = Ipv4Addr::new(10, 0, 0, 1);
        for op in [OpId(1), OpId(2)] {
            handle.run(Effect::Listen { op, bridge: "br0".to_owned(), gateway });
        }
        handle.run(Effect::Unlisten { gateway });
        let delivered: Vec<_> = delivered.try_iter().collect();
        assert_matches!(delivered[..], [Input::Listening { op: OpId(2), result: Err(_) }]);
        assert_matches!(inbox.try_recv(), Ok(Command::Listen { op: OpId(1), .. }));
        assert_matches!(inbox.try_recv(), Ok(Command::Unlisten { .. }));
    }
}
