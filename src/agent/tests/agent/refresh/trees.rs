//! Every kind of file and of change.

use super::Nodes;
use super::agents::Side;
use crate::daemon::TestDaemon;
use crate::trees::{Mount, SPARSE_BYTES, create_varied, noise};
use crate::writer::settle;
use jaco_model::spec::IdShift;
use jaco_wire::agent::{IdShifts, Outcome, PassKind, Task};
use rustix::fs::{FallocateFlags, XattrFlags, fallocate, removexattr, setxattr};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, chown, symlink};
use std::os::unix::net::UnixListener;
use std::path::Path;

/// Returns an ACL that gives a user all rights.
fn acl_for(uid: u32) -> Vec<u8> {
    let entries = [(1_u32, u32::MAX), (2, uid), (4, u32::MAX), (0x10, u32::MAX), (0x20, u32::MAX)];
    let words = entries.into_iter().flat_map(|(tag, id)| [tag | (7 << 16), id]);
    [2].into_iter().chain(words).flat_map(u32::to_le_bytes).collect()
}

/// Changes a tree of `create_varied` in every way.
fn rearrange(root: &Path) -> io::Result<()> {
    let open = |name| File::options().write(true).open(root.join(name));
    fs::rename(root.join("large"), root.join("closed/large"))?;
    removexattr(root.join("closed/large"), "user.a=b")?;
    let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    fallocate(open("closed/large")?, punch, 1 << 20, 64 << 10)?;
    open("program")?.set_len(10)?;
    open("sparse")?.set_len(SPARSE_BYTES * 2)?;
    fs::remove_file(root.join("shared/same"))?;
    fs::write(root.join("shared/same"), "no longer a hard link")?;
    fs::remove_dir_all(root.join("long"))?;
    symlink("closed", root.join("long"))?;
    fs::remove_file(root.join("fifo"))?;
    fs::create_dir(root.join("fifo"))?;
    fs::hard_link(root.join("null"), root.join("fifo/null"))?;
    fs::remove_dir(root.join("shared/empty"))?;
    fs::write(root.join("shared/empty"), "no longer a directory")?;
    // The copy of the new file must not inherit the ACL that its directory gets afterwards.
    fs::write(root.join("closed/plain"), "")?;
    let flags = XattrFlags::empty();
    Ok(setxattr(root.join("closed"), "system.posix_acl_default", &acl_for(5), flags)?)
}

#[test]
fn every_kind_of_file_and_change_arrives_in_either_kind_of_pass() {
    for kind in [PassKind::Live, PassKind::Point] {
        let nodes = Nodes::new();
        create_varied(&nodes.source("")).unwrap();
        fs::create_dir(nodes.path("new")).unwrap();
        let flags = XattrFlags::empty();
        setxattr(nodes.path("new"), "system.posix_acl_default", &acl_for(6), flags).unwrap();
        let agents = nodes.start();
        agents.pass(kind).unwrap();
        nodes.assert_equal();
        assert!(nodes.copy("sparse").metadata().unwrap().blocks() <= 16);

        rearrange(&nodes.source("")).unwrap();
        let changed = agents.pass(kind).unwrap().changed;
        nodes.assert_equal();
        assert!(changed < 10_000, "a renamed file is not sent again: {changed}");
        assert!(nodes.copy("closed/large").metadata().unwrap().blocks() * 512 < 2 << 20);
        agents.finish();
        assert_eq!(fs::read_dir(nodes.path("new/work")).unwrap().count(), 1, "only the index");
    }
}

#[test]
fn a_write_keeps_the_setuid_bit_and_the_capabilities_of_the_source() {
    let nodes = Nodes::new();
    create_varied(&nodes.source("")).unwrap();
    let agents = nodes.start();
    agents.pass(PassKind::Live).unwrap();
    // Repairing the copy's contents clears both, although the source's metadata is unchanged.
    File::options().write(true).open(nodes.copy("program")).unwrap().set_len(1).unwrap();
    assert_eq!(agents.pass(PassKind::Point).unwrap().changed, 1_000);
    nodes.assert_equal();
}

#[test]
fn owners_and_acls_follow_the_range_of_the_engine() {
    let mut nodes = Nodes::new();
    let from = IdShift { uid: 100_000, gid: 300_000 };
    nodes.id_shifts = IdShifts { from, to: IdShift { uid: 200_000, gid: 0 } };
    let file = nodes.source("file");
    fs::write(&file, "").unwrap();
    chown(&file, Some(100_999), Some(300_998)).unwrap();
    setxattr(&file, "system.posix_acl_access", &acl_for(100_005), XattrFlags::empty()).unwrap();
    for _ in 0..2 {
        nodes.start().pass(PassKind::Point).unwrap();
        let copy = nodes.copy("file").metadata().unwrap();
        assert_eq!((copy.uid(), copy.gid()), (200_999, 998));
        let mut acl = [0; 44];
        rustix::fs::getxattr(nodes.copy("file"), "system.posix_acl_access", &mut acl).unwrap();
        assert_eq!(acl[..], acl_for(200_005));
    }
}

