//! Fuzzes backups by editing one that a release made: a backup is refused, unless its checksums
//! fit its files.

#![no_main]

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use jaco_cluster_backup::{Identities, check};
use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use sha2::{Digest, Sha256};
use std::io::{Read, Write};
use std::sync::LazyLock;

const BACKUP: &[u8] = include_bytes!("../../../tests/releases/1049ead8/backup.tar.gz");

type File = (String, Vec<u8>);

/// The files of the backup. The last one has the checksums.
static FILES: LazyLock<Vec<File>> = LazyLock::new(|| {
    let mut archive = tar::Archive::new(GzDecoder::new(BACKUP));
    let read = |mut entry: tar::Entry<'_, _>| {
        let mut content = Vec::new();
        entry.read_to_end(&mut content).expect("an intact file");
        (String::from_utf8_lossy(&entry.path_bytes()).into_owned(), content)
    };
    archive.entries().expect("an archive").flatten().map(read).collect()
});

#[derive(Arbitrary, Debug)]
struct Input {
    edits: Vec<(u8, Edit)>,
    has_new_sums: bool,
    /// Edits of the tar file, and of the compressed file.
    layers: [Option<Splice>; 2],
    /// The text after the first line of an encrypted file.
    age_header: Option<Vec<u8>>,
}

#[derive(Arbitrary, Debug)]
enum Edit {
    Remove,
    CopyTo(u8),
    Rename(String),
    Change(Splice),
}

#[derive(Arbitrary, Debug)]
struct Splice {
    at: u16,
    removed: u8,
    added: Vec<u8>,
}

impl Splice {
    fn apply(&self, bytes: &mut Vec<u8>) {
        let at = usize::from(self.at) % (bytes.len() + 1);
        let end = bytes.len().min(at + usize::from(self.removed));
        bytes.splice(at..end, self.added.iter().copied());
    }
}

fuzz_target!(|input: Input| {
    let mut files = FILES.clone();
    let (name, mut sums) = files.pop().expect("the checksums");
    for (index, edit) in &input.edits {
        let count = files.len();
        let Some(index) = usize::from(*index).checked_rem(count) else { break };
        match edit {
            Edit::Remove => drop(files.remove(index)),
            Edit::CopyTo(to) => files.insert(usize::from(*to) % count, files[index].clone()),
            Edit::Rename(name) => {
                files[index].0 = name.replace('\0', "").chars().take(24).collect()
            }
            Edit::Change(splice) => splice.apply(&mut files[index].1),
        }
    }
    if input.has_new_sums {
        let line = |(name, content): &File| {
            format!("{}  {name}\n", hex::encode(Sha256::digest(content))).into_bytes()
        };
        sums = files.iter().flat_map(line).collect();
    }
    files.push((name, sums));
    let mut backup = pack(&files, &input.layers);
    if let Some(header) = &input.age_header {
        backup.splice(..0, [b"age-encryption.org/v1\n", header.as_slice()].concat());
    }

    let outcome = check(backup.as_slice(), &Identities::default());
    let is_packed_plainly = input.layers.iter().all(Option::is_none) && input.age_header.is_none();
    if is_packed_plainly && (files == *FILES || !input.has_new_sums) {
        assert_eq!(outcome.is_ok(), files == *FILES, "{:?}", outcome.err());
    }
});

fn pack(files: &[File], [inner, outer]: &[Option<Splice>; 2]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, content.as_slice()).expect("memory");
    }
    let mut bytes = builder.into_inner().expect("memory");
    inner.iter().for_each(|splice| splice.apply(&mut bytes));
    let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
    let mut bytes = encoder.write_all(&bytes).and_then(|()| encoder.finish()).expect("memory");
    outer.iter().for_each(|splice| splice.apply(&mut bytes));
    bytes
}
