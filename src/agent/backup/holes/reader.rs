//! Reads a file without the chunks that lie wholly in a hole.

use super::Skipped;
use crate::point::{Stat, reports_holes};
use crate::repository::CHUNK_BYTES;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

const CHUNK: u64 = CHUNK_BYTES as u64;

/// The first `size` bytes of a file. A shorter one fails with [`io::ErrorKind::UnexpectedEof`].
///
/// It asks for a hole only when it gets there. So a file that is written meanwhile gives the same
/// bytes as with plain reads.
pub(in crate::backup) struct FileReader {
    file: File,
    size: u64,
    position: u64,
    is_sparse: bool,
    /// As in the backup.
    path: PathBuf,
    skipped: Skipped,
}

impl FileReader {
    pub(in crate::backup) fn new(
        file: File,
        size: u64,
        path: PathBuf,
        skipped: Skipped,
    ) -> FileReader {
        let is_sparse = size >= CHUNK && is_sparse(&file);
        FileReader { file, size, position: 0, is_sparse, path, skipped }
    }

    /// Moves from the start of a chunk to that of the next one which may have data.
    fn skip_hole(&mut self) -> io::Result<()> {
        let first = self.position / CHUNK;
        let end = self.end_of_hole()?.min(self.size) / CHUNK;
        if end > first {
            self.skipped.add(&self.path, first as usize..end as usize);
            self.position = end * CHUNK;
        }
        Ok(())
    }

    /// Returns the position or less if no hole is there.
    fn end_of_hole(&self) -> io::Result<u64> {
        let size_before = Stat::of(&self.file)?.size;
        match seek(&self.file, SeekFrom::Data(self.position)) {
            Ok(data) => Ok(data),
            // No data follows. The hole ends with the file, which may just be growing or shrinking.
            Err(Errno::NXIO) => Ok(Stat::of(&self.file)?.size.min(size_before)),
            Err(_) => Ok(self.position),
        }
    }
}

fn is_sparse(file: &File) -> bool {
    Stat::of(file).is_ok_and(|stat| stat.allocated < stat.size) && reports_holes(file)
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_sparse && self.position.is_multiple_of(CHUNK) {
            self.skip_hole()?;
        }
        let end_of_chunk = (self.position + 1).next_multiple_of(CHUNK).min(self.size);
        let length = buffer.len().min((end_of_chunk - self.position) as usize);
        if length == 0 {
            return Ok(0);
        }
        let count = self.file.read_at(&mut buffer[..length], self.position)?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.position += count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::super::with_holes;
    use super::*;
    use rustix::fs::{FallocateFlags, fallocate};

    /// Returns a file of five chunks, of which the first and the third begin with data.
    fn sparse_file(directory: impl AsRef<std::path::Path>) -> File {
        let file = tempfile::tempfile_in(directory).unwrap();
        file.set_len(5 * CHUNK).unwrap();
        file.write_all_at(b"a", 0).unwrap();
        file.write_all_at(b"c", 2 * CHUNK).unwrap();
        file
    }

    /// Returns the first byte of each chunk, with `_` for zeros, and the number of chunks that were
    /// read. The file is changed after the first.
    fn read(file: &File, change: impl FnOnce()) -> io::Result<(String, usize)> {
        let skipped = Skipped::default();
        let mut reader =
            FileReader::new(file.try_clone()?, 5 * CHUNK, PathBuf::new(), skipped.clone());
        let mut bytes = vec![0; CHUNK_BYTES];
        reader.read_exact(&mut bytes)?;
        change();
        reader.read_to_end(&mut bytes)?;
        let read = Vec::from_iter(bytes.chunks(CHUNK_BYTES).map(|chunk| chunk[0].max(b'_')));
        let holes = skipped.take().into_values().next().unwrap_or_default();
        Ok((String::from_utf8(with_holes(&read, &holes, b'_')).unwrap(), read.len()))
    }

    #[test]
    fn data_that_is_written_ahead_of_the_reader_is_read_before_it_reaches_the_disk() {
        let file = sparse_file(std::env::temp_dir());
        let write = || file.write_all_at(b"e", 4 * CHUNK).unwrap();
        let n_read = if reports_holes(&file) { 3 } else { 5 };
        assert_eq!(read(&file, write).unwrap(), ("a_c_e".to_owned(), n_read));
    }

    #[test]
    fn a_hole_that_is_punched_ahead_of_the_reader_has_zeros() {
        let file = sparse_file(std::env::temp_dir());
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let punch = || fallocate(&file, flags, 2 * CHUNK, CHUNK).unwrap();
        assert_eq!(read(&file, punch).unwrap().0, "a____");
    }

    #[test]
    fn a_file_that_grows_is_read_to_its_listed_size() {
        let file = sparse_file(std::env::temp_dir());
        let grow = || file.write_all_at(b"z", 9 * CHUNK).unwrap();
        assert_eq!(read(&file, grow).unwrap().0, "a_c__");
    }

    #[test]
    fn the_end_that_a_file_has_lost_is_no_hole() {
        for size in [0, CHUNK, 4 * CHUNK, 5 * CHUNK - 1] {
            let file = sparse_file(std::env::temp_dir());
            let error = read(&file, || file.set_len(size).unwrap()).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof, "{size}");
        }
    }

    #[test]
    fn the_holes_on_other_file_systems_are_read() {
        let file = sparse_file("/dev/shm");
        assert_eq!(read(&file, || ()).unwrap(), ("a_c__".to_owned(), 5));
    }
}
