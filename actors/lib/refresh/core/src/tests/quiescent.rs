//! Points that are read while the writers run, and points of the files beside a database.

use super::crashes::Dice;
use super::{PARTS, path};
use crate::memory::{Disk, Standby};
use crate::{
    Attempt, Change, Comparison, EntryPath, Files, Kind, Ledger, Listed, Listing, OpenFile, Timing,
    largest_entry,
};
use jaco_model::{Fault, WallMs};
use jaco_wire::agent::{Finding, WalCutoff};
use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};

const FIRST: WallMs = WallMs(1_000);
const SECOND: WallMs = WallMs(2_000);
const CUTOFF: WalCutoff = WalCutoff { lsn: 7, cut_within: None };

/// A source and its standby, which has a point at [`FIRST`].
struct Site {
    source: Disk,
    copy: Disk,
    agents: Standby,
}

impl Site {
    fn new() -> Site {
        let mut source = Disk::new(1, &PARTS);
        source.change(&path("db"), &Change::Create(Kind::Directory)).expect("the root exists");
        for name in ["db/table", "idle", "log"] {
            write(&mut source, name, b"old");
        }
        source.tick();
        let mut copy = Disk::new(2, &PARTS);
        let mut agents = Standby::connect(&mut source, &mut copy, 7).expect("the copy is empty");
        agents.prepare(&mut copy, FIRST).expect("the disk works");
        let Standby { source_side, pipe, .. } = &mut agents;
        assert_eq!(source_side.send_quiescent(&source, pipe), Ok(true));
        let run = Some("run".to_owned());
        source_side.seal(Timing::at(FIRST), run, &mut source, pipe).expect("it was sent");
        agents.exchange(&mut copy).expect("the disk works");
        Site { source, copy, agents }
    }

    fn scan(&mut self) -> Result<Finding, Fault> {
        self.agents.scan(&mut self.source, &mut self.copy, SECOND)
    }

    /// Makes one attempt, during which the source goes through the states, and seals its point.
    fn attempt(&mut self, states: &[Disk], covered_by_wal: &[EntryPath]) -> Result<Attempt, Fault> {
        self.agents.prepare(&mut self.copy, SECOND)?;
        let source = Changing { states, n_calls: AtomicUsize::new(0) };
        let Standby { source_side, pipe, .. } = &mut self.agents;
        let point = source_side.begin_quiescent(Listing::of(&source)?, covered_by_wal)?;
        let attempt = source_side.attempt(&point, &source, &mut || {}, pipe)?;
        if matches!(attempt, Attempt::Sent) {
            source_side.seal_with_cutoff(
                Timing::at(SECOND),
                None,
                Some(CUTOFF),
                &mut self.source,
                pipe,
            )?;
        }
        self.agents.exchange(&mut self.copy)?;
        Ok(attempt)
    }

    /// Sends a point of all files and aborts it.
    fn abort_point(&mut self) {
        let Standby { source_side, pipe, .. } = &mut self.agents;
        assert_eq!(source_side.send_quiescent(&self.source, pipe), Ok(true));
        source_side.abort(pipe).expect("the pipe is open");
        self.agents.exchange(&mut self.copy).expect("the disk works");
    }

    /// Writes a file, and returns the state after a short quiescence.
    fn after(&mut self, name: &str, bytes: &[u8]) -> Disk {
        write(&mut self.source, name, bytes);
        self.source.clone()
    }
}

fn write(disk: &mut Disk, name: &str, bytes: &[u8]) {
    disk.write(&path(name), 0, bytes).expect("its directory exists");
    disk.tick_briefly();
}

/// A source that has its next state at each listing and each opening, and keeps the last.
struct Changing<'a> {
    states: &'a [Disk],
    n_calls: AtomicUsize,
}

impl Changing<'_> {
    fn next_state(&self) -> &Disk {
        &self.states[self.n_calls.fetch_add(1, Ordering::Relaxed).min(self.states.len() - 1)]
    }
}

impl Files for Changing<'_> {
    fn parts(&self) -> &[String] {
        self.states[0].parts()
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        self.next_state().list(visit)
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        self.next_state().open(path)
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        work()
    }
}

