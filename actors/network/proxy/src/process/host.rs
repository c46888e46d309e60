//! Finds out without a daemon whether one runs on this host, and whether its unit was stopped.

use super::cover::Cover;
use crate::HOST_LOCK;
use jaco_proxy_core::DaemonId;
use std::io;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

/// The flag `__SO_ACCEPTCON`. The connections to a socket are listed under its name too.
const LISTENING: &str = "00010000";

const UNIT_INTERVAL: Duration = Duration::from_secs(2);

/// A restart also passes through `inactive`, so only this many answers in a row mean a stop.
const INACTIVE_ANSWERS: u32 = 3;

const SYSTEMD_TIMEOUT: Duration = Duration::from_secs(30);

/// Calls wait meanwhile, and a daemon kills a proxy that does not answer for 10 s.
const MAIN_PID_TIMEOUT: Duration = Duration::from_secs(3);

/// Like [`running_daemon`], but under systemd also finds version 0.1.0, which takes no lock.
pub(super) async fn daemon_of_any_version() -> io::Result<Option<DaemonId>> {
    let running = running_daemon().await?;
    if running.is_some() || !is_under_systemd() {
        return Ok(running);
    }
    let arguments = ["show", "--property", "MainPID", "--value", "jaco.service"];
    let answer = systemctl(&arguments, MAIN_PID_TIMEOUT).await.unwrap_or_default();
    Ok(answer.parse::<u64>().ok().filter(|pid| *pid != 0).map(DaemonId))
}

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
pub(super) async fn until_unit_stops(cover: &Cover) {
    // systemd also calls a unit inactive that does not exist.
    if !is_under_systemd() || !unit_is("active").await {
        return std::future::pending().await;
    }
    let mut answers = 0;
    while answers < INACTIVE_ANSWERS {
        sleep(UNIT_INTERVAL).await;
        let is_stopped =
            !cover.has_daemon() && is_without_daemon().await && unit_is("inactive").await;
        answers = if is_stopped { answers + 1 } else { 0 };
    }
    tracing::info!("the unit was stopped while no daemon ran");
}

/// Asks for the socket's unit, which stops with the service but outlasts an exit of the daemon.
async fn unit_is(state: &str) -> bool {
    let answer = systemctl(&["is-active", "jaco.socket"], SYSTEMD_TIMEOUT).await;
    answer.is_ok_and(|answer| answer == state)
}

fn is_under_systemd() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

async fn systemctl(arguments: &[&str], within: Duration) -> io::Result<String> {
    let mut command = Command::new("systemctl");
    command.args(arguments).env_remove("NOTIFY_SOCKET").kill_on_drop(true);
    let output = timeout(within, command.output()).await??;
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
