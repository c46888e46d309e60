//! Killed agents, lost daemons, full disks, and copies that others change.

use super::Nodes;
use super::agents::{Moment, Side};
use crate::trees::{Mount, describe, noise};
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::PassKind;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, symlink};

/// It is several times as large as all buffers between the two disks.
const LARGE_BYTES: usize = 32 << 20;

fn with_file(bytes: usize) -> Nodes {
    let nodes = Nodes::new();
    fs::write(nodes.source("file"), noise(0, bytes)).expect("the volume is writable");
    nodes
}

#[test]
fn a_fill_resumes_after_a_kill_of_either_agent() {
    for side in [Side::Sender, Side::Receiver] {
        let nodes = with_file(LARGE_BYTES);
        let killed = nodes.start();
        killed.stall_after(24 << 20);
        let kill = |_| {
            killed.kill(side);
            Ok(())
        };
        killed.pass_with(PassKind::Live, kill).unwrap_err();
        drop(killed);
        let agents = nodes.start();
        agents.pass(PassKind::Live).unwrap();
        assert!(agents.sent() < 14 << 20, "{side:?}: {}", agents.sent());
        nodes.assert_equal();
    }
}

#[test]
fn a_point_that_is_killed_or_whose_pause_is_broken_leaves_the_old_one() {
    let nodes = with_file(1 << 20);
    nodes.start().pass(PassKind::Point).unwrap();
    let old = describe(&nodes.copy("")).unwrap();
    fs::write(nodes.source("file"), noise(1, 1 << 20)).unwrap();
    let broken = Fault::new(ErrorCode::Conflict, "a container has started");
    for killed in [None, Some(Side::Sender), Some(Side::Receiver)] {
        let agents = nodes.start();
        let interrupt = |moment| match (moment, killed) {
            (Moment::Resume, None) => Err(broken.clone()),
            (Moment::Resume, Some(side)) => {
                agents.kill(side);
                Ok(())
            }
            _ => Ok(()),
        };
        let fault = agents.pass_with(PassKind::Point, interrupt).unwrap_err();
        assert_eq!(fault == broken, killed.is_none(), "{fault}");
        drop(agents);
        nodes.start().finish();
        assert_eq!(describe(&nodes.copy("")).unwrap(), old);
    }
}

#[test]
fn a_complete_journal_is_applied_again_over_its_own_changes() {
    let nodes = Nodes::new();
    fs::create_dir(nodes.source("directory")).unwrap();
    for name in ["directory/moved", "directory/gone", "file", "last"] {
        fs::write(nodes.source(name), name).unwrap();
    }
    let agents = nodes.start();
    agents.pass(PassKind::Point).unwrap();
    fs::remove_file(nodes.source("file")).unwrap();
    fs::create_dir(nodes.source("file")).unwrap();
    fs::rename(nodes.source("directory/moved"), nodes.source("file/moved")).unwrap();
    fs::remove_dir_all(nodes.source("directory")).unwrap();
    symlink("file", nodes.source("directory")).unwrap();
    fs::hard_link(nodes.source("file/moved"), nodes.source("link")).unwrap();
    fs::write(nodes.source("last"), "new").unwrap();
    // A second name keeps the journal, as a crash before its removal would.
    let keep = |moment| {
        if moment == Moment::Resume {
            while fs::hard_link(nodes.path("new/work/journal.open"), nodes.path("kept")).is_err() {
                std::thread::yield_now();
            }
        }
        Ok(())
    };
    agents.pass_with(PassKind::Point, keep).unwrap();
    agents.finish();
    fs::write(nodes.copy("last"), "torn").unwrap();
    fs::rename(nodes.path("kept"), nodes.path("new/work/journal.complete")).unwrap();
    nodes.start().finish();
    nodes.assert_equal();
}

#[test]
fn both_agents_end_when_either_loses_its_daemon() {
    for side in [Side::Sender, Side::Receiver] {
        let nodes = with_file(10);
        let agents = nodes.start();
        agents.pass(PassKind::Live).unwrap();
        agents.abandon(side);
        agents.await_end();
    }
}

