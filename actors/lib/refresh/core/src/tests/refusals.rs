//! Passes that must fail, and messages that are not valid.

use super::{PARTS, Pair, path};
use crate::memory::Disk;
use crate::message::{malformed, single, unpack};
use crate::record::Record;
use crate::{Change, DATA_BYTES_MAX, EntryPath, FILES_MAX, Kind, Sender, check_limits};
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::PassKind;

/// Returns a pair whose copy has a file and a link, and whose source has changed the file since.
fn behind() -> Pair {
    let mut pair = Pair::new();
    let link = Change::Create(Kind::Symlink(b"/etc"[..].into()));
    pair.source.change(&path("link"), &link).expect("the root exists");
    pair.source.write(&path("file"), 0, &[1; 20_000]).expect("the root exists");
    pair.pass(PassKind::Point).expect("nothing fails");
    pair.source.write(&path("file"), 0, &[2; 10_000]).expect("the file exists");
    pair.source.tick();
    pair
}

#[test]
fn a_file_that_changes_or_vanishes_fails_only_a_point() {
    let write = Change::Write { offset: 0, bytes: b"late" };
    for change in [write, Change::Resize(5), Change::Remove, Change::Create(Kind::Directory)] {
        let meddle = |source: &mut Disk| source.change(&path("file"), &change).unwrap();
        let fault = behind().send(PassKind::Point, meddle).unwrap_err();
        assert_eq!(fault.code, ErrorCode::ForeignWriter);
        assert!(fault.message.starts_with("\"volumes/data/file\" has changed"), "{fault}");

        let mut pair = behind();
        let messages = pair.send(PassKind::Live, meddle).unwrap();
        assert!(pair.deliver(&messages).unwrap().is_some());
    }
}

#[test]
fn a_point_without_room_to_apply_it_changes_nothing() {
    let mut pair = behind();
    let before = pair.copy.contents();
    pair.copy.room = 10_000;
    assert_eq!(pair.pass(PassKind::Point).unwrap_err().code, ErrorCode::NoSpace);
    pair.restart().unwrap();
    assert!(pair.copy.contents() == before);
}

#[test]
fn a_fill_that_does_not_fit_fails_before_its_first_change() {
    let mut pair = Pair::of(behind().source, Disk::new(2, &PARTS));
    pair.copy.room = 19_000;
    assert_eq!(pair.pass(PassKind::Live).unwrap_err().code, ErrorCode::NoSpace);
    assert_eq!(pair.copy.contents().len(), PARTS.len());
}

#[test]
fn a_point_with_any_lost_message_or_wrong_byte_is_exact_or_not_applied() {
    let messages = behind().send(PassKind::Point, |_| {}).unwrap();
    let mut variants = Vec::new();
    for (index, message) in messages.iter().enumerate() {
        variants.push([&messages[..index], &messages[index + 1..]].concat());
        for position in 0..message.len() {
            let mut damaged = messages.clone();
            damaged[index][position] ^= 0x11;
            variants.push(damaged);
        }
    }
    for variant in variants {
        let mut pair = behind();
        let before = pair.copy.contents();
        pair.send(PassKind::Point, |_| {}).unwrap();
        let has_passed = matches!(pair.deliver(&variant), Ok(Some(_)));
        pair.restart().unwrap();
        let expected = if has_passed { pair.source.contents() } else { before };
        assert!(pair.copy.contents() == expected);
    }
}

#[test]
fn a_change_that_does_not_fit_the_index_reaches_no_disk() {
    let in_other_part = EntryPath::new(1, b"name").unwrap();
    for (path, change) in [
        (path("link/passwd"), Change::Create(Kind::File)),
        (path("link/passwd"), Change::Remove),
        (path("link"), Change::Resize(0)),
        (path("link"), Change::Write { offset: 0, bytes: b"" }),
        (path("new"), Change::RenameFrom(path("link"))),
        (path("link"), Change::RenameFrom(path("file"))),
        (path("new"), Change::Create(Kind::HardLink(path("")))),
        (in_other_part, Change::Create(Kind::HardLink(path("file")))),
        (path(""), Change::Remove),
        (path(""), Change::Create(Kind::Symlink(b"/etc".as_slice().into()))),
        (path(""), Change::Create(Kind::Directory)),
        (EntryPath::root(2), Change::Create(Kind::Directory)),
        (path("file"), Change::Resize(u64::MAX)),
        (path("file"), Change::Write { offset: 1, bytes: b"unaligned" }),
        (path("file"), Change::Punch { offset: 8192, length: u64::MAX }),
    ] {
        let mut pair = behind();
        pair.send(PassKind::Live, |_| {}).unwrap();
        pair.copy.steps_left = Some(0);
        let record = Record::Change(path, change);
        assert_eq!(pair.deliver(&[single(&record)]), Err(malformed()), "{record:?}");
    }
}

#[test]
fn a_message_cannot_claim_much_memory() {
    assert_eq!(unpack(&[0xff, 0xff, 0xff, 0xff, 0]), Err(malformed()));
}

#[test]
fn the_fault_of_the_sender_becomes_that_of_the_receiver() {
    let fault = Fault::new(ErrorCode::StorageFailed, "unreadable").with("hint", "repair it");
    assert_eq!(Pair::new().deliver(&[Sender::failure(&fault)]), Err(fault));
}

#[test]
fn other_parts_are_refused() {
    let mut pair = Pair::of(Disk::new(1, &["volumes/data", "volumes/other"]), Disk::new(2, &PARTS));
    let fault = pair.pass(PassKind::Live).unwrap_err();
    assert!(fault.message.contains("volumes/other"), "{fault}");
}

#[test]
fn only_data_beyond_a_limit_is_refused() {
    assert_eq!(check_limits(FILES_MAX, DATA_BYTES_MAX), Ok(()));
    for (files, bytes) in [(FILES_MAX + 1, 0), (0, DATA_BYTES_MAX + 1)] {
        assert_eq!(check_limits(files, bytes).unwrap_err().code, ErrorCode::LimitExceeded);
    }
}
