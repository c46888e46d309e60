//! The files that `cp --at` and `run --at` get from a backup.

use super::{Site, below, noise};
use crate::daemon::repository;
use jaco_model::catalog::SavedMount;
use jaco_model::entity::Backup;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{ExtractTask, IdShifts, Request, StoreRequest, Task};
use std::fs;
use tempfile::TempDir;

const LARGE_BYTES: usize = 3 << 20;

fn site() -> (Site, Backup) {
    let site = Site::new();
    site.write("images/2027/tea.jpg", "tea");
    site.write("images/2027/images/coffee.jpg", "coffee");
    site.write("video", noise(0, LARGE_BYTES));
    std::os::unix::fs::symlink("images/2027", site.data.join("latest")).expect("a link");
    let backup = site.back_up();
    (site, backup)
}

/// Returns the paths of all that was restored, and the bytes of file contents that were fetched.
fn extract(site: &Site, backup: &Backup, saved: &str, only: &str) -> Result<(String, u64), Fault> {
    let scratch = TempDir::new().expect("a directory");
    let mount = SavedMount { target: "/data".into(), saved: saved.into(), only: only.into() };
    let task = ExtractTask {
        repository: repository(true),
        backup: backup.id.clone(),
        directory: scratch.path().to_owned(),
        mounts: vec![mount],
        id_shifts: IdShifts::default(),
        replay: None,
    };
    let mut fetched = 0;
    site.daemon.run_with(Task::Extract(task), |request, _| {
        if let Request::Store(StoreRequest::Read { range: Some((_, length)), .. }) = request {
            fetched += length;
        }
        None
    })?;
    let paths = below(scratch.path());
    let relative = paths.iter().flat_map(|path| path.strip_prefix(scratch.path()));
    Ok((Vec::from_iter(relative.map(|path| path.to_string_lossy())).join(" "), fetched))
}

#[test]
fn one_file_is_fetched_without_the_rest_of_its_volume() {
    let (site, backup) = site();
    let (paths, fetched) = extract(&site, &backup, "volumes/data", "images/2027/tea.jpg").unwrap();
    assert_eq!(paths, "0 0/images 0/images/2027 0/images/2027/tea.jpg");
    assert!(fetched < 1_000, "{fetched}");
    for (only, expected) in [("latest", "0 0/latest"), ("images/absent/x", "0 0/images")] {
        assert_eq!(extract(&site, &backup, "volumes/data", only).unwrap().0, expected);
    }
}

#[test]
fn a_link_on_the_way_needs_the_whole_mount_and_is_never_a_mount_itself() {
    let (site, backup) = site();
    let (paths, _) = extract(&site, &backup, "volumes/data", "latest/tea.jpg").unwrap();
    assert!(paths.contains("0/images/2027/tea.jpg") && paths.contains("0/latest"), "{paths}");
    // The engine would follow it on the host.
    extract(&site, &backup, "volumes/data/latest", "").unwrap_err();
}

#[test]
fn a_mount_may_be_a_directory_or_a_file_within_a_part() {
    let (site, backup) = site();
    let (paths, _) = extract(&site, &backup, "volumes/data/images/2027", "").unwrap();
    assert_eq!(paths, "0 0/images 0/images/coffee.jpg 0/tea.jpg");
    assert_eq!(extract(&site, &backup, "volumes/data/video", "").unwrap().0, "0");

    let largest = site.stored("data").into_iter().max_by_key(|pack| pack.metadata().unwrap().len());
    fs::remove_file(largest.unwrap()).unwrap();
    let fault = extract(&site, &backup, "volumes/data", "").unwrap_err();
    assert_eq!(fault.code, ErrorCode::BackupInvalid);
}
