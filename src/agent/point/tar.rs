//! Lists a part from the tar that a command prints.
//!
//! The tar is spooled, because its entries come in any order and those of a restic tree are sorted.

use super::data_directory::{self, SystemId};
use super::spool::unwritable;
use super::{CapturedFile, Listed, Listing, Part, Spooled, Stat, unreadable};
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::files::{BACKUP_LABEL, CONTROL};
use rustix::fs::{FileType, makedev};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};
use tar::EntryType;

const BLOCK_BYTES: u64 = 512;

/// The members by their path in the tar.
type Members = BTreeMap<PathBuf, Member>;

#[derive(Clone)]
struct Member {
    entry: CapturedFile,
    /// The position of its contents in the tar.
    offset: u64,
}

/// Spools the output of the command, which has the mount at `into`, and lists it.
pub(crate) fn list(
    part: &Part,
    into: &str,
    output: impl Iterator<Item = Result<Vec<u8>, Fault>>,
) -> Result<Listing, Fault> {
    let path = part.spool.directory.path().join("tar");
    spool(part, &path, output)?;
    let Some(root) = part.tree.walk().next().transpose()? else {
        return Err(unreadable(&part.tree.path, io::ErrorKind::NotADirectory));
    };
    let members = read(&path).and_then(|members| complete(members, Path::new(into), &root));
    let mut members = members.map_err(|error| unusable(into, &error))?;
    let system = system_of_base_backup(&members, &path).map_err(|error| unusable(into, &error))?;
    if let Some(system) = system {
        members = in_data_directory(members, part, system)?;
    }
    let mut listing = Listing::new();
    for (name, Member { entry, offset }) in members {
        let entry = CapturedFile { path: part.tree.path.iter().chain(&name).collect(), ..entry };
        let is_root = name.as_os_str().is_empty();
        if !is_root && part.tree.is_excluded(&entry.path) {
            continue;
        }
        let mut copy = None;
        if entry.stat.is_file() {
            copy = Some(Box::new(Spooled { path: path.clone(), offset, is_trusted: false }));
        }
        listing.push(Listed { entry, copy });
    }
    Ok(listing)
}

fn spool(
    part: &Part,
    path: &Path,
    output: impl Iterator<Item = Result<Vec<u8>, Fault>>,
) -> Result<(), Fault> {
    let mut file = File::create(path).map_err(unwritable)?;
    for piece in output {
        let piece = piece?;
        part.spool.directory.check_room(piece.len() as u64)?;
        file.write_all(&piece).map_err(unwritable)?;
    }
    Ok(())
}

fn unusable(into: &str, error: &io::Error) -> Fault {
    let message = format!("the output of `capture.tar` is not usable: {error}");
    let hint = format!("the command must print one whole tar of {into}, and no more");
    Fault::new(ErrorCode::BackupFailed, message).with("hint", hint)
}

fn read(path: &Path) -> io::Result<Members> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut archive = tar::Archive::new(file);
    let mut members = Members::new();
    let mut end = 0;
    for member in archive.entries_with_seek()? {
        let mut member = member?;
        let name = relative(&member.path()?)?;
        let offset = member.raw_file_position();
        end = offset.saturating_add(member.size());
        let found = match member.header().entry_type() {
            EntryType::XGlobalHeader => continue,
            EntryType::Link => {
                let first = relative(&member.link_name()?.unwrap_or_default())?;
                let Some(first) = members.get(&first) else {
                    return Err(io::Error::other(format!("{name:?} links to no earlier file")));
                };
                first.clone()
            }
            _ => Member { entry: entry(&mut member)?, offset },
        };
        members.insert(name, found);
    }
    if members.is_empty() {
        return Err(io::Error::other("it is empty"));
    }
    // The crate takes the end of the file for the block of zeros that ends a tar.
    if end.div_ceil(BLOCK_BYTES) >= length / BLOCK_BYTES {
        return Err(io::Error::other("it is cut"));
    }
    Ok(members)
}

fn relative(path: &Path) -> io::Result<PathBuf> {
    if path.components().any(|component| component == Component::ParentDir) {
        return Err(io::Error::other(format!("{path:?} leaves the mount")));
    }
    Ok(path.components().filter(|component| matches!(component, Component::Normal(_))).collect())
}

fn entry(member: &mut tar::Entry<'_, File>) -> io::Result<CapturedFile> {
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
        if let Some(name) = key.strip_prefix("SCHILY.xattr.") {
            xattrs.push((name.to_owned(), extension.value_bytes().to_vec()));
        }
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
    Ok(CapturedFile { path: PathBuf::new(), stat, link, xattrs })
}

/// Makes a tree of the members of a tar.
fn complete(members: Members, into: &Path, root: &CapturedFile) -> io::Result<Members> {
    let mut members = below_mount(members, &relative(into)?);
    count_links(&mut members);
    add_directories(&mut members, root)?;
    Ok(members)
}

/// Removes the path of the mount, which `tar -c /data` puts before each name.
fn below_mount(members: Members, into: &Path) -> Members {
    if !members.contains_key(into) || !members.keys().all(|name| name.starts_with(into)) {
        return members;
    }
    let below = |name: PathBuf| name.iter().skip(into.iter().count()).collect();
    members.into_iter().map(|(name, member)| (below(name), member)).collect()
}

fn count_links(members: &mut Members) {
    let mut links = BTreeMap::<u64, u32>::new();
    for Member { entry, .. } in members.values() {
        *links.entry(entry.stat.inode).or_default() += 1;
    }
    for Member { entry, .. } in members.values_mut() {
        entry.stat.links = links[&entry.stat.inode];
    }
}

/// Adds the directories that the tar lacks, with the root's owner and mode.
fn add_directories(members: &mut Members, root: &CapturedFile) -> io::Result<()> {
    for name in Vec::from_iter(members.keys().cloned()) {
        // The root has no parent, and must be a directory itself.
        for directory in name.parent().unwrap_or(&name).ancestors() {
            let made_up = || Member { entry: root.clone(), offset: 0 };
            let member = members.entry(directory.into()).or_insert_with(made_up);
            if member.entry.stat.kind() != FileType::Directory {
                return Err(io::Error::other(format!("{directory:?} must be a directory")));
            }
        }
    }
    Ok(())
}

/// Returns `None` unless the tar is a base backup of PostgreSQL.
fn system_of_base_backup(members: &Members, spooled: &Path) -> io::Result<Option<SystemId>> {
    if !members.contains_key(Path::new(BACKUP_LABEL)) {
        return Ok(None);
    }
    let Some(control) = members.get(Path::new(CONTROL)) else { return Ok(None) };
    let mut system = SystemId::default();
    File::open(spooled)?.read_exact_at(&mut system, control.offset)?;
    Ok(Some(system))
}

/// Moves a base backup to the directory in which its server runs. The server checks the owner and
/// mode of that directory, which the tar lacks, so they are taken from the volume.
fn in_data_directory(members: Members, part: &Part, system: SystemId) -> Result<Members, Fault> {
    let directories = data_directory::find(&part.tree, system)?;
    let Some(innermost) = directories.last() else { return Ok(members) };
    let prefix = part.tree.below_root(&innermost.path);
    let mut moved = Members::new();
    for (name, member) in members {
        moved.insert(prefix.iter().chain(&name).collect(), member);
    }
    for entry in directories {
        let name = part.tree.below_root(&entry.path).to_owned();
        moved.insert(name, Member { entry, offset: 0 });
    }
    Ok(moved)
}
