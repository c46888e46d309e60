//! The child `proxy-heartbeat`: sends the proxy the plan for its unattended mode, and the
//! heartbeats whose absence starts that mode (ADR 0075).

use super::Shared;
use crate::error::Error;
use crate::own_messages::{OwnRequest, Request, UnattendedPlan};
use crate::sockets::SocketMap;
use jaco_kit::{error_chain, task};
use jaco_proxy_core::Pid;
use socket2::Socket;
use std::io::Write;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// A plan has all zones. To bound their cost, the next one waits this many times as long as it took.
const PAUSE_FACTOR: u32 = 4;

/// The parts of the daemon's DNS responder that the proxy needs besides the zones.
#[derive(Clone, Debug)]
pub struct DnsSetup {
    pub forwarders: Vec<SocketAddr>,
    /// The sockets of the gateways.
    pub sockets: watch::Receiver<SocketMap>,
}

pub(super) async fn keep_prepared(shared: Arc<Shared>, mut dns: DnsSetup) {
    let mut heartbeats = None;
    let mut is_outdated = true;
    loop {
        if is_outdated && let Some((pid, plan)) = current_plan(&shared, &dns) {
            let began = Instant::now();
            let sockets = dns.sockets.borrow_and_update().values().cloned().collect();
            match send_plan(&shared, pid, plan, sockets).await {
                Ok(stream) => {
                    heartbeats = Some(stream);
                    is_outdated = false;
                }
                // The child `proxy` reports these, and starts another proxy.
                Err(Error::Gone | Error::Hung | Error::Refused(_)) => {}
                Err(error) => {
                    tracing::warn!(error = error_chain(&error), "cannot send names to the proxy");
                }
            }
            sleep((began.elapsed() * PAUSE_FACTOR).min(HEARTBEAT_INTERVAL)).await;
        }
        send_heartbeat(heartbeats.as_ref());
        tokio::select! {
            () = shared.plan_changed.notified() => is_outdated = true,
            Ok(()) = dns.sockets.changed() => is_outdated = true,
            () = sleep(HEARTBEAT_INTERVAL) => {}
        }
    }
}

/// Returns `None` until this daemon has zones, so that the proxy goes on answering from older ones.
fn current_plan(shared: &Shared, dns: &DnsSetup) -> Option<(Pid, UnattendedPlan)> {
    let exchange = shared.exchange();
    let zones = exchange.zones.as_ref()?;
    let plan = UnattendedPlan {
        zones: zones.input().clone(),
        serial: zones.serial(),
        forwarders: dns.forwarders.clone(),
        is_alone: exchange.is_alone,
    };
    Some((exchange.serving?, plan))
}

/// Returns the stream for the heartbeats. The kernel closes it when the daemon dies.
async fn send_plan(
    shared: &Shared,
    pid: Pid,
    plan: UnattendedPlan,
    mut sockets: Vec<Arc<Socket>>,
) -> Result<UnixStream, Error> {
    let (own, other) = UnixStream::pair().map_err(Error::io("open a stream to the proxy"))?;
    own.set_nonblocking(true).map_err(Error::io("open a stream to the proxy"))?;
    sockets.push(Arc::new(Socket::from(OwnedFd::from(other))));
    let proxies = shared.launch.proxies.clone();
    let request = Request::Own(OwnRequest::SetUnattendedPlan(plan));
    task::blocking(move || proxies.call::<()>(pid, &request, sockets)).await?;
    Ok(own)
}

fn send_heartbeat(stream: Option<&UnixStream>) {
    if let Some(mut stream) = stream {
        // The child `proxy` replaces a proxy that has ended or does not read.
        let _ = stream.write_all(&[0]);
    }
}
