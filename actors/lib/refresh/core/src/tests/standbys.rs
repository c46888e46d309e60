//! A source that starts each refresh, and a standby that is always one whole point.

use super::crashes::Dice;
use super::{PARTS, Pair, path};
use crate::memory::{Disk, Messages, Standby};
use crate::{Change, Comparison, History, Inheritance, Kind, Ledger, Receiver, Scope, Sender};
use crate::{EntryPath, Files, Listed, OpenFile, StandbySide, Timing, WorkFile};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_wire::agent::{Finding, PassKind, StandbyState};
use std::assert_matches;
use std::sync::atomic::{AtomicBool, Ordering};

const FIRST: WallMs = WallMs(1_000);
const SECOND: WallMs = WallMs(2_000);
const THIRD: WallMs = WallMs(3_000);

fn whole(time: WallMs) -> StandbyState {
    StandbyState::Whole { time, is_covered_by_wal: false, wal_time: None }
}

fn settled(copy: &mut Disk) -> StandbyState {
    Ledger::settle(copy, None).expect("the disk works").state()
}

pub(super) fn write(disk: &mut Disk, name: &str, bytes: &[u8]) {
    disk.write(&path(name), 0, bytes).expect("its directory exists");
}

/// Two disks and their agents.
pub(super) struct Group {
    pub(super) source: Disk,
    pub(super) copy: Disk,
    pub(super) agents: Standby,
}

impl Group {
    /// Returns a standby with a quiescent point of the files `one` and `two`, at [`FIRST`].
    fn new() -> Group {
        let mut source = Disk::new(1, &PARTS);
        write(&mut source, "one", b"old");
        write(&mut source, "two", b"old");
        source.tick();
        let mut group = Group::of(source, Disk::new(2, &PARTS)).expect("the copies are empty");
        assert_eq!(group.scan(FIRST), Ok(Finding::Quiescent));
        group
    }

    pub(super) fn of(mut source: Disk, mut copy: Disk) -> Result<Group, Fault> {
        let agents = Standby::connect(&mut source, &mut copy, 77)?;
        Ok(Group { source, copy, agents })
    }

    pub(super) fn scan(&mut self, now: WallMs) -> Result<Finding, Fault> {
        self.agents.scan(&mut self.source, &mut self.copy, now)
    }

    pub(super) fn hold(&mut self, now: WallMs) -> Result<(), Fault> {
        self.agents.hold(&mut self.source, &mut self.copy, now)
    }

    pub(super) fn is_equal(&self) -> bool {
        self.copy.contents() == self.source.contents()
    }
}

/// A source that is written to once it has been listed.
struct Changing<'a> {
    before: &'a Disk,
    after: &'a Disk,
    is_listed: AtomicBool,
}

impl Files for Changing<'_> {
    fn parts(&self) -> &[String] {
        self.before.parts()
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        let is_listed = self.is_listed.swap(true, Ordering::Relaxed);
        if is_listed { self.after.list(visit) } else { self.before.list(visit) }
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        self.before.open(path)
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        work()
    }
}

#[test]
fn only_an_equal_listing_confirms_the_time() {
    let mut group = Group::new();
    assert_eq!(group.scan(SECOND), Ok(Finding::Unchanged));
    write(&mut group.source, "one", b"new");
    assert_eq!(group.scan(THIRD), Ok(Finding::Busy));
    group.copy.crash(0);
    assert_eq!(settled(&mut group.copy), whole(SECOND));
}

#[test]
fn the_time_follows_a_clock_that_is_set_back() {
    let mut group = Group::new();
    group.scan(THIRD).unwrap();
    assert_eq!(group.scan(SECOND), Ok(Finding::Unchanged));
    assert_eq!(group.agents.standby_side.state(), whole(SECOND));
    group.hold(FIRST).unwrap();
    assert_eq!(group.agents.standby_side.state(), whole(FIRST));
}

