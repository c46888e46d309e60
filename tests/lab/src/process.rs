//! Finds the processes of a lab through /proc.
//!
//! Processes are selected by network namespace and cgroup, never by name alone or by a stored PID,
//! so unrelated processes cannot be signalled.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};

/// A process and the name of its program.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Process {
    pub(crate) pid: i32,
    pub(crate) program: String,
}

/// Returns the start time in clock ticks since boot, or `None` for a missing or zombie process.
pub(crate) fn start_time(pid: u32) -> Option<u64> {
    parse_start_time(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// The parenthesized program name may contain any byte, so fields count from the last `)`.
fn parse_start_time(stat: &str) -> Option<u64> {
    let (_, fields) = stat.rsplit_once(") ")?;
    let fields: Vec<&str> = fields.split(' ').collect();
    match fields.first()? {
        &"Z" | &"X" => None,
        _ => fields.get(19)?.parse().ok(),
    }
}

pub(crate) fn parent(pid: i32) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
}

/// Returns the live children of some processes, whatever their namespaces are.
pub(crate) fn children_of(parents: &[Process]) -> Vec<Process> {
    let is_listed = |pid: u32| parents.iter().any(|process| process.pid.cast_unsigned() == pid);
    all_pids().filter(|pid| parent(*pid).is_some_and(is_listed)).filter_map(live).collect()
}

fn all_pids() -> impl Iterator<Item = i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Identity of a namespace, shared by its file in /proc and its bind mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Namespace {
    device: u64,
    inode: u64,
}

impl Namespace {
    /// Returns the namespace mounted on `file`, if any.
    ///
    /// Never returns the caller's own namespace, so that a bug cannot kill every process on the
    /// machine.
    pub(crate) fn mounted_on(file: &Path) -> Option<Self> {
        let found = Self::of(file)?;
        let own = Self::of(Path::new("/proc/self/ns/net"))?;
        (found.device == own.device && found != own).then_some(found)
    }

    fn of(file: &Path) -> Option<Self> {
        let metadata = fs::metadata(file).ok()?;
        Some(Self { device: metadata.dev(), inode: metadata.ino() })
    }

    /// Live processes whose network is this namespace.
    pub(crate) fn processes(self) -> Vec<Process> {
        Self::processes_in(&[self])
    }

    /// Live processes whose network is one of these namespaces. Reads /proc only once.
    pub(crate) fn processes_in(namespaces: &[Self]) -> Vec<Process> {
        let network_of = |pid: i32| Self::of(Path::new(&format!("/proc/{pid}/ns/net")));
        all_pids()
            .filter(|pid| network_of(*pid).is_some_and(|found| namespaces.contains(&found)))
            .filter_map(live)
            .collect()
    }
}

/// Control groups called `name` directly below each hierarchy.
pub(crate) fn control_groups(name: &str) -> Vec<PathBuf> {
    let root = Path::new("/sys/fs/cgroup");
    let hierarchies = fs::read_dir(root).into_iter().flatten().flatten().map(|entry| entry.path());
    hierarchies
        .chain([root.to_owned()])
        .map(|hierarchy| hierarchy.join(name))
        .filter(|group| group.is_dir())
        .collect()
}

/// Live processes in a control group and all below it.
pub(crate) fn processes_below(group: &Path) -> BTreeSet<Process> {
    let pids = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
    let mut found: BTreeSet<Process> =
        pids.lines().filter_map(|pid| pid.parse().ok()).filter_map(live).collect();
    for child in directories_in(group) {
        found.extend(processes_below(&child));
    }
    found
}

/// Sub-directories of a directory; none when it is gone.
pub(crate) fn directories_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter(|e| e.file_type().is_ok_and(|t| t.is_dir())).map(|e| e.path()).collect()
}

fn live(pid: i32) -> Option<Process> {
    start_time(pid.try_into().ok()?)?;
    let program = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
    Some(Process { pid, program: program.trim().to_owned() })
}

/// Sends a signal, ignoring a process that has already exited.
pub(crate) fn signal(process: &Process, signal: Signal) {
    if let Some(pid) = Pid::from_raw(process.pid) {
        let _already_gone = kill_process(pid, signal);
    }
    if signal == Signal::KILL {
        thaw(process);
    }
}

/// With cgroup v1, a process of a paused container dies only once its group is thawed.
fn thaw(process: &Process) {
    let groups = fs::read_to_string(format!("/proc/{}/cgroup", process.pid)).unwrap_or_default();
    let group = groups.lines().find_map(|line| Some(line.split_once(":freezer:")?.1));
    let Some(group) = group else { return };
    let state = format!("/sys/fs/cgroup/freezer{group}/freezer.state");
    if fs::read_to_string(&state).is_ok_and(|state| state.trim() != "THAWED") {
        let _already_gone = fs::write(state, "THAWED");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_times_survive_odd_program_names() {
        let fields: Vec<String> = (3..=30).map(|field| field.to_string()).collect();
        let stat = format!("7 (a ) R b) S {}", fields[1..].join(" "));
        assert_eq!(parse_start_time(&stat), Some(22));
        assert_eq!(parse_start_time(&stat.replace(") S", ") Z")), None);
        assert_eq!(parse_start_time("nonsense"), None);
    }

    #[test]
    fn the_own_namespace_is_never_a_target() {
        assert_eq!(Namespace::mounted_on(Path::new("/proc/self/ns/net")), None);
        assert_eq!(Namespace::mounted_on(Path::new("/proc/self/stat")), None);
    }
}
