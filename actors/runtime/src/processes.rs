//! Finds and signals the processes of containers by their cgroup, without the engine.

use jaco_runtime_core::{EngineFault, Processes};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};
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
    let is_first = |pid: &&Pid| parent(**pid).is_none_or(|parent| !pids.contains(&parent));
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

/// The processes of a container.
pub(crate) fn of(container: &str) -> impl Iterator<Item = Pid> {
    all().filter_map(move |(pid, cgroups)| is_in(&cgroups, container).then_some(pid))
}

/// Every process with the text of its `/proc/PID/cgroup`.
pub(crate) fn all() -> impl Iterator<Item = (Pid, String)> {
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        Some((pid, fs::read_to_string(entry.path().join("cgroup")).ok()?))
    })
}

fn parent(pid: Pid) -> Option<Pid> {
    let status = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero())).ok()?;
    Pid::from_raw(status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()?)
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
