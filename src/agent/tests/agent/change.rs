//! Markers, renames and removals of copies.

use crate::daemon::TestDaemon;
use crate::trees::{Mount, create_varied};
use jaco_model::entity::{Marker, Role};
use jaco_wire::agent::{CopyAction, Task};
use std::fs;
use std::os::unix::fs::symlink;

#[test]
fn a_repeated_switch_changes_nothing_more() {
    for has_old in [true, false] {
        let daemon = TestDaemon::new();
        let create = |name: &str| fs::create_dir_all(daemon.path(name)).unwrap();
        let exists = |name| daemon.path(name).is_dir();
        create("data.c1/new");
        if has_old {
            create("data/old");
        }
        let rename = |from, to| CopyAction::Rename { from: daemon.path(from), to: daemon.path(to) };
        let marker = Marker { role: Role::Primary, epoch: 2 };
        for _ in 0..2 {
            let mark = CopyAction::Mark { file: daemon.path("marker"), marker: marker.clone() };
            let switch = vec![rename("data", "data.c0"), rename("data.c1", "data"), mark];
            daemon.run(Task::Change(switch)).unwrap();
            assert_eq!(["data/new", "data.c0/old", "data.c1"].map(exists), [true, has_old, false]);
            let written = fs::read(daemon.path("marker")).unwrap();
            assert_eq!(serde_json::from_slice::<Marker>(&written).unwrap(), marker);
        }
    }
}

#[test]
fn a_transfer_can_be_repeated_and_replaces_no_files() {
    let daemon = TestDaemon::new();
    let create = |name: &str| fs::create_dir_all(daemon.path(name)).unwrap();
    let transfer = |from, to| {
        let action = CopyAction::Transfer { from: daemon.path(from), to: daemon.path(to) };
        daemon.run(Task::Change(vec![action])).map(drop)
    };
    create("db/rows");
    create("aside");
    for _ in 0..2 {
        transfer("db", "aside").unwrap();
        assert!(daemon.path("aside/rows").is_dir() && !daemon.path("db").is_dir());
    }
    // A return was cut after it had created its volume.
    create("db");
    transfer("db", "aside").unwrap();
    create("db/later");
    transfer("db", "aside").unwrap_err();
    assert!(daemon.path("aside/rows").is_dir() && daemon.path("db/later").is_dir());

    create("empty");
    symlink(daemon.path("db"), daemon.path("link")).unwrap();
    transfer("link", "empty").unwrap();
    assert!(daemon.path("empty").is_symlink() && daemon.path("empty/later").is_dir());
}

#[test]
fn a_repeated_mark_removes_what_a_killed_agent_has_left() {
    let daemon = TestDaemon::new();
    let left = daemon.path("jaco-copy.json.a1ff0730d230538b.tmp");
    fs::write(&left, "{").unwrap();
    let marker = Marker { role: Role::Primary, epoch: 2 };
    let mark = CopyAction::Mark { file: daemon.path(Marker::FILE), marker };
    daemon.run(Task::Change(vec![mark])).unwrap();
    assert!(!left.try_exists().unwrap());
}

#[test]
fn a_removal_follows_no_link_and_enters_no_mount() {
    let daemon = TestDaemon::new();
    let copy = daemon.path("copy");
    let other = daemon.path("other");
    create_varied(&copy).unwrap();
    fs::create_dir_all(other.join("kept")).unwrap();
    symlink(&other, copy.join("link")).unwrap();
    let remove = || daemon.run(Task::Change(vec![CopyAction::Remove(copy.clone())]));

    // A bind mount has the device number of its surroundings.
    let mount = Mount::at(&copy.join("shared/mounted"), &["--bind", other.to_str().unwrap()]);
    let fault = remove().unwrap_err();
    assert!(fault.message.contains("unmount \"mounted\""), "{fault}");
    drop(mount);
    for _ in 0..2 {
        remove().unwrap();
        assert!(!copy.try_exists().unwrap() && other.join("kept").is_dir());
    }
}
