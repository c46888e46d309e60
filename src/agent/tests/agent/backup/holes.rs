//! Sparse files. Their holes are not read, and the repository is as if they had been.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use super::point::described;
use super::{PAUSE, Site, noise, settle};
use crate::daemon::repository;
use crate::trees::{Mount, create_varied, run};
use crate::{export, overwrite, restore};
use jaco_model::ErrorCode;
use jaco_model::catalog::{ExportForm, SavedMount};
use jaco_model::entity::Backup;
use jaco_model::spec::Capture;
use jaco_wire::agent::{BackUpTask, ExtractTask, IdShifts, Request, Task};
use rustix::fs::{FallocateFlags, SeekFrom, fallocate, seek};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::process::Command;

const MIB: u64 = 1 << 20;

/// The length of the file `map`.
const LONG: u64 = (8 << 30) + 5;

/// Names, lengths, and the offsets at which 3,000 bytes of data begin.
const SHAPES: [(&str, u64, &[u64]); 8] = [
    ("only a hole", 3 * MIB, &[]),
    ("only a hole of odd length", 2 * MIB + 1, &[]),
    ("a/hole at the start", 3 * MIB, &[3 * MIB - 3_000]),
    ("a/hole at the end", 3 * MIB + 511, &[0]),
    ("a/b/data across chunks", 5 * MIB, &[2 * MIB - 1]),
    ("a/b/data at the edges of chunks", 6 * MIB, &[MIB - 3_000, 2 * MIB, 5 * MIB - 2_999]),
    ("a.b/holes within chunks", 2 * MIB, &[100, MIB + 100]),
    ("z/postgresql.auto.conf", MIB, &[]),
];

impl Site {
    fn write_sparse(&self, name: &str, length: u64, offsets: &[u64]) -> File {
        self.write(name, "");
        let file = File::options().write(true).open(self.data.join(name)).unwrap();
        file.set_len(length).unwrap();
        for (seed, offset) in (0..).zip(offsets) {
            file.write_all_at(&noise(seed, 3_000), *offset).unwrap();
        }
        file
    }

    /// Returns `None` if the volume's file system is not trusted with holes.
    fn with_map() -> Option<(Site, File)> {
        let site = Site::new();
        let kind = rustix::fs::statfs(&site.data).unwrap().f_type as u32;
        let map = site.write_sparse("map", LONG, &[0, LONG / 2]);
        [0xef53, 0x5846_5342, 0x9123_683e].contains(&kind).then_some((site, map))
    }

    fn write_shapes(&self) {
        for (name, length, offsets) in SHAPES {
            self.write_sparse(name, length, offsets);
        }
        fs::hard_link(self.data.join("a/hole at the end"), self.data.join("link")).unwrap();
        // The data in the reserved range is only in the page cache.
        let reserved = self.write_sparse("partly reserved", 8 * MIB, &[]);
        fallocate(&reserved, FallocateFlags::empty(), MIB, 4 * MIB).unwrap();
        reserved.write_all_at(b"reserved", 3 * MIB + 7).unwrap();
        let beyond = self.write_sparse("reserved beyond its end", 3 * MIB, &[MIB]);
        fallocate(&beyond, FallocateFlags::KEEP_SIZE, 3 * MIB, MIB).unwrap();
    }

    /// Fails unless the backup has the present `map`.
    fn check_map(&self, backup: &Backup) {
        let _ = fs::remove_dir_all(self.daemon.path("new"));
        reading_little(|| self.daemon.run(restore::task(&self.daemon, &backup.id, &["data"])))
            .unwrap();
        self.check_copy_of_map(&self.daemon.path("new/data/map"));
    }

    fn check_copy_of_map(&self, copy: &Path) {
        assert!(data_of(copy) == data_of(&self.data.join("map")), "{copy:?}");
        assert!(copy.metadata().unwrap().blocks() * 512 <= 4 * MIB, "{copy:?}");
    }
}

