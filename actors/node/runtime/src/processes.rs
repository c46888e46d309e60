//! Finds and signals the processes of containers by their cgroup, without the engine.

use crate::jobs::children_first::{self, Delivery};
use jaco_kit::task;
use jaco_runtime_core::{EngineFault, Processes};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

pub(crate) const POLL_EVERY: Duration = Duration::from_millis(50);
const SHELLS: [&str; 6] = ["sh", "ash", "bash", "dash", "ksh", "zsh"];

/// Returns the containers that have a process, or `None` if `/proc` hides other users' processes.
pub(crate) async fn find(containers: BTreeSet<String>, socket: &Path) -> Option<Processes> {
    // The engine comes first: once it is gone, it starts nothing that the search could miss.
    let refusal = tokio::net::UnixStream::connect(socket).await.err().map(|error| error.kind());
    let is_engine_gone =
        matches!(refusal, Some(ErrorKind::NotFound | ErrorKind::ConnectionRefused));
    let search = move || {
        fs::read_to_string("/proc/1/cgroup").ok()?;
        let all: BTreeSet<String> = all().map(|(_, cgroups)| cgroups).collect();
        let runs = |container: &String| all.iter().any(|cgroups| is_in(cgroups, container));
        Some(Processes { running: containers.into_iter().filter(runs).collect(), is_engine_gone })
    };
    tokio::task::spawn_blocking(search).await.ok()?
}

/// Kills all processes of a container, or sends SIGTERM to those whose parent is outside of it.
pub fn terminate(container: &str, by_force: bool) -> Result<(), EngineFault> {
    let pids: Vec<Pid> = of(container).collect();
    let is_top =
        |pid: &&Pid| parent_and_session(**pid).is_none_or(|(parent, _)| !pids.contains(&parent));
    for pid in pids.iter().filter(|pid| by_force || is_top(pid)) {
        match kill_process(*pid, if by_force { Signal::KILL } else { Signal::TERM }) {
            Ok(()) | Err(Errno::SRCH) => {}
            Err(error) => {
                return Err(EngineFault { op: "signal", reason: error.to_string(), retry: true });
            }
        }
    }
    Ok(())
}

/// Signals the process group of a command in a container.
pub(crate) fn signal_group(container: &str, leader: Pid, signal: Signal) {
    if !belongs_to(container, leader) {
        return;
    }
    // A shell answers SIGINT only after its programs have ended.
    if signal != Signal::INT && children_first::is_needed(container) {
        let delivery = Delivery::begin(container, suspend_command(container, leader), signal);
        tokio::spawn(task::isolated("signal-command", delivery.finish()));
        return;
    }
    // The command may just have ended.
    let _ = kill_process_group(leader, signal);
}

/// Kills a command in a container, with all that it has started. The engine has no call for that.
pub(crate) fn kill_command(container: &str, leader: Pid) {
    Delivery::begin(container, suspend_command(container, leader), Signal::KILL).finish_now();
}

/// Sends SIGTERM to a command in a container and to all that it has started, and completes when they
/// have ended.
pub(crate) async fn terminate_command(container: &str, leader: Pid) {
    let mut members = suspend_command(container, leader);
    Delivery::begin(container, members.clone(), Signal::TERM).finish().await;
    // An interactive shell ignores SIGTERM.
    if shell_arguments(leader).is_some_and(|words| words.iter().all(|word| word.starts_with('-'))) {
        members.retain(|pid| *pid != leader);
        until_gone(container, &members).await;
        sleep(POLL_EVERY).await;
        signal_each(container, &[leader], Signal::HUP);
    }
    members.push(leader);
    until_gone(container, &members).await;
}

/// Suspends a command with all that it has started, and returns those processes. If they ended one
/// by one, the reader of a pipe would take the death of its writer for the end of input.
pub(crate) fn suspend_command(container: &str, leader: Pid) -> Vec<Pid> {
    let mut suspended = Vec::new();
    loop {
        let is_related = |pid: &Pid| {
            let Some((parent, session)) = parent_and_session(*pid) else { return false };
            *pid == leader || session == leader || suspended.contains(&parent)
        };
        let found = pids().filter(|pid| !suspended.contains(pid)).filter(is_related);
        let found: Vec<Pid> = found.filter(|pid| belongs_to(container, *pid)).collect();
        if found.is_empty() {
            return suspended;
        }
        signal_each(container, &found, Signal::STOP);
        suspended.extend(found);
    }
}

