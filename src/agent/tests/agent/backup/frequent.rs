//! The backups of `backup.every`: their cost, their cache, and their thinning.

use super::{NOW, Site, below, noise, settle, target};
use crate::daemon::repository;
use jaco_model::catalog::ExportForm;
use jaco_model::entity::{Contents, Coverage};
use jaco_model::spec::Retention;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{
    Answer, BackUpTask, FrequentOptions, MaintenanceLevel, Request, StoreRequest, TargetFile, Task,
};
use std::fs;
use std::path::PathBuf;

const HOUR: u64 = 60;
const DAY: u64 = 24 * HOUR;

/// All that the daemon has seen of one frequent backup.
pub(super) struct Attempt {
    pub(super) coverage: Coverage,
    requests: Vec<StoreRequest>,
    has_paused: bool,
    maintenance_fault: Option<Fault>,
}

fn at(minute: u64) -> WallMs {
    WallMs(NOW.0 + minute * 60_000)
}

impl Site {
    fn cache(&self) -> PathBuf {
        self.daemon.path("cache")
    }

    fn task_at(&self, minute: u64) -> BackUpTask {
        let contents = Contents { parts: vec![self.place("data").part], ..Contents::default() };
        BackUpTask { now: at(minute), contents, ..self.task() }
    }

    pub(super) fn frequent(&self, minute: u64) -> Attempt {
        self.frequent_with(minute, MaintenanceLevel::None)
    }

    fn frequent_with(&self, minute: u64, maintenance: MaintenanceLevel) -> Attempt {
        fs::create_dir_all(self.cache()).expect("a directory");
        let options = FrequentOptions { cache: self.cache(), maintenance, wal_bytes_allowed: 0 };
        let (mut coverage, mut requests, mut has_paused) = (None, Vec::new(), false);
        let task = Task::BackUpFrequently(self.task_at(minute), options);
        let result = self.daemon.run_with(task, |request, _| {
            match request {
                Request::Store(request) => requests.push(request.clone()),
                Request::Pause => has_paused = true,
                Request::Covered(covered) => coverage = Some((**covered).clone()),
                _ => {}
            }
            None
        });
        let Some(coverage) = coverage else { panic!("{result:?}") };
        Attempt { coverage, requests, has_paused, maintenance_fault: result.err() }
    }

    fn times(&self) -> Vec<WallMs> {
        self.catalog(Task::List).backups.iter().map(|backup| backup.time).collect()
    }
}

#[test]
fn the_requests_of_a_backup_do_not_grow_with_the_earlier_ones() {
    let site = Site::new();
    let mut attempts = Vec::new();
    for minute in 0..30 {
        // Each backup has a directory of its own, so the last one needs the trees of all.
        site.write(format!("{minute}/file"), minute.to_string());
        attempts.push(site.frequent(minute));
    }
    for (minute, Attempt { requests, .. }) in attempts.iter().enumerate().skip(1) {
        assert!(requests.len() <= 30, "minute {minute}: {requests:#?}");
        for request in requests {
            let StoreRequest::Read { path, .. } = request else { continue };
            let is_read_back = requests.contains(&StoreRequest::Write { path: path.clone() });
            assert!(is_read_back || path == "config" || path.starts_with("keys/"), "{path}");
        }
        assert!(!requests.contains(&StoreRequest::List { directory: "data".to_owned() }));
    }
    assert_eq!(site.restored(&attempts[29].coverage.newest, "7/file"), "7");
    site.restic(&["check", "--read-data"]);
}

#[test]
fn an_idle_volume_is_neither_paused_nor_uploaded_until_anything_changes() {
    let site = Site::with_file("before");
    settle();
    let first = site.frequent(0).coverage;
    let idle = site.frequent(1);
    assert_eq!(idle.coverage, Coverage { until: at(1), ..first.clone() });
    assert!(!idle.has_paused);
    assert!(!idle.requests.iter().any(|request| matches!(request, StoreRequest::Write { .. })));

    // The size and the time of modification stay.
    let file = site.data.join("file");
    let modified = file.metadata().unwrap().modified().unwrap();
    site.write("file", "after!");
    fs::File::open(&file).unwrap().set_modified(modified).unwrap();
    let changed = site.frequent(2).coverage;
    assert_eq!((changed.oldest, changed.newest.time), (at(0), at(2)));
    assert_eq!(site.restored(&changed.newest, "file"), "after!");

    // The files that remain are unchanged, and a new one is too young to be stored before the pause.
    settle();
    site.frequent(3);
    site.write("new", "x");
    assert_eq!(site.restored(&site.frequent(4).coverage.newest, "new"), "x");
}