#[test]
fn a_write_that_keeps_the_stamp_of_a_held_point_is_not_confirmed() {
    let mut group = Group::new();
    write(&mut group.source, "one", b"new");
    group.hold(SECOND).unwrap();
    write(&mut group.source, "one", b"end");
    group.source.tick();
    assert_eq!(group.scan(THIRD), Ok(Finding::Quiescent));
    assert!(group.is_equal());
}

#[test]
fn files_that_change_during_a_quiescent_point_leave_the_last_point() {
    let mut group = Group::new();
    let former = group.source.contents();
    write(&mut group.source, "one", b"new");
    group.source.tick();
    group.agents.prepare(&mut group.copy, SECOND).unwrap();
    let mut after = group.source.clone();
    write(&mut after, "two", b"new");
    let source =
        Changing { before: &group.source, after: &after, is_listed: AtomicBool::new(false) };
    assert_eq!(group.agents.source_side.send_quiescent(&source, &group.agents.pipe), Ok(false));
    group.agents.exchange(&mut group.copy).unwrap();
    assert!(group.copy.contents() == former);
    assert_eq!(group.agents.standby_side.state(), whole(FIRST));
    group.source = after;
    group.source.tick();
    assert_eq!(group.scan(THIRD), Ok(Finding::Quiescent));
    assert!(group.is_equal());
}

#[test]
fn wal_covers_its_directory_but_no_configuration() {
    let mut group = Group::new();
    group.source.change(&path("db"), &Change::Create(Kind::Directory)).unwrap();
    write(&mut group.source, "db/server.conf", b"old");
    group.source.tick();
    group.scan(SECOND).unwrap();
    let cases = [
        ("db/table", Comparison::CoveredByWal),
        ("db/server.conf", Comparison::Changing),
        ("one", Comparison::Changing),
    ];
    for (name, expected) in cases {
        let mut source = group.source.clone();
        write(&mut source, name, b"new");
        assert_eq!(
            group.agents.source_side.compare(&source, &[path("db")]),
            Ok(expected),
            "{name}"
        );
    }
    group
        .agents
        .source_side
        .confirm(Scope::OutsideWal, Timing::at(THIRD), &group.agents.pipe)
        .unwrap();
    group.agents.exchange(&mut group.copy).unwrap();
    assert_eq!(group.agents.standby_side.state(), whole(SECOND));
}

#[test]
fn a_dropped_slot_needs_a_point_but_a_dropped_database_does_not() {
    let mut group = Group::new();
    for name in ["base", "base/5", "pg_replslot", "pg_replslot/a"] {
        group.source.change(&path(name), &Change::Create(Kind::Directory)).unwrap();
    }
    group.source.tick();
    group.scan(SECOND).unwrap();
    for (name, is_covered_by_wal) in [("base/5", true), ("pg_replslot/a", false)] {
        group.source.change(&path(name), &Change::Remove).unwrap();
        let comparison = group.agents.source_side.compare(&group.source, &[EntryPath::root(0)]);
        assert_eq!(comparison.unwrap() == Comparison::CoveredByWal, is_covered_by_wal, "{name}");
    }
}

#[test]
fn wal_covers_no_dropped_slot_and_no_file_of_an_extension() {
    let mut group = Group::new();
    for name in ["base", "base/5", "pg_replslot", "pg_replslot/a"] {
        group.source.change(&path(name), &Change::Create(Kind::Directory)).unwrap();
    }
    group.source.tick();
    group.scan(SECOND).unwrap();
    let is_covered_by_wal = |name: &str, change: Change<'_>| {
        let mut source = group.source.clone();
        source.change(&path(name), &change).unwrap();
        let comparison = group.agents.source_side.compare(&source, &[EntryPath::root(0)]);
        comparison.unwrap() == Comparison::CoveredByWal
    };
    for name in ["base/5/12_vm", "base/5/t3_12", "base/5/pg_internal.init", "pg_replslot/a/state"] {
        assert!(is_covered_by_wal(name, Change::Create(Kind::File)), "{name}");
    }
    assert!(!is_covered_by_wal("base/5/pgrn.0000100", Change::Create(Kind::File)));
    assert!(!is_covered_by_wal("pg_replslot/a", Change::Remove));
}

