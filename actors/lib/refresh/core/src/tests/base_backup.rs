//! Base backups of a database, and the points of the files beside it.

use super::crashes::Dice;
use super::standbys::{Group, write};
use super::{PARTS, path};
use crate::memory::Disk;
use crate::{Change, Database, EntryPath, Files, Kind, Ledger, Listed, Listing, Need, OpenFile};
use crate::{Selection, Timing};
use jaco_model::{Fault, WallMs};

const KEPT: [&str; 9] = [
    "db/PG_VERSION",
    "db/base/5/100",
    "db/base/5/10_init",
    "db/global/pg_control",
    "db/pg_wal/00000002.history",
    "db/postgresql.conf",
    "site/base/5/t3_1",
    "site/pgsql_tmp",
    "site/postmaster.pid",
];

const OMITTED: [&str; 10] = [
    "db/base/5/10",
    "db/base/5/10.1",
    "db/base/5/10_fsm",
    "db/base/5/pg_internal.init.77",
    "db/base/5/t3_16400",
    "db/base/pgsql_tmp/1",
    "db/pg_replslot/a/state",
    "db/pg_wal/000000020000000000000001",
    "db/pg_wal/archive_status/000000020000000000000001.ready",
    "db/postmaster.pid",
];

fn database() -> Database {
    Database { data: path("db"), wal: path("db/pg_wal"), tablespaces: Vec::new() }
}

fn create(disk: &mut Disk, name: &str, bytes: &[u8]) {
    for (end, _) in name.match_indices('/') {
        disk.change(&path(&name[..end]), &Change::Create(Kind::Directory)).unwrap();
    }
    write(disk, name, bytes);
}

/// Returns a standby with a paused point at the time 1.
fn group() -> Group {
    let mut source = Disk::new(1, &PARTS);
    for name in KEPT.iter().chain(&OMITTED) {
        create(&mut source, name, b"old");
    }
    source.tick();
    let mut group = Group::of(source, Disk::new(2, &PARTS)).unwrap();
    group.scan(WallMs(1)).unwrap();
    group
}

fn listing(disk: &Disk) -> Listing {
    Listing::of(&Selection::for_base_backup(disk, &database())).unwrap()
}

fn need(group: &Group) -> Need {
    group.agents.source_side.need(&listing(&group.source), &database()).unwrap()
}

/// Makes the point for a need. `later` is the source once the database has been listed.
fn point(group: &mut Group, need: Need, later: Option<&Disk>, time: u64) -> Result<(), Fault> {
    let Group { source, copy, agents } = group;
    let database = database();
    source.tick();
    agents.prepare(copy, WallMs(time))?;
    let side = &mut agents.source_side;
    if need != Need::Database {
        side.set_aside(&database)?;
        assert!(side.send_quiescent(&Selection::outside(source, Some(&database)), &agents.pipe)?);
        side.take_back();
    }
    let changing = Changing { listed: source, read: later.unwrap_or(source) };
    if need == Need::Files {
        side.send_configuration(&listing(source), &database, &changing, &agents.pipe)?;
    } else {
        let backup = side.send_database(&database, &changing, &agents.pipe)?;
        side.send_label(backup, format!("label {time}").as_bytes(), &agents.pipe)?;
    }
    side.seal(Timing::at(WallMs(time)), Some(format!("log {time}")), source, &agents.pipe)?;
    agents.exchange(copy)
}

/// A source that changes between its listing and its reading.
struct Changing<'a> {
    listed: &'a Disk,
    read: &'a Disk,
}

impl Files for Changing<'_> {
    fn parts(&self) -> &[String] {
        self.listed.parts()
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        self.listed.list(visit)
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        self.read.open(path)
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        work()
    }
}

fn copied<'a>(group: &'a Group, name: &str) -> Option<&'a str> {
    group.copy.read(&path(name)).map(|bytes| str::from_utf8(bytes).unwrap())
}

/// Returns the time of the other files, and the name of the WAL.
fn sealed(group: &Group) -> (u64, &str) {
    let point = group.agents.standby_side.ledger().point().unwrap();
    (point.outside_wal_time.0, point.wal_name.as_deref().unwrap())
}

#[test]
fn a_base_backup_has_its_label_and_omits_what_pg_basebackup_omits() {
    let mut group = group();
    point(&mut group, Need::All, None, 2).unwrap();
    assert_eq!(KEPT.map(|name| copied(&group, name)), [Some("old"); 9]);
    assert_eq!(OMITTED.map(|name| copied(&group, name)), [None; 10]);
    assert_eq!(copied(&group, "db/backup_label"), Some("label 2"));
    for directory in ["db/pg_replslot", "db/pg_wal/archive_status"] {
        assert!(group.copy.contents().contains_key(&path(directory)));
    }
    assert_eq!(need(&group), Need::Nothing);
    group.scan(WallMs(3)).unwrap();
    assert!(group.is_equal(), "the point of a stopped server has all, and no label");
}

