//! The request for a new timeline in a promoted copy.

use super::server;
use crate::memory::server::{GEOMETRY, path};
use crate::request_new_timeline;
use jaco_refresh::memory::Disk;
use jaco_refresh::{Change, Kind};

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
    let usual = [("postmaster.opts", "postgres"), ("postgresql.auto.conf", "#")];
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
    let files =
        |disk: &Disk| ["recovery.signal", "postgresql.auto.conf"].map(|name| text(disk, name));
    let whole = files(&promoted(&[ARCHIVES]));
    for seed in 0..80 {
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
