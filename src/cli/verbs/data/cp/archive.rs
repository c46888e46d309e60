//! Reads a tar stream and makes sure that it is whole.
//!
//! Readers of tar accept a stream that stops between two entries. Only the block of zeros at its end
//! shows that nothing is missing.

use std::io::{self, ErrorKind, Read, Write};
use std::path::{Component, Path, PathBuf};

pub(super) const BLOCK: usize = 512;
/// The set-user-ID and set-group-ID bits of a mode.
pub(super) const SET_ID: u32 = 0o6000;

/// The first bytes of gzip, bzip2, xz and zstd streams, which the engine unpacks itself.
const COMPRESSED: [&[u8]; 4] = [b"\x1f\x8b\x08", b"BZh", b"\xfd7zXZ\0", b"\x28\xb5\x2f\xfd"];

/// Passes an archive on unchanged, and calls `check` with the name of each entry. A compressed one is
/// not looked into.
pub(super) fn relay(
    mut input: impl Read,
    output: &mut dyn Write,
    check: impl Fn(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let mut start = Vec::new();
    input.by_ref().take(BLOCK as u64).read_to_end(&mut start)?;
    let is_tar = start.get(257..262) == Some(b"ustar");
    let is_compressed = !is_tar && COMPRESSED.iter().any(|magic| start.starts_with(magic));
    let mut input = Tee { input: start.as_slice().chain(input), output };
    if is_compressed {
        return io::copy(&mut input, &mut io::sink()).map(drop);
    }
    for_each_entry(&mut input, |name, _| check(name))
}

/// Calls `take` for each entry, and reads `input` to its end. Names are relative and have no `..`.
pub(super) fn for_each_entry(
    input: &mut dyn Read,
    mut take: impl FnMut(&Path, &mut tar::Entry<'_, Unfinished<'_>>) -> io::Result<()>,
) -> io::Result<()> {
    let mut last = None;
    let mut read = || {
        for entry in tar::Archive::new(Unfinished(&mut *input)).entries()? {
            let mut entry = entry.map_err(|error| match error.kind() {
                // The reader's own messages quote the bytes that it has found.
                ErrorKind::Other => io::Error::other("this is not a valid tar archive"),
                _ => error,
            })?;
            let name = last.insert(relative(&entry.path()?)?);
            take(name, &mut entry)?;
        }
        io::Result::Ok(())
    };
    match read() {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
            let place = last.map(|name| format!(", in or after {name:?}")).unwrap_or_default();
            Err(io::Error::other(format!("the tar archive ends too early{place}")))
        }
        read => read.and_then(|()| io::copy(input, &mut io::sink()).map(drop)),
    }
}

/// Returns a name without a leading `/` or `./`. Fails if it has `..`.
pub(super) fn relative(name: &Path) -> io::Result<PathBuf> {
    if name.components().any(|part| part == Component::ParentDir) {
        return Err(leaves_destination(name));
    }
    Ok(name.components().filter(|part| matches!(part, Component::Normal(_))).collect())
}

pub(super) fn leaves_destination(name: &Path) -> io::Error {
    io::Error::other(format!("the entry {name:?} leads out of the destination"))
}

/// Adds the path to an error.
pub(super) fn naming(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{path:?}: {error}"))
}

/// The bytes of an archive before its last block. Their end is an error.
pub(super) struct Unfinished<'a>(&'a mut dyn Read);

impl Read for Unfinished<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if !buffer.is_empty() => Err(ErrorKind::UnexpectedEof.into()),
            count => Ok(count),
        }
    }
}

/// Writes all that is read.
struct Tee<'a, R> {
    input: R,
    output: &'a mut dyn Write,
}

impl<R: Read> Read for Tee<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.output.write_all(&buffer[..count]).map(|()| count)
    }
}
