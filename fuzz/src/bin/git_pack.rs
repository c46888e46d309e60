//! Fuzzes the reader of git's packs: it keeps its limits, writes only in its directory, and writes
//! nothing of a commit that it refuses.
//!
//! A fuzzer cannot guess hashes, so the input describes objects that name each other. Names and
//! links are made of a few words, so that entries meet, and a defect cannot touch real files.

#![no_main]

#[path = "../../../actors/lib/git/tests/git/pack_writer.rs"]
mod pack_writer;

use gix_pack::data::entry::Header;
use jaco_git::{Limits, unpack};
use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use pack_writer::PackWriter;
use std::fs;
use std::path::{Path, PathBuf};

const LIMITS: Limits = Limits { fetched_bytes: 0, unpacked_bytes: 1 << 16, files: 12 };

const WORDS: [&str; 8] = ["a", "b", "c", "..", ".", "", "a/b", ".git"];
const MODES: [&str; 8] = ["100644", "100755", "120000", "40000", "040000", "160000", "7777777", ""];

#[derive(Arbitrary, Debug)]
enum Entry {
    Word(u8),
    Filler(u16),
    /// Modes, names and earlier objects.
    Tree(Vec<[u8; 3]>),
    DeltaByName {
        base: u8,
        instructions: Vec<u8>,
    },
    DeltaByOffset {
        distance: u8,
        instructions: Vec<u8>,
    },
    WrongSize(u64),
}

fuzz_target!(|input: (Vec<Entry>, Vec<(u16, u8)>)| {
    let (entries, changes) = input;
    let (mut pack, commit) = write(&entries);
    for (at, byte) in changes {
        if let Some(place) = pack.get_mut(usize::from(at)) {
            *place = byte;
        }
    }
    let scratch = tempfile::tempdir_in("/dev/shm").expect("a directory");
    let file = scratch.path().join("pack");
    let depth = LIMITS.files as usize;
    let checkout = scratch.path().join("d/".repeat(depth));
    fs::create_dir_all(&checkout).and_then(|()| fs::write(&file, pack)).expect("files");

    let outcome = unpack(&file, &commit, &checkout, &LIMITS);

    let written = below(&checkout);
    assert_eq!(below(scratch.path()).len(), 1 + depth + written.len());
    assert!(outcome.is_ok() || written.is_empty(), "{outcome:?}");
    assert!(written.len() as u64 <= LIMITS.files);
    let files = written.iter().flat_map(fs::symlink_metadata).filter(fs::Metadata::is_file);
    assert!(files.map(|file| file.len()).sum::<u64>() <= LIMITS.unpacked_bytes);
});

/// Returns a pack whose commit has the last tree.
fn write(entries: &[Entry]) -> (Vec<u8>, String) {
    let mut pack = PackWriter::default();
    let mut root = pack.tree(&[]);
    let mut ids = vec![root];
    for entry in entries.iter().take(16) {
        match entry {
            Entry::Word(word) => {
                ids.push(pack.object(Header::Blob, pick(&WORDS, *word).as_bytes()))
            }
            Entry::Filler(size) => ids.push(pack.object(Header::Blob, &vec![b'a'; (*size).into()])),
            Entry::Tree(children) => {
                let child = |&[mode, name, id]: &[u8; 3]| {
                    (pick(&MODES, mode), pick(&WORDS, name), pick(&ids, id))
                };
                root = pack.tree(&Vec::from_iter(children.iter().map(child)));
                ids.push(root);
            }
            Entry::DeltaByName { base, instructions } => {
                let header = Header::RefDelta { base_id: pick(&ids, *base) };
                pack.entry(header, instructions.len() as u64, instructions);
            }
            Entry::DeltaByOffset { distance, instructions } => {
                let header = Header::OfsDelta { base_distance: (*distance).into() };
                pack.entry(header, instructions.len() as u64, instructions);
            }
            Entry::WrongSize(size) => {
                pack.entry(Header::Blob, *size, b"a");
            }
        }
    }
    pack.finish(root)
}

fn pick<T: Copy>(choices: &[T], number: u8) -> T {
    choices[usize::from(number) % choices.len()]
}

/// Lists a tree without following links.
fn below(directory: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).expect("a directory").flatten() {
        if entry.file_type().expect("a file").is_dir() {
            paths.extend(below(&entry.path()));
        }
        paths.push(entry.path());
    }
    paths
}
