//! Finds and kills the proxy processes of a host, which outlive its daemon.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use rustix::process::Signal;

use crate::hosts::host::Host;
use crate::process::{self, Namespace, Process};
use crate::until_true;

/// Timeout for killed processes to disappear.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

impl Host {
    /// Returns the process IDs of the host's proxies, including retired ones, the oldest first.
    #[must_use]
    pub fn proxies(&self) -> Vec<u32> {
        let mut pids =
            Vec::from_iter(self.proxy_processes().iter().map(|proxy| proxy.pid.unsigned_abs()));
        pids.sort_by_cached_key(|pid| process::start_time(*pid));
        pids
    }

    /// Sends SIGKILL to the present proxies and waits for their end. A running daemon starts another.
    pub fn kill_proxies(&self) -> Result<()> {
        let killed = self.proxy_processes();
        killed.iter().for_each(|proxy| process::signal(proxy, Signal::KILL));
        // The sockets stay open until the last thread has ended.
        let has_ended = |proxy: &Process| {
            let threads = fs::read_dir(format!("/proc/{}/task", proxy.pid));
            process::start_time(proxy.pid.unsigned_abs()).is_none()
                && threads.map_or(0, Iterator::count) <= 1
        };
        until_true("the proxies to die", KILL_TIMEOUT, || Ok(killed.iter().all(has_ended)))
    }

    fn proxy_processes(&self) -> Vec<Process> {
        let namespace = Namespace::mounted_on(&self.layout.net_namespace());
        let mut processes = namespace.map(Namespace::processes).unwrap_or_default();
        processes.retain(is_proxy);
        // A proxy runs `systemctl`, and that child has the proxy's command line until its exec.
        let pids = Vec::from_iter(processes.iter().map(|proxy| proxy.pid.unsigned_abs()));
        processes.retain(|proxy| {
            process::parent(proxy.pid).is_some_and(|parent| !pids.contains(&parent))
        });
        processes
    }
}

/// Recognises the command line `jacod proxy DIRECTORY`.
fn is_proxy(process: &Process) -> bool {
    let line = fs::read_to_string(format!("/proc/{}/cmdline", process.pid)).unwrap_or_default();
    let words = Vec::from_iter(line.split_terminator('\0'));
    matches!(words[..], [.., "proxy", directory] if directory.ends_with("/proxy"))
}
