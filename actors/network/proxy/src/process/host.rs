//! Finds out without a daemon whether one runs on this host, and whether its unit was stopped.

use super::unattended::UnattendedMode;
use crate::HOST_LOCK;
use jaco_proxy_core::{DaemonId, StopDetector, UnitState};
use std::io;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

/// The flag `__SO_ACCEPTCON`. The connections to a socket are listed under its name too.
const LISTENING: &str = "00010000";

const UNIT_INTERVAL: Duration = Duration::from_secs(2);

/// The interval while the unit has failed or is unknown, which can last for good.
const IDLE_UNIT_INTERVAL: Duration = Duration::from_secs(10);

const SYSTEMD_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the daemon that holds the host's lock, also a frozen one. It does not connect to the
/// lock, whose queue nothing empties.
pub(super) async fn running_daemon() -> io::Result<Option<DaemonId>> {
    let sockets = tokio::fs::read("/proc/net/unix").await?;
    Ok(lock_holder(&String::from_utf8_lossy(&sockets)))
}

/// Identifies a daemon by the inode of its lock.
fn lock_holder(sockets: &str) -> Option<DaemonId> {
    sockets.lines().find_map(|line| {
        let columns = line.strip_suffix(HOST_LOCK)?.split_whitespace();
        match Vec::from_iter(columns)[..] {
            [_, _, _, LISTENING, _, _, inode, "@"] => inode.parse().ok().map(DaemonId),
            _ => None,
        }
    })
}

pub(super) async fn is_without_daemon() -> bool {
    matches!(running_daemon().await, Ok(None))
}

/// Completes after a `systemctl stop` that has found no daemon to pass it on.
pub(super) async fn until_unit_stops(unattended: &UnattendedMode) {
    if !is_under_systemd() {
        return std::future::pending().await;
    }
    let mut detector = StopDetector::default();
    loop {
        let has_daemon = unattended.has_daemon() || !is_without_daemon().await;
        // Each question starts a process, so none is asked in normal operation.
        let state = if has_daemon && detector.was_active() {
            UnitState::Unknown
        } else {
            socket_unit_state().await
        };
        detector.record(state, has_daemon);
        if detector.is_stopped() {
            return tracing::info!("the unit was stopped while no daemon ran");
        }
        sleep(if detector.was_active() { UNIT_INTERVAL } else { IDLE_UNIT_INTERVAL }).await;
    }
}

async fn socket_unit_state() -> UnitState {
    match systemctl(&["is-active", "jaco.socket"]).await.as_deref() {
        Ok("active") => UnitState::Active,
        Ok("inactive") => UnitState::Inactive,
        Ok("failed") => UnitState::Failed,
        _ => UnitState::Unknown,
    }
}

fn is_under_systemd() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

async fn systemctl(arguments: &[&str]) -> io::Result<String> {
    let mut command = Command::new("systemctl");
    command.args(arguments).env_remove("NOTIFY_SOCKET").kill_on_drop(true);
    let output = timeout(SYSTEMD_TIMEOUT, command.output()).await??;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listener_with_the_name_of_the_lock_is_a_daemon() {
        let others = "Num       RefCount Protocol Flags    Type St Inode Path\n\
            0000000000000000: 00000002 00000000 00000000 0001 02     0 @jaco member\n\
            0000000000000000: 00000002 00000000 00010000 0001 01   811 /tmp/jaco member\n";
        assert_eq!(lock_holder(others), None);
        let lock = "0000000000000000: 00000002 00000000 00010000 0001 01 90210 @jaco member\n";
        assert_eq!(lock_holder(&format!("{others}{lock}")), Some(DaemonId(90_210)));
    }
}
