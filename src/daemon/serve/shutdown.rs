//! Graceful shutdown: notifies peers and transfers leadership. If no daemon follows, it also hands over
//! the entry and stops the proxies.

use super::{Daemon, EXIT_RESTART};
use crate::hub::{Hub, HubHandle};
use crate::sd_notify::{self, StopCause};
use actix_web::dev::ServerHandle;
use jaco_api::Membership;
use jaco_proxy::Stop;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

/// Time for draining before the listeners close: two typical load balancer health checks.
const LAME_DUCK_MS: u64 = 2_000;

/// Maximum wait for systemd to say whether the host shuts down.
const SYSTEMD_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum wait for the leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why the main loop has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The daemon was asked to stop, and no other follows.
    Stop,
    /// It was asked to stop, and another is expected.
    Restart,
    /// This node is no member any more.
    Removal,
    /// The daemon exits by itself, for its service manager to start it again.
    Exit(u8),
    /// The same, but without a service manager the daemon replaces its own process.
    Relaunch,
}

impl End {
    /// In doubt it is a restart, because a proxy that is left behind ends with the unit.
    pub(super) fn after_sigterm(cause: StopCause) -> End {
        match cause {
            StopCause::Shutdown | StopCause::Stop => End::Stop,
            StopCause::Restart | StopCause::Signal | StopCause::Unknown => End::Restart,
        }
    }

    pub(super) fn exit_code(self) -> u8 {
        match self {
            End::Stop | End::Restart => 0,
            End::Removal | End::Relaunch => EXIT_RESTART,
            End::Exit(code) => code,
        }
    }
}

/// Replaces this process by a new daemon with the same arguments. Returns only if that fails.
pub(super) fn relaunch() -> io::Error {
    // With `/proc/self/exe`, the name of the process would be `exe`.
    let mut command = match std::env::current_exe() {
        Ok(program) => Command::new(program),
        Err(error) => return error,
    };
    let mut arguments = std::env::args_os();
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    // The process keeps its id, but not the sockets that it has inherited.
    command.env_remove("LISTEN_PID").exec()
}

/// Runs the steps that need the main loop, and returns `end`. A restart keeps the entry.
///
/// The groups can take minutes, during which the leader must not move the entry to this node.
pub(super) async fn prepare(
    end: End,
    stop_groups: impl Future<Output = ()>,
    hand_over: impl Future<Output = ()>,
) -> End {
    if end == End::Stop {
        tokio::join!(hand_over, stop_groups);
    } else {
        stop_groups.await;
    }
    end
}

/// Runs beside the main loop, which serves the next holder if this node leads.
pub(super) async fn hand_over_entry(hub: &HubHandle) {
    let hand_over = |hub: Hub| async move {
        hub.hand_over_entry().await;
        Ok(())
    };
    // It fails on a node that is no member.
    let _ = hub.run(hand_over).await;
}

impl Daemon {
    /// Stops the API, and after a clean end of the main loop also DNS.
    pub(super) async fn stop_serving(&mut self, end: End, api: &ServerHandle) {
        let code = end.exit_code();
        let member = if code == 0 { self.member() } else { None };
        let dns = member.and_then(|member| member.hub.dns());
        let volumes = self.content.volumes.close();
        tokio::join!(self.hand_over(end), self.stop_proxies(end), volumes);
        // A holder without a successor has needed the address for the last requests.
        if end == End::Stop
            && let Some(member) = member
        {
            member.hub.drop_entry_address().await;
        }
        // `jaco up` exits right after its containers and must not leave secrets on disk.
        if member.is_some()
            && let Err(error) = self.content.store.remove_unused_mounts().await
        {
            tracing::warn!(%error, "cannot remove unused mounts");
        }
        self.channels.sessions.close().await;
        self.supervisor.shutting_down();
        self.stop_dashboard();
        api.stop(true).await;
        // DNS is last, because replicas need it to reply.
        if let Some(dns) = dns {
            dns.stop().await;
        }
        self.note_end(end);
    }

    /// Announces the stop and transfers leadership. Does nothing unless the exit code is 0.
    async fn hand_over(&self, end: End) {
        if end.exit_code() != 0 {
            return;
        }
        let Some(member) = self.member() else { return };
        // The peers wait for a daemon that announces a pause, and so would a database that has stopped.
        let awaits_takeover = end == End::Stop && is_source_in_sync(&member.hub);
        if let Some(host_stops) = sd_notify::is_host_stopping(SYSTEMD_TIMEOUT).await
            && (host_stops || !awaits_takeover)
        {
            member.hub.announce_stop(host_stops);
        }
        let voters = member.hub.state().nodes.values().filter(|node| node.voter).count();
        if !member.hub.is_leader() || voters < 2 {
            return;
        }
        member.hub.transfer_leadership();
        let mut membership = self.channels.membership.subscribe();
        let led_by_another = |membership: &Membership| match membership {
            Membership::Member { node, leader: Some(leader) } => leader != node,
            _ => false,
        };
        let handed =
            tokio::time::timeout(TRANSFER_TIMEOUT, membership.wait_for(led_by_another)).await;
        if handed.is_err() {
            tracing::warn!("leadership transfer timed out");
        }
    }

    /// Drains and ends the proxies, unless they serve on for the next daemon.
    async fn stop_proxies(&self, end: End) {
        let Some(proxy) = self.channels.proxy.borrow().clone() else { return };
        // `jaco up` has no load balancer.
        let lame_duck_ms = if self.options.opens_ports { LAME_DUCK_MS } else { 0 };
        let timeout_ms = self.host.config.ingress.stop_timeout;
        match end {
            End::Stop => proxy.stop(Stop { lame_duck_ms, timeout_ms }).await,
            End::Removal => proxy.stop(Stop::default()).await,
            End::Restart | End::Exit(_) | End::Relaunch => proxy.finish_takeover().await,
        }
    }
}

fn is_source_in_sync(hub: &Hub) -> bool {
    let state = hub.state();
    let mut placed = state.placed_standbys();
    placed.any(|(standby, place)| place.source == hub.node_id() && standby.sync.held().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::cell::Cell;
    use std::future::{pending, ready};

    #[test]
    fn a_stop_gives_up_the_entry_while_it_waits_for_a_standby() {
        let is_handed_over = Cell::new(false);
        let hand_over = async { is_handed_over.set(true) };
        assert_eq!(prepare(End::Stop, pending(), hand_over).now_or_never(), None);
        assert!(is_handed_over.get());
    }

    #[test]
    fn only_a_stop_waits_for_the_entry() {
        assert_eq!(prepare(End::Stop, ready(()), pending()).now_or_never(), None);
        assert_eq!(prepare(End::Restart, ready(()), pending()).now_or_never(), Some(End::Restart));
    }
}
