//! A file or directory of a project as a tar archive, with owners, modes and links.
//!
//! The archive has no times and a fixed order, so that a fresh checkout is not a change. Other bytes
//! for the same files would replace every container that mounts one.

use crate::walk::{Entry, Excludes, Walk, naming};
use std::fs::File;
use std::io::{self, Cursor, Read, Take};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tar::{Builder, EntryType, Header};

/// The name of the mounted file or directory within its archive.
pub const TOP: &str = "mount";
/// The largest archive, in bytes.
const ARCHIVE_MAX: u64 = 256 << 20;
const BLOCK: u64 = 512;

/// Returns the archive of `path` of the project in `directory`. It is made while it is read.
pub fn pack(directory: &Path, path: &Path, excludes: Excludes) -> io::Result<Box<dyn Read + Send>> {
    let end = io::repeat(0).take(2 * BLOCK);
    match Walk::new(directory, path, TOP, excludes) {
        // Docker makes a missing directory.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let mut builder = Builder::new(Vec::new());
            builder.append_data(
                &mut header(EntryType::Directory, 0, 0, 0o755),
                TOP,
                io::empty(),
            )?;
            Ok(Box::new(Cursor::new(builder.into_inner()?)))
        }
        walk => {
            let walk = walk?;
            check_size(walk.clone())?;
            Ok(Box::new(Entries { walk, headers: Cursor::default(), body: None }.chain(end)))
        }
    }
}

/// Rejects a path that is too large before any of it is read.
fn check_size(mut walk: Walk) -> io::Result<()> {
    let mut size = 0;
    while let entries @ [.., last] = walk.advance()?.as_slice() {
        let length = if last.found.is_file() { last.found.len() } else { 0 };
        if size + length > ARCHIVE_MAX {
            return Err(io::Error::other(
                "more than 256 MiB; leave files out with x-jaco.exclude, or mount an absolute path",
            ));
        }
        size += entries.len() as u64 * BLOCK + length.next_multiple_of(BLOCK);
    }
    Ok(())
}

/// The bytes of all entries.
struct Entries {
    walk: Walk,
    /// The padding of the previous file, and the headers up to that of `body`.
    headers: Cursor<Vec<u8>>,
    body: Option<Body>,
}

/// The file that is being read.
struct Body {
    source: PathBuf,
    /// Limited to the size in the header.
    file: Take<File>,
    padding: usize,
}

impl Read for Entries {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.headers.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            if let Some(Body { source, file, .. }) = &mut self.body
                && file.limit() > 0
            {
                let shrunk = || io::Error::other("it has changed while it was read; try again");
                let read = match file.read(buffer) {
                    Ok(0) => Err(shrunk()),
                    read => read,
                };
                return read.map_err(naming(source));
            }
            let mut builder =
                Builder::new(vec![0; self.body.take().map_or(0, |body| body.padding)]);
            for entry in self.walk.advance()? {
                self.body = append(&mut builder, &entry).map_err(naming(&entry.source))?;
            }
            self.headers = Cursor::new(std::mem::take(builder.get_mut()));
            if self.headers.get_ref().is_empty() {
                return Ok(0);
            }
        }
    }
}

/// Appends the header of an entry. Opens a file, whose bytes have to follow.
fn append(builder: &mut Builder<Vec<u8>>, entry: &Entry) -> io::Result<Option<Body>> {
    let Entry { source, name, found, .. } = entry;
    let header = |kind| header(kind, found.uid(), found.gid(), found.mode() & 0o7777);
    if found.is_symlink() {
        builder.append_link(&mut header(EntryType::Symlink), name, source.read_link()?)?;
        return Ok(None);
    }
    if found.is_dir() {
        builder.append_data(&mut header(EntryType::Directory), name, io::empty())?;
        return Ok(None);
    }
    let file = File::open(source)?;
    let mut header = header(EntryType::Regular);
    let size = file.metadata()?.len();
    header.set_size(size);
    builder.append_data(&mut header, name, io::empty())?;
    let padding = (size.next_multiple_of(BLOCK) - size) as usize;
    Ok(Some(Body { source: source.clone(), file: file.take(size), padding }))
}

fn header(kind: EntryType, uid: u32, gid: u32, mode: u32) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(0);
    header.set_uid(uid.into());
    header.set_gid(gid.into());
    header.set_mode(mode);
    header
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn packed(root: &Path, path: &str, patterns: &[&str]) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let excludes = Excludes::new(patterns.iter().copied())?;
        pack(root, path.as_ref(), excludes)?.read_to_end(&mut bytes).map(|_| bytes)
    }

    fn files(archive: &[u8]) -> Vec<(String, Vec<u8>)> {
        let file = |entry: io::Result<tar::Entry<'_, &[u8]>>| {
            let mut entry = entry.unwrap();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).unwrap();
            (entry.path().unwrap().display().to_string(), bytes)
        };
        tar::Archive::new(archive).entries().unwrap().map(file).collect()
    }

    #[test]
    fn excludes_work_as_in_dockerignore() {
        let root = tempfile::tempdir().unwrap();
        for directory in ["site", "site/own", "site/cache/deep", "site/logs"] {
            fs::create_dir_all(root.path().join(directory)).unwrap();
            for name in ["a.txt", "b.log"] {
                fs::write(root.path().join(directory).join(name), name).unwrap();
            }
        }
        std::os::unix::fs::symlink("../elsewhere", root.path().join("site/link")).unwrap();
        let patterns = ["**/*.log", "./site/cache/", "site/logs", "!site/logs/b.log", "*.txt"];
        let names = files(&packed(root.path(), "site", &patterns).unwrap());
        assert_eq!(
            Vec::from_iter(names.into_iter().map(|entry| entry.0)).join(" "),
            "mount mount/a.txt mount/link mount/logs mount/logs/b.log mount/own mount/own/a.txt"
        );
    }

    #[test]
    fn files_of_every_size_and_long_names_come_back_whenever_they_were_written() {
        let root = tempfile::tempdir().unwrap();
        let mut expected = vec![(TOP.to_owned(), vec![])];
        for (index, size) in [0, 1, 511, 512, 513, 100_000, 7].into_iter().enumerate() {
            let name = index.to_string().repeat(1 + index * 40);
            let bytes = vec![index as u8; size];
            fs::write(root.path().join(&name), &bytes).unwrap();
            expected.push((format!("{TOP}/{name}"), bytes));
        }
        let archive = packed(root.path(), "", &[]).unwrap();
        assert!(files(&archive) == expected && archive.len().is_multiple_of(512));
        File::open(root.path().join("0")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert!(packed(root.path(), "", &[]).unwrap() == archive);
        assert_eq!(files(&packed(root.path(), "missing", &[]).unwrap()), expected[..1]);
    }

    #[test]
    fn a_path_that_is_too_large_or_shrinks_is_an_error() {
        let root = tempfile::tempdir().unwrap();
        let [first, second] = ["a", "b"].map(|name| File::create(root.path().join(name)).unwrap());
        first.set_len(200 << 20).and(second.set_len(57 << 20)).unwrap();
        let error = pack(root.path(), "".as_ref(), Excludes::default()).err().unwrap();
        assert!(error.to_string().starts_with("more than 256 MiB"), "{error}");

        let mut archive = pack(root.path(), "a".as_ref(), Excludes::default()).unwrap();
        archive.read_exact(&mut [0; 1_000]).and(first.set_len(2_000)).unwrap();
        let error = io::copy(&mut archive, &mut io::sink()).unwrap_err().to_string();
        assert!(error.ends_with("/a: it has changed while it was read; try again"), "{error}");
    }
}