#[test]
fn a_foreign_write_fails_a_point_with_the_name_of_the_file() {
    let nodes = with_file(LARGE_BYTES);
    let file = File::options().write(true).open(nodes.source("file")).unwrap();
    let agents = nodes.start();
    agents.stall_after(1 << 20);
    let write = |moment| {
        if moment == Moment::Stall {
            file.write_all_at(b"late", 0).unwrap();
        }
        Ok(())
    };
    let fault = agents.pass_with(PassKind::Point, write).unwrap_err();
    assert_eq!(fault.code, ErrorCode::ForeignWriter);
    assert!(fault.message.contains("volumes/data/file"), "{fault}");
}

#[test]
fn a_disk_is_not_filled_beyond_90_percent_and_a_full_one_is_named() {
    let nodes = with_file(950 << 10);
    let small = Mount::at(&nodes.path("new"), &["-t", "tmpfs", "-o", "size=1m", "disk"]);
    let fault = nodes.start().pass(PassKind::Live).unwrap_err();
    assert!(fault.code == ErrorCode::NoSpace && fault.message.contains("90 %"), "{fault}");
    assert_eq!(fs::read_dir(nodes.copy("")).unwrap().count(), 0);
    drop(small);

    // The root, the two copies and the work directory take all inodes.
    let _full = Mount::at(&nodes.path("new"), &["-t", "tmpfs", "-o", "nr_inodes=4", "disk"]);
    let fault = nodes.start().pass(PassKind::Live).unwrap_err();
    assert_eq!(fault.code, ErrorCode::NoSpace);
    assert!(fault.message.starts_with("cannot create \"volumes/data/file\""), "{fault}");
}

#[test]
fn a_full_source_is_sent() {
    let nodes = Nodes::new();
    let _full = Mount::at(&nodes.path("old"), &["-t", "tmpfs", "-o", "nr_inodes=4", "disk"]);
    for key in super::KEYS {
        fs::create_dir(nodes.path("old").join(key)).unwrap();
    }
    fs::write(nodes.source("file"), "the last inode").unwrap();
    nodes.start().pass(PassKind::Point).unwrap();
    nodes.assert_equal();
}

#[test]
fn a_source_or_copy_that_is_replaced_is_not_mistaken_for_the_old_one() {
    for node in ["old", "new"] {
        let nodes = with_file(10);
        let agents = nodes.start();
        agents.pass(PassKind::Live).unwrap();
        let directory = nodes.path(node).join("data");
        fs::rename(&directory, nodes.path("aside")).unwrap();
        fs::create_dir(&directory).unwrap();
        assert_eq!(agents.pass(PassKind::Point).unwrap_err().code, ErrorCode::Conflict);
        drop(agents);
        nodes.start().pass(PassKind::Point).unwrap();
        nodes.assert_equal();
    }
}

#[test]
fn links_that_appear_in_the_copy_during_a_pass_are_not_followed() {
    for planted in ["directory", "directory/file"] {
        let nodes = Nodes::new();
        let outside = nodes.path("outside");
        fs::create_dir_all(outside.join("directory")).unwrap();
        fs::write(outside.join("directory/file"), "foreign").unwrap();
        let before = describe(&outside).unwrap();
        fs::create_dir(nodes.source("directory")).unwrap();
        fs::write(nodes.source("directory/file"), "old").unwrap();
        nodes.start().pass(PassKind::Live).unwrap();
        fs::write(nodes.source("directory/file"), "new").unwrap();
        let agents = nodes.start();
        // The receiver has examined its copy, and applies the point afterwards.
        let plant = |moment| {
            if moment == Moment::Resume {
                fs::rename(nodes.copy(planted), nodes.path("aside")).unwrap();
                symlink(outside.join(planted), nodes.copy(planted)).unwrap();
            }
            Ok(())
        };
        assert_eq!(agents.pass_with(PassKind::Point, plant).unwrap_err().code, ErrorCode::Conflict);
        drop(agents);
        nodes.start().pass(PassKind::Point).unwrap();
        nodes.assert_equal();
        assert_eq!(describe(&outside).unwrap(), before);
    }
}
