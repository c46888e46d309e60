//! The main loop of `jacod proxy`: requests one at a time, the silence of the daemon, and signals.

mod control_socket;
mod handover;
mod host;
mod ingress;
mod socket_pool;
mod syn_filter;
mod unattended;

use crate::client::Proxies;
use crate::error::Error;
use crate::frame::Frame;
use crate::own_messages::{LogLevels, OwnRequest, Request, UnattendedPlan};
use crate::settings::Startup;
use control_socket::{Call, ControlSocket};
use handover::Handover;
use ingress::Ingress;
use jaco_kit::{Clock, Supervisor, error_chain};
use jaco_kit_core::Mono;
use jaco_proxy_core::{DaemonId, FlowRecord, Life, Status, Stop};
use rustix::process::{Signal, set_parent_process_death_signal};
use serde::Serialize;
use socket2::Socket;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use unattended::UnattendedMode;

/// The interval at which a retired proxy counts its connections.
const FINISH_POLL: Duration = Duration::from_millis(500);

/// The interval at which a proxy that is left alone looks for another daemon.
const DAEMON_POLL: Duration = Duration::from_secs(2);

/// The time from the first listener until the inherited sockets and flows that none has taken are
/// closed. Their clients would wait forever.
const INHERITANCE_MAX: Duration = Duration::from_secs(5);

const HEALTH_INTERVAL: Duration = Duration::from_secs(5);

/// `EX_SOFTWARE`.
const EXIT_HUNG: u8 = 70;

/// Runs a proxy until it is stopped, or is retired and has no connection. Returns the exit code.
///
/// # Errors
/// Fails if its threads or its control socket cannot be created.
pub async fn serve(
    directory: &Path,
    startup: Startup,
    set_log_levels: fn(&LogLevels),
) -> Result<u8, Error> {
    // Leave the daemon's terminal, whose signals the daemon passes on as a stop.
    let _ = rustix::process::setsid();
    if startup.settings.ends_with_daemon {
        // The signal comes when the thread that started this process ends: the daemon's main thread.
        let tied = set_parent_process_death_signal(Some(Signal::KILL));
        tied.map_err(io::Error::from).map_err(Error::io("tie the proxy to its daemon"))?;
    }
    let handle = |kind| signal(kind).map_err(Error::io("handle signals"));
    let mut terminate = handle(SignalKind::terminate())?;
    // A reload that is sent to all processes of the service must not end this one.
    let _hangup = handle(SignalKind::hangup())?;
    let clock = Clock::new();
    let supervisor = Supervisor::new(clock);
    let ingress = Ingress::start(&startup.settings, clock)?;
    let control = ControlSocket::bind(&Proxies(directory.to_owned()));
    let control = control.map_err(Error::io("open the proxy's control socket"))?;
    let stop_on_signal = Stop { lame_duck_ms: 0, timeout_ms: startup.settings.stop_timeout_ms };
    let life = Life::new(clock.mono());
    let unattended = Rc::new(UnattendedMode::default());
    let mut proxy = Proxy {
        clock,
        startup,
        set_log_levels,
        life,
        ingress,
        handover: Handover::default(),
        unattended: unattended.clone(),
        inheritance_end: None,
    };
    let stop = tokio::select! {
        stop = proxy.answer_calls(&control) => stop,
        _ = terminate.recv() => Some(stop_on_signal),
        () = host::until_unit_stops(&unattended) => Some(stop_on_signal),
        code = supervisor.ended() => return Ok(code),
        () = until_hung(&supervisor) => return Ok(EXIT_HUNG),
    };
    drop(control);
    if let Some(stop) = stop {
        proxy.stop(stop).await;
    }
    tracing::info!("proxy has ended");
    Ok(0)
}

/// Completes when a thread that serves clients has failed two checks in a row.
async fn until_hung(supervisor: &Supervisor) {
    loop {
        tokio::time::sleep(HEALTH_INTERVAL).await;
        if supervisor.check_health().await.is_err()
            && let Err(error) = supervisor.check_health().await
        {
            return tracing::error!(error, "a thread of the proxy hangs");
        }
    }
}

struct Proxy {
    clock: Clock,
    startup: Startup,
    set_log_levels: fn(&LogLevels),
    life: Life,
    ingress: Ingress,
    handover: Handover,
    unattended: Rc<UnattendedMode>,
    inheritance_end: Option<Mono>,
}

impl Proxy {
    /// Returns the stop that a caller has asked for, or `None` after the last connection.
    async fn answer_calls(&mut self, control: &ControlSocket) -> Option<Stop> {
        let mut next_look = self.clock.mono();
        loop {
            let now = self.clock.mono();
            self.handover.end_if_lapsed(now, &self.ingress);
            if now >= next_look && self.life.is_left_alone(now) {
                self.look_for_daemon(control).await;
                next_look = self.clock.mono().plus(DAEMON_POLL);
            }
            let silence_left = self.life.deadline().map(|at| at.since(self.clock.mono()));
            if silence_left.is_some_and(|left| left.is_zero()) {
                tracing::warn!("no daemon keeps the proxy's table current");
                self.retire().await;
                continue;
            }
            // Counting takes a call to each worker, and only a retired proxy needs it.
            let is_retired = self.life.retired_for(self.clock.mono()).is_some();
            if is_retired && self.life.is_finished(self.ingress.connections().await) {
                return None;
            }
            let poll = if is_retired { FINISH_POLL } else { DAEMON_POLL };
            let pause = silence_left.map_or(poll, |left| left.min(poll));
            let Ok(stream) = tokio::time::timeout(pause, control.accept()).await else { continue };
            match self.answer(stream).await {
                Ok(Some(stop)) => return Some(stop),
                Ok(None) => {}
                Err(error) => tracing::warn!(%error, "a call to the proxy has failed"),
            }
        }
    }

