//! The use of services.

use super::{Node, deployments, minute};
use jaco_endpoints::UsageKind::Services;
use jaco_inspect_core::{
    ContainerReading, ExcerptRequest, Reading, SERVICES_MAX, STEP_MS, ServiceKey, Window, merge,
};

const MIB: u64 = 1 << 20;

/// Returns a container of `shop` that has run for a day.
pub(crate) fn container(service: &str, cpu_seconds: u64) -> ContainerReading {
    ContainerReading {
        service: ServiceKey { deployment: "shop".into(), service: service.into() },
        age_ms: Some(86_400_000),
        cpu_ns: cpu_seconds * 1_000_000_000,
        memory_bytes: MIB,
        cache_bytes: 0,
        peak_bytes: 0,
    }
}

/// Returns a reading of containers, whose ids are their positions.
pub(crate) fn reading(containers: impl IntoIterator<Item = ContainerReading>) -> Reading {
    let with_ids = containers.into_iter().enumerate().map(|(id, one)| (id.to_string(), one));
    Reading { containers: with_ids.collect(), ..Reading::default() }
}

fn web(cpu_seconds: u64) -> Reading {
    reading([container("web", cpu_seconds)])
}

fn cpu_of(nodes: &[&Node]) -> Vec<Option<f64>> {
    minute(Services, nodes).services.remove(0).cpu_percent
}

#[test]
fn replicas_add_up_within_and_across_nodes_and_one_core_is_100_percent() {
    let two = |seconds| reading([container("web", seconds), container("web", seconds)]);
    let first = Node::with([two(0), two(15)]);
    let second = Node::with([web(100), web(103)]);
    let usage = minute(Services, &[&first, &second]).services.remove(0);
    assert_eq!((usage.cpu_percent[3], usage.memory_bytes[3]), (Some(220.0), Some(3 * MIB)));
}

/// Returns the memory in the samples, of readings with 1 MiB in use and this cache and peak in MiB.
fn memory_of(readings: [(u64, u64); 4]) -> Vec<u64> {
    let node = Node::with(readings.map(|(cache, peak)| {
        let (cache_bytes, peak_bytes) = (cache * MIB, peak * MIB);
        reading([ContainerReading { cache_bytes, peak_bytes, ..container("web", 0) }])
    }));
    let samples = minute(Services, &[&node]).services.remove(0).memory_bytes;
    samples.into_iter().flatten().map(|bytes| bytes / MIB).collect()
}

#[test]
fn a_peak_of_memory_between_two_readings_is_in_one_sample() {
    assert_eq!(memory_of([(2, 3), (2, 3), (2, 202), (2, 202)]), [1, 200, 1]);
    // A restart resets the counter.
    assert_eq!(memory_of([(0, 500), (0, 500), (0, 90), (0, 90)]), [1, 90, 1]);
}

#[test]
fn the_file_cache_is_no_peak_of_memory() {
    assert_eq!(memory_of([(0, 1), (300, 301), (600, 601), (10, 601)]), [1, 1, 1]);
}

#[test]
fn the_peak_of_a_container_that_is_new_to_the_daemon_counts_only_if_it_is_young() {
    for (age_ms, expected) in [(4_000, 80 * MIB), (86_400_000, MIB)] {
        let web = container("web", 0);
        let web = ContainerReading { age_ms: Some(age_ms), peak_bytes: 80 * MIB, ..web };
        let node = Node::with([Reading::default(), reading([web])]);
        assert_eq!(minute(Services, &[&node]).services[0].memory_bytes[3], Some(expected));
    }
}

#[test]
fn a_counter_that_a_restart_has_reset_gives_no_spike() {
    let node = Node::with([web(5_000), web(5_003), web(6), web(9)]);
    assert_eq!(cpu_of(&[&node]), [None, Some(20.0), Some(40.0), Some(20.0)]);
}

#[test]
fn an_old_container_that_is_new_to_the_daemon_gives_neither_a_spike_nor_a_dip() {
    let restarted = Node::with([Reading::default(), web(5_000), web(5_003)]);
    let steady = Node::with([web(0), web(3), web(6)]);
    assert_eq!(cpu_of(&[&restarted, &steady]), [None, None, None, Some(40.0)]);
}

#[test]
fn a_new_container_counts_from_its_start() {
    for (age_ms, percent) in [(4_000, 20.0), (30_000, 10.0)] {
        let young = ContainerReading { age_ms: Some(age_ms), ..container("web", 3) };
        let node = Node::with([Reading::default(), reading([young])]);
        assert_eq!(cpu_of(&[&node])[3], Some(percent));
    }
}

#[test]
fn a_late_reading_is_divided_by_its_own_interval() {
    let mut node = Node::with([web(0)]);
    node.read_at(4 * STEP_MS, web(6));
    assert_eq!(cpu_of(&[&node]), [None, None, None, Some(10.0)]);
}

#[test]
fn a_kernel_that_counts_no_memory_still_gives_the_cpu() {
    let uncounted =
        |seconds| reading([ContainerReading { memory_bytes: 0, ..container("web", seconds) }]);
    let usage = minute(Services, &[&Node::with([uncounted(0), uncounted(3)])]).services.remove(0);
    assert_eq!((usage.cpu_percent[3], usage.memory_bytes[3]), (Some(20.0), None));
}

#[test]
fn the_line_of_a_service_ends_with_its_last_container_and_keeps_its_name() {
    let both = |seconds| reading([container("web", seconds), container("api", 0)]);
    let node = Node::with([both(0), both(3), web(6), web(9)]);
    let [api, web] = <[_; 2]>::try_from(minute(Services, &[&node]).services).unwrap();
    assert_eq!((api.service.as_str(), api.cpu_percent), ("api", vec![None, Some(0.0), None, None]));
    assert_eq!((web.service.as_str(), web.cpu_percent[3]), ("web", Some(20.0)));
}

#[test]
fn a_line_goes_on_through_deploys_and_begins_anew_after_a_deletion() {
    let revision =
        |applied_at_ms, seconds| Reading { applied_at: deployments(applied_at_ms), ..web(seconds) };
    let node = Node::with([revision(1, 0), revision(1, 15), revision(2, 18), revision(3, 24)]);
    let cpu = |minutes, first_applied_ms| {
        let window = Window::ending(node.now(), minutes);
        let request = ExcerptRequest::new(Services, window, deployments(first_applied_ms));
        let mut view = merge(window, [("a".to_owned(), node.answer(&request))].into());
        Vec::from_iter(view.services.remove(0).cpu_percent.into_iter().flatten())
    };
    assert_eq!((cpu(1, 1), cpu(1, 2)), (vec![100.0, 20.0, 40.0], vec![20.0, 40.0]));
    assert_eq!((cpu(20_160, 1), cpu(20_160, 2)), (vec![100.0], vec![40.0]));
}

#[test]
fn a_service_beyond_the_limit_is_reported() {
    let many = |count| reading((0..count).map(|number| container(&format!("s{number}"), 0)));
    let mut node = Node::with([many(SERVICES_MAX), many(SERVICES_MAX)]);
    assert!(!node.excerpt(Services, 1).is_over_limit);
    node.read_at(2 * STEP_MS, many(SERVICES_MAX + 1));
    assert!(node.excerpt(Services, 1).is_over_limit);
    assert_eq!(minute(Services, &[&node]).services.len(), SERVICES_MAX);
    node.read_at(250 * STEP_MS, web(0));
    assert!(!node.excerpt(Services, 60).is_over_limit);
    assert_eq!(minute(Services, &[&node]).services[0].service, "web");
}
