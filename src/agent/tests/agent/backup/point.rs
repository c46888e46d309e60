//! The files of a point, the stamps, and the rules of the pause.

use super::{NOW, PAUSE, Site, below, noise, settle};
use jaco_model::entity::PartKind;
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_wire::agent::{BackUpTask, Request};
use rustix::fs::{CWD, FileType, Mode, XattrFlags, inotify};
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::path::Path;
use std::sync::Mutex;
use std::time::UNIX_EPOCH;

/// Describes each file with all that a backup keeps.
pub(super) fn described(root: &Path) -> Vec<String> {
    let describe = |path: &Path| {
        let meta = path.symlink_metadata().expect("the file exists");
        let mut contents = None;
        if meta.is_file() {
            contents = Some(blake3::hash(&fs::read(path).expect("it is readable")));
        }
        let mut xattr = [0_u8; 16];
        let _ = rustix::fs::lgetxattr(path, "user.a", &mut xattr[..]);
        let stat =
            (meta.mode(), meta.uid(), meta.gid(), meta.nlink(), meta.rdev(), meta.modified().ok());
        let name = path.strip_prefix(root);
        let link = path.read_link().ok();
        format!("{name:?} {stat:?} {contents:?} {link:?} {xattr:?}")
    };
    [root.to_owned()].iter().chain(&below(root)).map(|path| describe(path)).collect()
}

pub(super) fn set_old_mtime(path: &Path) {
    File::open(path).and_then(|file| file.set_modified(UNIX_EPOCH)).expect("the file is ours");
}

#[test]
fn restic_checks_and_restores_an_equal_tree() {
    let site = Site::with_file(noise(0, (2 << 20) + 5));
    let at = |name: &str| site.data.join(name);
    for name in [&b"a/b/empty"[..], b"a.b", b"a b\n\"\\", b"\xff\xfe", b"z/\xc3\xa4"] {
        site.write(OsStr::from_bytes(name), name.strip_prefix(b"a/b/empty").unwrap_or(name));
    }
    fs::hard_link(at("a.b"), at("a/hard")).unwrap();
    File::create(at("sparse")).unwrap().set_len(1 << 20).unwrap();
    symlink(site.daemon.repository(), at("outside")).unwrap();
    rustix::fs::mknodat(CWD, at("fifo"), FileType::Fifo, Mode::RUSR, 0).unwrap();
    for name in ["file", "a", "."] {
        rustix::fs::setxattr(at(name), "user.a", b"\0\xff", XattrFlags::empty()).unwrap();
    }
    if rustix::process::geteuid().is_root() {
        lchown(at("file"), Some(70), Some(71)).unwrap();
        rustix::fs::mknodat(CWD, at("null"), FileType::CharacterDevice, Mode::RUSR, 0x103).unwrap();
    }
    fs::set_permissions(at("file"), Permissions::from_mode(0o6750)).unwrap();
    fs::set_permissions(at("."), Permissions::from_mode(0o1700)).unwrap();
    let spooled = site.back_up();
    let live = site.run(BackUpTask { capture: Capture::Live, ..site.task() }).unwrap().0;
    settle();
    let trusted = site.back_up();
    site.restic(&["check", "--read-data"]);
    assert!(site.restic(&["cat", "config"]).contains("\"version\": 2"));
    for backup in [&spooled, &live, &trusted] {
        assert_eq!(described(&site.restore(backup)), described(&site.data));
        assert_eq!((backup.size, backup.time, backup.is_verified), ((3 << 20) + 23, NOW, true));
    }
    assert!(spooled.added > 2 << 20 && trusted.added < 10_000);
    assert_eq!((spooled.paused, live.paused), (Some(crate::daemon::HELD), None));
}

#[test]
fn only_a_file_with_an_equal_stamp_is_not_read() {
    let site = Site::with_file("quiet");
    site.write("rewritten", "old");
    set_old_mtime(&site.data.join("rewritten"));
    // Two files that differ only in their inodes and contents.
    let twins = ["a/twin", "b/twin"].map(|name| site.data.join(name));
    let ctime = |path: &Path| path.metadata().ok().map(|meta| (meta.ctime(), meta.ctime_nsec()));
    while ctime(&twins[0]).is_none() || ctime(&twins[0]) != ctime(&twins[1]) {
        // Removing a file whose ctime was read advances the kernel's clock for all files.
        twins.iter().for_each(|twin| _ = fs::remove_file(twin));
        twins.iter().zip(["0", "1"]).for_each(|(twin, contents)| site.write(twin, contents));
        twins.iter().for_each(|twin| set_old_mtime(twin));
    }
    settle();
    site.back_up();
    let opens = inotify::init(inotify::CreateFlags::NONBLOCK).unwrap();
    inotify::add_watch(&opens, site.data.join("file"), inotify::WatchFlags::OPEN).unwrap();
    assert_eq!(site.back_up().added, 0);
    site.write("rewritten", "new");
    set_old_mtime(&site.data.join("rewritten"));
    for (from, to) in [("a", "c"), ("b", "a"), ("c", "b")] {
        fs::rename(site.data.join(from), site.data.join(to)).unwrap();
    }
    let backup = site.back_up();
    assert_eq!(rustix::io::read(&opens, &mut [0_u8; 256][..]), Err(rustix::io::Errno::AGAIN));
    assert_eq!(described(&site.restore(&backup)), described(&site.data));
}

