//! A file or directory of a project as a tar archive, with owners, modes and links.
//!
//! The archive has no times and a fixed order, so that a fresh checkout is not a change.

use crate::disk::{entries, make_private_directory};
use glob::{MatchOptions, Pattern};
use jaco_model::spec::IdShift;
use std::collections::BTreeMap;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use tar::{EntryType, Header};

/// The name of the mounted file or directory within its archive.
const TOP: &str = "mount";
/// The largest archive, in bytes.
const ARCHIVE_MAX: u64 = 256 << 20;

/// Patterns as in `.dockerignore`: the last one that matches a path or a directory above it decides.
#[derive(Debug, Default)]
pub struct Excludes(Vec<(Pattern, bool)>);

impl Excludes {
    /// Reads patterns relative to the project; `!` takes files back in.
    pub fn new<'a>(patterns: impl IntoIterator<Item = &'a str>) -> io::Result<Excludes> {
        let parse = |text: &str| {
            let path = text.trim_start_matches('!').trim_start_matches("./").trim_matches('/');
            let pattern = Pattern::new(path)
                .map_err(|error| io::Error::other(format!("exclude \"{text}\": {}", error.msg)))?;
            Ok((pattern, !text.starts_with('!')))
        };
        patterns.into_iter().map(parse).collect::<io::Result<_>>().map(Excludes)
    }

    fn contains(&self, path: &Path) -> bool {
        let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
        let last = self.0.iter().rfind(|(pattern, _)| {
            path.ancestors().any(|it| pattern.matches_path_with(it, options))
        });
        last.is_some_and(|(_, excludes)| *excludes)
    }
}

/// Packs `path` of the project in `directory`. Sockets, pipes and devices are left out.
pub fn pack(directory: &Path, path: &Path, excludes: &Excludes) -> io::Result<Vec<u8>> {
    let mut packer = Packer { builder: tar::Builder::new(Vec::new()), directory, excludes };
    // Docker follows a link that is itself the source of a mount, and makes a missing directory.
    match fs::metadata(directory.join(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let mut header =
                Attributes { uid: 0, gid: 0, mode: 0o755 }.header(EntryType::Directory, 0);
            packer.builder.append_data(&mut header, TOP, io::empty())?;
        }
        found => packer.add(path, Path::new(TOP), &found?)?,
    }
    packer.builder.into_inner()
}

struct Packer<'a> {
    builder: tar::Builder<Vec<u8>>,
    directory: &'a Path,
    excludes: &'a Excludes,
}

impl Packer<'_> {
    fn add(&mut self, path: &Path, name: &Path, found: &Metadata) -> io::Result<()> {
        let is_excluded = name != Path::new(TOP) && self.excludes.contains(path);
        let has_exceptions = self.excludes.0.iter().any(|(_, excludes)| !excludes);
        if is_excluded && !(found.is_dir() && has_exceptions) {
            return Ok(());
        }
        let start = self.builder.get_ref().len();
        if start as u64 + found.len() > ARCHIVE_MAX {
            return Err(io::Error::other(
                "more than 256 MiB; leave files out with x-jaco.exclude, or mount an absolute path",
            ));
        }
        let source = self.directory.join(path);
        let named = |error: io::Error| {
            io::Error::new(error.kind(), format!("{}: {error}", source.display()))
        };
        let attributes =
            Attributes { uid: found.uid(), gid: found.gid(), mode: found.mode() & 0o7777 };
        if found.is_symlink() {
            self.builder.append_link(
                &mut attributes.header(EntryType::Symlink, 0),
                name,
                source.read_link().map_err(named)?,
            )?;
        } else if found.is_file() {
            let bytes = fs::read(&source).map_err(named)?;
            self.builder.append_data(
                &mut attributes.header(EntryType::Regular, bytes.len()),
                name,
                bytes.as_slice(),
            )?;
        } else if found.is_dir() {
            self.builder.append_data(
                &mut attributes.header(EntryType::Directory, 0),
                name,
                io::empty(),
            )?;
            let without_children = self.builder.get_ref().len();
            for child in entries(&source).map_err(named)? {
                let leaf = child.file_name().unwrap_or_default();
                self.add(
                    &path.join(leaf),
                    &name.join(leaf),
                    &child.symlink_metadata().map_err(named)?,
                )?;
            }
            if is_excluded && self.builder.get_ref().len() == without_children {
                self.builder.get_mut().truncate(start);
            }
        }
        Ok(())
    }
}

/// Owner and permission bits.
#[derive(Clone, Copy)]
pub(crate) struct Attributes {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) mode: u32,
}

