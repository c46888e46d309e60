//! Damage that a reader finds, and what the next list and the next backup make of it.

use super::target::flip_a_bit;
use super::{Site, noise, settle};
use crate::daemon::repository;
use jaco_model::ErrorCode;
use jaco_wire::agent::{Repository, Task};
use std::fs;
use std::path::PathBuf;

const SIZE: usize = 50_000;

fn data_packs(site: &Site) -> Vec<PathBuf> {
    let mut packs = site.stored("data");
    packs.retain(|pack| pack.metadata().expect("it was listed").len() > SIZE as u64);
    packs
}

fn verified(site: &Site, task: fn(Repository) -> Task) -> Vec<bool> {
    site.catalog(task).backups.iter().map(|backup| backup.is_verified).collect()
}

#[test]
fn after_an_export_has_met_damage_the_next_backup_stores_all_of_it_again() {
    let site = Site::with_file(noise(0, SIZE));
    site.back_up();
    site.write("second", noise(1, SIZE));
    settle();
    let backup = site.back_up();
    data_packs(&site).iter().for_each(|pack| flip_a_bit(pack));
    assert_eq!(site.export(&backup).unwrap_err().code, ErrorCode::BackupInvalid);
    assert!(!verified(&site, Task::List)[1]);

    let (new, maintenance) = site.run(site.task()).unwrap();
    assert_eq!((site.export(&new), site.export(&backup)), (Ok(()), Ok(())));
    assert_eq!(maintenance.fault, None);
    assert_eq!(verified(&site, Task::List), [true; 3]);
    assert_eq!(site.stored("jaco-damage").len(), 0);
}

#[test]
fn a_check_names_the_backups_that_lack_data_until_they_are_forgotten() {
    let site = Site::with_file(noise(0, SIZE));
    let old = site.back_up();
    let pack = data_packs(&site).remove(0);
    site.write("file", noise(1, SIZE));
    site.back_up();
    assert_eq!(site.catalog(Task::Check).damage(), None);
    flip_a_bit(&pack);
    assert_eq!(verified(&site, Task::Check), [false, true]);
    assert_eq!(verified(&site, Task::List), [false, true]);
    for _ in 0..2 {
        let fault = site.run(site.task()).unwrap().1.fault.unwrap();
        assert!(fault.message.contains(&old.id[..8]), "{fault}");
    }
    fs::remove_file(site.daemon.repository().join("snapshots").join(&old.id)).unwrap();
    assert_eq!(site.run(site.task()).unwrap().1.fault, None);
}

#[test]
fn the_sound_blobs_of_a_damaged_pack_still_serve_older_backups() {
    let site = Site::with_file(noise(0, SIZE));
    site.write("other", noise(1, SIZE));
    settle();
    site.back_up();
    let [without_file, without_other] =
        [("file", "other", 1), ("other", "file", 0)].map(|(gone, kept, seed)| {
            fs::remove_file(site.data.join(gone)).unwrap();
            site.write(kept, noise(seed, SIZE));
            site.back_up()
        });
    flip_a_bit(&data_packs(&site)[0]);
    let exports = || [&without_file, &without_other].map(|backup| site.export(backup).is_ok());
    let before = exports();
    assert_ne!(before[0], before[1]);
    site.write("file", noise(2, SIZE));
    site.back_up();
    assert_eq!(exports(), before);
}

#[test]
fn a_damaged_snapshot_hides_no_other() {
    let site = Site::with_file("x");
    let [sound, damaged] = [(); 2].map(|()| site.back_up());
    flip_a_bit(&site.daemon.repository().join("snapshots").join(&damaged.id));
    let catalog = site.catalog(Task::List);
    assert_eq!((catalog.backups, catalog.unreadable), (vec![sound], vec![damaged.id]));
    assert_eq!(site.run(site.task()).unwrap().1.fault.unwrap().code, ErrorCode::BackupInvalid);
}

#[test]
fn a_check_writes_nothing_into_the_target_of_another_cluster() {
    let site = Site::with_file(noise(0, SIZE));
    site.back_up();
    flip_a_bit(&data_packs(&site)[0]);
    let before = site.stored("");
    let reading = |_| Task::Check(Repository { is_owned: false, ..repository(true) });
    assert_eq!((verified(&site, reading), site.stored("")), (vec![false], before));
}
