//! The request for a new timeline in a promoted copy.

use super::{Pair, server, write};
use crate::geometry::Geometry;
use crate::memory::server::{GEOMETRY, path};
use crate::memory::{Server, recover};
use crate::{StreamedPoint, prepare_base_backup, remove_sync_setting, request_new_timeline};
use jaco_model::WallMs;
use jaco_refresh::memory::{Disk, Standby};
use jaco_refresh::{Change, EntryPath, Kind};

const ARCHIVES: (&str, &str) = ("postgresql.conf", "archive_mode = on # a comment\n");
const READY: &str = "pg_wal/archive_status/000000010000000000000001.ready";
const DONE: &str = "pg_wal/archive_status/000000010000000000000001.done";

fn copy_with(files: &[(&str, &str)]) -> Disk {
    let mut disk = server().disk;
    for name in ["pg_wal/archive_status", "conf.d"] {
        disk.change(&path(name), &Change::Create(Kind::Directory)).unwrap();
    }
    let control = path("global/pg_control");
    disk.write(&control, 0, &GEOMETRY.system.to_ne_bytes()).unwrap();
    for (offset, value) in [(8, 1300_u32), (16, 6), (172, 1), (180, 100), (196, 64)] {
        disk.write(&control, offset, &value.to_ne_bytes()).unwrap();
    }
    let usual =
        [("postmaster.opts", "postgres"), ("postgresql.conf", "#"), ("postgresql.auto.conf", "#")];
    for (name, text) in usual.iter().chain(files) {
        disk.write(&path(name), 0, text.as_bytes()).unwrap();
    }
    disk
}

