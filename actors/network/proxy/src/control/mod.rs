//! The daemon's handle to its proxy. It passes on the effects of the ingress core, and never waits.

mod held_sockets;
mod launch;
mod retired;
mod steps;
mod unattended;

pub use held_sockets::ListenerStore;
pub use launch::Launch;
pub use unattended::DnsSetup;

use crate::client::Proxies;
use crate::own_messages::{LogLevels, OwnRequest, Request, Stats};
use held_sockets::HeldSockets;
use jaco_dns_core::Zones;
use jaco_ingress_core::{Effect, Input, ListenKey, Table};
use jaco_kit::{Branch, error_chain, task};
use jaco_kit_core::OpId;
use jaco_model::entity::FailingRoutes;
use jaco_model::request_hold::{AddressUse, Quiesce, RunningRequests};
use jaco_model::spec::EntryAddress;
use jaco_model::{ErrorCode, Fault};
use jaco_proxy_core::{Pid, RetiredProxy, Stop};
use socket2::Socket;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

/// The longest wait of a scrape for the proxy's counters.
const STATS_TIMEOUT: Duration = Duration::from_secs(2);

/// The longest wait for the reply to a [`Quiesce`]. Another node waits for a second.
const QUIESCE_TIMEOUT: Duration = Duration::from_millis(800);

/// The longest wait of an exiting daemon for a change of proxies.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// A message to the daemon.
#[derive(Debug)]
pub enum Event {
    Ingress(Input),
    /// New clients are served under the table of this log index. 0 means that none is known.
    Confirmed(u64),
    /// The present findings of the serving proxy. They come every few seconds.
    FailingRoutes(FailingRoutes),
    /// The proxy has crashed, hung or not started.
    Failed,
}

/// A node's proxies, for its users.
#[derive(Clone, Debug, Default)]
pub struct Overview {
    /// `None` until the daemon's proxy has a table.
    pub serving: Option<ServingProxy>,
    /// Those that have connections, the oldest first.
    pub retired: Vec<RetiredProxy>,
}

/// The proxy that accepts clients.
#[derive(Clone, Debug)]
pub struct ServingProxy {
    pub pid: Pid,
    pub version: String,
}

/// A handle for any thread. The proxy goes on running after the last clone is dropped.
#[derive(Clone, Debug)]
pub struct ProxyHandle(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    launch: Launch,
    exchange: Mutex<Exchange>,
    held: Mutex<HeldSockets>,
    /// Notified when the ingress core has asked for something.
    changed: Notify,
    /// Notified when the zones, `is_alone` or the serving proxy have changed.
    plan_changed: Notify,
    /// Its one permit is held from the retirement of a proxy until the successor listens.
    takeover: Semaphore,
}

/// The values that the daemon and the child `proxy` leave for each other.
#[derive(Debug, Default)]
struct Exchange {
    /// The newest table of the ingress core.
    table: Option<Arc<Table>>,
    unopened: BTreeMap<ListenKey, OpId>,
    zones: Option<Arc<Zones>>,
    is_alone: bool,
    log_levels: LogLevels,
    serving: Option<Pid>,
    served_table: Option<Arc<Table>>,
    /// The listeners that have at least one open socket.
    open: BTreeSet<ListenKey>,
    retired: Vec<RetiredProxy>,
    tasks: Vec<task::AbortOnDrop>,
}

impl Shared {
    fn exchange(&self) -> MutexGuard<'_, Exchange> {
        self.exchange.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn held(&self) -> MutexGuard<'_, HeldSockets> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ProxyHandle {
    /// Starts the children `proxy`, `proxy-heartbeat` and `retired-proxies` on this thread. `inherited`
    /// are the sockets that `store` has kept. `deliver` must not block.
    pub fn start(
        launch: Launch,
        log_levels: LogLevels,
        store: Arc<dyn ListenerStore>,
        inherited: Vec<Socket>,
        dns: DnsSetup,
        deliver: impl Fn(Event) + 'static,
    ) -> ProxyHandle {
        let held = HeldSockets::new(store, launch.settings.clone(), inherited);
        let shared = Arc::new(Shared {
            launch,
            exchange: Mutex::new(Exchange { log_levels, ..Exchange::default() }),
            held: Mutex::new(held),
            changed: Notify::new(),
            plan_changed: Notify::new(),
            takeover: Semaphore::new(1),
        });
        let deliver: Rc<dyn Fn(Event)> = Rc::new(deliver);
        let for_steps = shared.clone();
        let control = move || steps::run(for_steps.clone(), deliver.clone());
        let for_retired = shared.clone();
        let supervise = move || retired::supervise(for_retired.clone());
        let for_plan = shared.clone();
        let prepare = move || unattended::keep_prepared(for_plan.clone(), dns.clone());
        let tasks = [
            task::spawn_local(task::fallible(Branch::Network, "proxy", control)),
            task::spawn_local(task::restarting(Branch::Network, "proxy-heartbeat", prepare)),
            task::spawn_local(task::restarting(Branch::Network, "retired-proxies", supervise)),
        ];
        shared.exchange().tasks = tasks.iter().map(task::AbortOnDrop::of).collect();
        ProxyHandle(shared)
    }

