//! Dumps, and parts that a command prints as a tar.

use super::{Done, Site, below, noise};
use jaco_model::spec::{Capture, Retention};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{Answer, BackUpTask, Request};
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use tar::EntryType;

/// Runs a task whose command prints `output`, and then fails with `end`, if any.
fn run(site: &Site, task: BackUpTask, output: &[u8], end: Option<&Fault>) -> Done {
    let mut pieces = output.chunks(70_001);
    site.run_with(task, |request, _| {
        if !matches!(request, Request::Read(_)) {
            return None;
        }
        match (pieces.next(), end) {
            (None, Some(fault)) => Some(Err(fault.clone())),
            (piece, _) => Some(Ok((Answer::Done, piece.unwrap_or_default().to_vec()))),
        }
    })
}

fn with_dump(site: &Site) -> BackUpTask {
    let mut task = site.task();
    task.contents.dump = Some("all.sql".to_owned());
    task
}

fn with_tar(site: &Site) -> BackUpTask {
    let capture = Capture::Tar { command: Vec::new(), into: "/srv/data".to_owned() };
    BackUpTask { capture, ..site.task() }
}

/// The text of a member is its contents or the target of its link.
fn tar(members: &[(&str, EntryType, &str)]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, kind, text) in members {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(*kind);
        header.set_mode(0o750);
        header.set_uid(rustix::process::geteuid().as_raw().into());
        header.set_gid(rustix::process::getegid().as_raw().into());
        header.set_size(if kind.is_file() { text.len() as u64 } else { 0 });
        let appended = match kind {
            EntryType::Link | EntryType::Symlink => builder.append_link(&mut header, name, text),
            _ => builder.append_data(&mut header, name, text.as_bytes()),
        };
        appended.expect("the member is valid");
    }
    builder.into_inner().expect("memory is writable")
}

#[test]
fn a_dump_is_stored_with_its_size_beside_the_files_or_alone() {
    let site = Site::with_file("x");
    for (places, dump) in [(1, noise(1, 600_000)), (0, noise(2, 600_000))] {
        let mut task = with_dump(&site);
        task.places.truncate(places);
        let backup = run(&site, task, &dump, None).unwrap().0;
        assert_eq!(backup.size, 600_000 + places as u64);
        assert!(site.restic(&["ls", "--json", &backup.id]).contains("\"size\":600000"));
        let data = site.restore(&backup);
        assert_eq!(data.is_dir(), places == 1);
        let dumps = below(&site.volumes.path().join(&backup.id).join("dumps"));
        assert!(dumps.len() == 1 && fs::read(&dumps[0]).unwrap() == dump);
    }
    site.restic(&["check", "--read-data"]);
}

#[test]
fn an_empty_dump_leaves_a_backup_of_the_files_that_forgets_no_other() {
    let site = Site::with_file("x");
    let whole = run(&site, with_dump(&site), b"insert", None).unwrap().0;
    let mut task = with_dump(&site);
    task.now = WallMs(task.now.0 + 1_000);
    task.keep = Some(Retention { last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 });
    let is_empty = |request: &Request, _: &_| {
        matches!(request, Request::Read(_)).then(|| Ok((Answer::Missing, Vec::new())))
    };
    let backup = site.run_with(task, is_empty).unwrap().0;
    assert_eq!((backup.contents.dump.clone(), site.restored(&backup, "file")), (None, "x".into()));
    assert!(site.restic(&["snapshots", "--json"]).contains(&whole.id));
}

#[test]
fn a_dump_that_is_cut_fails_the_backup() {
    let site = Site::with_file("x");
    let exit = Fault::new(ErrorCode::HookFailed, "exit code 1");
    assert_eq!(run(&site, with_dump(&site), b"insert", Some(&exit)).unwrap_err(), exit);
}