#[test]
fn the_database_and_the_other_files_advance_apart() {
    let mut group = group();
    write(&mut group.source, "site/pgsql_tmp", b"new");
    point(&mut group, Need::Database, None, 2).unwrap();
    assert_eq!((copied(&group, "site/pgsql_tmp"), sealed(&group)), (Some("old"), (1, "log 2")));
    write(&mut group.source, "db/base/5/100", b"new");
    point(&mut group, Need::Files, None, 3).unwrap();
    assert_eq!((copied(&group, "site/pgsql_tmp"), sealed(&group)), (Some("new"), (3, "log 2")));
    assert_eq!(need(&group), Need::Nothing);

    create(&mut group.source, "db/conf.d/a.conf", b"new");
    assert_eq!(need(&group), Need::Files);
    point(&mut group, Need::Files, None, 4).unwrap();
    let names = ["db/conf.d/a.conf", "db/base/5/100", "db/backup_label"];
    assert_eq!(names.map(|name| copied(&group, name)), ["new", "old", "label 2"].map(Some));
    assert_eq!(need(&group), Need::Nothing);
}

#[test]
fn a_key_travels_with_the_settings_and_the_data_of_an_extension_does_not() {
    let mut group = group();
    point(&mut group, Need::All, None, 2).unwrap();
    let names = ["db/postgresql.conf", "db/server.key", "db/base/5/pgrn.conf"];
    for name in names {
        write(&mut group.source, name, b"new");
    }
    point(&mut group, Need::Files, None, 3).unwrap();
    assert_eq!(names.map(|name| copied(&group, name)), [Some("new"), Some("new"), None]);
}

#[test]
fn a_file_with_a_checksum_is_not_cut_to_its_listed_size() {
    let origins = "db/pg_logical/replorigin_checkpoint";
    let mut group = group();
    create(&mut group.source, origins, b"one");
    let mut later = group.source.clone();
    write(&mut later, origins, b"one and two");
    point(&mut group, Need::All, Some(&later), 2).unwrap();
    assert_eq!(copied(&group, origins), Some("one and two"));
}

#[test]
fn the_weekly_reading_of_the_database_does_not_wait_for_the_other_files() {
    let next_week = 8 * 24 * 3_600_000;
    let mut group = group();
    point(&mut group, Need::All, None, 2).unwrap();
    group.agents.prepare(&mut group.copy, WallMs(next_week)).unwrap();
    assert_eq!(need(&group), Need::Database);
    point(&mut group, Need::Database, None, next_week).unwrap();
    assert_eq!(need(&group), Need::Files);
}

#[test]
fn a_changed_copy_needs_a_base_backup_also_after_a_point_of_the_files() {
    let mut group = group();
    group.copy.tick();
    write(&mut group.copy, "db/base/5/100", b"bad");
    point(&mut group, Need::Files, None, 2).unwrap();
    assert_eq!(need(&group), Need::Database);
    point(&mut group, Need::Database, None, 3).unwrap();
    assert_eq!((copied(&group, "db/base/5/100"), need(&group)), (Some("old"), Need::Nothing));
}

#[test]
fn no_point_of_the_other_files_writes_through_a_link_into_the_database() {
    for outer in ["before", "later"] {
        let mut group = group();
        let link = Change::Create(Kind::HardLink(path("db/base/5/100")));
        group.source.change(&path(outer), &link).unwrap();
        group.hold(WallMs(2)).unwrap();
        assert_eq!(need(&group), Need::All);
        point(&mut group, Need::All, None, 3).unwrap();
        write(&mut group.source, outer, b"new");
        point(&mut group, Need::Files, None, 4).unwrap();
        let both = [outer, "db/base/5/100"].map(|name| copied(&group, name));
        assert_eq!(both, [Some("new"), Some("old")]);
    }
}

#[test]
fn files_that_vanish_or_grow_leave_one_sound_point_after_a_failure_at_any_step() {
    for seed in 0..2 {
        let mut dice = Dice(seed);
        let mut start = group();
        dice.edit(&mut start.source);
        create(&mut start.source, "db/pg_twophase/1", b"prepared");
        write(&mut start.source, "db/postgresql.conf", b"a = 1000");
        let mut later = start.source.clone();
        later.change(&path("db/pg_twophase/1"), &Change::Remove).unwrap();
        write(&mut later, "db/postgresql.conf", b"a = 'longer'");
        let begin = || Group::of(start.source.clone(), start.copy.clone()).unwrap();
        let mut whole = begin();
        point(&mut whole, Need::All, Some(&later), 2).unwrap();
        assert_eq!(copied(&whole, "db/pg_twophase/1"), None);
        assert_eq!(copied(&whole, "db/postgresql.conf"), Some("a = 'longer'"));
        for steps in 0.. {
            let mut group = begin();
            group.copy.steps_left = Some(steps);
            if point(&mut group, Need::All, Some(&later), 2).is_ok() {
                break;
            }
            dice.interrupt(&mut group.copy);
            let time = Ledger::settle(&mut group.copy, None).unwrap().point().unwrap().time;
            let expected = if time == WallMs(2) { &whole.copy } else { &start.copy };
            assert!(group.copy.contents() == expected.contents(), "seed {seed}, step {steps}");
        }
    }
}