#[test]
fn an_untrusted_stamp_never_equals_another() {
    let site = Site::new();
    for (capture, contents) in [(PAUSE, "1"), (PAUSE, "2"), (Capture::Live, "3")] {
        site.write("file", contents);
        set_old_mtime(&site.data.join("file"));
        let backup = site.run(BackUpTask { capture, ..site.task() }).unwrap().0;
        assert_eq!(site.restored(&backup, "file"), contents);
    }
}

#[test]
fn the_point_is_the_volume_under_the_pause_which_waits_for_nothing() {
    let site = Site::with_file(noise(0, 100_000));
    site.write("removed", "x");
    site.write("renamed/file", "y");
    let mut requests = Vec::new();
    let mut expected = Vec::new();
    let hook = |request: &Request, _: &[u8]| {
        if matches!(request, Request::Pause) {
            site.write("file", [noise(0, 40_000), noise(1, 30_000)].concat());
            site.write("new", "z");
            fs::remove_file(site.data.join("removed")).unwrap();
            fs::rename(site.data.join("renamed"), site.data.join("moved")).unwrap();
            expected = described(&site.data);
        } else if matches!(request, Request::Resume) {
            site.write("file", "later");
            fs::remove_dir_all(&site.data).unwrap();
        }
        requests.push(format!("{request:?}"));
        None
    };
    let backup = site.run_with(site.task(), hook).unwrap().0;
    assert_eq!(described(&site.restore(&backup)), expected);
    assert!(
        requests.windows(3).any(|three| three == ["Pause", "Resume", "Captured"]),
        "{requests:?}"
    );
}

#[test]
fn a_broken_pause_voids_the_point_and_a_killed_agents_spool_is_removed() {
    let site = Site::with_file("x");
    fs::create_dir_all(site.work().join("spool-shop%2Fdb/1")).unwrap();
    let broken = Fault::new(ErrorCode::BackupFailed, "the pause was broken");
    let hook = |request: &Request, _: &[u8]| match request {
        Request::Resume => Some(Err(broken.clone())),
        _ => None,
    };
    assert_eq!(site.run_with(site.task(), hook).unwrap_err(), broken);
}

#[test]
fn a_pause_that_would_be_too_long_is_not_begun() {
    let site = Site::with_file(noise(0, 1 << 20));
    let task = BackUpTask { capture: Capture::Pause { max_pause: Millis(0) }, ..site.task() };
    let fault = site.run_with(task, |request, _| {
        assert!(!matches!(request, Request::Pause));
        None
    });
    let fault = fault.unwrap_err();
    assert_eq!(fault.code, ErrorCode::PauseTooLong);
    assert!(fault.detail("bytes").is_some() && fault.detail("predicted").is_some());
    let hint = fault.detail("hint").unwrap();
    assert!(["tar", "dump", "XFS", "max_pause"].iter().all(|remedy| hint.contains(remedy)));
}

#[test]
fn a_pause_that_takes_too_long_is_ended() {
    let site = Site::new();
    let mut is_paused = false;
    let [from, to] = [(); 2].map(|()| tempfile::tempfile_in(&site.data).unwrap());
    if rustix::fs::ioctl_ficlone(to, from).is_ok() {
        // With reflinks no file is too large.
        return;
    }
    let task = BackUpTask { capture: Capture::Pause { max_pause: Millis(300) }, ..site.task() };
    let fault = site.run_with(task, |request, _| {
        if matches!(request, Request::Pause) {
            site.write("file", noise(0, 1_500_000));
            // Even skipping the holes takes seconds.
            for name in ["a", "b", "c", "d"] {
                File::create(site.data.join(name)).unwrap().set_len(1 << 43).unwrap();
            }
        }
        is_paused ^= matches!(request, Request::Pause | Request::Resume);
        None
    });
    let fault = fault.unwrap_err();
    assert!(fault.message.contains("has taken") && fault.message.contains("the 2 MiB"), "{fault}");
    assert!(!is_paused);
}

