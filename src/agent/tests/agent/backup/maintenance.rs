//! Forgetting, pruning and checking.

use super::{NOW, Site, noise, target};
use jaco_lab::Program;
use jaco_model::catalog::Member;
use jaco_model::spec::Retention;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{Answer, BackUpTask, Request, Source, StoreRequest, Task};
use std::process::Command;
use std::{env, fs};
use tempfile::NamedTempFile;

const DAY_MS: u64 = 86_400_000;

const NONE: Retention =
    Retention { last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };

fn on_day(site: &Site, day: u64, keep: Retention) -> BackUpTask {
    BackUpTask { now: WallMs(NOW.0 + day * DAY_MS), keep: Some(keep), ..site.task() }
}

fn exists(site: &Site, id: &str) -> bool {
    site.daemon.repository().join("snapshots").join(id).is_file()
}

#[test]
fn only_own_backups_are_forgotten_and_none_from_the_time_of_the_new_one_on() {
    let site = Site::with_file("x");
    let back_up = |day, keep| site.run(on_day(&site, day, keep)).unwrap().0.id;
    let daily = Retention { daily: 2, ..NONE };
    let first = back_up(1, daily);
    site.restic(&["backup", "--time", "2001-01-01 00:00:00", &site.data.to_string_lossy()]);
    let ids = [first, back_up(2, daily), back_up(3, daily)];
    assert_eq!(ids.each_ref().map(|id| exists(&site, id)), [false, true, true]);
    let with_wrong_clock = back_up(0, NONE);
    assert_eq!(ids.each_ref().map(|id| exists(&site, id)), [false, true, true]);
    assert!(exists(&site, &with_wrong_clock));
    assert_eq!(site.stored("snapshots").len(), 4);
}

#[test]
fn backups_from_a_clock_that_was_ahead_displace_none_and_set_no_size() {
    let site = Site::with_file("a large file");
    let keep = Retention { last: 2, ..NONE };
    site.run(on_day(&site, 100, keep)).unwrap();
    site.write("file", "x");
    let first = site.run(on_day(&site, 1, keep)).unwrap();
    let accepted = Some(first.0.id.clone());
    let second = site.run(BackUpTask { accepted, ..on_day(&site, 2, keep) }).unwrap();
    let third = site.run(on_day(&site, 3, keep)).unwrap();
    let catalog = site.catalog(Task::List);
    assert_eq!(catalog.latest(WallMs(NOW.0 + 200 * DAY_MS), |_| true), Some(&third.0));
    let runs = [&first, &second, &third];
    assert_eq!(runs.map(|(_, maintenance)| maintenance.shrank_from), [Some(12), None, None]);
    assert_eq!(runs.map(|(backup, _)| exists(&site, &backup.id)), [false, true, true]);
    assert_eq!(site.stored("snapshots").len(), 3);
}

#[test]
fn the_daemon_has_the_backup_before_the_maintenance_begins() {
    let site = Site::with_file("x");
    let mut published = None;
    let first = site.back_up();
    let hook = |request: &Request, _: &[u8]| {
        if let Request::Published { backup, .. } = request {
            assert!(exists(&site, &backup.id) && exists(&site, &first.id));
            published = Some((**backup).clone());
        }
        None
    };
    let backup = site.run_with(on_day(&site, 1, NONE), hook).unwrap().0;
    assert_eq!((published, exists(&site, &first.id)), (Some(backup), false));
}

#[test]
fn nothing_is_forgotten_after_a_backup_of_less_than_half_the_size() {
    let site = Site::new();
    for (day, size, shrank_from, count) in
        [(0, 100, None, 1), (1, 50, None, 1), (2, 24, Some(50), 2)]
    {
        site.write("file", noise(0, size));
        assert_eq!(site.run(on_day(&site, day, NONE)).unwrap().1.shrank_from, shrank_from);
        assert_eq!(site.stored("snapshots").len(), count);
    }
}

