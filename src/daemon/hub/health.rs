//! Runs this host's checks of itself, and publishes their findings. The wiring decides when.

use super::{Hub, Inner};
use crate::sd_notify;
use jaco_kit::task;
use jaco_liveness_core::health::{Check, Outcome};
use jaco_model::entity::Defect;
use jaco_model::level::FloorWait;
use jaco_raft::{Disk, HostDisk};
use jaco_wiring::HealthStatus;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

const WATCH_EVERY: Duration = Duration::from_secs(1);

/// A busy engine needs some seconds for a trial, and it takes two such waits to make a defect.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(45);

/// The number of waiting threads for each processor at which a host is overloaded.
const OVERLOAD: usize = 16;

/// A file that never exists.
const ABSENT_FILE: &str = "disk-check";

impl Hub {
    /// Keeps the wiring's time for as long as the daemon runs.
    pub(crate) async fn watch_health(self) {
        loop {
            tokio::time::sleep(WATCH_EVERY).await;
            let now = self.now();
            let steps = self.inner.borrow_mut().member.watch_health(now);
            self.run(steps);
        }
    }

    pub(super) fn run_check(&self, check: Check) {
        let hub = self.clone();
        task::spawn_local(task::operation(async move {
            let outcome = match check {
                Check::Disk => tokio::select! {
                    outcome = hub.check_disk() => outcome,
                    never = hub.watch_load() => match never {},
                },
                Check::Start => hub.check_start().await,
                Check::Packets => hub.check_packets().await,
            };
            let now = hub.now();
            let steps = hub.inner.borrow_mut().member.checked(now, check, outcome);
            hub.run(steps);
        }));
    }

    async fn check_disk(&self) -> Outcome {
        let data_dir = self.inner.borrow().data_dir.clone();
        task::blocking(move || match test_disk(&data_dir) {
            Ok(()) => Outcome::Passed,
            // The daemon's own limit says nothing about the disk.
            Err(error) if error.raw_os_error() == Some(rustix::io::Errno::MFILE.raw_os_error()) => {
                Outcome::Unknown
            }
            Err(error) => Outcome::Failed(format!("{}: {error}", data_dir.display())),
        })
        .await
    }

    /// Reads the load on this thread, because another one may not get its turn.
    async fn watch_load(&self) -> ! {
        loop {
            tokio::time::sleep(WATCH_EVERY).await;
            if let Ok(processors) = std::thread::available_parallelism()
                && let Ok(loadavg) = std::fs::read_to_string("/proc/loadavg")
                && processor_load(&loadavg).is_some_and(|load| load >= OVERLOAD * processors.get())
            {
                self.inner.borrow_mut().member.note_overload();
            }
        }
    }

    async fn check_start(&self) -> Outcome {
        let driver = self.inner.borrow().engine.clone();
        let Some(engine) = driver.engine() else { return Outcome::Unknown };
        let cause = match tokio::time::timeout(TRIAL_TIMEOUT, engine.try_start()).await {
            Ok(Ok(())) => return Outcome::Passed,
            Ok(Err(fault)) => format!("Docker fails to {}: {}", fault.op, fault.reason),
            Err(_) => format!("Docker starts no container within {} s", TRIAL_TIMEOUT.as_secs()),
        };
        // An engine that has gone has a condition of its own.
        if driver.engine().is_some() { Outcome::Failed(cause) } else { Outcome::Unknown }
    }
}

impl Inner {
    pub(super) fn publish_health(&mut self, status: HealthStatus) {
        let before = self.channels.health.send_replace(status.clone());
        let host = jaco_state::host_of(self.member.state(), &self.me);
        for (defect, cause) in &status.defects {
            if !before.defects.contains_key(defect) {
                tracing::error!(condition = defect.as_str(), cause, "this node has a defect");
            }
        }
        for defect in before.defects.keys().filter(|old| !status.defects.contains_key(old)) {
            tracing::info!(condition = defect.as_str(), "a defect of this node has ended");
        }
        if status.floor_wait != before.floor_wait {
            log_floor_wait(status.floor_wait.as_ref());
        }
        let first = status.defects.first_key_value();
        let text = first.map(|(defect, cause)| defect.fault(&host, cause).message);
        let text = text.or(status.floor_wait.map(|wait| wait.fault.message));
        sd_notify::status(&text.unwrap_or_default());
        if status.stall.is_some() {
            // Nothing will be applied here for now. Dropping the senders makes the callers report an
            // unknown outcome, as at shutdown.
            self.pending_commands.clear();
            self.pending_reads.clear();
        }
    }
}

fn log_floor_wait(wait: Option<&FloorWait>) {
    match wait {
        Some(FloorWait { fault, .. }) => {
            let hint = fault.detail("hint");
            tracing::warn!(%fault, hint, "the cluster accepts no changes yet");
        }
        None => tracing::info!("the cluster has been raised, and accepts changes"),
    }
}

/// Tests that the directory takes writes, without writing, because an idle node must not wear its
/// disk. Blocks for as long as the disk hangs.
fn test_disk(data_dir: &Path) -> io::Result<()> {
    // The kernel gets write access to the file system before it looks for the file. That waits on
    // a frozen file system, and fails on one that has become read-only.
    match HostDisk.remove(&data_dir.join(ABSENT_FILE)) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    // This reaches the device even if nothing has changed.
    HostDisk.sync_dir(data_dir)?;
    if HostDisk.space(data_dir)?.is_full() {
        return Err(io::Error::other(Defect::DISK_FULL));
    }
    let counts = rustix::fs::statvfs(data_dir)?;
    if counts.f_files > 0 && counts.f_favail == 0 {
        return Err(io::Error::other(format!("{}: it has no free inode", Defect::DISK_FULL)));
    }
    Ok(())
}

/// Returns the lasting number of threads that want a processor. The average alone also counts those
/// that wait for a hanging disk, and the current number alone may be a burst.
fn processor_load(loadavg: &str) -> Option<usize> {
    let mut fields = loadavg.split_whitespace();
    let average: usize = fields.next()?.split_once('.')?.0.parse().ok()?;
    let runnable: usize = fields.nth(2)?.split_once('/')?.0.parse().ok()?;
    Some(average.min(runnable))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_burst_nor_a_hanging_disk_is_load() {
        assert_eq!(processor_load("150.31 90.00 40.00 140/900 4711\n"), Some(140));
        assert_eq!(processor_load("150.31 90.00 40.00 1/900 4711\n"), Some(1));
        assert_eq!(processor_load("2.10 1.00 1.00 140/900 4711\n"), Some(2));
    }
}
