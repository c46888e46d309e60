//! Lists a part from the tar that a command prints.
//!
//! The tar is spooled, because its entries come in any order and those of a restic tree are sorted.

use super::spool::unwritable;
use super::{Entry, Listing, Part, Spooled, Stat, unreadable};
use jaco_model::{ErrorCode, Fault};
use rustix::fs::{FileType, makedev};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Component, Path, PathBuf};
use tar::EntryType;

const BLOCK_BYTES: u64 = 512;

/// The entries by their path in the tar, each with the offset of its contents.
type Members = BTreeMap<PathBuf, (Entry, u64)>;

/// Spools the output of the command, which has the mount at `into`, and lists it.
pub(crate) fn list(
    part: &Part,
    into: &str,
    output: impl Iterator<Item = Result<Vec<u8>, Fault>>,
) -> Result<Listing, Fault> {
    let path = part.spool.directory.path().join("tar");
    let mut file = File::create(&path).map_err(unwritable)?;
    for piece in output {
        let piece = piece?;
        part.spool.directory.check_room(piece.len() as u64)?;
        file.write_all(&piece).map_err(unwritable)?;
    }
    let root = part.tree.walk().next();
    let root =
        root.unwrap_or_else(|| Err(unreadable(&part.tree.path, io::ErrorKind::NotADirectory)))?;
    let members =
        read(&path).and_then(|it| complete(it, Path::new(into), root)).map_err(|error| {
            let message = format!("the output of `capture.tar` is not usable: {error}");
            Fault::new(ErrorCode::BackupFailed, message).with(
                "hint",
                format!("the command must print one whole tar of {into}, and no more"),
            )
        })?;
    let listed = members.into_iter().filter_map(|(name, (entry, offset))| {
        let is_root = name.as_os_str().is_empty();
        let entry = Entry { path: part.tree.path.iter().chain(&name).collect(), ..entry };
        let copy = || Box::new(Spooled { path: path.clone(), offset, is_trusted: false });
        let copy = entry.stat.is_file().then(copy);
        (is_root || !part.tree.is_excluded(&entry.path)).then_some((entry, copy))
    });
    Ok(listed.collect())
}

fn read(path: &Path) -> io::Result<Members> {
    let file = File::open(path)?;
    let (length, mut end, mut members) = (file.metadata()?.len(), 0, Members::new());
    let mut archive = tar::Archive::new(file);
    for member in archive.entries_with_seek()? {
        let mut member = member?;
        let (name, offset) = (relative(&member.path()?)?, member.raw_file_position());
        end = offset.saturating_add(member.size());
        let found = match member.header().entry_type() {
            EntryType::XGlobalHeader => continue,
            EntryType::Link => {
                let first = relative(&member.link_name()?.unwrap_or_default())?;
                let first = members.get(&first).cloned();
                first
                    .ok_or_else(|| io::Error::other(format!("{name:?} links to no earlier file")))?
            }
            _ => (entry(&mut member)?, offset),
        };
        members.insert(name, found);
    }
    if members.is_empty() {
        return Err(io::Error::other("it is empty"));
    }
    // The crate takes the end of the file for the block of zeros that ends a tar.
    match end.div_ceil(BLOCK_BYTES) < length / BLOCK_BYTES {
        true => Ok(members),
        false => Err(io::Error::other("it is cut")),
    }
}

fn relative(path: &Path) -> io::Result<PathBuf> {
    if path.components().any(|it| it == Component::ParentDir) {
        return Err(io::Error::other(format!("{path:?} leaves the mount")));
    }
    Ok(path.components().filter(|it| matches!(it, Component::Normal(_))).collect())
}

fn entry(member: &mut tar::Entry<'_, File>) -> io::Result<Entry> {
    let header = member.header().clone();
    let name = member.path()?.into_owned();
    let unsupported = || io::Error::other(format!("{name:?} is sparse or of an unknown type"));
    let kind = match header.entry_type() {
        EntryType::Regular | EntryType::Continuous => FileType::RegularFile,
        EntryType::Directory => FileType::Directory,
        EntryType::Symlink => FileType::Symlink,
        EntryType::Char => FileType::CharacterDevice,
        EntryType::Block => FileType::BlockDevice,
        EntryType::Fifo => FileType::Fifo,
        _ => return Err(unsupported()),
    };
    let mut xattrs = Vec::new();
    for extension in member.pax_extensions()?.into_iter().flatten() {
        let extension = extension?;
        let key = extension.key().map_err(io::Error::other)?;
        if key.starts_with("GNU.sparse.") {
            return Err(unsupported());
        }
        let name = key.strip_prefix("SCHILY.xattr.");
        xattrs.extend(name.map(|name| (name.to_owned(), extension.value_bytes().to_vec())));
    }
    let number = |field: io::Result<Option<u32>>| field.ok().flatten().unwrap_or(0);
    let stat = Stat {
        // The offset tells files apart, and hard links share it.
        inode: member.raw_file_position(),
        mode: kind.as_raw_mode() | (header.mode()? & 0o7777),
        uid: header.uid()?.try_into().map_err(io::Error::other)?,
        gid: header.gid()?.try_into().map_err(io::Error::other)?,
        special: makedev(number(header.device_major()), number(header.device_minor())),
        size: member.size(),
        mtime: i128::from(header.mtime()?.cast_signed()) * 1_000_000_000,
        ..Stat::default()
    };
    let link = member.link_name()?.unwrap_or_default().into_owned();
    Ok(Entry { path: PathBuf::new(), stat, link, xattrs })
}

/// Counts hard links, and adds the directories that the tar lacks, with the root's owner and mode.
fn complete(mut members: Members, into: &Path, root: Entry) -> io::Result<Members> {
    // `tar -c /data` puts the path of the mount before each name.
    let into = relative(into)?;
    if members.contains_key(&into) && members.keys().all(|name| name.starts_with(&into)) {
        let below = |name: PathBuf| name.iter().skip(into.iter().count()).collect();
        members = members.into_iter().map(|(name, member)| (below(name), member)).collect();
    }
    let mut links = BTreeMap::<u64, u32>::new();
    members.values().for_each(|(entry, _)| *links.entry(entry.stat.inode).or_default() += 1);
    members.values_mut().for_each(|(entry, _)| entry.stat.links = links[&entry.stat.inode]);
    for name in members.keys().cloned().collect::<Vec<_>>() {
        for parent in name.ancestors().skip(usize::from(!name.as_os_str().is_empty())) {
            let (entry, _) = members.entry(parent.into()).or_insert_with(|| (root.clone(), 0));
            if entry.stat.kind() != FileType::Directory {
                return Err(io::Error::other(format!("{parent:?} must be a directory")));
            }
        }
    }
    Ok(members)
}
