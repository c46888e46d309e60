//! The lease watchdog: a process that kills containers whose lease has expired, and ends holds
//! whose deadline has passed.
//!
//! The daemon does both first. The watchdog covers a daemon that is dead or frozen and an engine
//! that hangs, so it needs neither: it reads deadlines from a file and finds a container's
//! processes by their cgroup. Only holds need the engine; see `hold/note.rs`. It runs only while
//! there are deadlines.

use crate::engine::Engine;
use crate::hold::Notes;
use crate::processes;
use jaco_kit::Clock;
use jaco_model::Millis;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Milliseconds that an expired container stays watched: a hung engine may still start it.
const WATCH_EXPIRED_MS: u64 = 600_000;

/// Not `leases.lock`: a watchdog of an earlier release may hold that one, and it ends no holds.
const LOCK_FILE: &str = "watchdog.lock";

/// Container ids, each with its deadline by [`Clock::since_boot`].
type KillList = BTreeMap<String, u64>;

/// The files that the daemon shares with its watchdog.
#[derive(Debug)]
pub struct Watchdog {
    directory: PathBuf,
    docker_host: String,
}

impl Watchdog {
    /// The argument of `jacod` that runs the watchdog; the arguments of [`Watchdog::new`] follow.
    pub const VERB: &str = "lease-watchdog";

    /// A watchdog with its files in a runtime directory.
    pub fn new(directory: &Path, docker_host: &str) -> Watchdog {
        Watchdog { directory: directory.to_owned(), docker_host: docker_host.to_owned() }
    }

    /// Replaces the deadlines, by container id, and starts the watchdog process unless it is
    /// running.
    pub fn set(&self, list: &KillList) -> io::Result<()> {
        let path = self.list_path();
        if list.is_empty() {
            return if path.try_exists()? { fs::remove_file(path) } else { Ok(()) };
        }
        // Replace atomically: the watchdog could not read the deadlines in a partial file. Not with
        // `write_atomic`, whose sync would hold back a deadline while the disk stalls.
        let next = path.with_extension("next");
        fs::write(&next, serde_json::to_vec(list)?)?;
        fs::rename(next, path)?;
        self.resume()
    }

    /// Like [`Watchdog::set`], but the other containers keep their deadlines.
    pub fn amend(&self, amendment: &KillList) -> io::Result<()> {
        let mut list = self.kill_list()?;
        list.extend(amendment.clone());
        self.set(&list)
    }

    /// Starts the watchdog process if there are deadlines and it is not running.
    pub fn resume(&self) -> io::Result<()> {
        if !self.list_path().try_exists()? && self.notes().all().is_empty() {
            return Ok(());
        }
        let mut options = File::options();
        let lock =
            options.append(true).create(true).mode(0o600).open(self.directory.join(LOCK_FILE))?;
        if lock.try_lock().is_ok() {
            // The child inherits the lock as its stdin, and holds it for as long as it lives.
            let mut command = tokio::process::Command::new("/proc/self/exe");
            command.arg0("jacod").arg(Watchdog::VERB).arg(&self.directory).arg(&self.docker_host);
            command.current_dir("/").process_group(0).stdin(lock).stdout(Stdio::null()).spawn()?;
        }
        Ok(())
    }

    /// Runs the watchdog until nothing is left to watch.
    pub async fn run(&self) {
        tokio::select! {
            () = self.kill_expired() => {}
            never = self.end_overdue_holds() => match never {},
        }
    }

    async fn kill_expired(&self) {
        while self.has_work() || self.stays() {
            let now = Clock::since_boot();
            // A failed read is tried again at the next check.
            let list = self.kill_list().unwrap_or_default();
            for (container, _) in list.iter().filter(|(_, at)| **at <= now) {
                self.kill(container).await;
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    fn has_work(&self) -> bool {
        let is_watched = |at: &u64| Clock::since_boot().saturating_sub(*at) <= WATCH_EXPIRED_MS;
        // A list that cannot be read may have deadlines.
        let Ok(list) = self.kill_list() else { return true };
        list.values().any(is_watched) || !self.notes().all().is_empty()
    }

    /// Gives up the lock, and takes it again if there is new work. The daemon may just have written
    /// a deadline and found the lock taken.
    fn stays(&self) -> bool {
        let Ok(lock) = io::stdin().as_fd().try_clone_to_owned().map(File::from) else {
            return false;
        };
        lock.unlock().is_ok() && self.has_work() && lock.try_lock().is_ok()
    }

    async fn kill(&self, container: &str) {
        let mut pids = processes::of(container).peekable();
        if pids.peek().is_none() {
            return;
        }
        let is_refused =
            |pid: &Pid| kill_process(*pid, Signal::KILL) == Err(rustix::io::Errno::PERM);
        let n_refused = pids.filter(is_refused).count();
        log_kill(container.to_owned());
        // Without `CAP_KILL`, fall back to stopping the container through the engine.
        if n_refused > 0
            && let Ok(engine) = Engine::connect(&self.docker_host).await
        {
            // A failure is tried again at the next check.
            let _ = engine.stop(container, Millis(0)).await;
        }
    }

    pub(crate) fn has_lease_expired(&self, container: &str) -> bool {
        // A container that starts after a failed read is killed at the next check.
        let list = self.kill_list().unwrap_or_default();
        list.get(container).is_some_and(|deadline| *deadline <= Clock::since_boot())
    }

    pub(crate) fn notes(&self) -> Notes {
        Notes(self.directory.join("holds"))
    }

    pub(crate) fn docker_host(&self) -> &str {
        &self.docker_host
    }

    fn kill_list(&self) -> io::Result<KillList> {
        match fs::read(self.list_path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(KillList::new()),
            content => Ok(serde_json::from_slice(&content?)?),
        }
    }

    fn list_path(&self) -> PathBuf {
        self.directory.join("leases.json")
    }
}

/// Logs on another thread, because a log that stalls must not delay the next kill.
fn log_kill(container: String) {
    tokio::task::spawn_blocking(move || {
        tracing::warn!(container, "killing a container whose lease has expired");
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watchdog_stays_while_it_cannot_read_its_deadlines() {
        let directory = tempfile::tempdir().unwrap();
        let watchdog = Watchdog::new(directory.path(), "");
        assert!(!watchdog.has_work());
        fs::create_dir(watchdog.list_path()).unwrap();
        assert!(watchdog.has_work());
    }
}