#[test]
fn after_a_failure_at_any_step_the_time_is_that_of_the_point_in_the_copies() {
    let mut old_points = 0;
    let mut new_points = 0;
    for seed in 0..30 {
        let mut dice = Dice(seed);
        let mut start = Group::new();
        dice.edit(&mut start.source);
        start.hold(FIRST).unwrap();
        let former = start.source.contents();
        dice.edit(&mut start.source);
        for steps in 0.. {
            let mut group = Group::of(start.source.clone(), start.copy.clone()).unwrap();
            group.copy.steps_left = Some(steps);
            if group.hold(SECOND).is_ok() {
                break;
            }
            dice.interrupt(&mut group.copy);
            group.copy.steps_left = Some(dice.below(20));
            let _ = Ledger::settle(&mut group.copy, None);
            dice.interrupt(&mut group.copy);
            let state = settled(&mut group.copy);
            group.copy.crash(seed);
            if state == whole(FIRST) {
                assert!(group.copy.contents() == former, "seed {seed}, step {steps}");
                old_points += 1;
            } else {
                assert!(state == whole(SECOND) && group.is_equal(), "seed {seed}, step {steps}");
                new_points += 1;
            }
        }
    }
    assert!(old_points > 50 && new_points > 50, "{old_points} {new_points}");
}

#[test]
fn a_damaged_journal_leaves_the_last_point_or_a_standby_that_says_so() {
    let mut start = Group::new();
    let former = start.source.contents();
    write(&mut start.source, "one", b"new");
    write(&mut start.source, "two", b"new");
    let mut n_kept = 0;
    let mut n_damaged = 0;
    for steps in 0.. {
        let mut group = Group::of(start.source.clone(), start.copy.clone()).unwrap();
        group.copy.steps_left = Some(steps);
        if group.hold(SECOND).is_ok() {
            break;
        }
        group.copy.steps_left = None;
        let Some(journal) = group.copy.work_mut(WorkFile::CompleteJournal) else { continue };
        *journal.last_mut().unwrap() ^= 1;
        let state = settled(&mut group.copy);
        if state == whole(FIRST) {
            assert!(group.copy.contents() == former);
            for expected in [Err(ErrorCode::StorageFailed), Ok(())] {
                let mut standby_side = StandbySide::open(&mut group.copy, [7; 32], None).unwrap();
                let checked = standby_side.check_no_point_dropped(&mut group.copy);
                assert_eq!(checked.map_err(|fault| fault.code), expected);
            }
            n_kept += 1;
        } else if state == whole(SECOND) {
            assert!(group.is_equal());
        } else {
            assert_matches!(settled(&mut group.copy), StandbyState::Damaged(_));
            assert!(Group::of(group.source, group.copy).is_err());
            n_damaged += 1;
        }
    }
    assert!(n_kept > 0 && n_damaged > 1, "{n_kept} {n_damaged}");
}

#[test]
fn without_room_the_standby_keeps_its_last_point() {
    let mut group = Group::new();
    let former = group.source.contents();
    write(&mut group.source, "one", b"new");
    group.copy.room = 0;
    assert_eq!(group.hold(SECOND).unwrap_err().code, ErrorCode::NoSpace);
    assert!(group.copy.work_mut(WorkFile::OpenJournal).is_none());
    assert_eq!(settled(&mut group.copy), whole(FIRST));
    assert!(group.copy.contents() == former);
}

#[test]
fn a_source_that_is_empty_or_from_an_old_image_overwrites_nothing() {
    let mut group = Group::new();
    let image = group.source.clone();
    write(&mut group.source, "one", b"new");
    group.hold(SECOND).unwrap();
    for mut source in [Disk::new(3, &PARTS), image] {
        let mut copy = group.copy.clone();
        assert!(Standby::connect(&mut source, &mut copy, 5_000).is_err());
        // Not even the right source may refresh it now.
        assert!(Standby::connect(&mut group.source, &mut copy, 5_000).is_err());
        assert_matches!(settled(&mut copy), StandbyState::Diverged { time: SECOND, .. });
        assert!(copy.contents() == group.source.contents());
    }
}

