//! Measures the load of the host and of the cluster's containers on it.

use crate::engine::{Engine, cluster_filter};
use bollard::models::{ContainerMemoryStats, ContainerSummary};
use bollard::query_parameters::{ListContainersOptionsBuilder, StatsOptionsBuilder};
use futures_util::stream::{self, StreamExt as _};
use jaco_kit::Clock;
use jaco_model::load::{Footprint, NodeLoad};
use jaco_model::{DeploymentName, ServiceName};
use jaco_runtime_core::Label;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Maximum number of concurrent stats requests. Older engines answer them together once a second.
const STATS_AT_ONCE: usize = 64;

/// Samples the load. Keeps the previous counters, because CPU usage is their difference.
#[derive(Debug, Default)]
pub struct LoadSampler {
    /// Busy and total ticks of the host.
    ticks: (u64, u64),
    readings: BTreeMap<String, Reading>,
}

/// The counters of one container.
#[derive(Debug)]
struct Reading {
    service: (DeploymentName, ServiceName),
    at_ms: u64,
    cpu_ns: u64,
    memory: u64,
    has_data: bool,
}

impl LoadSampler {
    /// Takes a sample. Returns `None` if `/proc` or the engine cannot be read.
    pub async fn sample(
        &mut self,
        engine: &Engine,
        cluster_id: &str,
        interval_ms: u64,
    ) -> Option<NodeLoad> {
        let mut services = self.footprints(engine.readings(cluster_id).await?);
        let host = tokio::task::spawn_blocking(HostCounters::read).await.ok()??;
        let HostCounters { busy_ticks: busy, total_ticks: total, .. } = host;
        let before = std::mem::replace(&mut self.ticks, (busy, total));
        // Heaviest first, counting one CPU core as about 4 GiB.
        services.sort_by_key(|(.., of)| Reverse(of.cpu_milli.max(of.memory >> 22)));
        Some(NodeLoad {
            interval_ms,
            cpu_permille: busy.saturating_sub(before.0) * 1_000
                / total.saturating_sub(before.1).max(1),
            memory_total: host.memory_total,
            memory_available: host.memory_available,
            services,
        })
    }

    /// The footprint of the heaviest replica of each service.
    fn footprints(
        &mut self,
        readings: BTreeMap<String, Reading>,
    ) -> Vec<(DeploymentName, ServiceName, Footprint)> {
        let mut services: BTreeMap<_, Footprint> = BTreeMap::new();
        for (id, now) in &readings {
            let before = self.readings.get(id).unwrap_or(now);
            let elapsed_us = now.at_ms.saturating_sub(before.at_ms).max(1) * 1_000;
            let footprint = services.entry(now.service.clone()).or_default();
            footprint.cpu_milli =
                footprint.cpu_milli.max(now.cpu_ns.saturating_sub(before.cpu_ns) / elapsed_us);
            footprint.memory = footprint.memory.max(now.memory);
            footprint.has_data |= now.has_data;
        }
        self.readings = readings;
        services.into_iter().map(|((deployment, service), of)| (deployment, service, of)).collect()
    }
}

/// The CPU time and the memory of the host.
#[derive(Clone, Copy, Debug)]
pub struct HostCounters {
    /// The time in which cores have worked since the host booted.
    pub busy_ticks: u64,
    pub total_ticks: u64,
    /// Bytes.
    pub memory_total: u64,
    /// Bytes that new programs can use without swapping, which includes the file cache.
    pub memory_available: u64,
}

impl HostCounters {
    /// Blocks. Returns `None` if `/proc` cannot be read.
    pub fn read() -> Option<HostCounters> {
        let (busy_ticks, total_ticks) = cpu_ticks(&std::fs::read_to_string("/proc/stat").ok()?)?;
        let meminfo = std::fs::read_to_string("/proc/meminfo").ok()?;
        Some(HostCounters {
            busy_ticks,
            total_ticks,
            memory_total: meminfo_bytes(&meminfo, "MemTotal:")?,
            memory_available: meminfo_bytes(&meminfo, "MemAvailable:")?,
        })
    }
}

