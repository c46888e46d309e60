//! Replaces a file so that a crash or power loss leaves either the old or the new content.

use crate::Entropy;
use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Writes a file with mode 0600: writes a temporary file, syncs it, renames it and syncs the
/// directory, which must exist. Of concurrent writers, one wins.
pub fn write_atomic(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_atomic_with(path, bytes, |_| Ok(()))
}

/// Like [`write_atomic`]. `prepare` gets the temporary path, to set another mode or owner before the
/// file appears.
pub fn write_atomic_with(
    path: &Path,
    bytes: &[u8],
    prepare: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = path.with_added_extension(format!("{:x}.tmp", Entropy.seed()?));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written =
        file.write_all(bytes).and_then(|()| prepare(&temporary)).and_then(|()| file.sync_all());
    written.and_then(|()| fs::rename(&temporary, path)).inspect_err(|_| {
        // The first error is the one to report.
        let _ = fs::remove_file(&temporary);
    })?;
    File::open(directory_of(path))?.sync_all()
}

/// Removes the temporary files that killed writers of `path` have left. A writer that is still at
/// work fails, and leaves `path` as it is.
pub fn remove_unfinished_writes(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory_of(path))? {
        let sibling = entry?.path();
        if is_temporary_of(path, &sibling)
            && let Err(error) = fs::remove_file(&sibling)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error);
        }
    }
    Ok(())
}

fn is_temporary_of(path: &Path, sibling: &Path) -> bool {
    let numbered = sibling.with_extension("");
    let number = numbered.extension().and_then(OsStr::to_str);
    sibling.extension() == Some(OsStr::new("tmp"))
        && number.is_some_and(|number| u64::from_str_radix(number, 16).is_ok())
        && numbered.file_stem() == path.file_name()
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_file_is_replaced_and_no_temporary_file_remains() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("key");
        let occupied = directory.path().join("occupied");
        fs::write(&file, "old and public").unwrap();
        write_atomic(&file, b"new").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        fs::create_dir(&occupied).unwrap();
        write_atomic(&occupied, b"new").unwrap_err();
        write_atomic_with(&file, b"newer", |_| Err(io::Error::other("no such group"))).unwrap_err();
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }

    #[test]
    fn an_unfinished_write_is_removed_and_no_other_file() {
        let directory = tempfile::tempdir().unwrap();
        let others = ["a.json", "a.json.tmp", "a.json.old.tmp", "a.json.1f.bak", "b.json.1f.tmp"];
        for name in others {
            fs::write(directory.path().join(name), "kept").unwrap();
        }
        let file = directory.path().join("a.json");
        let written = write_atomic_with(&file, b"new", |_| remove_unfinished_writes(&file));
        assert_eq!(written.unwrap_err().kind(), ErrorKind::NotFound);
        for name in others {
            assert_eq!(fs::read(directory.path().join(name)).unwrap(), b"kept", "{name}");
        }
    }
}