impl Attributes {
    fn header(self, kind: EntryType, size: usize) -> Header {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(size as u64);
        header.set_uid(self.uid.into());
        header.set_gid(self.gid.into());
        header.set_mode(self.mode);
        header
    }

    /// Returns the host's ids of the owner.
    pub(crate) fn shifted(self, shift: IdShift) -> Attributes {
        let (uid, gid) = (self.uid.saturating_add(shift.uid), self.gid.saturating_add(shift.gid));
        Attributes { uid, gid, ..self }
    }

    /// Syncs a file and sets its mode and owner. The owner comes last, because the daemon has
    /// `CAP_CHOWN` but may not change files that it does not own.
    pub(crate) fn apply(self, path: &Path) -> io::Result<()> {
        if !path.is_symlink() {
            let file = File::open(path)?;
            // A whole second, so that a later write is recognised by its nanoseconds.
            file.set_modified(
                UNIX_EPOCH + Duration::from_secs(file.metadata()?.mtime().unsigned_abs()),
            )?;
            file.sync_all()?;
            file.set_permissions(Permissions::from_mode(self.mode))?;
        }
        lchown(path, Some(self.uid), Some(self.gid)).map_err(|error| {
            io::Error::other(format!(
                "cannot set a file's owner: {error}; `jaco install` gives the daemon CAP_CHOWN"
            ))
        })
    }
}

/// Returns the BLAKE3 of some bytes, in hex.
pub(crate) fn digest(bytes: impl Read) -> io::Result<String> {
    let mut hasher = blake3::Hasher::new();
    for chunk in crate::chunks(bytes) {
        hasher.update(&chunk?);
    }
    Ok(hasher.finalize().to_string())
}

/// Returns the [`digest`] of the file in the archive of a single file.
pub(crate) fn digest_of_file(archive: impl Read) -> io::Result<String> {
    let mut archive = tar::Archive::new(archive);
    digest(archive.entries()?.next().ok_or(io::ErrorKind::UnexpectedEof)??)
}

/// Unpacks an archive as `target`, which does not exist yet.
pub(crate) fn unpack(archive: impl Read, target: &Path, shift: IdShift) -> io::Result<()> {
    let mut made: BTreeMap<PathBuf, (EntryType, Attributes)> = BTreeMap::new();
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        let (name, kind) = (entry.path()?.into_owned(), entry.header().entry_type());
        let refused =
            || io::Error::other(format!("{} does not belong into the archive", name.display()));
        let inside = name.strip_prefix(TOP).map_err(|_| refused())?;
        let path: PathBuf = target.components().chain(inside.components()).collect();
        // Each entry lies in a directory of this archive, so none is written through a link.
        let is_inside = path
            .parent()
            .and_then(|parent| made.get(parent))
            .is_some_and(|(kind, _)| kind.is_dir());
        let is_plain = inside.components().all(|part| matches!(part, Component::Normal(_)));
        if !is_plain
            || made.contains_key(&path)
            || !(is_inside || path == target && !kind.is_symlink())
        {
            return Err(refused());
        }
        match kind {
            EntryType::Directory => make_private_directory(&path)?,
            EntryType::Regular => _ = io::copy(&mut entry, &mut File::create_new(&path)?)?,
            EntryType::Symlink => symlink(entry.link_name()?.ok_or_else(refused)?, &path)?,
            _ => return Err(refused()),
        }
        let (header, id) = (entry.header(), |id: u64| u32::try_from(id).map_err(|_| refused()));
        made.insert(
            path,
            (
                kind,
                Attributes {
                    uid: id(header.uid()?)?,
                    gid: id(header.gid()?)?,
                    mode: header.mode()?,
                },
            ),
        );
    }
    // Children first, while their directory is still ours.
    made.iter().rev().try_for_each(|(path, (_, attributes))| attributes.shifted(shift).apply(path))
}

/// Shifts the owners of a tree that was unpacked without a shift.
pub(crate) fn shift_owners(path: &Path, shift: IdShift) -> io::Result<()> {
    let found = path.symlink_metadata()?;
    if found.uid() >= shift.uid {
        return Ok(());
    }
    if found.is_dir() {
        // The daemon may list only a directory that it owns.
        lchown(path, Some(rustix::process::geteuid().as_raw()), None)?;
        entries(path)?.iter().try_for_each(|child| shift_owners(child, shift))?;
    }
    let owner = Attributes { uid: found.uid(), gid: found.gid(), mode: 0 }.shifted(shift);
    lchown(path, Some(owner.uid), Some(owner.gid))
}

