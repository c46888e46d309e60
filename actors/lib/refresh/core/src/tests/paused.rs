//! Points that are read in a pause, while the source changes before and after it.

use super::crashes::Dice;
use super::standbys::{Group, write};
use super::{PARTS, path};
use crate::memory::{Disk, Messages, Standby};
use crate::{Change, EntryPath, Files, Kind, Listed, Listing, OpenFile, Pipe, Timing};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::Finding;
use std::sync::atomic::{AtomicUsize, Ordering};

const NOW: WallMs = WallMs(1_000);

/// The states of a source during one recovery point.
struct Timeline<'a> {
    listed: &'a Disk,
    rehearsed: &'a Disk,
    paused: &'a dyn Files,
    resumed: &'a Disk,
}

/// Returns a standby that has the files `files/0`, `files/1` and so on, each older than the next.
fn group_of(n_files: usize) -> Group {
    let mut source = Disk::new(1, &PARTS);
    source.change(&path("files"), &Change::Create(Kind::Directory)).expect("the root exists");
    source.tick();
    for number in 0..n_files {
        write(&mut source, &format!("files/{number}"), b"old");
        source.tick();
    }
    let mut group = Group::of(source, Disk::new(2, &PARTS)).expect("the copies are empty");
    assert_eq!(group.scan(NOW), Ok(Finding::Quiescent));
    group
}

/// Returns false if the pause was void.
fn pause(
    group: &mut Group,
    timeline: &Timeline<'_>,
    n_watched_files: usize,
    defers: bool,
) -> Result<bool, Fault> {
    group.agents.prepare(&mut group.copy, NOW)?;
    let Standby { source_side, pipe, .. } = &mut group.agents;
    let spool = Messages::default();
    let mut point = source_side.begin_paused(Listing::of(timeline.listed)?, n_watched_files)?;
    source_side.rehearse(&mut point, timeline.rehearsed, false)?;
    let spooled = source_side.read_paused(point, timeline.paused, defers, &spool)?;
    let Some(verified) = spooled.verify(timeline.resumed)? else { return Ok(false) };
    spool.take().into_iter().try_for_each(|message| pipe.send(message))?;
    source_side.send_deferred(verified, timeline.resumed, pipe)?;
    source_side.seal(Timing::at(NOW), None, &mut group.source, pipe)?;
    group.agents.exchange(&mut group.copy).map(|()| true)
}

fn after(group: &mut Group, name: &str) -> Disk {
    write(&mut group.source, name, b"new");
    group.source.clone()
}

/// A source that counts the entries about which it is asked.
struct Counting<'a> {
    disk: &'a Disk,
    n_examined: AtomicUsize,
}

impl Files for Counting<'_> {
    fn parts(&self) -> &[String] {
        self.disk.parts()
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        self.list_except(&|_| false, visit)
    }

    fn list_except(
        &self,
        is_skipped: &dyn Fn(&EntryPath) -> bool,
        visit: &mut dyn FnMut(Listed) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.disk.list_except(is_skipped, &mut |listed| {
            self.n_examined.fetch_add(1, Ordering::Relaxed);
            visit(listed)
        })
    }

    fn changed(&self, entries: &[&Listed]) -> Result<Vec<EntryPath>, Fault> {
        self.n_examined.fetch_add(entries.len(), Ordering::Relaxed);
        self.disk.changed(entries)
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        self.disk.open(path)
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        work()
    }
}

#[test]
fn a_pause_examines_no_more_entries_if_more_files_rest() {
    let n_examined = [10, 100].map(|n_files| {
        let mut group = group_of(n_files);
        let listed = &after(&mut group, "log");
        let resumed = &after(&mut group, "files/upload");
        let paused = &Counting { disk: resumed, n_examined: AtomicUsize::new(0) };
        let timeline = Timeline { listed, rehearsed: listed, paused, resumed };
        assert_eq!(pause(&mut group, &timeline, 5, false), Ok(true));
        assert!(group.is_equal());
        paused.n_examined.load(Ordering::Relaxed)
    });
    assert_eq!(n_examined[0], n_examined[1]);
}

#[test]
fn only_a_change_of_a_file_that_is_not_watched_makes_a_pause_void() {
    for (name, is_watched) in [("files/0", false), ("files/2", true)] {
        for is_before_pause in [false, true] {
            let mut group = group_of(3);
            let former = group.copy.contents();
            let listed = &after(&mut group, "log");
            let resumed = &after(&mut group, name);
            let paused = if is_before_pause { resumed } else { listed };
            let timeline = Timeline { listed, rehearsed: listed, paused, resumed };
            assert_eq!(pause(&mut group, &timeline, 1, false), Ok(is_watched));
            assert!(group.copy.contents() == if is_watched { paused.contents() } else { former });
        }
    }
}

#[test]
fn a_quiescent_file_is_read_after_the_pause_unless_it_has_changed_since() {
    for name in ["log", "upload"] {
        let mut group = group_of(0);
        write(&mut group.source, "upload", b"rests");
        group.source.tick();
        let paused = &after(&mut group, "log");
        group.source.tick();
        let resumed = &after(&mut group, name);
        let timeline = Timeline { listed: paused, rehearsed: paused, paused, resumed };
        let sent = pause(&mut group, &timeline, 0, true).map_err(|fault| fault.code);
        if name == "upload" {
            assert_eq!(sent, Err(ErrorCode::ForeignWriter));
        } else {
            assert!(sent == Ok(true) && group.copy.contents() == paused.contents());
        }
    }
}

#[test]
fn whatever_changes_around_a_pause_its_point_is_the_state_in_it() {
    let mut n_sent = 0;
    let mut n_void = 0;
    for seed in 0..300 {
        let mut dice = Dice(seed);
        let mut group = group_of(0);
        for round in 0..8 {
            let [listed, rehearsed, paused, resumed] = [(); 4].map(|()| {
                if dice.below(2) == 0 {
                    dice.edit(&mut group.source);
                }
                match dice.below(4) {
                    0 => {}
                    1 => group.source.tick_briefly(),
                    _ => group.source.tick(),
                }
                group.source.clone()
            });
            let n_watched_files = [0, 1, usize::MAX][dice.below(3) as usize];
            let former = group.copy.contents();
            let timeline = Timeline {
                listed: &listed,
                rehearsed: &rehearsed,
                paused: &paused,
                resumed: &resumed,
            };
            if pause(&mut group, &timeline, n_watched_files, false).unwrap() {
                assert!(group.copy.contents() == paused.contents(), "{seed} {round}");
                n_sent += 1;
            } else {
                assert!(group.copy.contents() == former, "{seed} {round}");
                assert_ne!(n_watched_files, usize::MAX, "{seed} {round}");
                n_void += 1;
            }
        }
    }
    assert!(n_sent > 1_000 && n_void > 100, "{n_sent} {n_void}");
}
