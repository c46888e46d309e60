//! Restores into directories that are in use, and the search for writes in a retired copy.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::daemon::{TestDaemon, repository};
use crate::trees::{Mount, back_up, backup_task, create_varied, describe, id_of, noise, part};
use jaco_model::catalog::Member;
use jaco_model::entity::{Marker, Role};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{
    MarkerFile, Outcome, OverwriteTask, OverwrittenPlace, Request, StoreRequest, Task,
};
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::PathBuf;

/// Returns the overwrite of `directory` by the volume `data` of a backup.
pub(crate) fn task(daemon: &TestDaemon, backup: &str, directory: &str, is_trial: bool) -> Task {
    let place = OverwrittenPlace {
        saved: part("data"),
        directory: daemon.path(directory),
        target: "/data".to_owned(),
        subpath: PathBuf::new(),
        exclude: vec!["*.cache".to_owned()],
        foreign: vec!["sites/wiki".into()],
        pgdata: Some("pgdata".into()),
        marker: Some(MarkerFile {
            file: daemon.path("marker"),
            marker: Marker { role: Role::Primary, epoch: 3 },
        }),
    };
    Task::Overwrite(OverwriteTask {
        repository: repository(true),
        backup: backup.to_owned(),
        places: vec![place],
        id_shifts: Default::default(),
        is_trial,
        replay: None,
    })
}

fn write(daemon: &TestDaemon, path: &str, content: impl AsRef<[u8]>) {
    fs::create_dir_all(daemon.path(path).parent().unwrap()).unwrap();
    fs::write(daemon.path(path), content).unwrap();
}

fn marker(daemon: &TestDaemon) -> Option<Marker> {
    serde_json::from_slice(&fs::read(daemon.path("marker")).ok()?).ok()
}

#[test]
fn the_files_of_the_backup_take_the_place_of_all_others() {
    let daemon = TestDaemon::new();
    create_varied(&daemon.path("data")).unwrap();
    let backup = back_up(&daemon, &["data"]);
    let saved = describe(&daemon.path("data")).unwrap();
    write(&daemon, "data/large", "damaged");
    write(&daemon, "data/new/file", "later");
    write(&daemon, "outside/file", "another's");
    fs::remove_dir_all(daemon.path("data/closed")).unwrap();
    symlink(daemon.path("outside"), daemon.path("data/closed")).unwrap();
    let damaged = describe(&daemon.path("data"));
    let outside = describe(&daemon.path("outside"));

    daemon.run(task(&daemon, &backup, "data", true)).unwrap();
    assert_eq!(describe(&daemon.path("data")).unwrap(), damaged.unwrap());
    assert_eq!(marker(&daemon), None);
    daemon.run(task(&daemon, &backup, "data", false)).unwrap();
    assert_eq!(describe(&daemon.path("data")).unwrap(), saved);
    assert_eq!(describe(&daemon.path("outside")).unwrap(), outside.unwrap());
    assert_eq!(marker(&daemon), Some(Marker { role: Role::Primary, epoch: 3 }));
}

#[test]
fn excluded_files_foreign_directories_and_mount_points_stay() {
    let daemon = TestDaemon::new();
    let _wal = Mount::at(&daemon.path("data/wal"), &["-t", "tmpfs", "tmpfs"]);
    let saved = ["data/sites/index", "data/sites/wiki/page", "data/wal/1"];
    saved.iter().for_each(|path| write(&daemon, path, "saved"));
    let backup = back_up(&daemon, &["data"]);
    let added = ["data/sites/wiki/new", "data/tmp/a.cache", "data/tmp/b", "data/wal/2"];
    saved.iter().chain(&added).for_each(|path| write(&daemon, path, "later"));

    daemon.run(task(&daemon, &backup, "data", false)).unwrap();
    let read = |path| fs::read_to_string(daemon.path(path)).unwrap_or("gone".to_owned());
    assert_eq!(saved.map(read), ["saved", "later", "saved"]);
    assert_eq!(added.map(read), ["later", "later", "gone", "gone"]);
}

