//! Restores, also on bad days.

use crate::daemon::{TestDaemon, repository};
use crate::forged::forge;
use crate::trees::{Mount, back_up, create_varied, describe, noise, part};
use jaco_model::spec::IdShift;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{Answer, IdShifts, Request, RestoreTask, RestoredPlace, StoreRequest, Task};
use rustic_core::repofile::NodeType;
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use std::fs;
use std::os::unix::fs::MetadataExt;

/// Returns the restore of volumes into `new/<key>`.
pub(crate) fn task(daemon: &TestDaemon, backup: &str, keys: &[&str]) -> Task {
    shifted_task(daemon, backup, keys, IdShifts::default())
}

fn shifted_task(daemon: &TestDaemon, backup: &str, keys: &[&str], id_shifts: IdShifts) -> Task {
    let place = |key: &&str| RestoredPlace {
        saved: part(key),
        directory: daemon.path("new").join(key),
        pgdata: Some("18/docker".into()),
    };
    Task::Restore(RestoreTask {
        repository: repository(true),
        backup: backup.to_owned(),
        marks: Vec::new(),
        places: keys.iter().map(place).collect(),
        id_shifts,
        replay: None,
    })
}

/// Backs up the volume `data` with this many files of that size.
fn with_files(count: usize, size: usize) -> (TestDaemon, String) {
    let daemon = TestDaemon::new();
    fs::create_dir(daemon.path("data")).expect("the directory is new");
    for number in 0..count {
        fs::write(daemon.path(&format!("data/{number}")), noise(number, size)).expect("room");
    }
    let backup = back_up(&daemon, &["data"]);
    (daemon, backup)
}

fn reads_data(request: &Request) -> bool {
    matches!(request, Request::Store(StoreRequest::Read { range: Some(_), .. }))
}

#[test]
fn every_kind_of_file_returns_with_its_metadata() {
    let daemon = TestDaemon::new();
    create_varied(&daemon.path("data")).unwrap();
    fs::create_dir(daemon.path("empty")).unwrap();
    let backup = back_up(&daemon, &["data", "empty"]);
    // Nothing of the new parent is inherited: this ACL gives the user 5 all rights.
    let entries = [(1_u8, 0xff_u8), (2, 5), (4, 0xff), (0x10, 0xff), (0x20, 0xff)];
    let entries = entries.map(|(tag, id)| [tag, 0, 7, 0, id, 0, 0, 0]);
    let acl = [&[2, 0, 0, 0], entries.as_flattened()].concat();
    let flags = rustix::fs::XattrFlags::CREATE;
    fs::create_dir(daemon.path("new")).unwrap();
    rustix::fs::setxattr(daemon.path("new"), "system.posix_acl_default", &acl, flags).unwrap();

    daemon.run(task(&daemon, &backup, &["data", "empty"])).unwrap();
    for key in ["data", "empty"] {
        let restored = describe(&daemon.path("new").join(key)).unwrap();
        assert_eq!(restored, describe(&daemon.path(key)).unwrap());
    }
    let blocks = |path| daemon.path(path).metadata().unwrap().blocks();
    assert!(blocks("new/data/sparse") <= blocks("data/sparse"));
}

