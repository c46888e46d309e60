//! Measures the resource use of containers on their node.

use jaco_endpoints::Usage;
use jaco_model::{ErrorCode, Fault};
use jaco_peers::rpc::{Call, Method};
use jaco_runtime::{Cgroup, Counters};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The time over which CPU use is averaged: five periods of a CPU limit.
const INTERVAL: Duration = Duration::from_millis(500);

/// The use of each container that runs, by the engine's id.
pub type Usages = BTreeMap<String, Usage>;

/// Asks a node what some of its containers use.
#[derive(Debug, Serialize, Deserialize)]
pub struct MeasureUsage {
    /// The engine's ids.
    pub containers: BTreeSet<String>,
}

impl Call for MeasureUsage {
    const METHOD: Method = Method::Stats;
    const TIMEOUT: Duration = Duration::from_secs(3);
    type Reply = Usages;
}

impl MeasureUsage {
    /// Reads the counters twice.
    pub async fn serve(self) -> Result<Usages, Fault> {
        let before = blocking(move || {
            let hidden = || unreadable("/proc hides the processes of containers (hidepid)");
            let found = Cgroup::find(&self.containers).ok_or_else(hidden)?;
            let read = |(id, cgroup): (String, Cgroup)| Some((id, reading(&cgroup)?, cgroup));
            let has_processes = !found.is_empty();
            let before: Vec<_> = found.into_iter().filter_map(read).collect();
            if has_processes && before.is_empty() {
                return Err(unreadable("/sys/fs/cgroup lacks the groups of the containers"));
            }
            Ok(before)
        });
        let before = before.await?;
        tokio::time::sleep(INTERVAL).await;
        let measure = |(id, before, cgroup)| Some((id, usage(before, reading(&cgroup)?)));
        blocking(move || Ok(before.into_iter().filter_map(measure).collect())).await
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Fault> + Send + 'static,
) -> Result<T, Fault> {
    let failed = |error| Err(Fault::new(ErrorCode::Internal, jaco_kit::error_chain(&error)));
    tokio::task::spawn_blocking(work).await.unwrap_or_else(failed)
}

fn unreadable(reason: &str) -> Fault {
    Fault::new(ErrorCode::Unsupported, reason)
}

type Reading = (Counters, Instant);

fn reading(cgroup: &Cgroup) -> Option<Reading> {
    Some((cgroup.counters()?, Instant::now()))
}

fn usage((before, start): Reading, (now, end): Reading) -> Usage {
    let cores = now.cpu_ns.saturating_sub(before.cpu_ns) as f64 / (end - start).as_nanos() as f64;
    Usage {
        cpu_percent: (cores * 10_000.0).round() / 100.0,
        memory_bytes: now.memory,
        memory_limit_bytes: now.memory_limit,
        net_rx_bytes: now.network.0,
        net_tx_bytes: now.network.1,
        block_read_bytes: now.block.0,
        block_write_bytes: now.block.1,
        pids: now.pids,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_core_is_100_percent() {
        let start = Instant::now();
        let percent = |before, now| {
            let at = |cpu_ns, time| (Counters { cpu_ns, ..Counters::default() }, time);
            usage(at(before, start), at(now, start + INTERVAL)).cpu_percent.to_string()
        };
        assert_eq!(percent(1_000_000_000, 1_750_060_000), "150.01");
        // A restart resets the counter.
        assert_eq!(percent(1_000_000_000, 5), "0");
    }
}
