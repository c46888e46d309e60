//! The hashes of the blocks of one file.

/// The unit in which files are compared and sent. It is the size of a page of PostgreSQL.
pub const BLOCK_BYTES: usize = 8 << 10;

/// Threads share a large file in segments.
pub(crate) const SEGMENT_BLOCKS: usize = 512;
pub(crate) const SEGMENT_BYTES: u64 = (SEGMENT_BLOCKS * BLOCK_BYTES) as u64;

/// 128 bits of BLAKE3.
pub(crate) type Hash = [u8; 16];

/// The hash of a block of zeros.
pub(crate) const ZEROS: Hash = [0; 16];

/// Stands for a block whose contents are not known, and so equals no real hash.
const UNKNOWN: Hash = [0xff; 16];

/// The key of the hashes. It is random, so that a service cannot choose colliding blocks.
#[derive(Clone, Copy)]
pub(crate) struct Key(pub(crate) [u8; 32]);

impl Key {
    /// Zeros at the end do not count, so the last block keeps its hash when its file grows.
    pub(crate) fn hash(&self, mut block: &[u8]) -> Hash {
        while let Some(rest) = block.strip_suffix(&[0; 64]) {
            block = rest;
        }
        while let Some(rest) = block.strip_suffix(&[0]) {
            block = rest;
        }
        if block.is_empty() { ZEROS } else { shortened(blake3::keyed_hash(&self.0, block)) }
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Key")
    }
}

pub(crate) fn shortened(hash: blake3::Hash) -> Hash {
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// The size of a file, and the hashes of its blocks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Blocks {
    size: u64,
    segments: Vec<Segment>,
}

/// The hashes of consecutive blocks, up to the last one that is not zeros. Holes so take no memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Segment(Vec<Hash>);

impl Blocks {
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Records a truncation, or an extension by zeros.
    pub(crate) fn resize(&mut self, size: u64) {
        let count = size.div_ceil(SEGMENT_BYTES) as usize;
        self.segments.reserve_exact(count.saturating_sub(self.segments.len()));
        self.segments.resize_with(count, Segment::default);
        if size < self.size
            && let Some(last) = self.segments.get_mut((size / SEGMENT_BYTES) as usize)
        {
            last.cut((size % SEGMENT_BYTES) as usize);
        }
        self.size = size;
    }

    /// Returns true if the range consists of whole blocks of the file. Only its last may be short.
    pub(crate) fn has_range(&self, offset: u64, length: u64) -> bool {
        let Some(end) = offset.checked_add(length) else { return false };
        let is_boundary = |position: u64| position.is_multiple_of(BLOCK_BYTES as u64);
        is_boundary(offset) && end <= self.size && (is_boundary(end) || end == self.size)
    }

    /// Sets the hashes of the blocks from `offset` on, which must be in the file.
    pub(crate) fn set(&mut self, offset: u64, hashes: impl Iterator<Item = Hash>) {
        let first = (offset / BLOCK_BYTES as u64) as usize;
        for (block, hash) in (first..).zip(hashes) {
            self.segments[block / SEGMENT_BLOCKS].set(block % SEGMENT_BLOCKS, hash);
        }
    }

    /// Returns the offset and the hashes of each segment that has data.
    pub(crate) fn hashes(&self) -> impl Iterator<Item = (u64, &[Hash])> {
        let all = offsets().zip(&self.segments);
        all.map(|(offset, segment)| (offset, &segment.0[..]))
            .filter(|(_, hashes)| !hashes.is_empty())
    }

    /// Returns each segment with its offset.
    pub(crate) fn segments_mut(&mut self) -> impl Iterator<Item = (u64, &mut Segment)> {
        offsets().zip(&mut self.segments)
    }

    /// Returns the bytes of the blocks that are not zeros.
    pub(crate) fn data_bytes(&self) -> u64 {
        let hashes = self.segments.iter().flat_map(|segment| &segment.0);
        (hashes.filter(|hash| **hash != ZEROS).count() * BLOCK_BYTES) as u64
    }
}

fn offsets() -> impl Iterator<Item = u64> {
    (0..).map(|segment| segment * SEGMENT_BYTES)
}

impl Segment {
    pub(crate) fn is_zeros(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, block: usize) -> Hash {
        self.0.get(block).copied().unwrap_or(ZEROS)
    }

    pub(crate) fn set(&mut self, block: usize, hash: Hash) {
        if block >= self.0.len() {
            if hash == ZEROS {
                return;
            }
            // Powers of two end exactly at a whole segment, and a small file takes one hash.
            self.0.reserve_exact((block + 1).next_power_of_two() - self.0.len());
            self.0.resize(block + 1, ZEROS);
        }
        self.0[block] = hash;
        self.trim();
    }

    fn cut(&mut self, bytes: usize) {
        self.0.truncate(bytes.div_ceil(BLOCK_BYTES));
        if self.get(bytes / BLOCK_BYTES) != ZEROS {
            self.set(bytes / BLOCK_BYTES, UNKNOWN);
        }
        self.trim();
    }

    fn trim(&mut self) {
        while self.0.last() == Some(&ZEROS) {
            self.0.pop();
        }
    }
}
