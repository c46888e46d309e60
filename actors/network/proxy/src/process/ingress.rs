//! The HTTP proxy and the port balancer of one process, with their table and sockets.

use super::socket_pool::SocketPool;
use crate::error::Error;
use crate::own_messages::Stats;
use crate::settings::Settings;
use jaco_ingress::{DriverHandle, Flow, L4, RouteWatcher, listen_error};
use jaco_ingress_core::{
    ListenError, ListenKey, ListenKind, SessionKey, Table, TableDelta, TableOrigin,
};
use jaco_kit::{Branch, Clock, task};
use jaco_model::request_hold::{Quiesce, RunningRequests};
use jaco_model::spec::Protocol;
use jaco_proxy_core::{FlowRecord, LAST_REQUESTS, Remaining, Stop};
use socket2::Socket;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

/// Time after which active requests are cut, whatever `ingress.stop_timeout` allows. The unit's
/// `TimeoutStopSec` is 30 s.
const STOP_MAX: Duration = Duration::from_secs(25);

/// Time for the connections of published ports after the HTTP proxy has used up the stop timeout.
const PORTS_MIN: Duration = Duration::from_secs(1);

pub(super) struct Ingress {
    pub(super) http: DriverHandle,
    ports: L4,
    pub(super) routes: RouteWatcher,
    pub(super) sockets: Arc<SocketPool>,
    /// The last table from a daemon.
    table: Option<Arc<Table>>,
}

impl Ingress {
    pub(super) fn start(settings: &Settings, clock: Clock) -> Result<Ingress, Error> {
        let sockets = Arc::new(SocketPool::default());
        let ports = L4::start_in(sockets.clone())?;
        let mut config = settings.http_config(clock);
        config.passthrough = Some(ports.clone());
        config.store = Some(sockets.clone());
        let http = DriverHandle::spawn(config)?;
        let routes = watch_routes(http.clone());
        Ok(Ingress { http, ports, routes, sockets, table: None })
    }

    pub(super) fn table_origin(&self) -> Option<TableOrigin> {
        self.table.as_ref().map(|table| table.origin)
    }

    pub(super) fn has_entry(&self) -> bool {
        self.table.as_ref().is_some_and(|table| table.entry.is_some())
    }

    /// Returns when the table is in use, and the ports that it lacks are closed.
    pub(super) async fn serve(&mut self, delta: TableDelta) {
        let table = Arc::new(delta.apply(&self.table.take().unwrap_or_default()));
        self.publish(&table);
        for key in self.ports.counts().into_keys().filter(|key| !table.ports.contains_key(key)) {
            self.ports.close(key);
        }
        self.table = Some(table);
        self.ports.flush().await;
    }

    /// Ends the connections to the replicas and ports that have gone, as a new table would.
    pub(super) fn restrict(&self, remaining: &Remaining) {
        if let Some(table) = &self.table {
            self.publish(&Arc::new(remaining.restrict(table)));
        }
    }

    fn publish(&self, table: &Arc<Table>) {
        self.ports.serve(table.clone());
        self.http.serve(table.clone());
    }

    pub(super) fn quiesce(&self, call: &Quiesce) -> RunningRequests {
        self.ports.quiesce(call);
        self.http.quiesce(call)
    }

    pub(super) async fn listen(&self, keys: Vec<ListenKey>) -> Vec<Result<(), ListenError>> {
        let mut results = Vec::new();
        for key in keys {
            let result = match key.kind {
                ListenKind::Http | ListenKind::Https => self.http.listen(key),
                ListenKind::Port(_) => self.open_port(key).await,
            };
            results.push(result.map_err(|error| listen_error(&error)));
        }
        results
    }

    async fn open_port(&self, key: ListenKey) -> io::Result<()> {
        let (done, result) = oneshot::channel();
        self.ports.open(key, move |result| drop(done.send(result)));
        result.await.map_err(io::Error::other)?
    }

    pub(super) async fn inherit_flows(&self, flows: impl Iterator<Item = (FlowRecord, Socket)>) {
        let flows = flows.filter_map(|(FlowRecord { port, client, local, replica }, socket)| {
            let port = ListenKey { kind: ListenKind::Port(Protocol::Udp), address: port };
            let key = SessionKey { port, client, local };
            Some(Flow { key, replica: replica.parse().ok()?, socket: socket.into() })
        });
        self.ports.inherit_flows(flows.collect()).await;
    }

    pub(super) async fn drop_unused_inheritance(&self) {
        self.sockets.close_unused();
        self.ports.inherit_flows(Vec::new()).await;
    }

    pub(super) fn stats(&self) -> Stats {
        let mut http = self.http.stats_reader().read();
        http.holds.extend(self.ports.hold_counts());
        Stats { http, ports: self.ports.counts().into_iter().collect() }
    }

    pub(super) async fn connections(&self) -> u64 {
        // In this order, a TLS connection that passes to a port meanwhile is not missed.
        self.http.connections() + self.ports.connections().await
    }

    /// Closes all listening sockets, and returns the UDP flows.
    pub(super) async fn retire(&self) -> Vec<(FlowRecord, Arc<Socket>)> {
        self.http.retire(LAST_REQUESTS).await;
        let flows = self.ports.retire().await;
        self.sockets.clear();
        let records = flows.into_iter().map(|Flow { key, replica, socket }| {
            let SessionKey { port, client, local } = key;
            let record =
                FlowRecord { port: port.address, client, local, replica: replica.to_string() };
            (record, Arc::new(socket.into()))
        });
        records.collect()
    }

    /// Drains while all ports stay open, then closes the HTTP proxy, and then the published ports.
    pub(super) async fn stop(&self, stop: Stop) {
        let began = Instant::now();
        let timeout = Duration::from_millis(stop.timeout_ms).min(STOP_MAX);
        self.sockets.clear();
        let lame_duck = async {
            if self.http.serves() {
                self.http.drain();
                sleep(Duration::from_millis(stop.lame_duck_ms)).await;
            }
        };
        tokio::join!(lame_duck, self.ports.settle(timeout));
        let end = (Instant::now() + timeout).min(began + STOP_MAX);
        self.http.stop(end - Instant::now()).await;
        self.ports.stop((end - Instant::now()).max(timeout.min(PORTS_MIN))).await;
    }
}

/// Starts the child `route-watch` on this thread, which serves no client.
fn watch_routes(http: DriverHandle) -> RouteWatcher {
    let watcher = http.route_watcher();
    let for_child = watcher.clone();
    let run = move || {
        let http = http.clone();
        for_child.clone().run(move || http.serves())
    };
    task::spawn_local(task::restarting(Branch::Network, "route-watch", run));
    watcher
}
