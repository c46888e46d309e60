//! Random trees and changes, with a failure at every step of the receiver.

use super::{Pair, path};
use crate::memory::Disk;
use crate::{BLOCK_BYTES, Change, Destination, EntryPath, Kind, Metadata, WorkFile};
use jaco_kit_core::hash::splitmix64;
use jaco_wire::agent::PassKind;
use std::collections::BTreeSet;

/// A seeded source of changes. Its few names, bytes and times make coincidences common.
pub(super) struct Dice(pub(super) u64);

impl Dice {
    pub(super) fn below(&mut self, count: u64) -> u64 {
        splitmix64(&mut self.0) % count
    }

    fn path(&mut self, part: u16) -> EntryPath {
        let names = ["a", "b", "c", "d", "a/a", "a/b", "b/a", "b/b", "a/a/a", "a/b/c"];
        let name = names[self.below(names.len() as u64) as usize];
        EntryPath::new(part, name.as_bytes()).expect("the path is plain")
    }

    fn position(&mut self) -> u64 {
        self.below(4) * BLOCK_BYTES as u64 + self.below(2) * 100
    }

    pub(super) fn edit(&mut self, disk: &mut Disk) {
        for _ in 0..=self.below(12) {
            self.edit_once(disk);
        }
    }

    fn edit_once(&mut self, disk: &mut Disk) {
        let part = u16::from(self.below(8) == 0);
        let path = self.path(part);
        let other = self.path(part);
        let can_link = disk.contents().get(&other).is_some_and(|node| node.kind != Kind::Directory);
        let change = match self.below(14) {
            0 | 1 => Change::Create(Kind::Directory),
            2 => Change::Create(Kind::Symlink([b'x' + self.below(2) as u8].into())),
            3 | 4 if can_link => Change::Create(Kind::HardLink(other)),
            5 | 6 => Change::RenameFrom(other),
            7 => Change::Remove,
            8 => Change::Resize(self.position()),
            9 => Change::Describe(Metadata { mode: self.below(2) as u32, ..Metadata::default() }),
            _ => {
                let bytes = vec![self.below(3) as u8; self.position() as usize];
                // Many changes do not fit the tree, and fail.
                let _ = disk.write(&path, self.position(), &bytes);
                return;
            }
        };
        let _ = disk.change(&path, &change);
    }

    fn let_time_pass(&mut self, pair: &mut Pair) {
        for disk in [&mut pair.source, &mut pair.copy] {
            if self.below(2) == 0 {
                disk.tick();
            }
        }
    }

    /// Kills the receiver, or cuts the power of its host.
    pub(super) fn interrupt(&mut self, copy: &mut Disk) {
        copy.steps_left = None;
        if self.below(2) == 0 {
            copy.crash(self.below(u64::MAX));
        }
    }

    /// Returns disks whose copy has a whole point, which the source has then left.
    fn history(&mut self) -> (Pair, Disk) {
        let mut pair = Pair::new();
        for _ in 0..3 {
            self.edit(&mut pair.source);
            self.let_time_pass(&mut pair);
            pair.pass(PassKind::Live).expect("nothing fails");
        }
        self.let_time_pass(&mut pair);
        pair.pass(PassKind::Point).expect("nothing fails");
        let former = pair.source.clone();
        self.edit(&mut pair.source);
        self.let_time_pass(&mut pair);
        (pair, former)
    }
}

/// Calls `check` after a pass that has failed at each step in turn, with the source before its last
/// changes.
fn fail_at_each_step(kind: PassKind, mut check: impl FnMut(&mut Dice, Pair, &Disk)) {
    for seed in 0..50 {
        let mut dice = Dice(seed);
        let (start, former) = dice.history();
        for steps in 0.. {
            let mut pair = Pair::of(start.source.clone(), start.copy.clone());
            pair.copy.steps_left = Some(steps);
            if pair.pass(kind).is_ok() {
                pair.copy.crash(seed);
                assert!(pair.is_equal(), "seed {seed}: a pass that has succeeded is durable");
                break;
            }
            dice.interrupt(&mut pair.copy);
            println!("seed {seed}, step {steps}");
            check(&mut dice, pair, &former);
        }
    }
}

#[test]
fn a_failure_at_any_step_of_a_point_or_its_recovery_leaves_one_whole_point() {
    let mut old_points = 0;
    let mut recovered_points = 0;
    fail_at_each_step(PassKind::Point, |dice, mut pair, former| {
        let was_equal = pair.is_equal();
        pair.copy.steps_left = Some(dice.below(30));
        if pair.restart().is_err() {
            dice.interrupt(&mut pair.copy);
            pair.restart().unwrap();
        }
        pair.copy.crash(dice.below(100));
        if pair.is_equal() {
            recovered_points += usize::from(!was_equal);
        } else {
            assert!(pair.copy.contents() == former.contents());
            old_points += 1;
        }
    });
    assert!(old_points > 100 && recovered_points > 100, "{old_points} {recovered_points}");
}

