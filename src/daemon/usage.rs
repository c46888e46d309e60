//! Reads the counters of the host, of its containers and of the ingress at each step, for the
//! dashboard's charts. It asks neither the engine nor the main thread.

mod files;

pub(crate) use files::SharedUsage;

use crate::hub::StatusChannels;
use jaco_ingress::RouteStats;
use jaco_inspect_core::{
    ContainerReading, CpuTicks, Reading, Requests, RouteKey, ServiceKey, Space, pause_ms,
};
use jaco_kit::Clock;
use jaco_model::entity::Instance;
use jaco_model::{DeploymentName, WallMs};
use jaco_runtime::{Cgroup, HostCounters};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Takes samples for as long as the daemon runs.
pub(crate) async fn sample(channels: StatusChannels, clock: Clock) {
    let mut sampler = Sampler { channels, clock, cgroups: BTreeMap::new(), has_failed: false };
    loop {
        tokio::time::sleep(Duration::from_millis(pause_ms(WallMs(clock.wall().0)))).await;
        let sampled = tokio::task::spawn_blocking(move || {
            sampler.take_sample();
            sampler
        });
        sampler = match sampled.await {
            Ok(sampler) => sampler,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The daemon is ending.
            Err(_) => return,
        };
    }
}

/// The sources of a reading. Its methods block.
struct Sampler {
    channels: StatusChannels,
    clock: Clock,
    /// By container. They are kept, because finding one reads a file of every process.
    cgroups: BTreeMap<String, Cgroup>,
    /// True if the previous sample could not be written.
    has_failed: bool,
}

impl Sampler {
    fn take_sample(&mut self) {
        let now = WallMs(self.clock.wall().0);
        // The state is incomplete until this daemon is a member, so that is read first.
        let me = self.channels.me();
        let state = self.channels.state.borrow().clone();
        let instances = me.iter().flat_map(|me| state.instances_on(me)).map(AsRef::as_ref);
        let containers = self.read_containers(instances.collect());
        let host = HostCounters::read();
        let disk = self.channels.readings.borrow().engine_disk();
        let routes = self.read_routes();
        let reading = Reading {
            at_ms: Clock::since_boot(),
            cpu: host.map(|host| CpuTicks { busy: host.busy_ticks, total: host.total_ticks }),
            memory: host.map(|host| Space {
                used: host.memory_total.saturating_sub(host.memory_available),
                total: host.memory_total,
            }),
            disk: disk.map(|(used, available)| Space { used, total: used + available }),
            containers,
            lacks_routes: routes.is_none(),
            routes: routes.unwrap_or_default(),
            applied_at: applied_at(&state),
        };
        let written = self.channels.usage.record(&state, now, reading);
        match (&written, self.has_failed) {
            (Err(error), false) => tracing::warn!(%error, "keeping the samples of use in memory"),
            (Ok(()), true) => tracing::info!("the samples of use are written again"),
            _ => {}
        }
        self.has_failed = written.is_err();
    }

    fn read_containers(&mut self, instances: Vec<&Instance>) -> BTreeMap<String, ContainerReading> {
        let running: BTreeMap<&String, &Instance> = instances
            .into_iter()
            .filter(|instance| instance.status.state.has_process())
            .filter_map(|instance| Some((instance.status.container_id.as_ref()?, instance)))
            .collect();
        self.cgroups.retain(|id, _| running.contains_key(id));
        let mut unknown: BTreeSet<String> = running.keys().copied().cloned().collect();
        unknown.retain(|id| !self.cgroups.contains_key(id));
        if !unknown.is_empty() {
            self.cgroups.extend(Cgroup::find(&unknown).unwrap_or_default());
        }
        let now = self.channels.cluster_time(self.clock);
        let readings = running.into_iter().filter_map(|(id, instance)| {
            Some((id.clone(), read_container(instance, self.cgroups.get(id)?, now)?))
        });
        readings.collect()
    }

    /// Returns `None` if there is a proxy that cannot be asked.
    fn read_routes(&self) -> Option<BTreeMap<RouteKey, Requests>> {
        let Some(proxy) = self.channels.proxy.borrow().clone() else {
            return Some(BTreeMap::new());
        };
        Some(proxy.stats()?.http.routes.into_iter().map(route_reading).collect())
    }
}

/// The dashboard's own route has no revisions.
fn applied_at(state: &State) -> BTreeMap<DeploymentName, WallMs> {
    let current = |name: &DeploymentName| Some((name.clone(), state.current(name)?.applied_at));
    let dashboard = state.dashboard().map(|spec| (spec.name.clone(), WallMs(0)));
    state.deployments.keys().filter_map(current).chain(dashboard).collect()
}

fn read_container(
    instance: &Instance,
    cgroup: &Cgroup,
    now: Option<WallMs>,
) -> Option<ContainerReading> {
    let counters = cgroup.own_counters()?;
    let times = now.zip(instance.status.started_at);
    Some(ContainerReading {
        service: ServiceKey {
            deployment: instance.deployment.clone(),
            service: instance.service.clone(),
        },
        age_ms: times.and_then(|(now, started_at)| now.0.checked_sub(started_at.0)),
        cpu_ns: counters.cpu_ns,
        memory_bytes: counters.memory,
        cache_bytes: counters.memory_cache,
        peak_bytes: counters.memory_peak,
    })
}

fn route_reading(route: RouteStats) -> (RouteKey, Requests) {
    let mut requests = Requests::default();
    for (bucket, count) in requests.durations.iter_mut().zip(&route.requests.total.buckets) {
        *bucket = *count;
    }
    requests.client_errors = route.requests.of_class(4);
    requests.server_errors = route.requests.of_class(5);
    requests.held = route.requests.held;
    (RouteKey { domain: route.domain, path: route.path, deployment: route.deployment }, requests)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_ingress::{Durations, RequestCounts};
    use jaco_inspect_core::LATENCY_BOUNDS_MICROS;

    #[test]
    fn the_buckets_are_those_of_the_ingress() {
        assert_eq!(Durations::bounds(), LATENCY_BOUNDS_MICROS);
    }

    #[test]
    fn errors_are_counted_by_class_over_all_methods() {
        let responses =
            [("GET", "200", 9), ("GET", "404", 1), ("PUT", "4xx", 2), ("GET", "502", 4)];
        let requests = RequestCounts {
            responses: responses
                .map(|(method, code, count)| (method.to_owned(), code.to_owned(), count))
                .into(),
            total: Durations { buckets: vec![10, 6], micros: 0 },
            ..RequestCounts::default()
        };
        let route = RouteStats {
            domain: "shop.test".to_owned(),
            path: "/api".to_owned(),
            deployment: "shop".into(),
            service: "shop/web".to_owned(),
            requests,
        };
        let (key, counts) = route_reading(route);
        assert_eq!((key.path.as_str(), key.deployment.as_str()), ("/api", "shop"));
        assert_eq!((counts.client_errors, counts.server_errors), (3, 4));
        assert_eq!(counts.durations[..3], [10, 6, 0]);
    }
}
