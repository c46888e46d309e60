//! systemd integration: readiness, watchdog and the file descriptor store (sd_notify(3)). Without
//! `NOTIFY_SOCKET`, notifications are skipped.

use jaco_kit::{Branch, Supervisor, task};
use jaco_wiring::HealthStatus;
use rustix::net::{
    SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketAddrUnix, sendmsg_addr,
};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::process::Output;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Requests that wait for systemd: enough to empty a full store, fill it and empty it again.
pub(crate) const STORE_REQUESTS_MAX: usize = 4_096;

/// The longest time that [`stop_cause`] takes. On a busy host, systemd answers only after seconds.
pub(crate) const STOP_CAUSE_WITHIN: Duration = Duration::from_secs(10);

const UNIT: &str = "jaco.service";

pub(crate) fn ready() {
    send("READY=1", None);
}

pub(crate) fn reloading() {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    let micros = now.tv_sec * 1_000_000 + now.tv_nsec / 1_000;
    send(&format!("RELOADING=1\nMONOTONIC_USEC={micros}"), None);
}

/// Sets the line that `systemctl status` shows.
pub(crate) fn status(text: &str) {
    send(&format!("STATUS={text}"), None);
}

pub(crate) fn stopping() {
    send("STOPPING=1", None);
}

/// Asks for this much time from now, before systemd kills a daemon that stops.
pub(crate) fn extend_timeout(time: Duration) {
    send(&format!("EXTEND_TIMEOUT_USEC={}", time.as_micros()), None);
}

/// Returns true if the whole host is shutting down, or `None` if systemd gives no clear result in time.
pub(crate) async fn is_host_stopping(within: Duration) -> Option<bool> {
    match systemctl(&["is-system-running"], within).await? {
        Ok(output) => match output.stdout.trim_ascii() {
            b"" | b"unknown" => None,
            state => Some(state == b"stopping"),
        },
        // A host without systemd.
        Err(_) => Some(false),
    }
}

/// The cause of a SIGTERM.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StopCause {
    /// The host shuts down.
    Shutdown,
    /// `systemctl stop`.
    Stop,
    /// `systemctl restart`, or a signal that systemd has not sent.
    Restart,
    /// The daemon runs without systemd, which counts as a restart.
    Signal,
    /// systemd runs the daemon, but does not answer.
    Unknown,
}

impl StopCause {
    /// Returns true if no other daemon follows, or none may. Taking a restart for a stop interrupts a
    /// database, but the opposite mistake loses its last writes.
    pub(crate) fn is_for_good(self) -> bool {
        match self {
            StopCause::Shutdown | StopCause::Stop | StopCause::Unknown => true,
            StopCause::Restart | StopCause::Signal => false,
        }
    }
}

/// Asks systemd why the daemon has received SIGTERM.
pub(crate) async fn stop_cause() -> StopCause {
    let within = STOP_CAUSE_WITHIN / 2;
    if is_host_stopping(within).await == Some(true) {
        return StopCause::Shutdown;
    }
    if service_manager().is_none() {
        return StopCause::Signal;
    }
    let jobs = systemctl(&["list-jobs", "--no-legend", UNIT], within).await;
    cause_in_jobs(jobs.and_then(Result::ok))
}

fn cause_in_jobs(answer: Option<Output>) -> StopCause {
    let Some(jobs) = answer.filter(|answer| answer.status.success()) else {
        return StopCause::Unknown;
    };
    if has_stop_job(&String::from_utf8_lossy(&jobs.stdout)) {
        StopCause::Stop
    } else {
        StopCause::Restart
    }
}

/// Reads the columns of `systemctl list-jobs`: the job's number, unit, type and state.
fn has_stop_job(jobs: &str) -> bool {
    jobs.lines().any(|job| job.split_whitespace().skip(1).take(2).eq([UNIT, "stop"]))
}

/// Returns `None` if systemd does not answer in time.
async fn systemctl(arguments: &[&str], within: Duration) -> Option<io::Result<Output>> {
    let mut systemctl = tokio::process::Command::new("systemctl");
    let result = systemctl.args(arguments).kill_on_drop(true).output();
    tokio::time::timeout(within, result).await.ok()
}

