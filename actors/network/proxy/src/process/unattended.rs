//! The mode of a proxy whose daemon is dead or frozen: it answers DNS on the daemon's sockets, and on
//! the only node of a cluster renews the entry's address (ADR 0075).

use crate::own_messages::UnattendedPlan;
use crate::sockets::{SocketMap, with_keys};
use jaco_dns::{Config, DriverHandle, GatewayStore, Transport};
use jaco_dns_core::{Effect, Input, Zones};
use jaco_kit::{Branch, Clock, error_chain, task};
use jaco_kit_core::OpId;
use jaco_model::spec::Protocol;
use socket2::Socket;
use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

/// A daemon without a heartbeat for this long is frozen. Docker's resolver waits for 4 s.
const FROZEN_AFTER: Duration = Duration::from_secs(2);

/// A tenth of the lifetime of the entry's address.
const RENEW_EVERY: Duration = Duration::from_secs(3);

/// The sockets of the last plan, and the task that waits to act on it.
#[derive(Default)]
pub(super) struct UnattendedMode {
    prepared: RefCell<Option<(Arc<Gateways>, task::AbortOnDrop)>>,
    has_daemon: Rc<Cell<bool>>,
}

impl UnattendedMode {
    /// Replaces the plan. The last of `sockets` carries the daemon's heartbeats.
    pub(super) fn prepare(
        &self,
        plan: UnattendedPlan,
        mut sockets: Vec<Socket>,
        clock: Clock,
    ) -> io::Result<()> {
        let heartbeats = sockets.pop().ok_or(ErrorKind::InvalidInput)?;
        heartbeats.set_nonblocking(true)?;
        let heartbeats = UnixStream::from_std(OwnedFd::from(heartbeats).into())?;
        let gateways = Arc::new(Gateways(with_keys(sockets).collect()));
        let has_daemon = self.has_daemon.clone();
        let duties = Duties { plan, gateways: gateways.clone(), clock, has_daemon };
        let watch = duties.watch_daemon(heartbeats);
        let watch = task::spawn_local(task::essential(Branch::Network, "unattended", watch));
        *self.prepared.borrow_mut() = Some((gateways, task::AbortOnDrop::of(&watch)));
        Ok(())
    }

    pub(super) fn dns_sockets(&self) -> Vec<Arc<Socket>> {
        let prepared = self.prepared.borrow();
        prepared.iter().flat_map(|(gateways, _)| gateways.0.values().cloned()).collect()
    }

    /// Returns true while heartbeats arrive.
    pub(super) fn has_daemon(&self) -> bool {
        self.has_daemon.get()
    }

    /// Drops the plan, and closes its sockets.
    pub(super) fn end(&self) {
        *self.prepared.borrow_mut() = None;
        self.has_daemon.set(false);
    }
}

struct Duties {
    plan: UnattendedPlan,
    gateways: Arc<Gateways>,
    clock: Clock,
    has_daemon: Rc<Cell<bool>>,
}

impl Duties {
    async fn watch_daemon(self, mut heartbeats: UnixStream) {
        loop {
            self.has_daemon.set(true);
            while timeout(FROZEN_AFTER, receive_heartbeat(&mut heartbeats)).await == Ok(true) {}
            self.has_daemon.set(false);
            tracing::info!("the proxy serves without its daemon");
            tokio::select! {
                true = receive_heartbeat(&mut heartbeats) => {}
                () = self.perform() => {}
            }
        }
    }

    /// Runs until it is dropped.
    async fn perform(&self) {
        let mut responder = None;
        loop {
            if responder.is_none() {
                responder = self.start_responder();
            }
            if let Some(responder) = &responder {
                // This repeats what has failed, and leaves an open listener as it is.
                self.gateways.listeners().for_each(|listen| responder.0.run(listen));
            }
            if self.plan.is_alone
                && let Err(error) = jaco_entry::renew_addresses().await
            {
                tracing::warn!(error = error_chain(&error), "cannot renew the entry's address");
            }
            sleep(RENEW_EVERY).await;
        }
    }

    /// Returns `None` without a gateway, and after a failure.
    fn start_responder(&self) -> Option<Responder> {
        let (_, address) = self.gateways.0.keys().next()?;
        let mut config = Config::new(self.clock);
        config.port = address.port();
        config.forwarders.clone_from(&self.plan.forwarders);
        config.store = Some(self.gateways.clone());
        let started = DriverHandle::spawn(config, log_failure).inspect_err(|error| {
            tracing::warn!(error = error_chain(error), "the proxy cannot answer dns queries");
        });
        let driver = started.ok()?;
        driver.run(Effect::Serve(Arc::new(Zones::build(&self.plan.zones, self.plan.serial))));
        Some(Responder(driver))
    }
}