#[test]
fn a_tar_replaces_its_part_and_the_others_are_read_live() {
    let site = Site::with_file("not in the tar");
    fs::set_permissions(&site.data, fs::Permissions::from_mode(0o700)).unwrap();
    site.write(site.place("other").directory.join("file"), "live");
    let mut task = with_tar(&site);
    task.places.insert(0, site.place("other"));
    task.exclude.push("*.pid".to_owned());
    let output = tar(&[
        ("z", EntryType::Regular, "replaced"),
        ("./base/1/b", EntryType::Regular, "page"),
        ("a.pid", EntryType::Regular, "1"),
        ("link", EntryType::Symlink, "/etc"),
        ("base/1/a", EntryType::Link, "base/1/b"),
        ("base", EntryType::Directory, ""),
        ("z", EntryType::Regular, "last"),
    ]);
    let backup = run(&site, task, &output, None).unwrap().0;
    let data = site.restore(&backup);
    let names = ["base", "base/1", "base/1/a", "base/1/b", "link", "z"];
    assert_eq!(below(&data), names.map(|name| data.join(name)));
    let texts =
        ["base/1/a", "z", "../other/file"].map(|name| fs::read_to_string(data.join(name)).unwrap());
    assert_eq!(texts, ["page", "last", "live"]);
    let stat = |name| data.join(name).metadata().unwrap();
    assert_eq!(
        [".", "base", "base/1"].map(|name| stat(name).mode() & 0o777),
        [0o700, 0o750, 0o700]
    );
    assert_eq!((stat("base/1/a").nlink(), backup.paused), (2, None));

    let output =
        tar(&[("srv/data", EntryType::Directory, ""), ("srv/data/a", EntryType::Regular, "1")]);
    assert_eq!(site.restored(&run(&site, with_tar(&site), &output, None).unwrap().0, "a"), "1");
    site.restic(&["check", "--read-data"]);
}

#[test]
fn a_tar_that_is_not_whole_fails_the_backup() {
    let site = Site::new();
    let exit = Fault::new(ErrorCode::HookFailed, "exit code 1");
    let whole = tar(&[("a", EntryType::Regular, "1")]);
    let through_link = tar(&[("a", EntryType::Symlink, "/etc"), ("a/b", EntryType::Regular, "1")]);
    for (output, reason) in [
        (&[][..], "it is empty"),
        (&whole[..1024], "it is cut"),
        (&whole[..512], "it is cut"),
        (b"usage: pg_basebackup", "is not usable"),
        (&through_link, "\"a\" must be a directory"),
    ] {
        let fault = run(&site, with_tar(&site), output, None).unwrap_err();
        assert!(fault.message.contains(reason), "{fault}");
    }
    assert_eq!(run(&site, with_tar(&site), &whole, Some(&exit)).unwrap_err(), exit);
}

fn base_backup() -> Vec<u8> {
    tar(&[
        ("backup_label", EntryType::Regular, "label"),
        ("global/pg_control", EntryType::Regular, "system-1 saved"),
    ])
}

fn add_running_server(site: &Site, directory: &str, control: &str) {
    site.write(format!("{directory}global/pg_control"), control);
    site.write(format!("{directory}postmaster.pid"), "1");
}

#[test]
fn a_base_backup_is_stored_in_the_directory_of_its_server() {
    for pgdata in ["", "pgdata/", "18/docker/"] {
        let site = Site::new();
        add_running_server(&site, pgdata, "system-1 live");
        add_running_server(&site, "17/docker/", "system-2");
        site.write("copy/global/pg_control", "system-1 stopped");
        fs::set_permissions(site.data.join(pgdata), fs::Permissions::from_mode(0o700)).unwrap();
        let mut task = with_tar(&site);
        task.exclude.push("*.pid".to_owned());
        let backup = run(&site, task, &base_backup(), None).unwrap().0;
        let restored = site.restore(&backup).join(pgdata);
        let control = fs::read_to_string(restored.join("global/pg_control")).unwrap();
        assert_eq!(control, "system-1 saved");
        assert_eq!(restored.metadata().unwrap().mode() & 0o777, 0o700);
    }
}

#[test]
fn a_base_backup_with_two_possible_directories_fails() {
    let site = Site::new();
    add_running_server(&site, "pgdata/", "system-1");
    add_running_server(&site, "copy/", "system-1");
    let fault = run(&site, with_tar(&site), &base_backup(), None).unwrap_err();
    assert!(fault.message.contains("seems to run in both"), "{fault}");
}