impl Engine {
    async fn readings(&self, cluster_id: &str) -> Option<BTreeMap<String, Reading>> {
        let filters = cluster_filter(cluster_id);
        let options = ListContainersOptionsBuilder::new().filters(&filters).build();
        let running = self.query_client().list_containers(Some(options)).await.ok()?;
        let readings =
            stream::iter(running).map(|one| self.reading(one)).buffer_unordered(STATS_AT_ONCE);
        Some(readings.filter_map(std::future::ready).collect().await)
    }

    async fn reading(&self, container: ContainerSummary) -> Option<(String, Reading)> {
        let has_data = has_anonymous_volumes(&container);
        let id = container.id?;
        let labels = container.labels?;
        let options = StatsOptionsBuilder::new().stream(false).one_shot(true).build();
        let stats = Box::pin(self.query_client().stats(&id, Some(options))).next().await?.ok()?;
        let reading = Reading {
            service: (
                labels.get(Label::Deployment.key())?.as_str().into(),
                labels.get(Label::Service.key())?.as_str().into(),
            ),
            at_ms: Clock::since_boot(),
            cpu_ns: stats.cpu_stats.and_then(|cpu| cpu.cpu_usage?.total_usage).unwrap_or(0),
            memory: stats.memory_stats.and_then(resident_bytes).unwrap_or(0),
            has_data,
        };
        Some((id, reading))
    }
}

/// Returns true for volumes that JACO named after the replica, which a label lists, and for those
/// that the engine named with 64 hex digits.
fn has_anonymous_volumes(container: &ContainerSummary) -> bool {
    let mut names = container.mounts.iter().flatten().filter_map(|mount| mount.name.as_ref());
    container
        .labels
        .as_ref()
        .is_some_and(|labels| labels.contains_key(Label::AnonymousVolumes.key()))
        || names.any(|name| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Memory without the file cache, which `MemAvailable` counts as free.
fn resident_bytes(memory: ContainerMemoryStats) -> Option<u64> {
    let stats = memory.stats.unwrap_or_default();
    let cache = ["active_file", "inactive_file"].iter().filter_map(|key| stats.get(*key)).sum();
    Some(memory.usage?.saturating_sub(cache))
}

/// Busy and total ticks from `/proc/stat`. Columns four and five are idle and iowait; those after
/// the eighth are counted in the first two already.
fn cpu_ticks(stat: &str) -> Option<(u64, u64)> {
    let columns = stat.lines().next()?.split_whitespace().skip(1).take(8);
    let ticks: Vec<u64> = columns.map(|column| column.parse().ok()).collect::<Option<_>>()?;
    let total = ticks.iter().sum();
    Some((total - ticks.get(3)? - ticks.get(4)?, total))
}

pub(crate) fn meminfo_bytes(meminfo: &str, key: &str) -> Option<u64> {
    let value = meminfo.lines().find_map(|line| line.strip_prefix(key))?;
    value.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_the_disk_is_idle_and_guests_count_once() {
        assert_eq!(
            cpu_ticks("cpu  100 1 20 800 70 2 3 4 50 0\ncpu0 1 1 1 1 1\n"),
            Some((130, 1_000))
        );
        assert_eq!(cpu_ticks("cpu 1 2\n"), None);
    }

    #[test]
    fn a_service_weighs_as_much_as_its_heaviest_replica() {
        let reading = |id: &str, at_ms, cpu_ns, memory| {
            let service = ("shop".into(), "web".into());
            (id.to_owned(), Reading { service, at_ms, cpu_ns, memory, has_data: false })
        };
        let mut sampler = LoadSampler::default();
        sampler.footprints([reading("old", 0, 1_000_000_000, 1)].into());
        let next = [reading("old", 2_000, 4_000_000_000, 5), reading("new", 2_000, u64::MAX, 9)];
        let expected = Footprint { cpu_milli: 1_500, memory: 9, has_data: false };
        assert_eq!(sampler.footprints(next.into()), [("shop".into(), "web".into(), expected)]);
    }

    #[test]
    fn anonymous_volumes_are_found_by_label_or_name() {
        use serde_json::json;
        let has = |container| has_anonymous_volumes(&serde_json::from_value(container).unwrap());
        assert!(has(json!({"Labels": {"jaco.anonymous_volumes": "jaco_shop-db-0_1a2b"}})));
        assert!(has(json!({"Mounts": [{"Name": "a".repeat(64)}]})));
        assert!(!has(json!({"Mounts": [{"Name": "jaco_shop_data"}]})));
    }
}
