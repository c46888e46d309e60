//! Keeps a copy equal to its file by writing only the blocks that have changed.
//!
//! Blocks are compared with the copy while it is in the page cache, which is faster than hashing.
//! Otherwise they are compared by their hashes, which is faster than reading the disk.
//!
//! Zeros are read, but not hashed. A preallocated file, such as the WAL of etcd, has
//! little else. ADR 0110 says why its unwritten part is not skipped like a hole.

use rustix::fs::{SeekFrom, seek};
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::unix::fs::FileExt;

const BLOCK_BYTES: usize = 32 << 10;

/// A read stays in the processor's cache until it is compared.
const BLOCKS_PER_READ: usize = 4;

/// Threads share a large file in segments.
const SEGMENT_BYTES: usize = 1024 * BLOCK_BYTES;

/// 128 bits of keyed BLAKE3. The key is random, so the service cannot choose colliding blocks.
type Hash = [u8; 16];

/// Stands for a block of zeros, of any length.
const ZEROS: Hash = [0; 16];

/// Stands for a block whose contents are not known, so that the next update writes it.
const UNKNOWN: Hash = [0xff; 16];

/// The hashes of the blocks that a copy has.
#[derive(Debug, Default)]
pub(super) struct Blocks {
    pub(super) size: u64,
    /// The blocks of a segment that have no hash yet are zeros, so holes take no memory.
    segments: Vec<Vec<Hash>>,
}

/// Consecutive blocks of a copy.
pub(super) struct Segment<'a> {
    offset: u64,
    end: u64,
    hashes: &'a mut Vec<Hash>,
}

/// The side on which an update has failed.
#[derive(Debug)]
pub(super) enum UpdateError {
    Read(io::Error),
    Write(io::Error),
}

/// The hash function of one spool.
#[derive(Debug)]
pub(super) struct Hasher {
    key: [u8; 32],
}

impl Hasher {
    pub(super) fn new(key: [u8; 32]) -> Hasher {
        Hasher { key }
    }

    fn hash(&self, block: &[u8]) -> Hash {
        static BLOCK_OF_ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
        if BLOCK_OF_ZEROS.starts_with(block) {
            return ZEROS;
        }
        *blake3::keyed_hash(&self.key, block).as_bytes().first_chunk().expect("it has 32 bytes")
    }
}

impl Blocks {
    /// Gives the copy a new size. New blocks are holes, and stay so where the file has zeros.
    pub(super) fn resize(&mut self, copy: &File, size: u64) -> io::Result<()> {
        copy.set_len(size)?;
        self.segments.resize_with((size as usize).div_ceil(SEGMENT_BYTES), Vec::new);
        let common = self.size.min(size) as usize;
        if size != self.size
            && let Some(hashes) = self.segments.get_mut(common / SEGMENT_BYTES)
        {
            hashes.truncate((common % SEGMENT_BYTES).div_ceil(BLOCK_BYTES));
            if let Some(cut) = hashes.get_mut(common % SEGMENT_BYTES / BLOCK_BYTES) {
                *cut = UNKNOWN;
            }
        }
        self.size = size;
        Ok(())
    }

    pub(super) fn segments(&mut self) -> impl Iterator<Item = Segment<'_>> {
        let size = self.size;
        let offsets = (0..).step_by(SEGMENT_BYTES);
        self.segments.iter_mut().zip(offsets).map(move |(hashes, offset)| Segment {
            offset,
            end: size.min(offset + SEGMENT_BYTES as u64),
            hashes,
        })
    }
}

impl Segment<'_> {
    /// With `has_holes`, it reads no hole of the file at which the copy has zeros.
    pub(super) fn update(
        self,
        file: &File,
        has_holes: bool,
        copy: &File,
        hasher: &Hasher,
    ) -> Result<(), UpdateError> {
        let mut offset = self.offset;
        let left = |offset| (self.end - offset) as usize;
        if has_holes && self.hashes.is_empty() && is_hole(file, offset, left(offset)) {
            return Ok(());
        }
        self.hashes.resize(left(offset).div_ceil(BLOCK_BYTES), ZEROS);
        let mut buffer = vec![0; left(offset).min(BLOCKS_PER_READ * BLOCK_BYTES)];
        let mut copied = buffer.clone();
        let mut may_be_cached = true;
        for hashes in self.hashes.chunks_mut(BLOCKS_PER_READ) {
            buffer.truncate(left(offset));
            copied.truncate(left(offset));
            let has_zeros = hashes.iter().all(|hash| *hash == ZEROS);
            if has_holes && has_zeros && is_hole(file, offset, buffer.len()) {
                offset += buffer.len() as u64;
                continue;
            }
            file.read_exact_at(&mut buffer, offset).map_err(UpdateError::Read)?;
            let mut is_cached = false;
            if may_be_cached && !has_zeros {
                is_cached = read_cached(copy, &mut copied, offset);
                // A miss can start to read ahead, so the segment risks only one.
                may_be_cached = is_cached;
            }
            let blocks = buffer.chunks(BLOCK_BYTES).zip(copied.chunks(BLOCK_BYTES));
            for ((block, copied), stored) in blocks.zip(hashes) {
                let is_unchanged = is_cached && block == copied;
                if !is_unchanged {
                    update_block(copy, offset, block, stored, hasher)
                        .map_err(UpdateError::Write)?;
                }
                offset += block.len() as u64;
            }
        }
        Ok(())
    }
}