/// Signals those of the processes that are still in the container.
pub(crate) fn signal_each(container: &str, pids: &[Pid], signal: Signal) {
    for pid in pids.iter().filter(|pid| belongs_to(container, **pid)) {
        match kill_process(*pid, signal) {
            // The process may just have ended.
            Ok(()) | Err(Errno::SRCH) => {}
            Err(error) => tracing::warn!(container, %error, "cannot signal a process"),
        }
    }
}

/// Completes when none of the processes runs in the container.
pub(crate) async fn until_gone(container: &str, pids: &[Pid]) {
    while pids.iter().any(|pid| runs_in(container, *pid)) {
        sleep(POLL_EVERY).await;
    }
}

/// Returns true for a process of the container that is no zombie.
pub(crate) fn runs_in(container: &str, pid: Pid) -> bool {
    let is_alive = stat_fields(pid).is_some_and(|fields| !fields.trim_start().starts_with('Z'));
    is_alive && belongs_to(container, pid)
}

/// Returns true until a process has been reaped.
pub(crate) fn exists(pid: Pid) -> bool {
    stat_fields(pid).is_some()
}

/// Returns the children of a process, with those that it has yet to reap.
pub(crate) fn children_of(parent: Pid) -> Vec<Pid> {
    let is_child = |pid: &Pid| parent_and_session(*pid).is_some_and(|(found, _)| found == parent);
    pids().filter(is_child).collect()
}

/// Returns the name of a process's program, without its directory, and its arguments.
pub(crate) fn command_line(pid: Pid) -> Option<(String, Vec<String>)> {
    let bytes = fs::read(format!("/proc/{}/cmdline", pid.as_raw_nonzero())).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let mut words = text.split_terminator('\0');
    // The name of a login shell starts with a dash.
    let program = words.next()?.rsplit('/').next()?.trim_start_matches('-');
    Some((program.to_owned(), words.map(str::to_owned).collect()))
}

/// Returns the arguments of a process if it is a shell, also as the interpreter of a script.
pub(crate) fn shell_arguments(pid: Pid) -> Option<Vec<String>> {
    let (program, arguments) = command_line(pid)?;
    SHELLS.contains(&program.as_str()).then_some(arguments)
}

/// If the engine runs in another PID namespace, its pids name other processes here.
pub(crate) fn belongs_to(container: &str, pid: Pid) -> bool {
    cgroups_of(pid).is_some_and(|cgroups| is_in(&cgroups, container))
}

/// Returns true if the kernel shows a process of the container. It reads all of `/proc`.
pub fn has_process(container: &str) -> bool {
    of(container).next().is_some()
}

/// The processes of a container.
pub(crate) fn of(container: &str) -> impl Iterator<Item = Pid> {
    all().filter(move |(_, cgroups)| is_in(cgroups, container)).map(|(pid, _)| pid)
}

/// Every process with the text of its `/proc/PID/cgroup`.
pub(crate) fn all() -> impl Iterator<Item = (Pid, String)> {
    pids().filter_map(|pid| Some((pid, cgroups_of(pid)?)))
}

fn pids() -> impl Iterator<Item = Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
}

fn cgroups_of(pid: Pid) -> Option<String> {
    fs::read_to_string(format!("/proc/{}/cgroup", pid.as_raw_nonzero())).ok()
}

pub(crate) fn parent_of(pid: Pid) -> Option<Pid> {
    parent_and_session(pid).map(|(parent, _)| parent)
}

fn parent_and_session(pid: Pid) -> Option<(Pid, Pid)> {
    let fields = stat_fields(pid)?;
    let field = |at| Pid::from_raw(fields.split_ascii_whitespace().nth(at)?.parse().ok()?);
    Some((field(1)?, field(3)?))
}

/// Reads proc_pid_stat(5) after its second field, which is a name of any bytes.
fn stat_fields(pid: Pid) -> Option<String> {
    let stat = fs::read(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    Some(str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?.to_owned())
}

/// Returns true if `/proc/PID/cgroup` names a container. Only a whole id counts.
fn is_in(cgroups: &str, container: &str) -> bool {
    container.len() == 64 && cgroups.split(['/', '-', '.', '\n']).any(|part| part == container)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_found_under_both_cgroup_drivers_and_by_its_whole_id_only() {
        let id = "ab".repeat(32);
        let systemd = format!("0::/system.slice/docker-{id}.scope\n");
        assert!(is_in(&systemd, &id));
        assert!(is_in(&format!("4:memory:/docker/{id}\n0::/\n"), &id));
        for other in ["", "system", "docker", &"cd".repeat(32)] {
            assert!(!is_in(&systemd, other), "{other}");
        }
    }
}
