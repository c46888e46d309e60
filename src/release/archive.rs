//! The contents of a release's archive.

use crate::{Error, Name};
use flate2::read::MultiGzDecoder;
use std::io::{self, Read};
use tar::EntryType;

/// The regular files in the archive's one directory. The first is the binary.
pub const FILES: [&str; 16] = [
    "jaco",
    "jaco.service",
    "jaco.socket",
    "jacod.yaml",
    "install.sh",
    "uninstall.sh",
    "LICENSE",
    "NOTICE",
    "README.md",
    "THIRD_PARTY_LICENSES",
    "jaco.spdx.json",
    "jaco.bash",
    "jaco.zsh",
    "jaco.fish",
    "jaco.1",
    "jacod.8",
];

/// The only link in the archive. It points to the binary.
pub const LINK: &str = "jacod";

/// The largest archive, both packed and unpacked.
pub const SIZE_MAX: u64 = 256 * 1024 * 1024;

/// Checks that the archive has exactly the expected entries. Returns its name and the binary.
pub fn unpack(archive: &[u8]) -> Result<(Name, Vec<u8>), Error> {
    unpack_at_most(archive, SIZE_MAX)
}

fn unpack_at_most(archive: &[u8], size_max: u64) -> Result<(Name, Vec<u8>), Error> {
    let unreadable = |error: io::Error| Error::Unreadable(error.to_string());
    // Reading to the end checks gzip's trailer, which shows a cut.
    let mut tar = Vec::new();
    MultiGzDecoder::new(archive).take(size_max + 1).read_to_end(&mut tar).map_err(unreadable)?;
    if tar.len() as u64 > size_max {
        return Err(Error::Unreadable(format!("it unpacks to more than {} MiB", size_max >> 20)));
    }
    let mut tar = tar::Archive::new(tar.as_slice());
    tar.set_ignore_zeros(true);
    let mut name = None;
    let mut binary = Vec::new();
    let mut missing = FILES.to_vec();
    let mut has_link = false;
    for entry in tar.entries().map_err(unreadable)? {
        let mut entry = entry.map_err(unreadable)?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let (directory, file) = path.split_once('/').unwrap_or((&path, ""));
        let is_inside = Name::parse(directory)
            .is_some_and(|parsed| parsed == *name.get_or_insert(parsed.clone()));
        let to_binary = entry.link_name_bytes().as_deref() == Some(FILES[0].as_bytes());
        match entry.header().entry_type() {
            EntryType::Directory if is_inside && file.is_empty() => {}
            EntryType::Symlink if is_inside && file == LINK && to_binary && !has_link => {
                has_link = true;
            }
            EntryType::Regular if is_inside && missing.contains(&file) => {
                missing.retain(|wanted| *wanted != file);
                if file == FILES[0] {
                    entry.read_to_end(&mut binary).map_err(unreadable)?;
                }
            }
            _ => return Err(Error::Unexpected(path)),
        }
    }
    match (name, missing.first()) {
        (Some(name), None) => Ok((name, binary)),
        (_, missing) => Err(Error::Missing(missing.unwrap_or(&FILES[0]))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::{Compression, write::GzEncoder};
    use std::assert_matches;

    const DIRECTORY: &str = "jaco-v1.2.3-linux-arm64";

    /// A type, a path in which `~` is the directory, and the target of a link.
    type Entry = (EntryType, String, &'static str);

    fn entries() -> Vec<Entry> {
        let files = FILES.map(|file| (EntryType::Regular, format!("~/{file}"), ""));
        [(EntryType::Directory, "~/".to_owned(), "")].into_iter().chain(files).collect()
    }

    fn pack(entries: &[Entry]) -> Vec<u8> {
        let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (kind, path, target) in entries {
            let (mut header, path) = (tar::Header::new_old(), path.replace('~', DIRECTORY));
            let content = if kind.is_file() { path.as_bytes() } else { b"" };
            // The builder would refuse some of these paths.
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_link_name_literal(target).unwrap();
            header.set_entry_type(*kind);
            header.set_size(content.len() as u64);
            header.set_cksum();
            tar.append(&header, content).unwrap();
        }
        tar.into_inner().unwrap().finish().unwrap()
    }

    fn with(kind: EntryType, path: &str, target: &'static str) -> Vec<u8> {
        pack(&[entries(), vec![(kind, path.to_owned(), target)]].concat())
    }

    #[test]
    fn the_expected_entries_give_the_name_and_the_binary() {
        let (name, binary) = unpack(&with(EntryType::Symlink, "~/jacod", "jaco")).unwrap();
        assert_eq!(name.file(), format!("{DIRECTORY}.tar.gz"));
        assert_eq!(binary, format!("{DIRECTORY}/jaco").into_bytes());
    }

    #[test]
    fn any_other_entry_is_refused() {
        for (kind, path, target) in [
            (EntryType::Regular, "~/extra", ""),
            (EntryType::Regular, "~/jaco", ""),
            (EntryType::Regular, "~/../jaco", ""),
            (EntryType::Regular, "/~/jaco", ""),
            (EntryType::Regular, "~/jacod", ""),
            (EntryType::Directory, "jaco-v9.0.0-linux-arm64/", ""),
            (EntryType::Directory, "~/extra/", ""),
            (EntryType::Symlink, "~/jacod", "/bin/sh"),
            (EntryType::Symlink, "~/extra", "jaco"),
            (EntryType::Link, "~/jacod", "jaco"),
            (EntryType::Fifo, "~/jacod", ""),
        ] {
            let wanted = Error::Unexpected(path.replace('~', DIRECTORY));
            assert_eq!(unpack(&with(kind, path, target)), Err(wanted));
        }
        let appended = [pack(&entries()), pack(&[(EntryType::Regular, "x".into(), "")])].concat();
        assert_eq!(unpack(&appended), Err(Error::Unexpected("x".into())));
    }

    #[test]
    fn a_missing_file_is_named() {
        assert_eq!(unpack(&pack(&entries()[..FILES.len()])), Err(Error::Missing("jacod.8")));
        assert_eq!(unpack(&pack(&[])), Err(Error::Missing("jaco")));
    }

    #[test]
    fn a_cut_or_oversized_archive_is_refused() {
        let archive = pack(&entries());
        for end in 0..archive.len() {
            assert!(unpack(&archive[..end]).is_err(), "{end}");
        }
        assert_matches!(unpack_at_most(&archive, 4_096), Err(Error::Unreadable(_)));
    }
}
