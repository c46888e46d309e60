//! Writes a local file or directory as the tar archive of an upload.
//!
//! Nothing is written after an error, so an archive that lacks something also lacks its end.

use super::archive::{BLOCK, SET_ID, naming};
use jaco_endpoints::CopyTarget;
use jaco_endpoints::frame::READ_SIZE;
use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tar::{Builder, EntryType, Header};

/// Packs `source` in the form that `target` asks for. Owners become root unless `keeps_owners`.
/// Returns the sockets, pipes and devices, which are left out.
pub(super) fn pack(
    source: &Path,
    target: &CopyTarget,
    keeps_owners: bool,
    output: &mut dyn Write,
) -> io::Result<Vec<PathBuf>> {
    let staging = target.staging.as_deref().map(Path::new);
    let mut packer = Packer { output, staging, keeps_owners, linked: BTreeMap::new() };
    let top = PathBuf::from(target.name.as_deref().unwrap_or_default());
    let mut stack = vec![(source.to_owned(), top)];
    let mut skipped = Vec::new();
    while let Some((path, name)) = stack.pop() {
        let found = path.symlink_metadata().map_err(naming(&path))?;
        if found.is_dir() {
            let leaves = fs::read_dir(&path)
                .and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
            let mut leaves: Vec<_> = leaves.map_err(naming(&path))?;
            leaves.sort();
            stack.extend(leaves.iter().rev().map(|leaf| (path.join(leaf), name.join(leaf))));
            if !name.as_os_str().is_empty() {
                packer.header(EntryType::Directory, &name, &found, None)?;
            }
        } else if found.is_symlink() {
            let link = path.read_link().map_err(naming(&path))?;
            packer.header(EntryType::Symlink, &name, &found, Some(&link))?;
        } else if found.is_file() {
            packer.file(&path, &name).map_err(naming(&path))?;
        } else {
            skipped.push(path);
        }
    }
    packer.output.write_all(&[0; 2 * BLOCK])?;
    Ok(skipped)
}

struct Packer<'a> {
    output: &'a mut dyn Write,
    staging: Option<&'a Path>,
    keeps_owners: bool,
    /// The first name of each file that has several, by device and inode.
    linked: BTreeMap<(u64, u64), PathBuf>,
}

impl Packer<'_> {
    fn file(&mut self, path: &Path, name: &Path) -> io::Result<()> {
        let file = File::open(path)?;
        let found = file.metadata()?;
        // The engine drops these bits when it creates a hard link.
        let may_link = found.mode() & SET_ID == 0;
        let staging = if may_link { self.staging } else { None };
        if may_link && found.nlink() > 1 {
            let first =
                self.linked.entry((found.dev(), found.ino())).or_insert(name.into()).clone();
            if first != name {
                return self.header(EntryType::Link, name, &found, Some(&first));
            }
        }
        self.header(EntryType::Regular, staging.unwrap_or(name), &found, None)?;
        let size = found.len();
        let mut content = io::BufReader::with_capacity(READ_SIZE, file.take(size));
        if io::copy(&mut content, self.output)? < size {
            return Err(io::Error::other("it has shrunk while it was read; try again"));
        }
        let padding = size.next_multiple_of(BLOCK as u64) - size;
        self.output.write_all(&[0; BLOCK][..padding as usize])?;
        match staging {
            Some(staging) => self.header(EntryType::Link, name, &found, Some(staging)),
            None => Ok(()),
        }
    }

    fn header(
        &mut self,
        kind: EntryType,
        name: &Path,
        found: &Metadata,
        link: Option<&Path>,
    ) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(if kind.is_file() { found.len() } else { 0 });
        header.set_mode(found.mode() & 0o7777);
        header.set_mtime(found.mtime().try_into().unwrap_or_default());
        let (uid, gid) = if self.keeps_owners { (found.uid(), found.gid()) } else { (0, 0) };
        header.set_uid(uid.into());
        header.set_gid(gid.into());
        // A builder ends its archive when it is dropped, so it never gets the real output.
        let mut builder = Builder::new(Vec::new());
        // `append_link` tidies a target that fits the header, and keeps a longer one as it is.
        match link.filter(|link| header.set_link_name_literal(link.as_os_str().as_bytes()).is_err())
        {
            Some(long) => builder.append_link(&mut header, name, long)?,
            None => builder.append_data(&mut header, name, io::empty())?,
        }
        self.output.write_all(builder.get_ref())
    }
}
