//! The creation of a repository, and targets that fail or lose files.

use super::{Site, noise};
use crate::daemon::repository;
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{Answer, BackUpTask, Request, StoreRequest};
use std::fs;
use std::path::Path;

fn written<'a>(request: &'a Request, prefix: &str) -> Option<&'a str> {
    let Request::Store(StoreRequest::Write { path }) = request else { return None };
    if path.starts_with(prefix) { Some(path) } else { None }
}

pub(super) fn flip_a_bit(path: &Path) {
    let mut bytes = fs::read(path).expect("the file exists");
    bytes[20] ^= 1;
    fs::remove_file(path).and_then(|()| fs::write(path, bytes)).expect("the file is ours");
}

#[test]
fn a_repository_is_created_once_and_needs_its_password() {
    let site = Site::with_file("x");
    let seen = || BackUpTask { repository: repository(true), ..site.task() };
    assert_eq!(site.run(seen()).unwrap_err().code, ErrorCode::TargetMissing);
    assert!(site.stored("").is_empty());
    let mut exists_when_opened = false;
    let hook = |request: &Request, _: &[u8]| {
        if matches!(request, Request::Opened) {
            exists_when_opened = site.daemon.repository().join("config").is_file();
        }
        None
    };
    site.run_with(site.task(), hook).unwrap();
    assert!(exists_when_opened);
    let mut task = seen();
    task.repository.password = SecretText::new("another");
    assert_eq!(site.run(task).unwrap_err().code, ErrorCode::WrongPassword);
    fs::remove_file(site.daemon.repository().join("config")).unwrap();
    assert_eq!(site.run(site.task()).unwrap_err().code, ErrorCode::TargetMissing);
}

#[test]
fn a_chosen_password_gets_a_costly_key() {
    let site = Site::new();
    let mut task = site.task();
    task.repository.password = SecretText::new("summer");
    site.run(task).unwrap();
    let key = fs::read_to_string(&site.stored("keys")[0]).unwrap();
    assert!(key.contains(r#""N":32768,"r":8,"p":4"#), "{key}");
}

#[test]
fn the_fault_of_a_full_target_is_returned_and_harms_no_later_backup() {
    let site = Site::new();
    let full = Fault::new(ErrorCode::NoSpace, "the target is full");
    for prefix in ["keys", "config", "data", "index", "snapshots"] {
        site.write("file", prefix);
        let hook =
            |request: &Request, _: &[u8]| written(request, prefix).map(|_| Err(full.clone()));
        assert_eq!(site.run_with(site.task(), hook).unwrap_err(), full, "{prefix}");
    }
    assert_eq!(site.restored(&site.back_up(), "file"), "snapshots");
    assert_eq!(site.stored("keys").len(), 1);
    site.restic(&["check", "--read-data"]);
}

#[test]
fn a_file_that_the_target_drops_or_changes_fails_the_backup_and_no_later_one() {
    let site = Site::new();
    for (seed, prefix, is_dropped) in
        [(0, "data", true), (1, "data", false), (2, "index", false), (3, "snapshots", false)]
    {
        site.write("file", noise(seed, 10_000));
        let fault = site.run_with(site.task(), |request, payload| {
            let path = written(request, prefix)?;
            // The large pack has the data.
            if prefix == "data" && payload.len() <= 9000 {
                return None;
            }
            if !is_dropped {
                let path = site.daemon.repository().join(path);
                site.write(&path, payload);
                flip_a_bit(&path);
            }
            Some(Ok((Answer::Done, Vec::new())))
        });
        assert!(fault.unwrap_err().message.contains("as it was sent"), "{prefix}");
        assert_eq!(site.run(site.task()).unwrap().1.fault, None);
    }
    site.restic(&["check", "--read-data"]);
}

#[test]
fn a_backup_stores_again_what_the_target_has_lost() {
    let site = Site::with_file(noise(0, 50_000));
    site.write("directory/file", "x");
    super::settle();
    let pack = |is_data: bool| {
        let is_wanted = |pack: &Path| (pack.metadata().unwrap().len() > 50_000) == is_data;
        site.stored("data").into_iter().find(|pack| is_wanted(pack)).unwrap()
    };
    let damages: [&dyn Fn(); 4] = [
        &|| fs::remove_file(pack(true)).unwrap(),
        &|| fs::remove_file(pack(false)).unwrap(),
        &|| flip_a_bit(&site.stored("index")[0]),
        &|| flip_a_bit(&pack(false)),
    ];
    let first = site.back_up();
    for damage in damages {
        damage();
        let (backup, maintenance) = site.run(site.task()).unwrap();
        assert_eq!(maintenance.fault.unwrap().code, ErrorCode::BackupInvalid);
        assert!(fs::read(site.restore(&backup).join("file")).unwrap() == noise(0, 50_000));
    }
    assert_eq!(site.run(site.task()).unwrap().1.fault, None);
    assert_eq!(site.restored(&first, "directory/file"), "x");
}

#[test]
fn the_backup_after_a_failed_one_stores_only_what_has_not_arrived_whole() {
    const SIZE: usize = 20 << 20;
    let site = Site::with_file(noise(0, SIZE));
    // The first pass then has the file, and its index is the first one.
    super::settle();
    let away = Fault::new(ErrorCode::TargetUnavailable, "away");
    let hook = |request: &Request, _: &[u8]| written(request, "index").map(|_| Err(away.clone()));
    assert_eq!(site.run_with(site.task(), hook).unwrap_err(), away);
    let size = |pack: &Path| pack.metadata().unwrap().len() as usize;
    let damaged = site.stored("data").into_iter().max_by_key(|pack| size(pack)).unwrap();
    flip_a_bit(&damaged);

    let mut sent = 0;
    let count = |request: &Request, payload: &[u8]| {
        assert!(!matches!(request, Request::Store(StoreRequest::Remove { .. })), "{request:?}");
        if written(request, "data").is_some() {
            sent += payload.len();
        }
        None
    };
    let (backup, maintenance) = site.run_with(site.task(), count).unwrap();
    assert!(sent.abs_diff(size(&damaged)) < 10_000 && sent < SIZE / 2, "{sent}");
    assert_eq!(maintenance.fault, None);
    assert!(fs::read(site.restore(&backup).join("file")).unwrap() == noise(0, SIZE));
    site.restic(&["check", "--read-data"]);
}

#[test]
fn a_leftover_pack_that_cannot_be_read_fails_no_backup() {
    let site = Site::with_file("x");
    site.back_up();
    let leftover = format!("data/ab/{}", "ab".repeat(32));
    let file = site.daemon.repository().join(&leftover);
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, "left").unwrap();
    let denied = Fault::new(ErrorCode::TargetUnavailable, "permission denied");
    let hook = |request: &Request, _: &[u8]| match request {
        Request::Store(StoreRequest::Read { path, .. }) if *path == leftover => {
            Some(Err(denied.clone()))
        }
        _ => None,
    };
    let (backup, _) = site.run_with(site.task(), hook).unwrap();
    assert_eq!(site.restored(&backup, "file"), "x");
}