#[test]
fn a_write_that_lands_after_a_short_point_is_in_the_next_one() {
    let mut site = Site::new();
    write(&mut site.source, "log", b"n");
    assert_eq!(site.scan(), Ok(Finding::Quiescent));
    site.source.land(&path("log"), 1, b"ew").unwrap();
    site.source.tick();
    assert_eq!(site.scan(), Ok(Finding::Quiescent));
    assert_eq!(site.copy.read(&path("log")), Some(&b"new"[..]));
    assert_eq!(site.scan(), Ok(Finding::Unchanged));
}

#[test]
fn after_an_abort_only_a_foreign_change_takes_the_database_from_its_wal() {
    for is_changed in [false, true] {
        let mut site = Site::new();
        write(&mut site.source, "db/table", b"longer");
        write(&mut site.source, "db/added", b"new");
        site.abort_point();
        if is_changed {
            write(&mut site.copy, "db/table", b"bad");
        }
        site.agents.prepare(&mut site.copy, SECOND).unwrap();
        let comparison = site.agents.source_side.compare(&site.source, &[path("db")]).unwrap();
        assert_eq!(comparison == Comparison::CoveredByWal, !is_changed);
        let states = [site.after("upload", b"new")];
        assert_matches!(site.attempt(&states, &[path("db")]), Ok(Attempt::Sent));
        assert_eq!(site.copy.contents() == site.source.contents(), is_changed);
    }
}

#[test]
fn a_further_attempt_flushes_only_the_files_that_have_changed_again() {
    let mut site = Site::new();
    write(&mut site.source, "upload", b"new");
    // The full listing, a short one, two flushes and two readings.
    let mut states = vec![site.after("log", b"one"); 6];
    // The listing that fails the attempt, and then two short ones, one flush and two readings.
    states.extend(vec![site.after("log", b"two"); 6]);
    states.push(site.after("log", b"end"));
    let source = Changing { states: &states, n_calls: AtomicUsize::new(0) };
    let Standby { source_side, pipe, .. } = &mut site.agents;
    let point = source_side.begin_quiescent(Listing::of(&source).unwrap(), &[]).unwrap();
    let mut attempt = || source_side.attempt(&point, &source, &mut || {}, pipe);
    assert_matches!(attempt(), Ok(Attempt::Disturbed(_)));
    assert_matches!(attempt(), Ok(Attempt::Sent));
}

#[test]
fn a_busy_file_needs_no_quiescence_during_the_full_listings() {
    let mut site = Site::new();
    let mut states = vec![site.after("log", b"one")];
    // The two short listings, the flush and the reading.
    states.extend(vec![site.after("log", b"two"); 4]);
    states.push(site.after("log", b"end"));
    assert_matches!(site.attempt(&states, &[]), Ok(Attempt::Sent));
    assert!(site.copy.contents() == states[1].contents());
}

#[test]
fn a_failed_attempt_names_its_file_and_aborts_only_if_it_was_large() {
    let mut large = vec![0; 9 << 20];
    blake3::Hasher::new().finalize_xof().fill(&mut large);
    for (bytes, is_aborted) in [(&b"new"[..], false), (&large[..], true)] {
        for name in ["log", "idle"] {
            let mut site = Site::new();
            let former = site.copy.contents();
            let mut states = vec![site.after("log", bytes); 4];
            states.push(site.after(name, b"end"));
            let Ok(Attempt::Disturbed(busy) | Attempt::Outdated(busy)) = site.attempt(&states, &[])
            else {
                panic!("the change of {name} was missed");
            };
            assert_eq!(busy, path(name));
            assert_eq!(site.agents.source_side.is_unprepared(SECOND), is_aborted);
            assert!(site.copy.contents() == former);
            site.source.change(&path("log"), &Change::Resize(2)).unwrap();
            site.source.tick();
            assert_eq!(site.scan(), Ok(Finding::Quiescent));
            assert!(site.copy.contents() == site.source.contents());
        }
    }
}

#[test]
fn a_large_settled_file_is_read_last_and_must_keep_its_stamp() {
    for name in ["log", "large"] {
        let mut site = Site::new();
        site.source.write(&path("large"), 5 << 20, b"new").unwrap();
        site.source.tick();
        // Four listings, two flushes and the reading of the log.
        let mut states = vec![site.after("log", b"new"); 7];
        states.push(site.after(name, b"end"));
        let is_sent = matches!(site.attempt(&states, &[]), Ok(Attempt::Sent));
        assert_eq!(is_sent, name == "log");
        assert_eq!(site.copy.contents() == states[0].contents(), is_sent);
    }
}