    /// Takes an effect of the ingress core. A newer table replaces one that is not sent yet.
    pub fn run(&self, effect: Effect) {
        let mut exchange = self.0.exchange();
        match effect {
            Effect::Serve(table) => exchange.table = Some(table),
            Effect::Listen { op, key } => drop(exchange.unopened.insert(key, op)),
            // The proxy closes a port when its table lacks it.
            Effect::Unlisten { key } => {
                exchange.unopened.remove(&key);
                exchange.open.remove(&key);
            }
            Effect::ReportListenErrors(_) | Effect::DialPeers { .. } => return,
        }
        self.0.changed.notify_one();
    }

    /// Sets the zones from which the proxy answers while the daemon is dead or frozen.
    pub fn set_zones(&self, zones: Arc<Zones>) {
        self.0.exchange().zones = Some(zones);
        self.0.plan_changed.notify_one();
    }

    /// Tells the proxy whether this node is the only one of its cluster.
    pub fn set_alone(&self, is_alone: bool) {
        let was_alone = std::mem::replace(&mut self.0.exchange().is_alone, is_alone);
        if was_alone != is_alone {
            self.0.plan_changed.notify_one();
        }
    }

    /// Changes the proxy's log levels within a second.
    pub fn set_log_levels(&self, log_levels: LogLevels) {
        self.0.exchange().log_levels = log_levels;
    }

    /// Returns the table that the proxy has confirmed.
    pub fn served_table(&self) -> Option<Arc<Table>> {
        self.0.exchange().served_table.clone()
    }

    /// Returns the listeners that have at least one open socket.
    pub fn open_listeners(&self) -> BTreeSet<ListenKey> {
        self.0.exchange().open.clone()
    }

    pub fn overview(&self) -> Overview {
        let exchange = self.0.exchange();
        let version = &self.0.launch.settings.version;
        Overview {
            serving: exchange.serving.map(|pid| ServingProxy { pid, version: version.clone() }),
            retired: exchange.retired.clone(),
        }
    }

    /// Fetches the counters of the serving proxy, if it answers soon. Blocks.
    pub fn stats(&self) -> Option<Stats> {
        let pid = self.0.exchange().serving?;
        self.0.launch.proxies.ask(pid, &Request::Own(OwnRequest::Stats), STATS_TIMEOUT)
    }

    /// Passes the call to the serving proxy. Without one, no request is running.
    ///
    /// # Errors
    /// Fails if the proxy does not answer soon.
    pub async fn quiesce(&self, call: &Quiesce) -> Result<RunningRequests, Fault> {
        let Some(pid) = self.0.exchange().serving else { return Ok(RunningRequests::default()) };
        let proxies = self.0.launch.proxies.clone();
        let request = Request::Own(OwnRequest::Quiesce(call.clone()));
        let reply = task::blocking(move || proxies.ask(pid, &request, QUIESCE_TIMEOUT)).await;
        reply.ok_or_else(|| Fault::new(ErrorCode::Unreachable, "the proxy does not answer"))
    }

    /// Has the serving proxy close its connections to the entry's address, and let new ones wait. A
    /// proxy that does not answer may still have some.
    pub async fn quiesce_entry(&self, address: EntryAddress) -> AddressUse {
        let Some(pid) = self.0.exchange().serving else { return AddressUse::Idle };
        let proxies = self.0.launch.proxies.clone();
        let request = Request::Own(OwnRequest::QuiesceEntry(address));
        let reply = task::blocking(move || proxies.ask(pid, &request, QUIESCE_TIMEOUT)).await;
        reply.unwrap_or(AddressUse::Closing)
    }

    /// Completes a change of proxies, and begins no other. If the daemon exited in the middle of
    /// one, no proxy would accept clients, and the UDP flows would be lost.
    pub async fn finish_takeover(&self) {
        let finished = tokio::time::timeout(TAKEOVER_TIMEOUT, self.0.takeover.acquire()).await;
        if let Ok(Ok(permit)) = finished {
            permit.forget();
        }
    }

    /// Ends the children and all proxies, and frees their ports.
    pub async fn stop(&self, stop: Stop) {
        self.0.exchange().tasks.clear();
        self.0.held().replace(Vec::new());
        stop_proxies(self.0.launch.proxies.clone(), stop).await;
    }
}

/// Stops all proxies of a node, and logs a failure.
pub async fn stop_proxies(proxies: Proxies, stop: Stop) {
    if let Err(error) = task::blocking(move || proxies.stop_all(stop)).await {
        tracing::warn!(error = error_chain(&error), "cannot stop the proxy");
    }
}