/// A change to the socket with this name in systemd's file descriptor store.
#[derive(Debug)]
pub(crate) enum StoreRequest {
    Add(String, OwnedFd),
    Remove(String),
}

/// Starts a thread that sends requests in order, because a burst of them fills systemd's queue and
/// blocks the sender. Returns `None` without systemd.
pub(crate) fn start_store_writer() -> io::Result<Option<mpsc::Sender<StoreRequest>>> {
    if service_manager().is_none() {
        return Ok(None);
    }
    let (requests, mut inbox) = mpsc::channel(STORE_REQUESTS_MAX);
    task::thread(Branch::Root, "socket-store", move || {
        while let Some(request) = inbox.blocking_recv() {
            match request {
                StoreRequest::Add(name, socket) => {
                    send(&format!("FDSTORE=1\nFDPOLL=0\nFDNAME={name}"), Some(socket.as_fd()));
                }
                StoreRequest::Remove(name) => {
                    send(&format!("FDSTOREREMOVE=1\nFDNAME={name}"), None);
                }
            }
        }
    })?;
    Ok(Some(requests))
}

/// Sends one notification, optionally with a socket. A failure is only logged.
fn send(message: &str, socket: Option<BorrowedFd<'_>>) {
    let Some(to) = service_manager() else { return };
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if socket.is_some() {
        control.push(SendAncillaryMessage::ScmRights(socket.as_slice()));
    }
    let text = [IoSlice::new(message.as_bytes())];
    let sent = UnixDatagram::unbound()
        .and_then(|from| Ok(sendmsg_addr(&from, &to, &text, &mut control, SendFlags::NOSIGNAL)?));
    if let Err(error) = sent {
        tracing::debug!(%error, "cannot notify the service manager");
    }
}

/// Returns the address in `NOTIFY_SOCKET`.
pub(crate) fn service_manager() -> Option<SocketAddrUnix> {
    let path = std::env::var("NOTIFY_SOCKET").ok()?;
    let address = match path.strip_prefix('@') {
        Some(name) => SocketAddrUnix::new_abstract_name(name.as_bytes()),
        None => SocketAddrUnix::new(path.as_str()),
    };
    address.ok()
}

/// Pings the watchdog after each health check that passes. With four checks per interval, one slow
/// response does not end the daemon. Returns if the watchdog is not enabled.
pub(crate) async fn watchdog(supervisor: Supervisor, health: watch::Receiver<HealthStatus>) {
    let micros = std::env::var("WATCHDOG_USEC").ok().and_then(|text| text.parse::<u64>().ok());
    let Some(micros) = micros.filter(|micros| *micros > 0) else { return };
    let mut every = tokio::time::interval(Duration::from_micros(micros.div_ceil(4)));
    loop {
        every.tick().await;
        if health.borrow().needs_restart {
            tracing::error!("the log is not applied although the disk works; asking for a restart");
            continue;
        }
        match supervisor.check_health().await {
            Ok(()) => task::blocking(|| send("WATCHDOG=1", None)).await,
            Err(problem) => tracing::error!(problem, "health check failed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    #[test]
    fn a_systemd_that_cannot_be_asked_may_be_stopping_the_daemon() {
        let silent = |status| {
            let status = ExitStatus::from_raw(status);
            Some(Output { status, stdout: Vec::new(), stderr: Vec::new() })
        };
        assert!(cause_in_jobs(None).is_for_good());
        assert!(cause_in_jobs(silent(1 << 8)).is_for_good());
        assert!(!cause_in_jobs(silent(0)).is_for_good());
    }

    #[test]
    fn only_a_stop_job_of_the_daemons_unit_is_a_stop() {
        assert!(has_stop_job("812 jaco.socket  stop waiting\n811 jaco.service stop running\n"));
        for jobs in ["", "811 jaco.service restart running\n", "812 jaco.socket stop waiting\n"] {
            assert!(!has_stop_job(jobs), "{jobs}");
        }
    }
}
