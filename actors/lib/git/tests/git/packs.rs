//! Packs of the real git with both kinds of delta, and malformed ones.

use crate::pack_writer::{PackWriter, id_of};
use crate::sample::{self, LIMITS, assert_unpacks_like_git};
use gix_object::Kind;
use gix_pack::data::entry::Header;
use jaco_git::unpack;
use jaco_lab::GitRepository;
use jaco_model::ErrorCode::{self, LimitExceeded, RepositoryUnavailable, ValidationFailed};
use jaco_model::Fault;
use std::fs;

const FILE: &str = "100644";
const LINK: &str = "120000";
const TREE: &str = "40000";

/// Returns the text of `file`. Checks that a refusal writes nothing, also beside the checkout.
fn read_file((pack, commit): (Vec<u8>, String)) -> Result<String, Fault> {
    let scratch = tempfile::tempdir().unwrap();
    let checkout = scratch.path().join("checkout");
    fs::create_dir(&checkout).unwrap();
    fs::write(scratch.path().join("pack"), pack).unwrap();
    let outcome = unpack(&scratch.path().join("pack"), &commit, &checkout, &LIMITS);
    assert_eq!(fs::read_dir(&scratch).unwrap().count(), 2);
    assert!(outcome.is_ok() || fs::read_dir(&checkout).unwrap().count() == 0);
    outcome.map(|_| fs::read_to_string(checkout.join("file")).unwrap_or_default())
}

#[track_caller]
fn assert_refused(pack: (Vec<u8>, String), code: ErrorCode, text: &str) {
    let fault = read_file(pack).unwrap_err();
    assert!(fault.code == code && fault.message.contains(text), "{text}: {fault:?}");
}

/// Returns a delta that copies its base and appends a letter.
fn appending(base: &str, letter: u8) -> [u8; 6] {
    let size = base.len() as u8;
    [size, size + 1, 0x90, size, 1, letter]
}

fn delta_of(base: &str) -> Header {
    Header::RefDelta { base_id: id_of(Kind::Blob, base.as_bytes()) }
}

fn with_file(mut pack: PackWriter, text: &str) -> (Vec<u8>, String) {
    let tree = pack.tree(&[(FILE, "file", id_of(Kind::Blob, text.as_bytes()))]);
    pack.finish(tree)
}

/// Has a chain of both kinds of delta before its base, and that base again as a delta of itself.
fn chain() -> (Vec<u8>, String) {
    let mut pack = PackWriter::default();
    pack.entry(delta_of("abc"), 6, &appending("abc", b'd'));
    let base_distance = pack.entry(delta_of("a"), 6, &appending("a", b'b'));
    pack.entry(Header::OfsDelta { base_distance }, 6, &appending("ab", b'c'));
    pack.object(Header::Blob, b"a");
    pack.entry(delta_of("a"), 4, &[1, 1, 0x90, 1]);
    with_file(pack, "abcd")
}

#[test]
fn gits_packs_unpack_with_either_kind_of_delta() {
    let scratch = tempfile::tempdir().unwrap();
    let repository = GitRepository::init(&scratch.path().join("work")).unwrap();
    sample::fill(&repository);
    for (option, by_offset) in [("--delta-base-offset", true), ("--no-delta-base-offset", false)] {
        let alias = "alias.pack=!git rev-list --objects --no-walk HEAD | git pack-objects";
        let name = repository.git(&["-c", alias, "pack", option, "../made"]).unwrap();
        let path = scratch.path().join(format!("made-{name}.pack"));
        let bundle = gix_pack::Bundle::at(&path, gix_hash::Kind::Sha1).unwrap();
        let entries =
            bundle.index.iter().map(|entry| bundle.pack.entry(entry.unwrap().pack_offset));
        let deltas = entries.map(|entry| entry.unwrap().header).filter(Header::is_delta);
        let wanted = deltas.filter(|delta| matches!(delta, Header::OfsDelta { .. }) == by_offset);
        assert!(wanted.count() >= 10, "{option}");
        assert_unpacks_like_git(&path, &repository);
    }
}

#[test]
fn a_base_may_come_after_its_delta_but_must_come() {
    assert_eq!(read_file(chain()).unwrap(), "abcd");
    let mut circle = PackWriter::default();
    circle.entry(delta_of("a"), 6, &appending("a", b'b'));
    circle.entry(delta_of("ab"), 4, &[2, 1, 0x90, 1]);
    assert_refused(with_file(circle, "ab"), RepositoryUnavailable, "is missing");
}

