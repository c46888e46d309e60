//! The estimate and the prune of local backups.

use super::{Site, noise, settle};
use crate::daemon::repository;
use jaco_wire::agent::{BackUpTask, Outcome, Task};
use std::fs;

fn stored_bytes(site: &Site) -> u64 {
    site.stored("data").iter().map(|pack| pack.metadata().expect("a pack").len()).sum()
}

#[test]
fn only_the_retained_backups_stay_and_the_space_of_others_is_free_at_once() {
    for may_repack in [false, true] {
        let site = Site::new();
        let backups = [0, 1, 2].map(|seed| {
            site.write("file", noise(seed, 2 << 20));
            settle();
            site.frequent(seed.into()).coverage.newest
        });
        assert!(stored_bytes(&site) > 6 << 20);
        let kept = [backups[1].id.clone()].into();
        let task = Task::Retain { repository: repository(true), backups: kept, may_repack };
        site.daemon.run(task).unwrap();
        assert_eq!(site.stored("snapshots").len(), 1);
        assert!(stored_bytes(&site) < 3 << 20);
        assert!(fs::read(site.restore(&backups[1]).join("file")).unwrap() == noise(1, 2 << 20));
        site.restic(&["check", "--read-data"]);
    }
}

#[test]
fn an_estimate_omits_holes_links_and_excluded_files_and_outlasts_a_missing_part() {
    let site = Site::with_file(noise(0, 1 << 20));
    site.write("cache", noise(1, 1 << 20));
    fs::hard_link(site.data.join("file"), site.data.join("link")).unwrap();
    fs::File::create(site.data.join("sparse")).unwrap().set_len(100 << 30).unwrap();
    let places = vec![site.place("absent"), site.place("data")];
    let task = BackUpTask { places, exclude: vec!["cache".to_owned()], ..site.task() };
    let Ok(Outcome::Estimated(estimates)) = site.daemon.run(Task::Estimate(task)) else { panic!() };
    let [Err(_), Ok(estimate)] = &estimates[..] else { panic!("{estimates:?}") };
    assert_eq!(estimate.size, 1 << 20);
}

#[test]
fn only_the_spools_of_the_named_backup_are_removed() {
    let site = Site::new();
    let spools = ["spool-shop%2F@local", "spool-shop%2Fdb"].map(|name| site.work().join(name));
    for spool in &spools {
        fs::create_dir_all(spool.join("1")).unwrap();
    }
    let work = vec![site.data.join("absent"), site.work()];
    site.daemon.run(Task::RemoveSpools { group: "shop/@local".to_owned(), work }).unwrap();
    assert_eq!(spools.map(|spool| spool.try_exists().unwrap()), [false, true]);
}