#[test]
fn a_shrunken_backup_stops_the_forgetting_without_any_record() {
    let site = Site::with_file(noise(0, 100));
    let good = site.run(on_day(&site, 0, NONE)).unwrap().0;
    site.write("file", "");
    let [_, (last, maintenance)] = [1, 2].map(|day| site.run(on_day(&site, day, NONE)).unwrap());
    assert_eq!((maintenance.shrank_from, exists(&site, &good.id)), (Some(100), true));
    let accepting = BackUpTask { accepted: Some(last.id), ..on_day(&site, 3, NONE) };
    let maintenance = site.run(accepting).unwrap().1;
    assert_eq!((maintenance.shrank_from, maintenance.forgotten.len()), (None, 3));
}

#[test]
fn large_uploads_do_not_hide_the_emptied_database_of_a_project() {
    let site = Site::new();
    site.write("tables/rows", noise(0, 300_000));
    let uploads = site.place("uploads").directory;
    fs::create_dir(&uploads).unwrap();
    fs::write(uploads.join("video"), noise(1, 900_000)).unwrap();
    let back_up = |day: u64, accepted: Option<String>| {
        let mut task = BackUpTask { accepted, ..on_day(&site, day, NONE) };
        task.places.push(site.place("uploads"));
        task.contents.members.insert("db".into(), Member::default());
        site.run(task).unwrap()
    };
    let (good, _) = back_up(0, None);
    fs::remove_dir_all(site.data.join("tables")).unwrap();
    let (emptied, maintenance) = back_up(1, Some(good.id.clone()));
    assert_eq!((maintenance.shrank_from, exists(&site, &good.id)), (Some(good.size), true));
    assert_eq!(back_up(2, Some(emptied.id)).1.shrank_from, None);
}

#[test]
fn a_requested_backup_displaces_none_and_stays_for_a_week() {
    let site = Site::with_file("good");
    let keep = Retention { last: 1, ..NONE };
    let back_up = |day, is_requested| {
        let (backup, maintenance) =
            site.run(BackUpTask { is_requested, ..on_day(&site, day, keep) }).unwrap();
        (backup.id, Vec::from_iter(maintenance.forgotten.into_iter().map(|gone| gone.id)))
    };
    let (nightly, _) = back_up(0, false);
    let [(first, _), (second, _)] = [0, 1].map(|day| back_up(day, true));
    assert_eq!(site.stored("snapshots").len(), 3);
    let (later, forgotten) = back_up(6, false);
    assert_eq!(forgotten, [nightly]);
    assert_eq!(back_up(7, true).1, [first]);
    assert!(exists(&site, &second) && exists(&site, &later));
}

#[test]
fn the_last_dump_of_a_stopped_member_stays_until_it_has_a_new_one() {
    let site = Site::new();
    let back_up = |day: u64, is_db_running: bool| {
        let mut task = BackUpTask { places: Vec::new(), ..on_day(&site, day, NONE) };
        let running = Member { dump: Some("dump".to_owned()), ..Member::default() };
        let db = if is_db_running { running.clone() } else { Member::default() };
        task.contents.members.insert("api".into(), running);
        task.contents.members.insert("db".into(), db);
        let mut dumps = [noise(0, 5_000), noise(1, 100)];
        let print = |request: &Request, _: &[u8]| {
            let Request::Read(Source::Dump(position)) = request else { return None };
            Some(Ok((Answer::Done, std::mem::take(&mut dumps[*position]))))
        };
        site.run_with(task, print).unwrap().0.id
    };
    let ids = [back_up(0, true), back_up(1, true), back_up(2, false), back_up(3, false)];
    assert_eq!(ids.each_ref().map(|id| exists(&site, id)), [false, true, false, true]);
    back_up(4, true);
    assert_eq!(site.stored("snapshots").len(), 1);
}

#[test]
fn a_target_that_refuses_to_delete_fails_only_the_maintenance() {
    let site = Site::with_file("x");
    let refusal = Fault::new(ErrorCode::Forbidden, "no");
    let hook = |request: &Request, _: &[u8]| match request {
        Request::Store(StoreRequest::Remove { .. }) => Some(Err(refusal.clone())),
        _ => None,
    };
    let checking = site.run_with(BackUpTask { is_check_due: true, ..site.task() }, hook).unwrap().1;
    assert_eq!((checking.is_checked, checking.fault), (true, None));
    assert_eq!(site.run_with(on_day(&site, 1, NONE), hook).unwrap().1.fault, Some(refusal));
}