#[test]
fn owners_acls_and_capabilities_follow_the_range_of_the_engine() {
    let daemon = TestDaemon::new();
    let create = |root: &str, IdShift { uid, gid }| {
        let file = daemon.path(root).join("file");
        fs::create_dir(daemon.path(root)).unwrap();
        fs::write(&file, "").unwrap();
        std::os::unix::fs::chown(&file, Some(uid + 999), Some(gid + 998)).unwrap();
        let entries = [(1_u32, 0), (2, uid + 5), (4, 0), (8, gid + 6), (0x10, 0), (0x20, 0)];
        let acl =
            [2].into_iter().chain(entries.into_iter().flat_map(|(tag, id)| [tag | 4 << 16, id]));
        for (name, words) in [
            ("system.posix_acl_access", acl.collect()),
            ("security.capability", vec![0x0300_0001, 1 << 10, 0, 0, 0, uid]),
        ] {
            let value = Vec::from_iter(words.into_iter().flat_map(u32::to_le_bytes));
            rustix::fs::setxattr(&file, name, &value, rustix::fs::XattrFlags::CREATE).unwrap();
        }
        // The directory belongs to the host's root, which is in no range.
        for path in [file, daemon.path(root)] {
            fs::File::open(path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        }
    };
    let shift = |uid, gid| IdShift { uid, gid };
    let ranges = [shift(100_000, 300_000), shift(0, 0), shift(200_000, 165_536)];
    create("data", ranges[0]);
    let backup = back_up(&daemon, &["data"]);
    for to in [ranges[1], ranges[2]] {
        create("expected", to);
        let id_shifts = IdShifts { from: ranges[0], to };
        daemon.run(shifted_task(&daemon, &backup, &["data"], id_shifts)).unwrap();
        let [restored, expected] = ["new/data", "expected"].map(|root| daemon.path(root));
        assert_eq!(describe(&restored).unwrap(), describe(&expected).unwrap());
        [restored, expected].iter().try_for_each(fs::remove_dir_all).unwrap();
    }
}

#[test]
fn many_files_take_few_requests() {
    let (daemon, backup) = with_files(600, 100);
    let mut requests = 0;
    let count = |request: &Request, _: &[u8]| {
        requests += usize::from(reads_data(request));
        None
    };
    daemon.run_with(task(&daemon, &backup, &["data"]), count).unwrap();
    assert_eq!(
        describe(&daemon.path("new/data")).unwrap(),
        describe(&daemon.path("data")).unwrap()
    );
    assert!((1..=4).contains(&requests), "{requests}");
}

#[test]
fn a_disk_is_not_filled_beyond_90_percent_and_a_failed_write_is_fatal() {
    let (daemon, backup) = with_files(1, 950 << 10);
    let small = Mount::at(&daemon.path("new"), &["-t", "tmpfs", "-o", "size=1m", "disk"]);
    let fault = daemon.run(task(&daemon, &backup, &["data"])).unwrap_err();
    assert!(fault.code == ErrorCode::NoSpace && fault.message.contains("90 %"), "{fault}");
    assert_eq!(fs::read_dir(daemon.path("new/data")).unwrap().count(), 0);
    drop(small);

    let _disk = Mount::at(&daemon.path("new"), &["-t", "tmpfs", "-o", "size=2m", "disk"]);
    let fill = |request: &Request, _: &[u8]| {
        if reads_data(request) {
            let _ = fs::write(daemon.path("new/other"), vec![1; 1_500 << 10]);
        }
        None
    };
    let fault = daemon.run_with(task(&daemon, &backup, &["data"]), fill).unwrap_err();
    assert_eq!(fault.code, ErrorCode::NoSpace);
    assert!(fault.message.starts_with("cannot write \"volumes/data/0\""), "{fault}");
}

#[test]
fn an_attribute_or_owner_that_cannot_be_set_is_fatal() {
    let daemon = TestDaemon::new();
    create_varied(&daemon.path("data")).unwrap();
    let backup = back_up(&daemon, &["data"]);
    let fails_to = |verb: &str| {
        let fault = daemon.run(task(&daemon, &backup, &["data"])).unwrap_err();
        assert!(fault.code == ErrorCode::RestoreFailed && fault.message.contains(verb), "{fault}");
    };
    let without_attributes = Mount::at(&daemon.path("new"), &["-t", "ramfs", "disk"]);
    fails_to("set the attribute");
    drop(without_attributes);

    // The agent's threads inherit the capabilities of this one.
    let mut sets = capabilities(None).unwrap();
    sets.effective -= CapabilitySet::CHOWN;
    set_capabilities(None, sets).unwrap();
    fails_to("set the owner");
}

#[test]
fn damaged_data_and_a_lost_target_are_fatal() {
    let (daemon, backup) = with_files(3, 100);
    let damage = |request: &Request, _: &[u8]| {
        let Request::Store(StoreRequest::Read { path, range: Some((offset, length)) }) = request
        else {
            return None;
        };
        let mut pack = fs::read(daemon.repository().join(path)).unwrap();
        pack[*offset as usize + 20] ^= 1;
        Some(Ok((Answer::Done, pack[*offset as usize..][..*length as usize].to_vec())))
    };
    let fault = daemon.run_with(task(&daemon, &backup, &["data"]), damage).unwrap_err();
    assert!(fault.code == ErrorCode::BackupInvalid && fault.message.contains("pack"), "{fault}");

    fs::remove_dir_all(daemon.path("new")).unwrap();
    let away = Fault::new(ErrorCode::TargetUnavailable, "away");
    let fail = |request: &Request, _: &[u8]| {
        if reads_data(request) { Some(Err(away.clone())) } else { None }
    };
    assert_eq!(daemon.run_with(task(&daemon, &backup, &["data"]), fail).unwrap_err(), away);
}

#[test]
fn only_what_exists_is_restored_and_only_into_an_empty_directory() {
    let (daemon, backup) = with_files(1, 100);
    let code = |backup: &str, key| daemon.run(task(&daemon, backup, &[key])).unwrap_err().code;
    assert_eq!(code(&"0".repeat(64), "data"), ErrorCode::NotFound);
    assert_eq!(code(&backup, "other"), ErrorCode::NotFound);

    fs::create_dir_all(daemon.path("new/data/in use")).unwrap();
    let before = describe(&daemon.path("new")).unwrap();
    assert_eq!(code(&backup, "data"), ErrorCode::RestoreFailed);
    assert_eq!(describe(&daemon.path("new")).unwrap(), before);
}

#[test]
fn no_name_or_link_of_a_backup_leads_out_of_the_directory() {
    let (daemon, _) = with_files(0, 0);
    let outside = daemon.path("outside");
    fs::create_dir(&outside).unwrap();
    let before = describe(&outside).unwrap();
    let absolute = format!("{}/a", outside.display());
    let file = || NodeType::File;
    let link = NodeType::from_link;
    let name = ErrorCode::BackupInvalid;
    let twice = ErrorCode::RestoreFailed;
    for (entries, code) in [
        (vec![("a", "../../outside/a", file())], name),
        (vec![("a", r"..\x2f..\x2foutside\x2fa", file())], name),
        (vec![("a", absolute.as_str(), file())], name),
        (vec![("a", "..", file())], name),
        (vec![("a", "a", link(&outside)), ("a/b", "b", file())], twice),
        (vec![("a", "a", link(&outside.join("a"))), ("b", "a", file())], twice),
    ] {
        let backup = forge(&daemon, &entries);
        let fault = daemon.run(task(&daemon, &backup, &["data"])).unwrap_err();
        assert_eq!((fault.code, &describe(&outside).unwrap()), (code, &before), "{fault}");
        fs::remove_dir_all(daemon.path("new")).unwrap();
    }
}

#[test]
fn a_base_backup_at_the_root_goes_into_pgdata_unless_that_has_a_database() {
    let daemon = TestDaemon::new();
    for key in ["data", "both"] {
        let root = daemon.path(key);
        fs::create_dir_all(root.join("base")).unwrap();
        for name in ["backup_label", "PG_VERSION", "base/1"] {
            fs::write(root.join(name), "saved").unwrap();
        }
        fs::hard_link(root.join("base/1"), root.join("base/2")).unwrap();
        std::os::unix::fs::chown(root.join("PG_VERSION"), Some(999), Some(998)).unwrap();
    }
    fs::create_dir_all(daemon.path("both/18/docker")).unwrap();
    fs::write(daemon.path("both/18/docker/PG_VERSION"), "18").unwrap();
    let backup = back_up(&daemon, &["both", "data"]);
    daemon.run(task(&daemon, &backup, &["both", "data"])).unwrap();

    assert_eq!(fs::read_dir(daemon.path("new/data")).unwrap().count(), 1);
    assert_eq!(fs::read_to_string(daemon.path("new/data/18/docker/base/2")).unwrap(), "saved");
    let pgdata = daemon.path("new/data/18/docker").metadata().unwrap();
    assert_eq!((pgdata.uid(), pgdata.gid(), pgdata.mode() & 0o7777), (999, 998, 0o700));
    let unmoved = describe(&daemon.path("new/both")).unwrap();
    assert_eq!(unmoved, describe(&daemon.path("both")).unwrap());
}
