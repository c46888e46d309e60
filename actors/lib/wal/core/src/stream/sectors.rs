//! The form of a piece on the disk, which tells damage from a write that a power cut has torn.
//!
//! ```text
//! checksum (4)  sectors that were synced before (4)  length (2)  bytes of records  zeros
//! ```
//!
//! Each sync begins a new sector, and a disk writes a sector whole or not at all. So a power cut
//! leaves only sound and blank sectors, and no blank one before those of the last sync.

pub(crate) const SECTOR_BYTES: usize = 512;
const CONTENT_BYTES: usize = SECTOR_BYTES - 10;

/// The records of a piece that wait for the next sync.
#[derive(Clone, Debug)]
pub(super) struct OpenPiece {
    pub(super) number: u64,
    n_synced: usize,
    waiting: Vec<u8>,
}

impl OpenPiece {
    pub(super) fn new(number: u64, header: Vec<u8>) -> OpenPiece {
        OpenPiece { number, n_synced: 0, waiting: header }
    }

    /// Returns the size that the piece would have with a further record.
    pub(super) fn bytes_with(&self, record: &[u8]) -> usize {
        (self.n_synced + (self.waiting.len() + record.len()).div_ceil(CONTENT_BYTES)) * SECTOR_BYTES
    }

    pub(super) fn add(&mut self, record: &[u8]) {
        self.waiting.extend_from_slice(record);
    }

    /// Returns the waiting records as sectors, which must be synced before the next call.
    pub(super) fn take_sectors(&mut self) -> Vec<u8> {
        let n_sectors = self.waiting.len().div_ceil(CONTENT_BYTES);
        let mut sectors = Vec::with_capacity(n_sectors * SECTOR_BYTES);
        for (index, content) in (self.n_synced..).zip(self.waiting.chunks(CONTENT_BYTES)) {
            sectors.extend(Sector { n_synced: self.n_synced, content }.encode(self.number, index));
        }
        self.n_synced += n_sectors;
        self.waiting.clear();
        sectors
    }
}

/// A piece as it was found on the disk.
#[derive(Default)]
pub(super) struct StoredPiece {
    /// The content of the sectors before the first one that is not sound.
    pub(super) records: Vec<u8>,
    /// No power cut explains the rest, so it may have had WAL that was confirmed.
    pub(super) is_damaged: bool,
}

impl StoredPiece {
    pub(super) fn decode(number: u64, file: &[u8]) -> StoredPiece {
        let mut piece = StoredPiece::default();
        let mut n_taken = 0;
        for (index, bytes) in file.as_chunks::<SECTOR_BYTES>().0.iter().enumerate() {
            if *bytes == [0; SECTOR_BYTES] {
                continue;
            }
            match Sector::decode(bytes, number, index) {
                Some(sector) if index == n_taken => {
                    piece.records.extend_from_slice(sector.content);
                    n_taken += 1;
                }
                Some(sector) => piece.is_damaged |= sector.n_synced > n_taken,
                None => piece.is_damaged = true,
            }
        }
        piece
    }
}

struct Sector<'a> {
    n_synced: usize,
    content: &'a [u8],
}

impl Sector<'_> {
    fn encode(&self, piece: u64, index: usize) -> [u8; SECTOR_BYTES] {
        let mut bytes = [0; SECTOR_BYTES];
        let (stored, body) = bytes.split_at_mut(4);
        body[..4].copy_from_slice(&(self.n_synced as u32).to_le_bytes());
        body[4..6].copy_from_slice(&(self.content.len() as u16).to_le_bytes());
        body[6..][..self.content.len()].copy_from_slice(self.content);
        stored.copy_from_slice(&checksum(body, piece, index));
        bytes
    }

    fn decode(bytes: &[u8], piece: u64, index: usize) -> Option<Sector<'_>> {
        let (stored, body) = bytes.split_first_chunk::<4>()?;
        if *stored != checksum(body, piece, index) {
            return None;
        }
        let (n_synced, rest) = body.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let content = rest.get(..usize::from(u16::from_le_bytes(*length)))?;
        Some(Sector { n_synced: u32::from_le_bytes(*n_synced) as usize, content })
    }
}

/// Includes the sector's place, so that one which was written to another place is damage.
fn checksum(body: &[u8], piece: u64, index: usize) -> [u8; 4] {
    let place = [piece, index as u64].map(u64::to_le_bytes);
    crc32c::crc32c_append(crc32c::crc32c(place.as_flattened()), body).to_le_bytes()
}