#[test]
fn a_damaged_or_outdated_cache_changes_no_backup() {
    let site = Site::with_file(noise(0, 10_000));
    settle();
    let first = site.frequent(0).coverage.newest;
    below(&site.cache()).iter().for_each(|file| target::flip_a_bit(file));
    assert_eq!(site.frequent(1).coverage.newest, first);

    // Another program removes all that the cache knows.
    let known = below(&site.cache());
    for file in ["snapshots", "index", "data"].map(|kind| site.stored(kind)).concat() {
        fs::remove_file(file).unwrap();
    }
    let second = site.frequent(2).coverage.newest;
    assert!(fs::read(site.restore(&second).join("file")).unwrap() == noise(0, 10_000));
    assert!(below(&site.cache()).iter().all(|file| !known.contains(file)));
}

#[test]
fn the_maintenance_finds_a_lost_pack_and_stores_its_data_again() {
    let site = Site::with_file(noise(0, 50_000));
    settle();
    site.frequent(0);
    let largest = site.stored("data").into_iter().max_by_key(|pack| pack.metadata().unwrap().len());
    fs::remove_file(largest.unwrap()).unwrap();
    let mended = site.frequent_with(HOUR, MaintenanceLevel::Thin);
    assert_eq!(mended.maintenance_fault.unwrap().code, ErrorCode::BackupInvalid);
    assert!(
        fs::read(site.restore(&mended.coverage.newest).join("file")).unwrap() == noise(0, 50_000)
    );
    assert_eq!(site.frequent_with(2 * HOUR, MaintenanceLevel::Thin).maintenance_fault, None);
}

#[test]
fn frequent_and_scheduled_backups_forget_by_their_own_rules() {
    let site = Site::with_file("x");
    let keep = Retention { last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };
    let scheduled = |minute| site.run(BackUpTask { keep: Some(keep), ..site.task_at(minute) });
    scheduled(0).unwrap();
    for minute in [1, 2, 3, 4 * HOUR] {
        site.write("file", format!("minute {minute}"));
        site.frequent(minute);
    }
    let n_indexes = site.stored("index").len();
    let pruned = site.frequent_with(4 * HOUR + 1, MaintenanceLevel::Prune);
    assert_eq!((pruned.coverage.oldest, pruned.maintenance_fault), (at(0), None));
    assert_eq!(site.times()[..3], [at(0), at(3), at(4 * HOUR)]);
    assert!(site.stored("index").len() < n_indexes);
    site.restic(&["check", "--read-data"]);

    // `every` has been removed. Only the backup that `keep` gives up is reported.
    assert_eq!(scheduled(DAY).unwrap().1.forgotten.len(), 1);
    assert_eq!(site.times()[0], at(3));
    scheduled(9 * DAY).unwrap();
    assert_eq!(site.times(), [at(9 * DAY)]);
}

#[test]
fn a_reader_outlasts_a_prune_that_replaces_the_index() {
    let site = Site::with_file("first");
    let backup = site.frequent(0).coverage.newest;
    site.write("file", "second");
    site.frequent(1);
    let mut n_listings = 0;
    let export =
        Task::Export { repository: repository(true), backup: backup.id, form: ExportForm::Tar };
    let stale = TargetFile { path: "ab".repeat(32), size: 100 };
    let exported = site.daemon.run_with(export, |request, _| {
        let Request::Store(StoreRequest::List { directory }) = request else { return None };
        n_listings += usize::from(directory == "index");
        // The listings before the first reading still have a file that is gone by then.
        let entries = Answer::Entries(vec![stale.clone()]);
        (directory == "index" && n_listings <= 2).then_some(Ok((entries, Vec::new())))
    });
    exported.unwrap();
    assert!(site.stored("jaco-damage").is_empty());
}