/// Returns the length of a file, and its bytes that are not zero by their offsets.
fn data_of(path: &Path) -> (u64, BTreeMap<u64, u8>) {
    let file = File::open(path).unwrap();
    let mut data = BTreeMap::new();
    let mut end = 0;
    while let Ok(start) = seek(&file, SeekFrom::Data(end)) {
        end = seek(&file, SeekFrom::Hole(start)).unwrap();
        let mut bytes = vec![0; (end - start) as usize];
        file.read_exact_at(&mut bytes, start).unwrap();
        data.extend((start..).zip(bytes).filter(|(_, byte)| *byte != 0));
    }
    (file.metadata().unwrap().len(), data)
}

/// Fails if `work` reads more than a few chunks. Each test has a process of its own.
fn reading_little<T>(work: impl FnOnce() -> T) -> T {
    let bytes_read = || {
        let counters = fs::read_to_string("/proc/self/io").unwrap();
        let count = counters.lines().find_map(|line| line.strip_prefix("rchar: "));
        count.unwrap().parse::<u64>().unwrap()
    };
    let before = bytes_read();
    let result = work();
    let read = bytes_read() - before;
    assert!(read < 16 * MIB, "{read} bytes were read");
    result
}

#[test]
fn restic_checks_and_restores_holes_of_every_shape() {
    let site = Site::new();
    site.write_shapes();
    let live = site.run(BackUpTask { capture: Capture::Live, ..site.task() }).unwrap().0;
    let spooled = site.back_up();
    settle();
    let trusted = site.back_up();
    site.restic(&["check", "--read-data"]);
    // Only the headers of the packs remain to tell what is in them.
    site.stored("index").iter().for_each(|index| fs::remove_file(index).unwrap());
    site.restic(&["rebuild-index"]);
    for backup in [&live, &spooled, &trusted] {
        assert_eq!(described(&site.restore(backup)), described(&site.data));
        assert_eq!(backup.size, 39 * MIB + 1_023);
    }
}

#[test]
fn skipped_holes_make_the_chunks_that_their_zeros_would() {
    let site = Site::new();
    site.write_shapes();
    for (name, ..) in SHAPES {
        site.write(format!("{name} written"), fs::read(site.data.join(name)).unwrap());
    }
    settle();
    let backup = site.back_up();
    let chunks_of = |name: &str| {
        let snapshot = site.restic(&["cat", "snapshot", &backup.id]);
        let mut node = serde_json::from_str::<serde_json::Value>(&snapshot).unwrap();
        node["subtree"] = node["tree"].take();
        for name in ["volumes", "data"].into_iter().chain(name.split('/')) {
            let tree = site.restic(&["cat", "blob", node["subtree"].as_str().unwrap()]);
            let tree = serde_json::from_str::<serde_json::Value>(&tree).unwrap();
            let mut nodes = tree["nodes"].as_array().unwrap().iter();
            node = nodes.find(|node| node["name"] == name).unwrap().clone();
        }
        node["content"].as_array().unwrap().clone()
    };
    for name in ["only a hole of odd length", "a/b/data at the edges of chunks"] {
        assert_eq!(chunks_of(name), chunks_of(&format!("{name} written")));
    }
}

#[test]
fn a_directory_with_holes_is_stored_as_the_archiver_would_store_it() {
    let site = Site::new();
    create_varied(&site.data).unwrap();
    settle();
    site.back_up();
    assert_eq!(site.back_up().added, 0);
}

#[test]
fn no_backup_reads_the_holes_of_a_file_that_changes() {
    let Some((site, map)) = Site::with_map() else { return };
    let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    let back_up = |capture| {
        let backup = reading_little(|| site.run(BackUpTask { capture, ..site.task() })).unwrap().0;
        assert_eq!(backup.size, map.metadata().unwrap().len());
        site.check_map(&backup);
    };
    back_up(PAUSE);
    map.write_all_at(b"in a hole", LONG / 4).unwrap();
    back_up(Capture::Live);
    fallocate(&map, punch, LONG / 2 - MIB, 2 * MIB).unwrap();
    settle();
    back_up(PAUSE);
    back_up(PAUSE);
    map.set_len(LONG + 3 * MIB).unwrap();
    back_up(PAUSE);
    site.restic(&["check", "--read-data"]);
}