#[test]
fn an_unreadable_file_fails_the_backup_unless_it_is_excluded() {
    // The agent's threads inherit the loss of root's right to read everything.
    let sets = capabilities(None).unwrap();
    let effective = CapabilitySet::empty();
    set_capabilities(None, rustix::thread::CapabilitySets { effective, ..sets }).unwrap();
    let site = Site::with_file("x");
    site.write("a/secret", "y");
    fs::set_permissions(site.data.join("a/secret"), Permissions::from_mode(0o200)).unwrap();
    let fails = |capture| {
        let fault = site.run(BackUpTask { capture, ..site.task() }).unwrap_err();
        assert!(fault.message.contains("cannot read \"volumes/data/a/secret\""), "{fault}");
    };
    fails(PAUSE);
    fails(Capture::Live);
    // Now rustic opens it, and would skip it.
    settle();
    fails(PAUSE);
    let task = BackUpTask { exclude: vec!["/srv/data/a/sec*".to_owned()], ..site.task() };
    assert_eq!(site.run(task).unwrap().0.size, 1);
    set_capabilities(None, sets).unwrap();
}

#[test]
fn a_path_in_the_container_omits_only_what_is_below_the_mounted_subpath() {
    let site = Site::with_file("1");
    site.write("cache/file", "22");
    let mut task = BackUpTask { exclude: vec!["/srv/data/*".to_owned()], ..site.task() };
    task.places[0].subpath = "cache".into();
    assert_eq!(site.run(task).unwrap().0.size, 1);
}

#[test]
fn a_mounted_file_is_a_part_but_a_socket_is_none() {
    let site = Site::with_file("x");
    fs::write(site.place("Caddyfile").directory, "rules").unwrap();
    rustix::fs::mknodat(CWD, site.place("socket").directory, FileType::Socket, Mode::RUSR, 0)
        .unwrap();
    for capture in [PAUSE, Capture::Live] {
        let mut task = BackUpTask { capture, ..site.task() };
        task.places.extend(["Caddyfile", "socket"].map(|name| site.place(name)));
        task.places[1..].iter_mut().for_each(|place| place.part.kind = PartKind::Directory);
        task.contents.parts = task.places.iter().map(|place| place.part.clone()).collect();
        let without_socket = task.contents.parts[..2].to_vec();
        let backup = site.run(task).unwrap().0;
        assert_eq!(site.restic(&["dump", &backup.id, "/mounts/db/srv%2FCaddyfile"]), "rules");
        assert_eq!(backup.contents.parts, without_socket);
    }
}

#[test]
fn the_holes_of_a_file_do_not_lengthen_the_pause() {
    let site = Site::new();
    if rustix::fs::statfs(&site.data).unwrap().f_type != 0xef53 {
        // Other file systems than ext4 have reflinks, or their holes are read.
        return;
    }
    let task = BackUpTask { capture: Capture::Pause { max_pause: Millis::secs(5) }, ..site.task() };
    let hook = |request: &Request, _: &[u8]| {
        if matches!(request, Request::Pause) {
            File::create(site.data.join("sparse")).unwrap().set_len(1 << 37).unwrap();
        }
        None
    };
    assert_eq!(site.run_with(task, hook).unwrap().0.size, 1 << 37);
}

#[test]
fn files_that_vanish_while_the_service_runs_fail_nothing() {
    let site = Site::with_file("x");
    let runs = Mutex::new(Some(true));
    let churn = || {
        while let runs = runs.lock().unwrap()
            && let Some(is_running) = *runs
        {
            if is_running {
                let _ = fs::remove_dir_all(site.data.join("tmp"));
                (0..20).for_each(|index| site.write(format!("tmp/{index}"), ""));
            }
            drop(runs);
            std::thread::park_timeout(std::time::Duration::from_micros(200));
        }
    };
    let hook = |request: &Request, _: &[u8]| {
        *runs.lock().unwrap() = Some(!matches!(request, Request::Pause));
        None
    };
    let results = std::thread::scope(|scope| {
        scope.spawn(churn);
        let run = |capture| site.run_with(BackUpTask { capture, ..site.task() }, hook);
        let results = jaco_kit::task::catch(|| [PAUSE, Capture::Live].map(run));
        *runs.lock().unwrap() = None;
        results
    });
    let sizes = results.unwrap().map(|result| result.map(|(backup, _)| backup.size));
    assert_eq!(sizes, [Ok(1), Ok(1)]);
}
