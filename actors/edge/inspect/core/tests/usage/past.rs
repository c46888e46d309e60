//! Views of hours and days: their peaks and gaps, restarts, and clocks that jump.

use super::nodes::memory;
use super::routes::fast;
use super::services::{container, reading};
use super::{NOW, Node, START_MS, view_of};
use jaco_endpoints::UsageKind::{Nodes, Routes, Services};
use jaco_inspect_core::{ContainerReading, MINUTES_MAX, STEP_MS, Window, merge};
use jaco_model::WallMs;
use proptest::prelude::*;

const HOUR_STEPS: u64 = 240;
const HOUR_MS: u64 = 3_600_000;
const DAY_MINUTES: u32 = 1_440;

fn last_memory(node: &Node, minutes: u32, points: usize) -> Vec<Option<u64>> {
    let all = node.own_view(Nodes, minutes).nodes.remove(0).memory_bytes;
    all[all.len() - points..].to_vec()
}

#[test]
fn a_longer_view_has_longer_steps() {
    for (minutes, step_seconds, points) in [
        (60, 15, 240),
        (360, 60, 360),
        (1_440, 300, 288),
        (10_080, 1_800, 336),
        (20_160, 3_600, 336),
    ] {
        let view = merge(Window::ending(NOW, minutes), [].into());
        assert_eq!((view.step_seconds, view.reporting_nodes.len()), (step_seconds, points));
    }
    let hour_before = |hours| Window::before(NOW, WallMs(NOW.0 - hours * HOUR_MS), 60);
    let steps = [22, 24].map(|hours| merge(hour_before(hours), [].into()).step_seconds);
    assert_eq!(steps, [15, 300]);
}

#[test]
fn a_peak_of_one_sample_is_there_after_14_days() {
    let used = |step| if step == 7 { 900 } else { 100 };
    let node = Node::with((0..=336 * HOUR_STEPS).map(|step| memory(used(step)))).restarted();
    let days = last_memory(&node, MINUTES_MAX, 336);
    assert_eq!((days[0], &days[1..]), (Some(900), &[Some(100); 335][..]));
}

#[test]
fn services_and_routes_keep_their_peaks_and_requests_add_up() {
    let web = |step: u64| ContainerReading {
        memory_bytes: if step == 30 { 4_096 } else { 1_024 },
        ..container("web", if step < 30 { 0 } else { 15 })
    };
    let node = Node::with((0..=HOUR_STEPS).map(|step| reading([web(step)])));
    let usage = node.own_view(Services, MINUTES_MAX).services.remove(0);
    assert_eq!((usage.cpu_percent[335], usage.memory_bytes[335]), (Some(100.0), Some(4_096)));

    let count = |step| step * 15 + if step < 30 { 0 } else { 300 };
    let node = Node::with((0..=HOUR_STEPS).map(|step| fast(count(step))));
    let usage = node.own_view(Routes, MINUTES_MAX).routes.remove(0);
    assert_eq!((usage.requests_per_second[335], usage.summary.requests), (Some(21.0), 3_900));
}

#[test]
fn the_time_in_which_a_node_was_down_is_a_gap() {
    let mut node = Node::with((0..=25).map(memory)).restarted();
    node.read_at(65 * STEP_MS, memory(65));
    assert_eq!(last_memory(&node, DAY_MINUTES, 4), [Some(20), Some(25), None, Some(65)]);
}

#[test]
fn an_earlier_range_has_its_own_samples() {
    let node = Node::with((0..999).map(memory));
    let [since, until] = [4, 7].map(|step| WallMs(START_MS + step * STEP_MS));
    let view = view_of(Nodes, Window::between(node.now(), since, until), &[&node]);
    assert_eq!(view.nodes[0].memory_bytes, [5, 6, 7].map(Some));
    assert_eq!(view.end, until.to_string());
}

#[test]
fn a_clock_that_was_years_ahead_neither_erases_samples_nor_stops_them() {
    let mut node = Node::with((0..=20).map(memory));
    node.read_at(99_999 * HOUR_MS, memory(999));
    node = node.restarted();
    node.read_at(22 * STEP_MS, memory(22));
    assert_eq!(last_memory(&node, 1, 4), [Some(19), Some(20), None, Some(22)]);
    assert_eq!(last_memory(&node, DAY_MINUTES, 2), [Some(20), Some(22)]);
}

#[test]
fn a_time_that_the_clock_repeats_keeps_the_higher_value() {
    let mut node = Node::with([1, 5, 5, 5].map(memory));
    for (step, used) in [(1, 9), (2, 2), (3, 2)] {
        node.read_at(step * STEP_MS, memory(used));
    }
    assert_eq!(last_memory(&node, 1, 4), [1, 9, 5, 5].map(Some));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Each entry has the steps since the previous reading, a value, and whether a restart follows.
    #[test]
    fn each_view_has_the_highest_reading_of_each_point(
        entries in prop::collection::vec((1..30_u64, 1..1_000_u64, prop::bool::weighted(0.2)), 1..60),
        minutes in prop::sample::select(vec![60, 360, DAY_MINUTES, MINUTES_MAX]),
    ) {
        let (mut node, mut at_ms, mut readings) = (Node::new(), 0, Vec::new());
        for (steps, used, restarts) in entries {
            at_ms += steps * STEP_MS;
            node.read_at(at_ms, memory(used));
            readings.push((START_MS + at_ms, used));
            if restarts {
                node = node.restarted();
            }
        }
        let view = node.own_view(Nodes, minutes);
        let (end, step_ms) = (WallMs::parse_rfc3339(&view.end).unwrap(), view.step_seconds * 1_000);
        for (steps_back, value) in (0..).zip(view.nodes[0].memory_bytes.iter().rev()) {
            let within = readings.iter().filter(|(ms, _)| (end.0 - ms) / step_ms == steps_back);
            prop_assert_eq!(*value, within.map(|(_, used)| *used).max());
        }
    }
}