#[test]
fn a_hole_that_is_filled_or_punched_just_before_the_pause_is_stored_as_it_is_then() {
    let Some((site, map)) = Site::with_map() else { return };
    settle();
    let hook = |request: &Request, _: &[u8]| {
        if matches!(request, Request::Pause) {
            map.write_all_at(b"in a hole", LONG / 4).unwrap();
            fallocate(&map, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 0, MIB)
                .unwrap();
        }
        None
    };
    site.check_map(&reading_little(|| site.run_with(site.task(), hook)).unwrap().0);
}

#[test]
fn the_spool_needs_room_for_a_hole_once_it_is_filled() {
    let site = Site::new();
    let file = site.write_sparse("file", 32 * MIB, &[0]);
    let small = site.volumes.path().join("small");
    let _small = Mount::at(&small, &["-t", "tmpfs", "-o", "size=8m", "tmpfs"]);
    let mut task = site.task();
    task.places[0].work = small;
    let mut has_paused = false;
    let hook = |request: &Request, _: &[u8]| {
        if matches!(request, Request::Pause) {
            has_paused = true;
            file.write_all_at(&noise(0, 7_800_000), MIB).unwrap();
        }
        None
    };
    assert_eq!(site.run_with(task, hook).unwrap_err().code, ErrorCode::NoSpace);
    assert!(has_paused);
}

#[test]
fn frequent_backups_skip_holes_and_find_an_idle_file_unchanged() {
    let Some((site, map)) = Site::with_map() else { return };
    settle();
    let newest = |minute| reading_little(|| site.frequent(minute)).coverage.newest;
    assert_eq!(newest(0), newest(1));
    map.write_all_at(b"in a hole", LONG / 4).unwrap();
    site.check_map(&newest(2));
}

#[test]
fn lost_packs_of_a_file_with_holes_are_stored_again() {
    let Some((site, _)) = Site::with_map() else { return };
    settle();
    site.back_up();
    site.stored("data").iter().for_each(|pack| fs::remove_file(pack).unwrap());
    site.check_map(&site.back_up());
    site.restic(&["check", "--read-data"]);
}

#[test]
fn holes_need_no_room_in_a_restore_an_overwrite_an_extract_or_an_export() {
    let Some((site, _)) = Site::with_map() else { return };
    let backup = site.back_up();
    let daemon = &site.daemon;
    let _small = Mount::at(&daemon.path("new"), &["-t", "tmpfs", "-o", "size=8m", "tmpfs"]);
    site.check_map(&backup);

    fs::write(daemon.path("new/data/map"), noise(9, 2 << 20)).unwrap();
    for is_trial in [true, false] {
        reading_little(|| daemon.run(overwrite::task(daemon, &backup.id, "new/data", is_trial)))
            .unwrap();
    }
    site.check_copy_of_map(&daemon.path("new/data/map"));

    let mount =
        SavedMount { target: "/data".into(), saved: "volumes/data".into(), only: "map".into() };
    let task = ExtractTask {
        repository: repository(true),
        backup: backup.id.clone(),
        directory: daemon.path("new/scratch"),
        mounts: vec![mount],
        id_shifts: IdShifts::default(),
        replay: None,
    };
    reading_little(|| daemon.run(Task::Extract(task))).unwrap();
    site.check_copy_of_map(&daemon.path("new/scratch/0/map"));

    let tar = reading_little(|| export::export(daemon, &backup.id, ExportForm::Tar)).unwrap();
    assert!((tar.len() as u64) < 3 * MIB, "{}", tar.len());
    fs::write(daemon.path("tar"), tar).unwrap();
    run(Command::new("tar").args(["--extract", "--file=tar"]).current_dir(daemon.path("")));
    site.check_copy_of_map(&daemon.path("volumes/data/map"));
}