    async fn look_for_daemon(&mut self, control: &ControlSocket) {
        if control.is_removed() {
            self.life.set_alone_with(None);
        } else if let Ok(running) = host::running_daemon().await {
            self.life.record_running(self.clock.mono(), running);
        }
    }

    async fn answer(
        &mut self,
        stream: io::Result<tokio::net::UnixStream>,
    ) -> io::Result<Option<Stop>> {
        let (call, request, sockets) = Call::receive(stream?).await?;
        let frame = match request {
            Request::Hello => reply(self.startup.hello()),
            Request::Sockets => reply_with((), self.ingress.sockets.all()),
            Request::DnsSockets => reply_with((), self.unattended.dns_sockets()),
            Request::Retire => {
                let (records, sockets): (Vec<_>, _) = self.retire().await.into_iter().unzip();
                reply_with(records, sockets)
            }
            Request::Remaining(remaining) => {
                self.ingress.restrict(&remaining);
                reply(())
            }
            Request::Status => reply(self.status().await),
            Request::Stop(stop) => {
                // The caller may be gone, but the stop still applies.
                let _ = call.reply_and_stay_connected(reply(())?).await;
                return Ok(Some(stop));
            }
            Request::Own(request) => self.answer_own(request, sockets).await,
        };
        call.reply(frame?).await.map(|()| None)
    }

    async fn answer_own(&mut self, request: OwnRequest, sockets: Vec<Socket>) -> io::Result<Frame> {
        let now = self.clock.mono();
        if self.life.retired_for(now).is_some() {
            let refusal = "it has retired, as it does after 30 s without its daemon";
            return Frame::new(&Err::<(), _>(refusal), Vec::new());
        }
        match request {
            OwnRequest::Ping { has_table, log_levels } => {
                self.life.record_contact(now, has_table);
                if log_levels != self.startup.log_levels {
                    (self.set_log_levels)(&log_levels);
                    self.startup.log_levels = log_levels;
                }
                if self.inheritance_end.take_if(|end| *end <= now).is_some() {
                    self.ingress.drop_unused_inheritance().await;
                }
                reply(self.ingress.sockets.changes())
            }
            OwnRequest::InheritSockets => {
                self.ingress.sockets.inherit(sockets);
                reply(())
            }
            OwnRequest::InheritFlows(records) => {
                self.ingress.inherit_flows(records.into_iter().zip(sockets)).await;
                reply(())
            }
            OwnRequest::Serve(delta) => {
                self.life.record_contact(now, true);
                self.ingress.serve(*delta).await;
                reply(self.ingress.sockets.changes())
            }
            OwnRequest::SetUnattendedPlan(plan) => {
                self.set_unattended_plan(plan, sockets).await?;
                reply(())
            }
            OwnRequest::Listen(keys) => {
                let results = self.ingress.listen(keys).await;
                self.inheritance_end.get_or_insert(self.clock.mono().plus(INHERITANCE_MAX));
                reply(results)
            }
            OwnRequest::Stats => reply(self.ingress.stats()),
            OwnRequest::FailingRoutes => reply(self.ingress.routes.failing()),
            OwnRequest::Quiesce(call) => reply(self.ingress.quiesce(&call)),
            OwnRequest::QuiesceEntry(address) => {
                reply(self.handover.quiesce(now, &self.ingress, address))
            }
        }
    }

    async fn set_unattended_plan(
        &mut self,
        plan: UnattendedPlan,
        sockets: Vec<Socket>,
    ) -> io::Result<()> {
        if plan.is_alone {
            // The sender may have died since, and then any daemon is another.
            let running = host::running_daemon().await.ok().flatten();
            self.life.set_alone_with(Some(running.unwrap_or(DaemonId(0))));
        } else {
            self.life.set_alone_with(None);
        }
        self.unattended.prepare(plan, sockets, self.clock)
    }

    /// The last requests need the names and the entry's address. A daemon removes that itself.
    async fn stop(&self, stop: Stop) {
        self.ingress.stop(stop).await;
        self.unattended.end();
        if self.ingress.has_entry()
            && host::is_without_daemon().await
            && let Err(error) = jaco_entry::remove_addresses().await
        {
            tracing::warn!(error = error_chain(&error), "cannot remove the entry's address");
        }
    }

    /// Returns the UDP flows, the first time.
    async fn retire(&mut self) -> Vec<(FlowRecord, Arc<Socket>)> {
        if !self.life.retire(self.clock.mono()) {
            return Vec::new();
        }
        self.unattended.end();
        let flows = self.ingress.retire().await;
        let connections = self.ingress.connections().await;
        tracing::info!(version = self.startup.settings.version, connections, "proxy is retired");
        flows
    }

    async fn status(&self) -> Status {
        let retired_for = self.life.retired_for(self.clock.mono());
        Status {
            table: self.ingress.table_origin(),
            retired_for_ms: retired_for.map(|time| time.as_millis().try_into().unwrap_or(u64::MAX)),
            connections: self.ingress.connections().await,
        }
    }
}

fn reply(message: impl Serialize) -> io::Result<Frame> {
    reply_with(message, Vec::new())
}

fn reply_with(message: impl Serialize, sockets: Vec<Arc<Socket>>) -> io::Result<Frame> {
    Frame::new(&Ok::<_, ()>(message), sockets)
}