#[test]
fn a_source_that_returns_to_its_old_blocks_after_a_failed_pass_is_followed() {
    for kind in [PassKind::Live, PassKind::Point] {
        fail_at_each_step(kind, |_, mut pair, former| {
            pair.source = former.clone();
            pair.restart().unwrap();
            pair.pass(PassKind::Point).unwrap();
            assert!(pair.is_equal());
        });
    }
}

#[test]
fn a_point_is_exact_after_live_passes_under_writers_and_foreign_changes_of_the_copy() {
    for seed in 0..200 {
        let mut dice = Dice(seed);
        let mut pair = Pair::new();
        for round in 0..8 {
            dice.edit(&mut pair.source);
            dice.let_time_pass(&mut pair);
            let messages = pair.send(PassKind::Live, |source| dice.edit(source)).unwrap();
            let arrived = (dice.below(6) as usize).min(messages.len());
            if pair.deliver(&messages[..arrived]).unwrap().is_none() {
                dice.interrupt(&mut pair.copy);
                pair.restart().unwrap();
            }
            if dice.below(4) == 0 {
                pair.copy.tick();
                dice.edit(&mut pair.copy);
            }
            if dice.below(3) == 0 {
                pair.pass(PassKind::Point).unwrap();
                assert!(pair.is_equal(), "seed {seed}, round {round}");
                assert_eq!(pair.pass(PassKind::Point).unwrap().changed, 0, "seed {seed}");
            }
        }
    }
}

#[test]
fn an_interrupted_fill_does_not_send_again_what_has_arrived() {
    let mut pair = Pair::new();
    let size = 3 << 20;
    pair.source.write(&path("file"), 0, &vec![1; size]).unwrap();
    let messages = pair.send(PassKind::Live, |_| {}).unwrap();
    // The first message has the plan, and each further one 128 KiB.
    pair.deliver(&messages[..=16]).unwrap();
    pair.restart().unwrap();
    assert_eq!(pair.pass(PassKind::Live).unwrap().changed, 1 << 20);
    assert!(pair.is_equal());
}

#[test]
fn an_index_with_any_damaged_byte_only_costs_reading() {
    let mut start = Pair::new();
    start.source.write(&path("file"), 0, &[1; 10_000]).unwrap();
    start.source.tick();
    start.pass(PassKind::Live).unwrap();
    for position in 0..start.copy.work_mut(WorkFile::Index).unwrap().len() {
        let mut copy = start.copy.clone();
        copy.work_mut(WorkFile::Index).unwrap()[position] ^= 0x41;
        let passed = Pair::of(start.source.clone(), copy).pass(PassKind::Point).unwrap();
        assert_eq!((passed.read, passed.changed), (10_000, 0), "{position}");
    }
}

#[test]
fn a_journal_that_cannot_be_applied_does_not_block_the_next_point() {
    let mut start = Pair::new();
    start.source.write(&path("file"), 0, b"old").unwrap();
    start.pass(PassKind::Point).unwrap();
    start.source.write(&path("file"), 0, b"new").unwrap();
    let is_journalled = |steps: u64| {
        let mut pair = Pair::of(start.source.clone(), start.copy.clone());
        pair.copy.steps_left = Some(steps);
        pair.pass(PassKind::Point).unwrap_err();
        pair.copy.steps_left = None;
        pair.copy.work_mut(WorkFile::CompleteJournal).is_some().then_some(pair.copy)
    };
    let mut emptied = (0..).find_map(is_journalled).unwrap();
    let mut damaged = emptied.clone();
    emptied.change(&path("file"), &Change::Remove).unwrap();
    damaged.work_mut(WorkFile::CompleteJournal).unwrap()[30] ^= 1;
    for copy in [emptied, damaged] {
        let mut pair = Pair::of(start.source.clone(), copy);
        assert!(pair.copy.work_mut(WorkFile::CompleteJournal).is_none());
        pair.pass(PassKind::Point).unwrap();
        assert!(pair.is_equal());
    }
}

#[test]
fn a_crash_that_undoes_a_replacement_keeps_the_synced_pages() {
    let mut survivors = BTreeSet::new();
    for seed in 0..32 {
        let mut disk = Disk::new(1, &["data"]);
        disk.write(&path("file"), 0, b"old").unwrap();
        disk.write(&path("draft"), 0, b"new").unwrap();
        disk.apply(&path("file"), &Change::RenameFrom(path("draft"))).unwrap();
        disk.crash(seed);
        survivors.insert(disk.read(&path("file")).unwrap().to_vec());
    }
    assert_eq!(survivors, BTreeSet::from([b"old".to_vec(), b"new".to_vec()]));
}
