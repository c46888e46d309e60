//! The use during one step, as the difference between two readings.

use crate::requests::BUCKETS;
use crate::{ContainerReading, CpuTicks, Reading, RouteKey, ServiceKey, Space};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A figure of one step, of any length.
pub(crate) trait Sample: Copy {
    /// Makes this the sample of both times. Levels keep their peak, and counts add up.
    fn absorb(&mut self, other: Self);
}

/// The milliseconds that samples cover.
impl Sample for u32 {
    fn absorb(&mut self, other: u32) {
        *self = self.saturating_add(other);
    }
}

/// The use of a whole host.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HostSample {
    /// Thousandths of all cores.
    pub(crate) cpu_permille: Option<u16>,
    pub(crate) memory: Option<Space>,
    pub(crate) disk: Option<Space>,
}

impl Sample for HostSample {
    fn absorb(&mut self, other: HostSample) {
        let fuller = |own: Option<Space>, other: Option<Space>| {
            own.into_iter().chain(other).max_by_key(|space| space.used)
        };
        self.cpu_permille = self.cpu_permille.max(other.cpu_permille);
        self.memory = fuller(self.memory, other.memory);
        self.disk = fuller(self.disk, other.disk);
    }
}

/// The use of a service's containers. A sum is unknown if one of its terms is.
///
/// The short names keep an excerpt within the size of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ServiceSample {
    /// Ten-thousandths of one core.
    #[serde(rename = "c")]
    pub(crate) cpu: Option<u32>,
    #[serde(rename = "m")]
    pub(crate) memory_kib: Option<u32>,
}

impl ServiceSample {
    pub(crate) const ZERO: ServiceSample = ServiceSample { cpu: Some(0), memory_kib: Some(0) };

    pub(crate) fn add(&mut self, other: ServiceSample) {
        let sum = |own: Option<u32>, other: Option<u32>| Some(own?.saturating_add(other?));
        self.cpu = sum(self.cpu, other.cpu);
        self.memory_kib = sum(self.memory_kib, other.memory_kib);
    }
}

impl Sample for ServiceSample {
    fn absorb(&mut self, other: ServiceSample) {
        self.cpu = self.cpu.max(other.cpu);
        self.memory_kib = self.memory_kib.max(other.memory_kib);
    }
}

/// The [`Requests`](crate::Requests) of one step.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RouteSample {
    #[serde(rename = "c")]
    pub(crate) client_errors: u32,
    #[serde(rename = "s")]
    pub(crate) server_errors: u32,
    #[serde(rename = "d")]
    pub(crate) durations: [u32; BUCKETS],
    /// The highest rates of requests, of client errors and of server errors, in 1,000 seconds.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub(crate) peaks: Option<[u32; 3]>,
    #[serde(rename = "h", default, skip_serializing_if = "is_zero")]
    pub(crate) held: u32,
    /// The highest rate of held requests, in 1,000 seconds.
    #[serde(rename = "q", default, skip_serializing_if = "is_zero")]
    pub(crate) held_peak: u32,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl RouteSample {
    fn count(&self) -> u64 {
        self.durations.iter().copied().map(u64::from).sum()
    }

    /// Gives a single sample its rates. A late one covers more than one step.
    pub(crate) fn derive_peaks(&mut self, interval_ms: u32) {
        let counts = [self.count(), self.client_errors.into(), self.server_errors.into()];
        let rate = |count: u64| (count as f64 * 1e6 / f64::from(interval_ms.max(1))).round() as u32;
        if self.peaks.is_none() {
            self.peaks = Some(counts.map(rate));
            self.held_peak = rate(self.held.into());
        }
    }
}

impl Sample for RouteSample {
    fn absorb(&mut self, other: RouteSample) {
        self.client_errors.absorb(other.client_errors);
        self.server_errors.absorb(other.server_errors);
        self.held.absorb(other.held);
        self.held_peak = self.held_peak.max(other.held_peak);
        for (sum, count) in self.durations.iter_mut().zip(other.durations) {
            sum.absorb(count);
        }
        let both = self.peaks.zip(other.peaks);
        self.peaks = both.map(|(own, other)| std::array::from_fn(|at| own[at].max(other[at])));
    }
}