#[test]
fn a_relative_pattern_omits_no_part_of_a_database_and_all_of_it_only_for_a_service() {
    for (is_project, whole_database) in [(true, "saved"), (false, "later")] {
        let daemon = TestDaemon::new();
        let saved = [
            "data/db/global/pg_control",
            "data/db/base/5/a.cache",
            "data/db/log/a.cache",
            "data/web/base/5/a.cache",
            "data/db.cache/global/pg_control",
        ];
        saved.iter().for_each(|path| write(&daemon, path, "saved"));
        let mut request = backup_task(&daemon, &["data"]);
        request.exclude.push("*.cache".to_owned());
        if is_project {
            request.contents.members.insert("db".into(), Member::default());
        }
        let backup = id_of(daemon.run(Task::BackUp(request)));
        saved.iter().for_each(|path| write(&daemon, path, "later"));
        write(&daemon, "data/db/base/5/new.cache", "later");

        daemon.run(task(&daemon, &backup, "data", false)).unwrap();
        let read = |path| fs::read_to_string(daemon.path(path)).unwrap_or("gone".to_owned());
        assert_eq!(saved.map(read), ["saved", "saved", "later", "later", whole_database]);
        assert_eq!(read("data/db/base/5/new.cache"), "gone");
    }
}

#[test]
fn data_that_fills_most_of_its_disk_returns_and_more_is_refused_by_the_trial() {
    let daemon = TestDaemon::new();
    write(&daemon, "data/rows", noise(0, 15 << 18));
    let backup = back_up(&daemon, &["data"]);
    let _disk = Mount::at(&daemon.path("disk"), &["-t", "tmpfs", "-o", "size=4m", "tmpfs"]);
    write(&daemon, "disk/rows", noise(1, 15 << 18));
    for is_trial in [true, false] {
        daemon.run(task(&daemon, &backup, "disk", is_trial)).unwrap();
    }
    assert!(fs::read(daemon.path("disk/rows")).unwrap() == noise(0, 15 << 18));

    fs::rename(daemon.path("disk/rows"), daemon.path("disk/rows.cache")).unwrap();
    let refusal = daemon.run(task(&daemon, &backup, "disk", true)).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::NoSpace);
}

#[test]
fn a_trial_reads_all_data_and_a_cut_overwrite_leaves_the_volume_marked() {
    let daemon = TestDaemon::new();
    write(&daemon, "data/rows", noise(0, 100_000));
    let backup = back_up(&daemon, &["data"]);
    let away = Fault::new(ErrorCode::TargetUnavailable, "away");
    let lose_data = |request: &Request, _: &[u8]| match request {
        Request::Store(StoreRequest::Read { range: Some((_, 100_000..)), .. }) => {
            Some(Err(away.clone()))
        }
        _ => None,
    };
    assert_eq!(daemon.run_with(task(&daemon, &backup, "data", true), lose_data).unwrap_err(), away);
    assert_eq!(
        daemon.run_with(task(&daemon, &backup, "data", false), lose_data).unwrap_err(),
        away
    );
    assert_eq!(marker(&daemon).unwrap().role, Role::Filling);
    daemon.run(task(&daemon, &backup, "data", false)).unwrap();
    assert!(fs::read(daemon.path("data/rows")).unwrap() == noise(0, 100_000));
}

#[test]
fn only_a_file_that_has_changed_since_counts_as_a_write() {
    let daemon = TestDaemon::new();
    write(&daemon, "copy/deep/file", "text");
    let file = daemon.path("copy/deep/file").metadata().unwrap();
    let changed_ms = (file.ctime() * 1000 + file.ctime_nsec() / 1_000_000).cast_unsigned();
    let is_written = |since| {
        let task = Task::FindWrites { directory: daemon.path("copy"), since: WallMs(since) };
        matches!(daemon.run(task).unwrap(), Outcome::Written)
    };
    assert!(is_written(changed_ms - 1));
    assert!(!is_written(changed_ms + 1));
}

#[test]
fn a_base_backup_at_the_root_overwrites_pgdata() {
    let daemon = TestDaemon::new();
    for name in ["data/backup_label", "data/PG_VERSION", "data/base/1"] {
        write(&daemon, name, "saved");
    }
    let backup = back_up(&daemon, &["data"]);
    for name in ["used/pgdata/base/1", "used/pgdata/base/2", "used/pgdata/a.cache"] {
        write(&daemon, name, "later");
    }
    daemon.run(task(&daemon, &backup, "used", false)).unwrap();
    let read = |name| fs::read_to_string(daemon.path("used/pgdata").join(name)).unwrap_or_default();
    assert_eq!(["base/1", "base/2", "a.cache"].map(read), ["saved", "", "later"]);
}
