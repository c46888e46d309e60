//! Cuts content into the chunks that are uploaded, stored and transferred.

use jaco_model::ContentId;
use std::io::{self, Read};

/// Splits content at content-defined boundaries (FastCDC), so that an insertion changes only the
/// chunks around it.
pub fn chunks(content: impl Read) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    fastcdc::v2020::StreamCDC::new(content, 128 << 10, 512 << 10, 2 << 20)
        .map(|chunk| Ok(chunk?.data))
}

/// Returns the id of a chunk in the API: its BLAKE3 digest. It needs no key, so a client can ask for
/// a chunk before it sends it. No node stores it, because it would confirm a guessed password.
pub fn chunk_id(chunk: &[u8]) -> ContentId {
    ContentId::new(blake3::hash(chunk).to_string())
}