pub(crate) fn of_host(earlier: Option<&Reading>, now: &Reading) -> HostSample {
    let ticks = earlier.and_then(|earlier| earlier.cpu).zip(now.cpu);
    let cpu_permille = ticks.and_then(|(earlier, now)| busy_permille(earlier, now));
    HostSample { cpu_permille, memory: now.memory, disk: now.disk }
}

/// The kernel's count of the time in which it waits for a disk can fall, and the total with it.
fn busy_permille(earlier: CpuTicks, now: CpuTicks) -> Option<u16> {
    let busy = now.busy.checked_sub(earlier.busy)?;
    let total = now.total.checked_sub(earlier.total)?;
    (busy.min(total) * 1_000).checked_div(total)?.try_into().ok()
}

pub(crate) fn of_services(earlier: &Reading, now: &Reading) -> BTreeMap<ServiceKey, ServiceSample> {
    let elapsed_ms = now.at_ms.saturating_sub(earlier.at_ms);
    let mut services = BTreeMap::new();
    for (id, container) in &now.containers {
        let cpu_ns = cpu_time(earlier.containers.get(id), container, elapsed_ms);
        let cpu = cpu_ns.and_then(|cpu_ns| cpu_ns.checked_div(elapsed_ms * 100));
        let memory = highest_memory(earlier.containers.get(id), container, elapsed_ms);
        let memory_kib = (memory > 0).then_some(memory / 1_024);
        let sample = ServiceSample { cpu: cpu.map(narrow), memory_kib: memory_kib.map(narrow) };
        services.entry(container.service.clone()).or_insert(ServiceSample::ZERO).add(sample);
    }
    services
}

/// Returns the most memory that a container is known to have used since the earlier reading.
///
/// The kernel keeps one peak for the whole life of a container, which only root may reset. So it
/// tells of the time between two readings only if it has changed.
fn highest_memory(
    earlier: Option<&ContainerReading>,
    now: &ContainerReading,
    elapsed_ms: u64,
) -> u64 {
    let is_peak_new = match earlier {
        Some(earlier) => now.peak_bytes != earlier.peak_bytes,
        None => now.age_ms.is_some_and(|age_ms| age_ms <= 2 * elapsed_ms),
    };
    if !is_peak_new {
        return now.memory_bytes;
    }
    // The cache at the peak is unknown. The larger one keeps the reading of files from looking like use.
    let cache_bytes = now.cache_bytes.max(earlier.map_or(0, |earlier| earlier.cache_bytes));
    now.memory_bytes.max(now.peak_bytes.saturating_sub(cache_bytes))
}

/// Returns the CPU time of a container since the earlier reading.
fn cpu_time(
    earlier: Option<&ContainerReading>,
    now: &ContainerReading,
    elapsed_ms: u64,
) -> Option<u64> {
    if let Some(earlier) = earlier {
        // A restart resets the counter.
        return Some(now.cpu_ns.checked_sub(earlier.cpu_ns).unwrap_or(now.cpu_ns));
    }
    // The counter of a container that is only new to this daemon covers its whole life. One that
    // has started just before the earlier reading may not have been reported by then.
    let age_ms = now.age_ms?;
    if age_ms <= elapsed_ms {
        return Some(now.cpu_ns);
    }
    (age_ms <= 2 * elapsed_ms).then(|| now.cpu_ns / age_ms * elapsed_ms)
}

/// Returns the routes that have had requests.
pub(crate) fn of_routes(earlier: &Reading, now: &Reading) -> BTreeMap<RouteKey, RouteSample> {
    if earlier.lacks_routes {
        return BTreeMap::new();
    }
    // The counters of an address go on when another deployment takes it over.
    let by_address: BTreeMap<_, _> =
        earlier.routes.iter().map(|(key, counts)| ((&key.domain, &key.path), *counts)).collect();
    let mut routes = BTreeMap::new();
    for (key, counts) in &now.routes {
        let base = by_address.get(&(&key.domain, &key.path)).copied().unwrap_or_default();
        let mut requests = counts.since(&base);
        if requests.count() > 0 {
            requests.derive_peaks(narrow(now.at_ms.saturating_sub(earlier.at_ms)));
            routes.insert(key.clone(), requests);
        }
    }
    routes
}

pub(crate) fn narrow(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}
