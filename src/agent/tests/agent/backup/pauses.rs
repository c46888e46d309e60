//! Pauses of a volume with more files than a pause watches.

use super::point::{described, set_old_mtime};
use super::{PAUSE, Site, settle};
use crate::daemon::HELD;
use jaco_model::Millis;
use jaco_model::spec::Capture;
use jaco_wire::agent::{BackUpTask, Request};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::fs::{XattrFlags, setxattr};
use std::fs::{self, Permissions};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{PermissionsExt, symlink};

const N_DIRECTORIES: usize = 11;
const N_FILES_EACH: usize = 100;

const OLD_FILES: [&str; 3] = ["old/a/file", "old/b/file", "old/c/file"];

/// Returns a volume at rest, with many new files in `new/N`, and the [`OLD_FILES`].
fn many_files() -> Site {
    let site = Site::new();
    for number in 0..N_DIRECTORIES * N_FILES_EACH {
        site.write(format!("new/{}/{}", number / N_FILES_EACH, number % N_FILES_EACH), "");
    }
    for name in OLD_FILES {
        site.write(name, name);
        set_old_mtime(&site.data.join(name));
    }
    site.write("log", "first");
    fs::hard_link(site.data.join("log"), site.data.join("old/c/link")).expect("one file system");
    settle();
    site
}

/// Makes a backup, with a change just before its first pause. Checks that it has the files of its last
/// pause, and returns the number of pauses.
fn count_pauses(site: &Site, capture: Capture, change: impl FnOnce() + Send) -> u64 {
    let mut change = Some(change);
    let mut n_pauses = 0;
    let mut expected = Vec::new();
    let hook = |request: &Request, _: &[u8]| {
        if matches!(request, Request::Pause) {
            n_pauses += 1;
            change.take().into_iter().for_each(|change| change());
            expected = described(&site.data);
        }
        None
    };
    let task = BackUpTask { capture, ..site.task() };
    let (backup, _) = site.run_with(task, hook).expect("the backup succeeds");
    assert_eq!(described(&site.restore(&backup)), expected);
    assert_eq!(backup.paused, Some(Millis(n_pauses * HELD.0)));
    n_pauses
}

/// Returns the number of watched directories that were read since the last call.
fn count_listed(watches: &OwnedFd) -> usize {
    let mut buffer = [MaybeUninit::uninit(); 4096];
    let mut events = inotify::Reader::new(watches, &mut buffer);
    let mut listed = Vec::new();
    while let Ok(event) = events.next() {
        // An event with a name is about a file in the directory.
        if event.file_name().is_none() {
            listed.push(event.wd());
        }
    }
    listed.dedup();
    listed.len()
}

#[test]
fn a_pause_lists_only_the_directories_that_have_a_change() {
    let site = many_files();
    let watches = inotify::init(CreateFlags::NONBLOCK).unwrap();
    for directory in 0..N_DIRECTORIES {
        let directory = site.data.join(format!("new/{directory}"));
        inotify::add_watch(&watches, directory, WatchFlags::ACCESS).unwrap();
    }
    let mut n_listed_in_pauses = Vec::new();
    let mut hook = |request: &Request, _: &[u8]| {
        match request {
            Request::Pause => {
                site.write("new/3/upload", "new");
                assert!(count_listed(&watches) >= N_DIRECTORIES, "all are listed before the pause");
            }
            Request::Resume => n_listed_in_pauses.push(count_listed(&watches)),
            _ => {}
        }
        None
    };
    for _ in ["the first backup", "one with a parent"] {
        let (backup, _) = site.run_with(site.task(), &mut hook).unwrap();
        assert_eq!(site.restored(&backup, "new/3/upload"), "new");
    }
    assert_eq!(n_listed_in_pauses, [1, 1]);
}

#[test]
fn a_change_of_an_old_file_costs_a_second_pause_and_never_a_second_stop() {
    let site = many_files();
    let [rewritten, private, stopped] = OLD_FILES.map(|name| site.data.join(name));
    assert_eq!(count_pauses(&site, PAUSE, || fs::write(rewritten, "changed").unwrap()), 2);
    let hide = || fs::set_permissions(private, Permissions::from_mode(0o600)).unwrap();
    assert_eq!(count_pauses(&site, PAUSE, hide), 2);
    let stop = Capture::Stop { max_pause: Millis::secs(120) };
    assert_eq!(count_pauses(&site, stop, || fs::remove_file(stopped).unwrap()), 1);
}

#[test]
fn one_pause_has_the_renamed_directories_and_the_hard_links_of_its_last_moment() {
    let site = many_files();
    let at = |name: &str| site.data.join(name);
    site.write("log", "second");
    let change = || {
        site.write("log", "third");
        setxattr(at("new/5"), "user.a", b"x", XattrFlags::empty()).unwrap();
        fs::remove_dir_all(at("new/7")).unwrap();
        fs::rename(at("old/a"), at("moved")).unwrap();
        fs::rename(at("old/b"), at("old/a")).unwrap();
        // Through this link, `old/b/file` still has its stamp.
        symlink("a", at("old/b")).unwrap();
    };
    assert_eq!(count_pauses(&site, PAUSE, change), 1);
}