#[test]
fn a_backlog_of_uploads_needs_no_longer_quiescence_but_must_keep_its_stamps() {
    for name in ["log", "7"] {
        let mut site = Site::new();
        for upload in 0..40 {
            write(&mut site.source, &upload.to_string(), b"new");
        }
        site.source.tick();
        // The full listing, and the flushes of the uploads.
        let mut states = Vec::from_iter((0..41).map(|count| site.after("log", &[count])));
        states.extend(vec![site.after("log", b"two"); 5]);
        states.push(site.after(name, b"end"));
        let is_sent = matches!(site.attempt(&states, &[]), Ok(Attempt::Sent));
        assert_eq!(is_sent, name == "log");
        assert_eq!(site.copy.contents() == states[41].contents(), is_sent);
    }
}

#[test]
fn whatever_changes_during_an_attempt_its_point_is_one_state_of_the_source() {
    let mut n_sent = 0;
    let mut n_failed = 0;
    for seed in 0..200 {
        let mut dice = Dice(seed);
        let mut site = Site::new();
        for round in 0..8 {
            let mut states = Vec::new();
            for call in 0..10 {
                if call == 0 || dice.below(8) == 0 {
                    dice.edit(&mut site.source);
                }
                match dice.below(4) {
                    0 => {}
                    1 => site.source.tick_briefly(),
                    _ => site.source.tick(),
                }
                states.push(site.source.clone());
            }
            let former = site.copy.contents();
            let attempt = site.attempt(&states, &[]).unwrap();
            let copied = site.copy.contents();
            if matches!(attempt, Attempt::Sent) {
                assert!(states.iter().any(|state| state.contents() == copied), "{seed} {round}");
                n_sent += 1;
            } else {
                assert!(copied == former, "{seed} {round}");
                n_failed += 1;
            }
        }
    }
    assert!(n_sent > 200 && n_failed > 200, "{n_sent} {n_failed}");
}

#[test]
fn a_point_of_the_files_leaves_a_busy_database_its_point_and_its_wal() {
    let mut site = Site::new();
    write(&mut site.source, "upload", b"new");
    let states = Vec::from_iter((0..8).map(|count| site.after("db/table", &[count])));
    assert_matches!(site.attempt(&states, &[path("db")]), Ok(Attempt::Sent));
    site.copy.crash(1);
    let ledger = Ledger::settle(&mut site.copy, None).unwrap();
    let point = ledger.point().unwrap();
    assert_eq!((point.time, point.outside_wal_time), (FIRST, SECOND));
    assert_eq!((point.wal_name.as_deref(), point.wal_cutoff), (Some("run"), Some(CUTOFF)));
    assert_eq!(site.copy.read(&path("upload")), Some(&b"new"[..]));
    assert_eq!(site.copy.read(&path("db/table")), Some(&b"old"[..]));
}

#[test]
fn a_new_configuration_or_a_link_into_the_database_needs_a_point_of_all_files() {
    for (name, kind) in [("db/new.conf", Kind::File), ("link", Kind::HardLink(path("db/table")))] {
        let mut site = Site::new();
        site.source.change(&path(name), &Change::Create(kind)).unwrap();
        let states = [site.after("db/table", b"new")];
        assert_matches!(site.attempt(&states, &[path("db")]), Ok(Attempt::Sent));
        assert!(site.copy.contents() == site.source.contents(), "{name}");
        assert_eq!(site.agents.standby_side.ledger().point().unwrap().time, SECOND);
    }
}

#[test]
fn a_confirmation_moves_the_cutoff_but_not_the_time_of_the_database() {
    let Site { mut agents, mut copy, .. } = Site::new();
    agents.source_side.confirm_with_cutoff(CUTOFF, Timing::at(SECOND), &agents.pipe).unwrap();
    agents.exchange(&mut copy).unwrap();
    let point = agents.standby_side.ledger().point().unwrap();
    assert_eq!(
        (point.time, point.outside_wal_time, point.wal_cutoff),
        (FIRST, SECOND, Some(CUTOFF))
    );
}

#[test]
fn the_largest_entry_is_that_with_the_most_files_or_bytes() {
    let mut site = Site::new();
    assert_eq!(largest_entry(&site.source), Some(path("db")));
    assert_eq!(largest_entry(&site.after("idle", &vec![1; 1 << 20])), Some(path("idle")));
}
