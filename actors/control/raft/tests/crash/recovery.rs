//! Tests of single-node recovery from a snapshot, and of files written by a newer version.

use std::assert_matches;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use crate::support::scenario::{Scenario, data_dir, database_path};
use crate::support::sim_disk::{Replay, SimDisk, Survival};
use jaco_raft::{Disk, Error, Store, check_formats, last_own_snapshot};
use redb::{Database, TableDefinition};

/// Runs the scenario and then truncates the log database.
fn damaged(scenario: &Scenario) -> SimDisk {
    let disk = SimDisk::default();
    scenario.run(&disk).1.expect("a sound disk");
    let mut image = disk.image();
    image.file_mut(&database_path()).truncate(100);
    let disk = SimDisk::from_image(image);
    let found = Store::open(Arc::new(disk.clone()), &data_dir());
    assert_matches!(found, Err(Error::StorageCorrupt { .. }));
    disk
}

#[test]
fn a_lone_member_goes_on_from_its_newest_snapshot() {
    let scenario = Scenario::new(2);
    let disk = damaged(&scenario);
    let newest = scenario.states.last().unwrap().snapshot.clone();
    let (_, file) = last_own_snapshot(&disk, &data_dir()).unwrap().expect("a snapshot");
    assert_eq!(file.meta, newest);
    let (mut store, loaded) =
        Store::recover_from_snapshot(Arc::new(disk.clone()), &data_dir()).unwrap();
    assert_eq!((&loaded.durable.snapshot, &loaded.snapshot), (&newest, &file.data));
    assert_eq!(loaded.durable.last_index(), newest.at.index);
    assert!(store.persist(&jaco_raft_core::Batch::default()).is_ok());
    drop(store);
    // A second recovery keeps both backups.
    drop(Store::recover_from_snapshot(Arc::new(disk.clone()), &data_dir()).unwrap());
    let names = disk.list(&data_dir()).unwrap();
    assert!(
        names.contains(&"raft.before-42-1".into()) && names.contains(&"raft.before-42-2".into())
    );

    // Recovery falls back to the older snapshot, and fails if there is none.
    let disk = damaged(&scenario);
    let snapshots = |disk: &SimDisk| {
        let names = disk.list(Path::new("/data/raft")).unwrap();
        names.into_iter().filter(|name| name.ends_with(".snap")).count()
    };
    assert_eq!(snapshots(&disk), 2);
    let path = format!("/data/raft/snap-{}-{}.snap", newest.at.index, newest.at.term);
    disk.remove(Path::new(&path)).unwrap();
    let (_, older) = last_own_snapshot(&disk, &data_dir()).unwrap().expect("the one before");
    assert!(older.meta.at < newest.at);
    let path = format!("/data/raft/snap-{}-{}.snap", older.meta.at.index, older.meta.at.term);
    disk.remove(Path::new(&path)).unwrap();
    let refused = Store::recover_from_snapshot(Arc::new(disk), &data_dir());
    assert_matches!(refused, Err(Error::StorageIncomplete { .. }));
}

#[test]
fn a_power_cut_on_the_way_leaves_the_old_files_or_the_new_ones() {
    let disk = damaged(&Scenario::new(1));
    let start = disk.image();
    drop(Store::recover_from_snapshot(Arc::new(disk.clone()), &data_dir()).unwrap());
    let mut replay = Replay::from_image(start, None);
    let mut seen = BTreeSet::new();
    for (at, op) in disk.ops().iter().enumerate() {
        replay.push(op);
        for survival in [Survival::Nothing, Survival::Everything, Survival::Subset(at as u64)] {
            let disk = SimDisk::from_image(replay.crash(survival));
            let is_new = match Store::open(Arc::new(disk.clone()), &data_dir()) {
                Ok(found) => found.is_some(),
                Err(Error::StorageCorrupt { .. }) => {
                    Store::recover_from_snapshot(Arc::new(disk), &data_dir())
                        .expect("it may be repeated");
                    false
                }
                Err(error) => panic!("operation {at}, {survival:?}: {error}"),
            };
            seen.insert(is_new);
        }
    }
    assert_eq!(seen.len(), 2);
}

#[test]
fn what_a_newer_version_wrote_is_not_called_damaged() {
    let disk = SimDisk::default();
    Scenario::new(1).run(&disk).1.unwrap();
    let refused =
        |disk: SimDisk, path: &Path, formats| match Store::open(Arc::new(disk), &data_dir()) {
            Err(Error::NeedsNewer { path: named, found, supported }) => {
                assert_eq!((named.as_path(), (found, supported)), (path, formats));
            }
            other => panic!("{other:?}"),
        };
    let marker = Path::new("/data/node/id");
    let mut image = disk.image();
    *image.file_mut(marker) = br#"{ "format": 3, "site": "a field of the future" }"#.to_vec();
    let newer = SimDisk::from_image(image);
    assert_matches!(check_formats(&newer, &data_dir()), Err(Error::NeedsNewer { .. }));
    assert!(check_formats(&disk, &data_dir()).is_ok());
    refused(newer, marker, (3, 2));

    let disk = SimDisk::from_image(disk.image());
    let log = disk.database_of(&database_path());
    let database = Database::builder().create_with_backend(log).unwrap();
    let write = database.begin_write().unwrap();
    {
        let values = TableDefinition::<&str, &[u8]>::new("values");
        let body = 2_u64.to_le_bytes();
        let sum = crc32c::crc32c_append(crc32c::crc32c(b"format"), &body).to_le_bytes();
        let value = [&sum[..], &body].concat();
        write.open_table(values).unwrap().insert("format", value.as_slice()).unwrap();
    }
    write.commit().unwrap();
    drop(database);
    refused(disk, &database_path(), (2, 1));
}