/// Writes a block to the copy, unless it has the hash of the one that is `stored` there.
fn update_block(
    copy: &File,
    offset: u64,
    block: &[u8],
    stored: &mut Hash,
    hasher: &Hasher,
) -> io::Result<()> {
    let new = hasher.hash(block);
    if new != *stored {
        copy.write_all_at(block, offset)?;
        *stored = new;
    }
    Ok(())
}

pub(crate) fn is_hole(file: &File, offset: u64, length: usize) -> bool {
    match seek(file, SeekFrom::Data(offset)) {
        Ok(data) => data >= offset + length as u64,
        Err(error) => error == Errno::NXIO,
    }
}

/// Fills the buffer and returns true, unless that would wait for the disk.
fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> bool {
    let length = buffer.len();
    preadv2(file, &mut [IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) == Ok(length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::{FallocateFlags, fallocate};

    struct Pair {
        file: File,
        copy: File,
        blocks: Blocks,
        hasher: Hasher,
    }

    impl Pair {
        fn new() -> Pair {
            let [file, copy] = [(); 2].map(|()| tempfile::tempfile().unwrap());
            Pair { file, copy, blocks: Blocks::default(), hasher: Hasher::new([7; 32]) }
        }

        /// Returns the copy after an update to `contents`.
        fn update(&mut self, contents: &[u8]) -> Vec<u8> {
            self.file.write_all_at(contents, 0).unwrap();
            self.update_copy(contents.len() as u64)
        }

        fn update_copy(&mut self, size: u64) -> Vec<u8> {
            self.blocks.resize(&self.copy, size).unwrap();
            for segment in self.blocks.segments() {
                segment.update(&self.file, true, &self.copy, &self.hasher).unwrap();
            }
            let mut copy = vec![0; self.copy.metadata().unwrap().len() as usize];
            self.copy.read_exact_at(&mut copy, 0).unwrap();
            copy
        }
    }

    #[test]
    fn a_copy_follows_a_file_that_grows_and_shrinks() {
        let mut pair = Pair::new();
        for (byte, size) in [(1, 5), (1, 3 * BLOCK_BYTES), (0, 2 * BLOCK_BYTES + 1), (2, 0)] {
            assert!(pair.update(&vec![byte; size]) == vec![byte; size], "{size}");
        }
        let large = [vec![0; SEGMENT_BYTES], vec![3; BLOCK_BYTES + 1]].concat();
        assert!(pair.update(&large) == large);
    }

    #[test]
    fn a_block_that_was_cut_without_an_update_is_written_again() {
        let mut pair = Pair::new();
        let contents = vec![1; BLOCK_BYTES];
        pair.update(&contents);
        pair.blocks.resize(&pair.copy, 10).unwrap();
        assert!(pair.update(&contents) == contents);
    }

    #[test]
    fn a_copy_that_is_not_cached_is_updated_by_its_hashes() {
        let mut pair = Pair::new();
        let mut contents = vec![1; 2 * BLOCK_BYTES];
        pair.update(&contents);
        pair.copy.sync_data().unwrap();
        rustix::fs::fadvise(&pair.copy, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        contents[..BLOCK_BYTES].fill(0);
        assert!(pair.update(&contents) == contents);
    }

    #[test]
    fn a_copy_follows_data_that_moves_into_a_hole_and_leaves_one() {
        let mut pair = Pair::new();
        let size = SEGMENT_BYTES + 1;
        for (at, hashed) in [(SEGMENT_BYTES, [0, 1]), (5 * BLOCK_BYTES + 1, [1024, 1])] {
            pair.file.set_len(0).and_then(|()| pair.file.set_len(size as u64)).unwrap();
            pair.file.write_all_at(&[1], at as u64).unwrap();
            let mut expected = vec![0; size];
            expected[at] = 1;
            assert!(pair.update_copy(size as u64) == expected, "{at}");
            assert_eq!(Vec::from_iter(pair.blocks.segments.iter().map(Vec::len)), hashed);
        }
    }

    #[test]
    fn the_zeros_of_a_preallocated_file_are_not_hashed_and_a_later_write_is_found() {
        let mut pair = Pair::new();
        let size = 8 * BLOCK_BYTES + 100;
        fallocate(&pair.file, FallocateFlags::empty(), 0, size as u64).unwrap();
        let mut expected = vec![0; size];
        let writes =
            [(0, 1, 1), (6 * BLOCK_BYTES - 1, 1, 2), (size - 1, 1, 3), (size - 1, 0, 2), (0, 0, 1)];
        for (at, byte, n_hashed) in writes {
            pair.file.write_all_at(&[byte], at as u64).unwrap();
            expected[at] = byte;
            assert!(pair.update_copy(size as u64) == expected, "{byte} at {at}");
            let hashed = pair.blocks.segments[0].iter().filter(|hash| **hash != ZEROS);
            assert_eq!(hashed.count(), n_hashed, "{byte} at {at}");
        }
    }

    #[test]
    fn zeros_replace_the_rest_of_a_block_that_was_cut() {
        let mut pair = Pair::new();
        pair.update(&vec![1; BLOCK_BYTES]);
        assert_eq!(pair.update(&[0; 10]), [0; 10]);
    }

    #[test]
    fn only_changed_blocks_are_written() {
        let mut pair = Pair::new();
        let mut contents = vec![1; 2 * BLOCK_BYTES];
        pair.update(&contents);
        pair.copy.write_all_at(&[9], 0).unwrap();
        contents[BLOCK_BYTES] = 2;
        let copy = pair.update(&contents);
        assert_eq!((copy[0], copy[BLOCK_BYTES]), (9, 2));
    }
}