/// Returns false at the end of the stream.
async fn receive_heartbeat(heartbeats: &mut UnixStream) -> bool {
    heartbeats.read_u8().await.is_ok()
}

fn log_failure(input: Input) {
    if let Input::Listening { result: Err(error), .. } = input {
        tracing::warn!(error, "the proxy cannot answer dns queries on a bridge");
    }
}

/// Still answers the queries that it has read when it is dropped.
struct Responder(DriverHandle);

impl Drop for Responder {
    fn drop(&mut self) {
        // The runtime is gone if the process exits.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let driver = self.0.clone();
            runtime.spawn(task::isolated("dns-stop", async move { driver.stop().await }));
        }
    }
}

/// The daemon's sockets. The proxy binds none, which could be in the way of the next daemon.
#[derive(Debug)]
struct Gateways(SocketMap);

impl Gateways {
    /// Returns a `Listen` for each gateway whose bridge still exists.
    fn listeners(&self) -> impl Iterator<Item = Effect> {
        self.0.iter().filter_map(|((protocol, address), socket)| {
            let (Protocol::Udp, IpAddr::V4(gateway)) = (*protocol, address.ip()) else {
                return None;
            };
            let bridge = String::from_utf8(socket.device().ok()??).ok()?;
            Some(Effect::Listen { op: OpId(0), bridge, gateway })
        })
    }
}

impl GatewayStore for Gateways {
    fn open(
        &self,
        _: &str,
        transport: Transport,
        address: SocketAddr,
        _: &dyn Fn() -> io::Result<Socket>,
    ) -> io::Result<Socket> {
        let protocol = if transport == Transport::Tcp { Protocol::Tcp } else { Protocol::Udp };
        self.0.get(&(protocol, address)).ok_or(ErrorKind::NotFound)?.try_clone()
    }

    fn close(&self, _: SocketAddr) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_dns_core::{Attachment, ContainerEntry, ZoneInput};
    use jaco_model::entity::Scope;
    use std::net::{Ipv4Addr, TcpListener, UdpSocket};
    use std::os::unix::net;
    use tokio::task::LocalSet;

    const QUERY: &[u8] = b"id\x01\0\0\x01\0\0\0\0\0\0\x0ashop-web-0\0\0\x01\0\x01";

    /// Returns a plan with one container at 127.0.0.1, as a proxy receives it.
    fn plan() -> UnattendedPlan {
        let attachment = Attachment { address: Some(Ipv4Addr::LOCALHOST), ..Attachment::default() };
        let container = ContainerEntry {
            replica: "shop-web-0".to_owned(),
            deployment: "shop".into(),
            service: "web".to_owned(),
            networks: [(Scope::new("shop".into(), "default"), attachment)].into(),
            ports: Vec::new(),
            is_running: true,
            is_ready: true,
            is_local: true,
            shares_namespace: false,
            needs_direct_addresses: false,
            forwarders: Vec::new(),
        };
        let zones = Arc::new(ZoneInput { containers: vec![container], ..ZoneInput::default() });
        let plan = UnattendedPlan { zones, serial: 1, forwarders: Vec::new(), is_alone: false };
        serde_json::from_slice(&serde_json::to_vec(&plan).unwrap()).unwrap()
    }

    fn gateway() -> (SocketAddr, Vec<Socket>) {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = tcp.local_addr().unwrap();
        let Ok(udp) = UdpSocket::bind(address) else { return gateway() };
        let sockets = vec![Socket::from(tcp), Socket::from(udp)];
        for socket in &sockets {
            socket.set_nonblocking(true).unwrap();
            socket.bind_device(Some(b"lo")).unwrap();
        }
        (address, sockets)
    }

    #[tokio::test]
    async fn a_query_that_a_dead_daemon_has_left_is_answered() {
        let upstream = UdpSocket::bind("127.0.0.1:0").unwrap();
        let plan = UnattendedPlan { forwarders: vec![upstream.local_addr().unwrap()], ..plan() };
        let (address, mut sockets) = gateway();
        let (daemon, heartbeats) = net::UnixStream::pair().unwrap();
        sockets.push(OwnedFd::from(heartbeats).into());
        let client = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        client.send_to(QUERY, address).await.unwrap();
        let mut answer = [0; 512];
        let receive = async {
            let unattended = UnattendedMode::default();
            unattended.prepare(plan, sockets, Clock::new()).unwrap();
            assert_eq!(unattended.dns_sockets().len(), 2);
            drop(daemon);
            timeout(Duration::from_secs(20), client.recv(&mut answer)).await.unwrap().unwrap()
        };
        let length = LocalSet::new().run_until(receive).await;
        assert!(answer[..length].ends_with(&[127, 0, 0, 1]), "{:?}", &answer[..length]);
    }
}
