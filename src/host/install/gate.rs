//! Restarts the daemon, and decides whether the new one may stay.

use super::health::{Health, Unmet};
use super::process::{Activity, Process};
use super::user_and_service::{spawn_systemctl, systemctl, systemctl_output};
use super::{Error, Target, configure};
use jaco_cli::exports::client::Client;
use jaco_cli::exports::cluster_view::{own_node, restart_costs_majority};
use jaco_cli::exports::server::Server;
use jaco_cli::exports::wait::{Pace, Waiter};
use jaco_cli::{Failure, Globals};
use jaco_daemon::Installation;
use jaco_endpoints::GetCluster;
use jaco_endpoints::view::ClusterView;
use jaco_membership::node_name;
use jaco_model::{ErrorCode, Millis};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

const PACE: Pace = Pace::every_ms(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A starting daemon that shows no activity for this long hangs. Singletons stop after 10 s.
const STALL_MAX: Millis = Millis(4_000);

/// The time for a started daemon to do again what the old one did.
const RECOVERY_MAX: Millis = Millis(45_000);

/// The time for which it must then keep running.
const PROBATION: Millis = Millis(2_000);

/// The time for the daemon to withdraw the leases of its data groups.
const WITHDRAWAL_MAX: Millis = Millis(10_000);

/// The daemon before its restart.
pub(crate) struct Gate {
    client: Client,
    /// The configured name of the node.
    pub(crate) node: String,
    pub(super) process: Option<Process>,
    before: Health,
    run_dir: PathBuf,
}

impl Gate {
    /// Looks at the daemon that runs now, if any. It starts none.
    pub(crate) fn observe(globals: &Globals, target: &Target) -> Result<Gate, Failure> {
        // This version may reject the file. Its daemon then fails the gate.
        let config = configure(target, &[]).map(|(_, loaded)| loaded.config).ok();
        let socket = config.as_ref().map_or(globals.socket(), |config| config.unix_socket.clone());
        let node = config.map_or("this host".to_owned(), |config| node_name(&config).to_string());
        let run_dir = socket.parent().map(Path::to_owned).unwrap_or_default();
        let mut globals = globals.with_server(Server::Socket(socket));
        globals.request_timeout = REQUEST_TIMEOUT;
        let is_active =
            target.systemd && systemctl_output(&["is-active", "jaco.service"]).is_some();
        let process = if is_active { Process::of_service() } else { None };
        let mut gate =
            Gate { client: Client::new(&globals)?, node, process, before: Health::Silent, run_dir };
        if process.is_some() {
            gate.before = gate.health();
        }
        Ok(gate)
    }

    /// Returns true if the cluster would have no majority during the restart.
    pub(crate) fn costs_majority(&self) -> bool {
        self.before.view().is_some_and(|view| {
            own_node(view, &self.node).is_some_and(|own| restart_costs_majority(view, own))
        })
    }

    /// Returns the cluster as the old daemon has shown it.
    pub(super) fn cluster_before(&self) -> Option<&ClusterView> {
        self.before.view()
    }

    /// Returns true if the old daemon has answered.
    pub(super) fn has_responded(&self) -> bool {
        !matches!(self.before, Health::Silent)
    }

    /// Lets this process outlive Ctrl-C and a lost terminal, so that no bad daemon is left behind.
    pub(crate) fn ignore_signals(&self) {
        let kinds = [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::terminate()];
        // A handler stays for the life of the process. Without one, the next run continues.
        self.client.block_on(async { kinds.into_iter().for_each(|kind| drop(signal(kind))) });
    }

    /// Has the daemon withdraw the leases of its data groups, until the result is dropped. A database
    /// would otherwise stop while a bad daemon is tried and replaced.
    pub(super) fn withdraw_leases(&self, warnings: &mut Vec<String>) -> Option<Installation> {
        let risk = "services with `standby: auto` stop if the daemon is away for 30 s, \
                    and those in sync after 10 s";
        let installation = match Installation::announce(&self.run_dir) {
            Ok(installation) => installation,
            // No daemon has run since the host's start.
            Err(_) if self.process.is_none() => return None,
            Err(error) => {
                warnings.push(format!("{}: {error}; {risk}", self.run_dir.display()));
                return None;
            }
        };
        let mut waiter = Waiter::new(PACE, WITHDRAWAL_MAX);
        while self.has_responded() && installation.has_leases() {
            if waiter.is_late() {
                warnings.push(format!("the cluster has not suspended automatic failover; {risk}"));
                break;
            }
            waiter.pause_thread();
        }
        Some(installation)
    }

    /// Restarts the service, and waits until the daemon does what the old one did.
    pub(super) fn pass(&self) -> Result<Option<ClusterView>, Unmet> {
        let process = self.start()?;
        let mut waiter = Waiter::new(PACE, RECOVERY_MAX);
        let mut healthy_at = None;
        loop {
            let health = self.health();
            if process.activity().is_none() {
                return Err(Unmet::new("start", "has ended soon after its start"));
            }
            health.has_kept_proxy(&self.before)?;
            let now = waiter.waited().0;
            match health.matches(&self.before, &self.node, jaco_release::VERSION) {
                Ok(()) if now >= *healthy_at.get_or_insert(now) + PROBATION.0 => {
                    return Ok(health.view().cloned());
                }
                Err(unmet) if waiter.is_late() => {
                    if matches!(health, Health::Silent) {
                        process.kill();
                    }
                    return Err(unmet);
                }
                Err(_) => healthy_at = None,
                Ok(()) => {}
            }
            waiter.pause_thread();
        }
    }

    /// Returns the new process once it has told systemd that it is ready.
    fn start(&self) -> Result<Process, Unmet> {
        let ended = || Unmet::new("start", "has ended before it was ready");
        let mut job = spawn_systemctl(&["restart", "jaco.service"])
            .map_err(|error| Unmet::new("start", format!("cannot be started ({error})")))?;
        let mut waiter = Waiter::without_deadline(PACE);
        let mut process = None;
        let mut last = Activity::default();
        let mut active_at = 0;
        let outcome = loop {
            let status = job.try_wait().ok().flatten();
            process = process
                .or_else(|| Process::of_service().filter(|running| Some(*running) != self.process));
            if let Some(status) = status {
                break if status.success() { process.ok_or_else(ended) } else { Err(ended()) };
            }
            let now = waiter.waited().0;
            match process.map(|process| (process, process.activity())) {
                None => active_at = now,
                Some((_, None)) => break Err(ended()),
                Some((_, Some(activity))) if activity.has_advanced_from(last) => {
                    last = activity;
                    active_at = now;
                }
                Some((hung, Some(_))) if now > active_at + STALL_MAX.0 => {
                    // It would not follow a request to stop.
                    hung.kill();
                    break Err(Unmet::new("progress", "has made no progress during its start"));
                }
                Some(_) => {}
            }
            waiter.pause_thread();
        };
        // This ends only the wait for the job, which the next job replaces.
        let _ = job.kill().and_then(|()| job.wait());
        outcome
    }

    /// Starts the daemon from the restored files, and waits until it serves again.
    pub(super) fn restart_old(&self) -> Result<(), Error> {
        systemctl(&["daemon-reload"])?;
        systemctl(&["restart", "jaco.service"])?;
        let mut waiter = Waiter::new(PACE, RECOVERY_MAX);
        let has_leader = |health: &Health| health.view().map(|view| view.leader.is_some());
        while has_leader(&self.health()) < has_leader(&self.before) && !waiter.is_late() {
            waiter.pause_thread();
        }
        Ok(())
    }

    fn health(&self) -> Health {
        match self.client.call_any_version(GetCluster {}) {
            Ok(view) => Health::Serves(Box::new(view)),
            Err(failure) => match failure.fault() {
                Some(fault) if fault.code != ErrorCode::Unreachable => {
                    Health::Refuses(fault.to_string())
                }
                _ => Health::Silent,
            },
        }
    }
}