#[test]
fn an_emptied_standby_is_damaged() {
    let mut group = Group::new();
    for name in ["one", "two"] {
        group.copy.change(&path(name), &Change::Remove).unwrap();
    }
    assert_matches!(settled(&mut group.copy), StandbyState::Damaged(_));
}

#[test]
fn a_file_that_is_removed_from_the_standby_returns_after_ten_minutes() {
    let mut group = Group::new();
    group.copy.change(&path("one"), &Change::Remove).unwrap();
    assert_eq!(group.scan(WallMs(FIRST.0 + 600_000)), Ok(Finding::Quiescent));
    assert!(group.is_equal());
}

#[test]
fn wal_covers_no_change_of_the_standby_until_the_next_point() {
    let mut group = Group::new();
    let covered_by_wal = [EntryPath::root(0)];
    group.copy.change(&path("one"), &Change::Remove).unwrap();
    group.agents.prepare(&mut group.copy, SECOND).unwrap();
    assert_eq!(
        group.agents.source_side.compare(&group.source, &covered_by_wal),
        Ok(Comparison::Quiescent)
    );
    group.hold(SECOND).unwrap();
    write(&mut group.source, "one", b"new");
    group.agents.prepare(&mut group.copy, THIRD).unwrap();
    assert_eq!(
        group.agents.source_side.compare(&group.source, &covered_by_wal),
        Ok(Comparison::CoveredByWal)
    );
}

#[test]
fn after_a_week_a_change_that_no_stamp_shows_is_repaired() {
    let mut group = Group::new();
    // The clock of the copy stands still, so the file keeps its stamp.
    write(&mut group.copy, "one", b"rot");
    let week = WallMs(FIRST.0 + 7 * 24 * 3_600_000);
    assert_eq!(group.scan(WallMs(week.0 - 1)), Ok(Finding::Unchanged));
    assert_eq!(group.scan(week), Ok(Finding::Quiescent));
    assert!(group.is_equal());
    assert_eq!(group.scan(WallMs(week.0 + 1)), Ok(Finding::Unchanged));
}

/// Makes the point of a move, and hands the histories to the copies.
pub(super) fn finish_move(pair: &mut Pair) -> Result<(), Fault> {
    let mut messages = pair.send(PassKind::Point, |_| {})?;
    messages.insert(messages.len() - 1, pair.sender.seal(SECOND, &mut pair.source, 9_000)?);
    pair.deliver(&messages)?;
    History::adopt(&mut pair.copy, &History::stored(&pair.source)?)
}

pub(super) fn move_to_standby(source: Disk, mut copy: Disk) -> Pair {
    let receiver = Receiver::open_standby(&mut copy, [7; 32]).expect("the standby is whole");
    Pair { source, copy, sender: Sender::default(), receiver }
}

#[test]
fn a_standby_accepts_data_that_has_moved_but_no_empty_volume_in_its_place() {
    let group = Group::new();
    let mut pair = Pair::of(group.source, Disk::new(3, &PARTS));
    finish_move(&mut pair).unwrap();
    assert!(Group::of(pair.copy, group.copy.clone()).is_ok());
    assert!(Standby::connect(&mut Disk::new(3, &PARTS), &mut group.copy.clone(), 5_000).is_err());
}

