//! The use of hosts, and the axis of time.

use super::{NOW, Node, minute};
use jaco_endpoints::UsageKind::Nodes;
use jaco_inspect_core::{CpuTicks, Reading, STEP_MS, Space, pause_ms};
use jaco_model::WallMs;

fn cpu(busy: u64, total: u64) -> Reading {
    Reading { cpu: Some(CpuTicks { busy, total }), ..Reading::default() }
}

pub(crate) fn memory(used: u64) -> Reading {
    Reading { memory: Some(Space { used, total: 1_000 }), ..Reading::default() }
}

#[test]
fn the_time_before_a_start_is_a_gap_and_the_time_since_the_boot_is_no_sample() {
    let node = Node::with([cpu(9_000, 10_000), cpu(9_250, 11_000)]);
    let view = minute(Nodes, &[&node]);
    assert_eq!(view.nodes[0].cpu_percent, [None, None, None, Some(25.0)]);
    assert_eq!(view.reporting_nodes, [0, 0, 0, 1]);
    assert_eq!((view.end, view.step_seconds), (WallMs(NOW.0 - 5_000).to_string(), 15));
}

#[test]
fn ticks_that_fall_or_stand_still_give_no_value_beyond_all_cores() {
    let node = Node::with([cpu(0, 100), cpu(90, 150), cpu(90, 150), cpu(10, 20), cpu(10, 120)]);
    assert_eq!(minute(Nodes, &[&node]).nodes[0].cpu_percent, [Some(100.0), None, None, Some(0.0)]);
}

#[test]
fn a_figure_that_cannot_be_read_hides_no_other() {
    let disk = |total| Reading { disk: Some(Space { used: 5, total }), ..memory(7) };
    let node = Node::with([disk(10), disk(20), memory(7), Reading::default()]);
    let usage = minute(Nodes, &[&node]).nodes.remove(0);
    assert_eq!(usage.memory_bytes, [Some(7), Some(7), Some(7), None]);
    assert_eq!(usage.disk_bytes, [Some(5), Some(5), None, None]);
    assert_eq!((usage.memory_total_bytes, usage.disk_total_bytes), (Some(1_000), Some(20)));
}

#[test]
fn a_pause_of_the_daemon_is_a_gap() {
    let mut node = Node::with([memory(1)]);
    node.read_at(3 * STEP_MS, memory(2));
    assert_eq!(minute(Nodes, &[&node]).nodes[0].memory_bytes, [Some(1), None, None, Some(2)]);
}

#[test]
fn late_and_repeated_readings_keep_one_sample_in_each_point() {
    let mut node = Node::with([memory(1)]);
    for (at_ms, used) in [(28_000, 2), (30_000, 3), (30_001, 9), (45_000, 4)] {
        node.read_at(at_ms, memory(used));
    }
    assert_eq!(minute(Nodes, &[&node]).nodes[0].memory_bytes, [1, 2, 3, 4].map(Some));
}

#[test]
fn nodes_with_any_clock_and_any_phase_fill_the_last_point() {
    for since_reading_ms in (0..STEP_MS).step_by(500) {
        let mut other = Node::new();
        for step in 0..9 {
            other.read_at(987_660_000 + step * STEP_MS, memory(step));
        }
        other.now_ms = 987_660_000 + 8 * STEP_MS + since_reading_ms;
        let view = minute(Nodes, &[&Node::with((0..9).map(memory)), &other]);
        assert_eq!(view.reporting_nodes, [2; 4], "{since_reading_ms}");
        let newest = if since_reading_ms < 4_000 { 7 } else { 8 };
        assert_eq!(view.nodes[1].memory_bytes[3], Some(newest), "{since_reading_ms}");
    }
}

#[test]
fn the_pace_does_not_drift_and_an_early_timer_takes_no_second_sample() {
    let pauses = [15_000, 15_030, 28_999, 29_999].map(|now| pause_ms(WallMs(now)));
    assert_eq!(pauses, [15_000, 14_970, 1_001, 15_001]);
}
