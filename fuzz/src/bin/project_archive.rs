//! Fuzzes the archives of project paths: unpacking changes nothing outside its target.
//!
//! Names are made of a few words, so that entries meet each other's links, and so that a defect
//! cannot touch real files.

#![no_main]

use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use tar::{EntryType, Header};

const WORDS: [&str; 8] = ["mount", "a", "b", "..", ".", "", "outside", "file"];
const KINDS: &[u8] = b"01234567gxLKS";

#[derive(Arbitrary, Debug)]
struct Entry {
    kind: u8,
    name: Name,
    link: Name,
    mode: u16,
    size: u8,
}

#[derive(Arbitrary, Debug)]
struct Name {
    is_absolute: bool,
    words: [Option<u8>; 4],
}

impl Name {
    fn write(&self, root: &Path, field: &mut [u8]) {
        let words = self.words.iter().flatten().map(|word| WORDS[usize::from(*word) % WORDS.len()]);
        let root = if self.is_absolute { root.to_str() } else { None };
        let text = root.into_iter().chain(words).collect::<Vec<_>>().join("/");
        // An empty first word would make the name absolute.
        let text = if self.is_absolute { &text } else { text.trim_start_matches('/') };
        field[..text.len()].copy_from_slice(text.as_bytes());
    }
}

fuzz_target!(|input: (Vec<Entry>, u16)| {
    let (entries, cut) = input;
    let directory = tempfile::tempdir_in("/dev/shm").expect("a directory");
    let root = directory.path().join("1/2/3/4");
    let outside = root.join("outside");
    fs::create_dir_all(&outside).and_then(|()| fs::write(outside.join("file"), "")).expect("files");
    let (target, mut archive) = (root.join("target"), Vec::new());
    for entry in entries.iter().take(16) {
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::new(KINDS[usize::from(entry.kind) % KINDS.len()]));
        entry.name.write(&root, &mut header.as_old_mut().name);
        entry.link.write(&root, &mut header.as_old_mut().linkname);
        header.set_mode(u32::from(entry.mode) | 0o700);
        header.set_uid(1);
        header.set_gid(1);
        header.set_mtime(1);
        header.set_size(entry.size.into());
        header.set_cksum();
        archive.extend(header.as_bytes());
        archive.resize(archive.len() + usize::from(entry.size).next_multiple_of(512), b'a');
    }
    archive.truncate(archive.len().saturating_sub(cut.into()));

    let before = describe(directory.path(), &target);
    let _ = jaco_content::unpack_as_caller(archive.as_slice(), &target);
    assert_eq!(describe(directory.path(), &target), before);
    assert!(!target.is_symlink(), "a mount of the target would leave it");
});

/// Lists a tree with its attributes, except for `target`.
fn describe(path: &Path, target: &Path) -> Vec<String> {
    let found = path.symlink_metadata().expect("a file");
    let content = found.is_file().then(|| (found.len(), found.nlink(), found.mtime()));
    let mut lines = vec![format!("{path:?} {:o} {} {content:?}", found.mode(), found.uid())];
    let entries = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    lines
        .extend(entries.filter(|child| child != target).flat_map(|child| describe(&child, target)));
    lines.sort();
    lines
}
