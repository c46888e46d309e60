//! Finds and signals the processes of containers by their cgroup, without the engine.

use jaco_runtime_core::{EngineFault, Processes};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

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
pub(crate) fn terminate(container: &str, by_force: bool) -> Result<(), EngineFault> {
    let pids: Vec<Pid> = of(container).collect();
    let is_first =
        |pid: &&Pid| parent_and_session(**pid).is_none_or(|(parent, _)| !pids.contains(&parent));
    for pid in pids.iter().filter(|pid| by_force || is_first(pid)) {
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
    if belongs_to(container, leader) {
        // The command may just have ended.
        let _ = kill_process_group(leader, signal);
    }
}

/// Kills a command in a container, with all that it has started. The engine has no call for that.
pub(crate) fn kill_command(container: &str, leader: Pid) {
    let mut stopped = Vec::new();
    // All stop first, or the reader of a pipe would take the death of its writer for the end of input.
    loop {
        let is_related = |pid: &Pid| {
            let Some((parent, session)) = parent_and_session(*pid) else { return false };
            *pid == leader || session == leader || stopped.contains(&parent)
        };
        let found = pids().filter(|pid| !stopped.contains(pid)).filter(is_related);
        let found: Vec<Pid> = found.filter(|pid| belongs_to(container, *pid)).collect();
        if found.is_empty() {
            break;
        }
        found.iter().for_each(|pid| _ = kill_process(*pid, Signal::STOP));
        stopped.extend(found);
    }
    for pid in stopped {
        match kill_process(pid, Signal::KILL) {
            Ok(()) | Err(Errno::SRCH) => {}
            Err(error) => tracing::warn!(container, %error, "cannot kill a command"),
        }
    }
}

/// If the engine runs in another PID namespace, its pids name other processes here.
pub(crate) fn belongs_to(container: &str, pid: Pid) -> bool {
    cgroups_of(pid).is_some_and(|cgroups| is_in(&cgroups, container))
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

/// Reads proc_pid_stat(5), whose second field is a name of any bytes.
fn parent_and_session(pid: Pid) -> Option<(Pid, Pid)> {
    let stat = fs::read(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    let fields = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    let field = |at| Pid::from_raw(fields.split_ascii_whitespace().nth(at)?.parse().ok()?);
    Some((field(1)?, field(3)?))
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