fn text(disk: &Disk, name: &str) -> Option<String> {
    disk.read(&path(name)).map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

fn promoted(files: &[(&str, &str)]) -> Disk {
    let mut disk = copy_with(files);
    for _ in 0..2 {
        request_new_timeline(&mut disk).unwrap();
    }
    disk
}

#[test]
fn a_server_that_archives_gets_a_new_timeline() {
    for files in [
        vec![ARCHIVES],
        vec![("postmaster.opts", "postgres \"-c\" \"archive_mode=on\"\n")],
        vec![("postmaster.opts", "postgres \"--archive-mode=always\"\n")],
        vec![("postgresql.conf", "include_dir 'conf.d'"), ("conf.d/a.conf", "archive_mode='on'")],
        vec![(DONE, "")],
    ] {
        assert!(text(&promoted(&files), "recovery.signal").is_some(), "{files:?}");
    }
}

#[test]
fn any_other_server_stays_as_it_is() {
    let mut minimal = copy_with(&[ARCHIVES]);
    minimal.write(&path("global/pg_control"), 172, &[0; 4]).unwrap();
    let others = [
        ("postgresql.conf", "#archive_mode = on"),
        ("postgresql.conf", "archive_mode = on\nRecovery_Target_Name = 'a'\n"),
        ("postgresql.auto.conf", "archive_mode = 'off'"),
        ("postmaster.opts", "postgres \"-c\" \"recovery_target_name=a\""),
        ("standby.signal", ""),
        ("recovery.signal", ""),
        ("backup_label", ""),
    ];
    for mut disk in others.into_iter().map(|file| copy_with(&[ARCHIVES, file])).chain([minimal]) {
        let before = disk.contents();
        request_new_timeline(&mut disk).unwrap();
        assert_eq!(disk.contents(), before);
    }
}

#[test]
fn a_base_backup_gets_a_new_timeline_despite_its_label_and_syncfs_from_version_14() {
    let point = StreamedPoint::new(1, 0, 0, &server().layout().unwrap());
    let syncfs = "\ninclude_if_exists = 'pg_snapshots/jaco_first_start'\n";
    for (version, include) in [("13\n", ""), ("14\n", syncfs)] {
        let mut disk = copy_with(&[ARCHIVES, ("backup_label", ""), ("PG_VERSION", version)]);
        disk.change(&path("pg_snapshots"), &Change::Create(Kind::Directory)).unwrap();
        for _ in 0..2 {
            prepare_base_backup(&mut disk, &point).unwrap();
        }
        assert!(text(&disk, "recovery.signal").is_some());
        let expected = format!("#{include}\ninclude_if_exists = 'recovery.signal'\n");
        assert_eq!(text(&disk, "postgresql.auto.conf"), Some(expected));
    }
}

#[test]
fn the_marks_of_written_wal_ask_for_no_new_timeline() {
    let mut disk = copy_with(&[(DONE, "")]);
    prepare_base_backup(&mut disk, &StreamedPoint::new(1, 0, 0, &server().layout().unwrap()))
        .unwrap();
    assert_eq!(text(&disk, "recovery.signal"), None);
}

#[test]
fn a_promoted_server_waits_for_no_wal_receiver_after_alter_system() {
    let altered = "port = '1'\nsynchronous_standby_names = 'ANY 1 (jaco)'\n";
    let mut disk = copy_with(&[("postgresql.auto.conf", altered)]);
    remove_sync_setting(&mut disk).unwrap();
    assert_eq!(text(&disk, "postgresql.auto.conf").unwrap(), "port = '1'\n");
}

#[test]
fn an_entrypoint_may_overwrite_either_file_of_settings() {
    let disk = promoted(&[ARCHIVES]);
    for (name, before) in [ARCHIVES, ("postgresql.auto.conf", "#")] {
        let expected = format!("{before}\ninclude_if_exists = 'recovery.signal'\n");
        assert_eq!(text(&disk, name), Some(expected));
    }
}

/// The file outside the copy may turn `archive_mode` on, although no segment has a mark yet.
#[test]
fn a_single_include_is_trusted_only_in_a_file_that_the_server_has_written() {
    let command = ("postmaster.opts", "postgres \"--config-file=/etc/pg.conf\"");
    for (auto, has_signal) in [("# Do not edit this file manually!\n", true), ("port = 1", false)] {
        let disk = promoted(&[command, ("postgresql.auto.conf", auto)]);
        assert_eq!(text(&disk, "recovery.signal").is_some(), has_signal, "{auto}");
    }
}

#[test]
fn the_command_of_the_user_is_not_run() {
    let disk = promoted(&[ARCHIVES, ("postgresql.auto.conf", "restore_command = 'get ''%f''' #'")]);
    let signal = text(&disk, "recovery.signal").unwrap();
    assert!(signal.contains("\nrestore_command = 'exit 1'\n"), "{signal}");
}

#[test]
fn the_old_timeline_is_archived_only_into_an_archive_in_the_copy() {
    let marks = |disk: Disk| [READY, DONE].map(|name| text(&disk, name).is_some());
    assert_eq!(marks(promoted(&[(READY, "")])), [false, true]);
    assert_eq!(marks(promoted(&[(READY, ""), ("000000010000000000000000.gz", "")])), [true, false]);
}

#[test]
fn no_crash_leaves_a_signal_without_its_settings() {
    let names = ["recovery.signal", "postgresql.conf", "postgresql.auto.conf"];
    let files = |disk: &Disk| names.map(|name| text(disk, name));
    let whole = files(&promoted(&[ARCHIVES]));
    for seed in 0..104 {
        let mut disk = copy_with(&[ARCHIVES]);
        disk.steps_left = Some(seed / 4);
        let _ = request_new_timeline(&mut disk);
        disk.crash(seed);
        assert!(text(&disk, "recovery.signal").is_none() || files(&disk) == whole, "{seed}");
        disk.steps_left = None;
        request_new_timeline(&mut disk).unwrap();
        assert_eq!(files(&disk), whole, "{seed}");
    }
}

#[test]
fn the_next_point_undoes_a_promotion_that_has_failed() {
    let mut source = copy_with(&[ARCHIVES, (READY, "")]);
    source.tick();
    let mut copy = Disk::new(2, &["data"]);
    for attempt in 1..=3 {
        let mut standby = Standby::connect(&mut source, &mut copy, attempt).unwrap();
        standby.scan(&mut source, &mut copy, WallMs(attempt)).unwrap();
        copy.tick();
        standby.hold(&mut source, &mut copy, WallMs(attempt)).unwrap();
        assert_eq!(copy.contents(), source.contents(), "{attempt}");
        copy.tick();
        request_new_timeline(&mut copy).unwrap();
        assert!(text(&copy, "recovery.signal").is_some(), "{attempt}");
    }
}

#[test]
fn the_next_standby_follows_the_new_timeline() {
    let mut server = server();
    write(&mut server, 3).unwrap();
    let last_segment = server.disk.read(&segment(1, 2)).unwrap().to_vec();
    // The model writes only timeline 1. The last segment of the old timeline stays beside the new.
    let on_new_timeline = |server: &Server| {
        let mut promoted = server.clone();
        promoted.timeline = 2;
        rename_segments(&mut promoted.disk, 1, 2);
        promoted.disk.write(&segment(1, 2), 0, &last_segment).unwrap();
        promoted.disk.write(&path("pg_wal/00000002.history"), 0, b"1").unwrap();
        promoted
    };
    let mut pair = Pair::new();
    pair.make_point(&on_new_timeline(&server)).unwrap();
    write(&mut server, 20).unwrap();
    pair.catch_up(&on_new_timeline(&server)).unwrap();

    let mut copy = pair.copy.unwrap();
    pair.store.write_wal(&pair.name, &pair.pieces, &mut copy).unwrap();
    assert_eq!(copy.read(&segment(1, 2)), Some(&last_segment[..]));
    rename_segments(&mut copy, 2, 1);
    assert_eq!(recover(&copy), Some(server.writes));
}

fn segment(timeline: u32, number: u64) -> EntryPath {
    let name = Geometry { timeline, ..GEOMETRY }.name(number * GEOMETRY.segment_bytes);
    path(&format!("pg_wal/{name}"))
}

/// Moves the segments with the writes of the test to another timeline.
fn rename_segments(disk: &mut Disk, from: u32, to: u32) {
    for number in 2..=3 {
        if disk.read(&segment(from, number)).is_some() {
            disk.change(&segment(to, number), &Change::RenameFrom(segment(from, number))).unwrap();
        }
    }
}