#[test]
fn a_move_keeps_its_standby_whole_and_leaves_its_source_as_one() {
    let mut group = Group::new();
    let former = group.source.contents();
    write(&mut group.source, "one", b"new");
    let mut pair = move_to_standby(group.source, group.copy);
    assert_eq!(pair.pass(PassKind::Live).unwrap().changed, 3);
    assert!(pair.copy.contents() == former);
    finish_move(&mut pair).unwrap();
    assert!(pair.is_equal());
    let histories = History::stored(&pair.source).unwrap();
    let inherited = Ledger::settle(&mut pair.source, Some(Inheritance { time: SECOND, histories }));
    assert_eq!(inherited.unwrap().state(), whole(SECOND));
    let mut reversed = Group::of(pair.copy, pair.source).unwrap();
    write(&mut reversed.source, "two", b"new");
    reversed.hold(THIRD).unwrap();
    assert!(reversed.is_equal());
}

#[test]
fn a_move_of_other_data_does_not_overwrite_a_standby() {
    let group = Group::new();
    let mut pair = move_to_standby(Disk::new(3, &PARTS), group.copy);
    assert_eq!(finish_move(&mut pair).unwrap_err().code, ErrorCode::Conflict);
    assert!(pair.copy.contents() == group.source.contents());
}

#[test]
fn an_image_from_before_a_move_does_not_overwrite_the_standby_that_has_its_point() {
    let mut group = Group::new();
    let mut image = group.source.clone();
    write(&mut group.source, "one", b"new");
    let mut pair = move_to_standby(group.source, group.copy);
    finish_move(&mut pair).unwrap();
    assert!(Standby::connect(&mut image, &mut pair.copy.clone(), 5_000).is_err());
    assert!(Standby::connect(&mut pair.source, &mut pair.copy, 5_000).is_ok());
}

#[test]
fn attempts_of_a_move_raise_no_count_of_old_data_or_of_data_that_has_arrived() {
    let mut group = Group::new();
    let image = group.source.clone();
    write(&mut group.source, "one", b"new");
    group.hold(SECOND).unwrap();
    for (source, is_accepted) in [(image, false), (group.source, true)] {
        let histories = History::stored(&source).unwrap();
        let mut pair = move_to_standby(source, group.copy.clone());
        assert_eq!(finish_move(&mut pair).is_ok(), is_accepted);
        assert_eq!(History::stored(&pair.source).unwrap(), histories);
    }
}

#[test]
fn a_source_that_cannot_store_its_count_still_moves_to_its_standby() {
    let mut group = Group::new();
    write(&mut group.source, "one", b"new");
    group.source.steps_left = Some(0);
    let mut pair = move_to_standby(group.source, group.copy);
    finish_move(&mut pair).unwrap();
    assert!(pair.is_equal());
}

#[test]
fn a_move_back_takes_the_former_source_only_with_its_histories() {
    let mut former = Group::new().source;
    assert!(Receiver::open_standby(&mut former, [7; 32]).is_err());
    let histories = History::stored(&former).unwrap();
    Ledger::settle(&mut former, Some(Inheritance { time: SECOND, histories })).unwrap();
    let mut pair = move_to_standby(Disk::new(3, &PARTS), former);
    assert_eq!(finish_move(&mut pair).unwrap_err().code, ErrorCode::Conflict);
}

#[test]
fn a_move_of_data_from_before_the_wal_does_not_overwrite_a_standby() {
    let group = Group::new();
    let covered_by_wal = History::advance(&mut group.source.clone()).unwrap();
    let mut pair = move_to_standby(group.source, group.copy);
    pair.receiver.require(&covered_by_wal);
    assert_eq!(finish_move(&mut pair).unwrap_err().code, ErrorCode::Conflict);
}

#[test]
fn a_whole_standby_takes_no_live_pass() {
    let mut group = Group::new();
    write(&mut group.source, "one", b"new");
    let pipe = Messages::default();
    group.agents.source_side.fill(&group.source, &pipe).unwrap();
    let first = &pipe.take()[0];
    assert!(group.agents.standby_side.receive(first, &mut group.copy, &pipe).is_err());
}

#[test]
fn the_time_that_a_message_was_held_up_counts_as_age() {
    let timing = Timing { time: FIRST, age: Millis(10), since_answer: Millis::secs(5) };
    assert_eq!(timing.age_after(Millis::secs(65)), Millis(60_010));
}
