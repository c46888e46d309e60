//! The daemon's process, as systemd and `/proc` show it, and the version of its binary.

use super::Target;
use super::user_and_service::systemctl_output;
use jaco_cli::exports::ssh::printable;
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process(Pid);

impl Process {
    /// Returns the main process of the service, if there is one.
    pub(super) fn of_service() -> Option<Process> {
        let pid = systemctl_output(&["show", "--property", "MainPID", "--value", "jaco.service"])?;
        Pid::from_raw(pid.trim().parse().ok()?).map(Process)
    }

    /// Returns a path to its binary, if that was the target's and has been replaced since.
    pub(super) fn replaced_binary(self, target: &Target) -> Option<PathBuf> {
        let link = PathBuf::from(format!("/proc/{}/exe", self.0));
        let replaced = target.prefix.canonicalize().ok()?.join("jaco (deleted)");
        (fs::read_link(&link).ok()? == replaced).then_some(link)
    }

    /// Returns `None` once the process has ended.
    pub(super) fn activity(self) -> Option<Activity> {
        Activity::parse(&fs::read_to_string(format!("/proc/{}/stat", self.0)).ok()?)
    }

    pub(super) fn kill(self) {
        // It may have ended by itself.
        let _ = kill_process(self.0, Signal::KILL);
    }
}

/// Returns the version that a binary prints, or the reason why it prints none.
pub(crate) fn version_of(binary: &Path) -> Result<String, String> {
    let output =
        Command::new(binary).arg("--version").output().map_err(|error| error.to_string())?;
    let version = printable(String::from_utf8_lossy(&output.stdout).trim());
    match jaco_release::Version::parse(&version) {
        _ if !output.status.success() => Err(output.status.to_string()),
        Some(_) => Ok(version),
        None => Err("it is not jaco".to_owned()),
    }
}

/// The signs of life of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Activity {
    /// Its main thread runs, or waits for a processor or a disk.
    is_busy: bool,
    /// The processor time of all its threads and ended children.
    ticks: u64,
}

impl Activity {
    /// Parses proc_pid_stat(5). Returns `None` for a process that has ended.
    fn parse(stat: &str) -> Option<Activity> {
        let mut fields = stat.rsplit_once(") ")?.1.split(' ');
        let state = fields.next().filter(|state| !matches!(*state, "Z" | "X"))?;
        let ticks = fields.skip(10).take(4).filter_map(|field| field.parse::<u64>().ok()).sum();
        Some(Activity { is_busy: matches!(state, "R" | "D"), ticks })
    }

    pub(super) fn has_advanced_from(self, earlier: Activity) -> bool {
        self.is_busy || self.ticks != earlier.ticks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_advances_while_it_works_or_waits_for_the_disk() {
        let stat = |state, system| {
            Activity::parse(&format!("7 (a) S) {state} 1 7 7 0 -1 64 90 0 3 0 5 {system} 0 0 20 0"))
        };
        let advances =
            |state, system| stat(state, system).unwrap().has_advanced_from(stat('S', 2).unwrap());
        assert!(advances('R', 2) && advances('D', 2) && advances('S', 3));
        assert!(!advances('S', 2) && !advances('T', 2));
        assert_eq!(stat('Z', 2), None);
    }
}
