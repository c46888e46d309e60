//! Finds a lack of memory or disk space behind the failure of a container or a command.

use crate::engine::Engine;
use crate::observe::load_sampler::meminfo_bytes;
use bollard::query_parameters::EventsOptionsBuilder;
use futures_util::StreamExt as _;
use jaco_kit::Clock;
use jaco_model::exit::{Exit, MemoryKill, MemoryLimit};
use rustix::fs::StatVfs;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::timeout;

/// The engine's event of a kill counts from this long before the end of a command was seen, and
/// until this long after it.
const EVENT_BEFORE_MS: u64 = 5_000;
const EVENT_AFTER_MS: u64 = 200;
/// The time for the engine, or for a network file system, to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A file system with less space for an unprivileged user, and with less than 1 %, is full.
const SPACE_MIN: u64 = 64 << 20;
/// A host with less than this part of its memory available is short of it.
const MEMORY_MIN_PERCENT: u64 = 5;

impl Engine {
    /// Explains the end of a command in a container, which has just ended with `code`.
    pub async fn explain_exit(&self, container: &str, code: i64) -> Exit {
        let mut exit = Exit::with_code(code);
        if code == Exit::KILLED
            && let Ok(Some(limit)) = timeout(ANSWER_WITHIN, self.recent_kill(container)).await
        {
            exit.memory_kill = Some(MemoryKill::Fatal(limit));
        }
        exit
    }

    /// Returns the container's limit if one of its processes was just killed for lack of memory.
    async fn recent_kill(&self, container: &str) -> Option<MemoryLimit> {
        let now = Clock::new().wall().0;
        let seconds = |ms: u64| format!("{}.{:03}", ms / 1_000, ms % 1_000);
        let filters = HashMap::from([("container", vec![container]), ("event", vec!["oom"])]);
        let options = EventsOptionsBuilder::new()
            .since(&seconds(now.saturating_sub(EVENT_BEFORE_MS)))
            .until(&seconds(now + EVENT_AFTER_MS))
            .filters(&filters)
            .build();
        let docker = self.query_client();
        Box::pin(docker.events(Some(options))).next().await?.ok()?;
        let found = self.inspect_container(container).await.ok()?;
        Some(MemoryLimit::new(found.host_config?.memory))
    }

    /// Returns the writable mounts of a container whose file system is full, by their paths in it.
    pub async fn full_mounts(&self, container: &str) -> Vec<String> {
        let found = self.inspect_container(container).await.ok();
        let mounts = found.and_then(|found| found.mounts).unwrap_or_default();
        let search = tokio::task::spawn_blocking(move || {
            let writable = mounts.into_iter().filter(|mount| mount.rw == Some(true));
            let full = writable.filter(|mount| {
                let disk = mount.source.as_deref().and_then(|path| rustix::fs::statvfs(path).ok());
                disk.is_some_and(|disk| is_full(&disk))
            });
            full.filter_map(|mount| mount.destination).collect::<Vec<String>>()
        });
        timeout(ANSWER_WITHIN, search).await.ok().and_then(Result::ok).unwrap_or_default()
    }
}

/// A virtual file system has no blocks, and some others count no inodes.
fn is_full(disk: &StatVfs) -> bool {
    let lacks_space = disk.f_bavail.saturating_mul(disk.f_frsize) < SPACE_MIN
        && disk.f_bavail < disk.f_blocks / 100;
    lacks_space || (disk.f_files > 0 && disk.f_favail == 0)
}

/// Returns the bytes of memory that this host has left, if it is short of them.
pub async fn scarce_memory() -> Option<u64> {
    scarce_memory_in(&tokio::fs::read_to_string("/proc/meminfo").await.ok()?)
}

fn scarce_memory_in(meminfo: &str) -> Option<u64> {
    let total = meminfo_bytes(meminfo, "MemTotal:")?;
    let available = meminfo_bytes(meminfo, "MemAvailable:")?;
    (available < total / 100 * MEMORY_MIN_PERCENT).then_some(available)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_scarce_below_a_twentieth() {
        let left =
            |kib| scarce_memory_in(&format!("MemTotal: 100000 kB\nMemAvailable: {kib} kB\n"));
        assert_eq!((left(4_000), left(6_000)), (Some(4_096_000), None));
    }

    #[test]
    fn a_disk_is_full_without_space_or_without_inodes() {
        let is_full_with = |blocks, free_blocks, free_inodes| {
            let mut disk = rustix::fs::statvfs("/").unwrap();
            disk.f_frsize = 4_096;
            disk.f_files = 1_000;
            disk.f_blocks = blocks;
            disk.f_bavail = free_blocks;
            disk.f_favail = free_inodes;
            is_full(&disk)
        };
        assert!(is_full_with(1 << 20, 10, 5) && is_full_with(1 << 20, 1 << 19, 0));
        // A small disk that is half empty, a large one with 4 GiB, and a virtual one.
        assert!(!is_full_with(1_000, 500, 5) && !is_full_with(1 << 30, 1 << 20, 5));
        assert!(!is_full_with(0, 0, 5));
    }
}