#[test]
fn a_prune_repacks_and_marks_packs_but_deletes_none_at_once() {
    let site = Site::with_file("stays");
    for day in 0..3 {
        site.write("changes", noise(day as u8, 100_000));
        let before = site.stored("data");
        let task = BackUpTask { is_check_due: day > 0, ..on_day(&site, day, NONE) };
        let (backup, maintenance) = site.run(task).unwrap();
        assert_eq!((maintenance.is_checked, maintenance.fault), (day > 0, None));
        assert!(before.iter().all(|pack| pack.is_file()));
        assert_eq!(site.restored(&backup, "file"), "stays");
    }
    let blobs = site.restic(&["list", "blobs"]);
    assert_eq!(blobs.lines().filter(|line| line.starts_with("data")).count(), 2, "{blobs}");
    site.restic(&["check", "--read-data"]);
}

/// rustic reads the system's clock, so the test runs itself again under libfaketime.
#[test]
fn a_prune_of_the_next_day_deletes_the_marked_packs() {
    const OFFSET_FILE: &str = "FAKETIME_TIMESTAMP_FILE";
    let Some(offset) = env::var_os(OFFSET_FILE) else {
        let library = Program::fetch("faketime", "faketime").unwrap().plug_ins("faketime");
        let offset = NamedTempFile::new().unwrap();
        let thread = std::thread::current();
        fs::write(&offset, "+0").unwrap();
        let mut test = Command::new(env::current_exe().unwrap());
        test.env("LD_PRELOAD", library.join("libfaketimeMT.so.1")).env(OFFSET_FILE, offset.path());
        test.envs(["FAKETIME_NO_CACHE", "FAKETIME_DONT_FAKE_MONOTONIC"].map(|name| (name, "1")));
        let output = test.args(["--exact", thread.name().unwrap()]).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
        return;
    };
    let site = Site::with_file("stays");
    let back_up = |hours: u64, seed| {
        fs::write(&offset, format!("+{hours}h")).unwrap();
        site.write("changes", noise(seed, 100_000));
        let now = WallMs(NOW.0 + hours * DAY_MS / 24);
        let task = BackUpTask { is_check_due: true, now, ..on_day(&site, 0, NONE) };
        let (backup, maintenance) = site.run(task).unwrap();
        assert_eq!(maintenance.fault, None);
        assert_eq!(site.restored(&backup, "file"), "stays");
        site.stored("data").iter().filter(|pack| pack.metadata().unwrap().len() > 100_000).count()
    };
    assert_eq!([back_up(0, 0), back_up(1, 1), back_up(23, 1), back_up(25, 1)], [1, 2, 2, 1]);
    site.restic(&["check", "--read-data"]);
}

#[test]
fn each_pack_is_read_back_in_its_week_and_a_damaged_one_is_stored_again() {
    let site = Site::with_file(noise(0, 50_000));
    site.back_up();
    let pack =
        site.stored("data").into_iter().max_by_key(|pack| pack.metadata().unwrap().len()).unwrap();
    target::flip_a_bit(&pack);
    let in_week = |week: u64| {
        let now = WallMs(NOW.0 + week * 7 * DAY_MS);
        site.run(BackUpTask { is_check_due: true, now, ..site.task() }).unwrap()
    };
    let found = (1..=10).map(in_week).find_map(|(_, maintenance)| maintenance.fault).unwrap();
    assert!(found.message.contains("has lost or damaged 1 of"), "{found}");
    // The damaged pack stays in the target, and its week comes again.
    let (backups, maintenance): (Vec<_>, Vec<_>) = (11..=20).map(in_week).unzip();
    assert_eq!(maintenance.into_iter().find_map(|maintenance| maintenance.fault), None);
    assert!(fs::read(site.restore(&backups[0]).join("file")).unwrap() == noise(0, 50_000));
}
