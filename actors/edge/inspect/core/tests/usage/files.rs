//! Files that are full, damaged, another cluster's, or cannot be written.

use super::Node;
use super::nodes::memory;
use super::routes::{fast, key};
use super::services::{container, reading};
use jaco_endpoints::UsageKind::{Nodes, Routes, Services};
use jaco_inspect_core::{Reading, RingFile, STEP_MS, Tier};
use proptest::prelude::*;
use std::cell::Cell;
use std::io;
use std::rc::Rc;

const DAY_MINUTES: u32 = 1_440;

fn memories<File: RingFile>(node: &Node<File>, minutes: u32) -> Vec<u64> {
    let nodes = node.own_view(Nodes, minutes).nodes;
    nodes.into_iter().flat_map(|node| node.memory_bytes).flatten().collect()
}

/// A file on a disk that refuses every write while it is full, as one with copy-on-write does.
struct OnDisk {
    bytes: Vec<u8>,
    is_full: Rc<Cell<bool>>,
}

impl RingFile for OnDisk {
    fn allocate(&mut self, bytes: u64) -> io::Result<bool> {
        self.bytes.allocate(bytes)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.bytes.read_at(offset, buffer)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if self.is_full.get() {
            self.bytes.write_at(offset, &bytes[..bytes.len() / 2])?;
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.bytes.write_at(offset, bytes)
    }
}

#[test]
fn samples_of_a_full_disk_are_shown_at_once_and_written_later() {
    let is_full = Rc::new(Cell::new(false));
    let file = || OnDisk { bytes: Vec::new(), is_full: is_full.clone() };
    let mut node = Node::open("one", [file(), file()]);
    for step in 1..=960 {
        is_full.set((10..960).contains(&step));
        assert_eq!(node.read_at(step * STEP_MS, memory(step)), !is_full.get());
        if step == 900 {
            assert_eq!(memories(&node, 360), Vec::from_iter((4..=900).step_by(4)));
        }
    }
    let node = node.restarted();
    assert_eq!(memories(&node, 360), Vec::from_iter((4..=960).step_by(4)));
    assert_eq!(memories(&node, DAY_MINUTES), Vec::from_iter((20..=960).step_by(20)));
}

#[test]
fn a_file_never_grows_beyond_its_size_and_keeps_the_newest() {
    let mut node = Node::new();
    for step in 0..=40_000 {
        node.read_at(step * STEP_MS, memory(step));
    }
    let node = node.restarted();
    assert_eq!(memories(&node, 60), Vec::from_iter(39_761..=40_000));
    let [fine, _] = node.store.into_files();
    let size = fine.len() as u64;
    assert!(size <= Tier::FINE.file_bytes && size > Tier::FINE.file_bytes * 99 / 100, "{size}");
}

#[test]
fn restarts_use_up_no_room() {
    let mut node = Node::new();
    for step in 1..=200 {
        node.read_at(step * STEP_MS, memory(step));
        node = node.restarted();
    }
    assert_eq!(memories(&node, 60), Vec::from_iter(1..=200));
}

#[test]
fn names_stay_apart_when_a_restart_continues_a_block() {
    let only = |service, seconds| reading([container(service, seconds)]);
    let mut node = Node::with([only("api", 0), only("api", 3)]).restarted();
    node.read_at(2 * STEP_MS, only("web", 0));
    node.read_at(3 * STEP_MS, only("web", 6));
    let services = node.restarted().own_view(Services, 1).services;
    assert_eq!(services[0].cpu_percent, [None, Some(20.0), None, None]);
    assert_eq!(services[1].cpu_percent, [None, None, None, Some(40.0)]);
}

#[test]
fn another_cluster_reads_nothing() {
    let node = Node::with((0..30).map(memory));
    let next = Node { now_ms: node.now_ms, ..Node::open("two", node.store.into_files()) };
    assert!(memories(&next, 60).is_empty() && memories(&next, DAY_MINUTES).is_empty());
}

#[test]
fn a_record_that_no_block_can_hold_loses_some_routes_and_says_so() {
    let counts = fast(15).routes.into_values().next().unwrap();
    let long = |number| (key("shop", &format!("/{number}{}", "x".repeat(2_000))), counts);
    let many = Reading { routes: (0..200).map(long).collect(), ..Reading::default() };
    let node = Node::with([Reading::default(), many]);
    assert!(node.excerpt(Routes, 1).is_over_limit);
    assert_eq!(node.own_view(Routes, 1).routes.len(), 50);
}

/// Other bytes need other names in [`Tier`].
#[test]
fn the_bytes_of_version_1_stay() {
    let of_step = |step| Reading {
        containers: reading([container("web", step)]).containers,
        routes: fast(step * 15).routes,
        ..memory(step)
    };
    let files = Node::with((0..30).map(of_step)).store.into_files();
    assert_eq!(
        files.map(|bytes| (bytes.len(), crc32c::crc32c(&bytes))),
        [(1_575, 1_700_153_281), (121, 836_918_842)]
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// A block has 288 of these records, and 131,072 bytes.
    #[test]
    fn damage_costs_the_rest_of_one_block_and_invents_nothing(
        block in 0..3_usize,
        offset in 0..6_000_usize,
        noise in prop::collection::vec(any::<u8>(), 1..200),
    ) {
        let [mut fine, coarse] = Node::with((0..=860).map(memory)).store.into_files();
        fine.write_at((block * 131_072 + offset) as u64, &noise).unwrap();
        let mut node = Node::open("one", [fine, coarse]);
        node.read_at(864 * STEP_MS, memory(864));
        let node = node.restarted();
        let minutes = node.own_view(Nodes, 360).nodes.remove(0).memory_bytes;
        for (step, used) in (0..=864_u64).rev().step_by(4).zip(minutes.into_iter().rev()) {
            let earlier = step.saturating_sub(3)..=step;
            prop_assert!(used.is_none_or(|used| earlier.contains(&used)));
            prop_assert!(used == Some(step) || (step / 288) as usize == block, "{}", step);
        }
        prop_assert!(memories(&node, DAY_MINUTES).starts_with(&Vec::from_iter((0..860).step_by(20))));
    }
}
