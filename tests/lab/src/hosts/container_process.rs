//! Finds and signals the processes in a host's containers, also while its engine does not answer.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use crate::hosts::host::Host;
use crate::process::{self, Process};

/// A process in a container. Signals are ignored once it has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerProcess(Process);

impl Host {
    /// Returns the processes in this host's containers that have `argument` in their command line.
    #[must_use]
    pub fn container_processes(&self, argument: &str) -> Vec<ContainerProcess> {
        let containers = process::directories_in(&self.docker_dir().join("containers"));
        let ids = containers.iter().filter_map(|directory| directory.file_name()?.to_str());
        let groups = ids.filter_map(|id| {
            process::control_groups(&format!("{}/{id}", self.layout.cgroup)).into_iter().next()
        });
        let processes = groups.flat_map(|group| process::processes_below(&group));
        processes.filter(|process| has_argument(process, argument)).map(ContainerProcess).collect()
    }
}

impl ContainerProcess {
    /// Returns its process ID on the machine.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.0.pid.unsigned_abs()
    }

    /// Returns the path under which the caller reaches the container's absolute path `inside`.
    #[must_use]
    pub fn path(&self, inside: &str) -> PathBuf {
        Path::new(&format!("/proc/{}/root", self.0.pid)).join(inside.trim_start_matches('/'))
    }

    /// Returns true if its container has mounted a path that contains this text.
    #[must_use]
    pub fn mounts(&self, text: &str) -> bool {
        let mounts = fs::read_to_string(format!("/proc/{}/mountinfo", self.0.pid));
        mounts.is_ok_and(|mounts| mounts.contains(text))
    }

    /// Freezes the process with SIGSTOP.
    pub fn pause(&self) {
        process::signal(&self.0, Signal::STOP);
    }

    /// Returns true once [`ContainerProcess::pause`] has stopped all threads, and false after its end.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        let threads = process::directories_in(Path::new(&format!("/proc/{}/task", self.0.pid)));
        let is_stopped = |thread: &PathBuf| {
            fs::read_to_string(thread.join("status")).is_ok_and(|text| text.contains("State:\tT"))
        };
        !threads.is_empty() && threads.iter().all(is_stopped)
    }

    pub fn resume(&self) {
        process::signal(&self.0, Signal::CONT);
    }

    /// Sends SIGKILL without waiting.
    pub fn kill(&self) {
        process::signal(&self.0, Signal::KILL);
    }
}

fn has_argument(process: &Process, argument: &str) -> bool {
    let line = fs::read(format!("/proc/{}/cmdline", process.pid)).unwrap_or_default();
    line.split(|byte| *byte == 0).any(|word| word == argument.as_bytes())
}