#[test]
fn no_cut_and_no_changed_bit_gives_other_files() {
    let (pack, commit) = chain();
    for at in 0..pack.len() {
        assert_refused((pack[..at].to_vec(), commit.clone()), RepositoryUnavailable, "damaged");
        for bit in 0..8 {
            let mut changed = pack.clone();
            changed[at] ^= 1 << bit;
            if let Ok(text) = read_file((changed, commit.clone())) {
                assert_eq!(text, "abcd");
            }
        }
    }
    assert_refused((pack, "1".repeat(40)), RepositoryUnavailable, "the commit 111");
}

#[test]
fn a_bad_name_is_refused_before_anything_is_written() {
    for (name, problem) in [
        ("..", "does not allow"),
        (".", "does not allow"),
        ("", "does not allow"),
        (".Git", "does not allow"),
        ("up/beside", "does not allow"),
        ("up", "`up` is there twice"),
        (&"n".repeat(256), "over 255 bytes"),
    ] {
        let mut pack = PackWriter::default();
        let blob = pack.object(Header::Blob, b"..");
        let inner = pack.tree(&[(FILE, "beside", blob)]);
        let root = pack.tree(&[(LINK, "up", blob), (FILE, "up.txt", blob), (TREE, name, inner)]);
        assert_refused(pack.finish(root), ValidationFailed, problem);
    }
}

#[test]
fn an_entry_must_be_what_its_mode_says() {
    for (mode, content, code, problem) in [
        (LINK, "", ValidationFailed, "no path"),
        (LINK, "a\0b", ValidationFailed, "no path"),
        (LINK, &"a".repeat(4096), ValidationFailed, "no path"),
        (TREE, "", RepositoryUnavailable, "is missing"),
    ] {
        let mut pack = PackWriter::default();
        let blob = pack.object(Header::Blob, content.as_bytes());
        let root = pack.tree(&[(mode, "entry", blob)]);
        assert_refused(pack.finish(root), code, problem);
    }
}

#[test]
fn a_size_is_checked_before_it_is_allocated_and_again_afterwards() {
    let huge_result = [1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 0x90, 1];
    for (header, size, content, code, problem) in [
        (Header::Blob, u64::MAX, &b"b"[..], LimitExceeded, "2 MiB when it is unpacked"),
        (delta_of("a"), 10, &huge_result, LimitExceeded, "2 MiB when it is unpacked"),
        (Header::Blob, 1, b"bb", RepositoryUnavailable, "larger than it declares"),
        (Header::Blob, 3, b"bb", RepositoryUnavailable, "incomplete"),
    ] {
        let mut pack = PackWriter::default();
        pack.object(Header::Blob, b"a");
        pack.entry(header, size, content);
        assert_refused(with_file(pack, "a"), code, problem);
    }
}

#[test]
fn a_small_pack_of_repeated_trees_meets_the_limits() {
    for (depth, name_bytes, file_bytes, code, problem) in [
        (60, 1, 0, LimitExceeded, "100 files"),
        (3, 1, 300_000, LimitExceeded, "2 MiB"),
        (5, 255, 0, ValidationFailed, "over 1024 bytes"),
    ] {
        let mut pack = PackWriter::default();
        let blob = pack.object(Header::Blob, &vec![0; file_bytes]);
        let mut tree = pack.tree(&[(FILE, "file", blob)]);
        for _ in 0..depth {
            tree = pack.tree(&[(TREE, "a", tree), (TREE, &"b".repeat(name_bytes), tree)]);
        }
        assert_refused(pack.finish(tree), code, problem);
    }
}

#[test]
fn the_limit_of_files_is_exact() {
    for (files, refusal) in [(100, None), (101, Some(LimitExceeded))] {
        let mut pack = PackWriter::default();
        let names = Vec::from_iter((0..files).map(|number| number.to_string()));
        let mut entries = Vec::new();
        for name in &names {
            entries.push((FILE, name.as_str(), pack.object(Header::Blob, name.as_bytes())));
        }
        let root = pack.tree(&entries);
        assert_eq!(read_file(pack.finish(root)).err().map(|fault| fault.code), refusal);
    }
}