#[test]
fn a_socket_is_omitted_and_a_mount_below_the_source_is_copied() {
    let nodes = Nodes::new();
    let _mount = Mount::at(&nodes.source("mounted"), &["-t", "tmpfs", "disk"]);
    fs::write(nodes.source("mounted/file"), "inside").unwrap();
    // The path of a socket must be short.
    std::env::set_current_dir(nodes.source("")).unwrap();
    UnixListener::bind("socket").unwrap();
    nodes.start().pass(PassKind::Point).unwrap();
    assert_eq!(fs::read(nodes.copy("mounted/file")).unwrap(), b"inside");
    assert!(nodes.copy("socket").symlink_metadata().is_err());
}

#[test]
fn settled_files_are_not_read_again_even_by_new_agents() {
    let nodes = Nodes::new();
    fs::write(nodes.source("quiet"), noise(0, 1 << 20)).unwrap();
    fs::write(nodes.source("busy"), noise(1, 64 << 10)).unwrap();
    settle();
    let agents = nodes.start();
    assert_eq!(agents.pass(PassKind::Live).unwrap().read, (1 << 20) + (64 << 10));
    agents.finish();
    // An equal size and time do not hide a change.
    let busy = File::options().write(true).open(nodes.source("busy")).unwrap();
    let modified = busy.metadata().unwrap().modified().unwrap();
    busy.write_all_at(b"new", 9_000).and_then(|()| busy.set_modified(modified)).unwrap();
    let result = nodes.start().pass(PassKind::Point).unwrap();
    assert_eq!((result.read, result.changed), (64 << 10, 8 << 10));
    nodes.assert_equal();
}

#[test]
fn a_terabyte_of_holes_takes_neither_memory_nor_traffic() {
    let nodes = Nodes::new();
    let image = File::create(nodes.source("image")).unwrap();
    image.write_all_at(b"end", 1 << 40).unwrap();
    let agents = nodes.start();
    agents.pass(PassKind::Point).unwrap();
    let mut end = [0; 3];
    File::open(nodes.copy("image")).unwrap().read_exact_at(&mut end, 1 << 40).unwrap();
    assert_eq!(&end, b"end");
    assert!(agents.sent() < 100_000, "{}", agents.sent());
    for side in [Side::Sender, Side::Receiver] {
        assert!(agents.peak_bytes(side) < 100 << 20);
    }
}

#[test]
fn the_zeros_of_a_file_without_holes_keep_their_room() {
    for kind in [PassKind::Live, PassKind::Point] {
        let nodes = Nodes::new();
        fs::create_dir_all(nodes.source("")).unwrap();
        fs::write(nodes.source("reserved"), vec![0_u8; 1 << 20]).unwrap();
        fs::write(nodes.source("cleared"), noise(0, 1 << 20)).unwrap();
        let agents = nodes.start();
        agents.pass(kind).unwrap();
        fs::write(nodes.source("cleared"), vec![0_u8; 1 << 20]).unwrap();
        agents.pass(kind).unwrap();
        nodes.assert_equal();
        for name in ["reserved", "cleared"] {
            assert!(nodes.copy(name).metadata().unwrap().blocks() * 512 >= 1 << 20, "{name}");
        }
        agents.finish();
    }
}

#[test]
fn a_directory_is_measured_without_holes_and_further_links() {
    let daemon = TestDaemon::new();
    let disk = daemon.path("disk");
    let _mount = Mount::at(&disk, &["-t", "tmpfs", "-o", "size=4000k", "disk"]);
    fs::create_dir(disk.join("inner")).unwrap();
    fs::write(disk.join("inner/file"), noise(0, 400 << 10)).unwrap();
    fs::hard_link(disk.join("inner/file"), disk.join("same")).unwrap();
    File::create(disk.join("holes")).unwrap().set_len(1 << 30).unwrap();
    let measure = |task: fn(Vec<_>) -> Task| {
        let Ok(Outcome::Measured(uses)) = daemon.run(task(vec![disk.clone(), disk.join("a/b")]))
        else {
            panic!("the task fails");
        };
        assert!(uses.iter().all(|usage| usage.device == disk.metadata().unwrap().dev()));
        Vec::from_iter(uses.iter().map(|usage| (usage.size, usage.files, usage.room)))
    };
    let room = 3_200 << 10;
    assert_eq!(measure(Task::Measure), [(400 << 10, 4, room), (0, 0, room)]);
    assert_eq!(measure(Task::MeasureRoom), [(0, 0, room); 2]);
}