/// Removes an unpacked tree. Each directory is first made the daemon's own again.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => {
            lchown(path, Some(rustix::process::geteuid().as_raw()), None)?;
            fs::set_permissions(path, Permissions::from_mode(0o700))?;
            entries(path)?.iter().try_for_each(|child| remove(child))?;
            fs::remove_dir(path)
        }
        _ => fs::remove_file(path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities};

    fn project() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for directory in
            ["site", "site/own", "site/cache", "site/logs"].map(|it| root.path().join(it))
        {
            fs::create_dir(&directory).unwrap();
            for name in ["a.txt", "b.log"] {
                fs::write(directory.join(name), name).unwrap();
                Attributes { uid: 70, gid: 71, mode: 0o640 }.apply(&directory.join(name)).unwrap();
            }
            Attributes { uid: 70, gid: 71, mode: 0o500 }.apply(&directory).unwrap();
        }
        symlink("../elsewhere", root.path().join("site/link")).unwrap();
        root
    }

    /// Runs with no more rights over files than the installed daemon has.
    fn as_daemon(work: impl FnOnce() + Send) {
        let sets = CapabilitySets {
            effective: CapabilitySet::CHOWN,
            permitted: CapabilitySet::CHOWN,
            inheritable: CapabilitySet::empty(),
        };
        std::thread::scope(|scope| {
            _ = scope.spawn(|| set_capabilities(None, sets).map(|()| work()).unwrap())
        });
    }

    #[test]
    fn a_tree_comes_back_with_owners_modes_and_links_and_its_archive_never_changes() {
        let root = project();
        let packed = |path: &str| pack(root.path(), Path::new(path), &Excludes::default()).unwrap();
        let (archive, copy) = (packed("site"), root.path().join("copy"));
        // Other bytes would replace every container that mounts a file.
        assert_eq!(
            blake3::hash(&archive).to_string(),
            "d7e49c3247d65437cee1843d5a5e45cfca2e6ef2889b4dcbc5a5e2c51a50d983"
        );
        as_daemon(|| unpack(archive.as_slice(), &copy, IdShift::default()).unwrap());
        assert!(packed("copy") == archive);
        as_daemon(|| remove(&copy).unwrap());
        assert!(!copy.try_exists().unwrap());
    }

    #[test]
    fn owners_are_shifted_once() {
        let (root, shift) = (project(), IdShift { uid: 100_000, gid: 200_000 });
        let archive = pack(root.path(), Path::new("site"), &Excludes::default()).unwrap();
        as_daemon(|| unpack(archive.as_slice(), &root.path().join("copy"), shift).unwrap());
        for tree in ["copy", "site"].map(|it| root.path().join(it)) {
            as_daemon(|| shift_owners(&tree, shift).unwrap());
            for found in [&tree, &tree.join("own/a.txt")].map(|it| it.metadata().unwrap()) {
                assert_eq!((found.uid(), found.gid()), (100_070, 200_071));
            }
        }
    }

    #[test]
    fn excludes_work_as_in_dockerignore() {
        let excludes =
            Excludes::new(["**/*.log", "./site/cache/", "site/logs", "!site/logs/b.log", "*.txt"])
                .unwrap();
        let archive = pack(project().path(), Path::new("site"), &excludes).unwrap();
        let mut archive = tar::Archive::new(archive.as_slice());
        let names: Vec<_> = archive
            .entries()
            .unwrap()
            .map(|it| it.unwrap().path().unwrap().display().to_string())
            .collect();
        assert_eq!(
            names.join(" "),
            "mount mount/a.txt mount/link mount/logs mount/logs/b.log mount/own mount/own/a.txt"
        );
    }

    #[test]
    fn nothing_is_written_through_a_link() {
        let root = tempfile::tempdir().unwrap();
        let header = |kind| Attributes { uid: 0, gid: 0, mode: 0o755 }.header(kind, 0);
        let mut builder = tar::Builder::new(Vec::new());
        builder.append_data(&mut header(EntryType::Directory), "mount", io::empty()).unwrap();
        builder.append_link(&mut header(EntryType::Symlink), "mount/up", "..").unwrap();
        builder.append_data(&mut header(EntryType::Regular), "mount/up/out", io::empty()).unwrap();
        assert!(
            unpack(
                builder.into_inner().unwrap().as_slice(),
                &root.path().join("copy"),
                IdShift::default()
            )
            .is_err()
        );
        assert!(!root.path().join("out").try_exists().unwrap());
    }
}
