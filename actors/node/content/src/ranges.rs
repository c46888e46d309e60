//! Reads ranges of content, and fetches only the chunks that they touch.

use crate::calls::ChunkSizes;
use crate::disk::Area;
use crate::error::{Error, Result};
use crate::store::Store;
use crate::transfer::BATCH;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use jaco_kit::task;
use jaco_model::{ContentId, NodeId};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Content that is open for reading, wherever it is.
#[derive(Clone, Debug)]
pub struct RangeReader {
    store: Arc<Store>,
    id: ContentId,
    chunks: Arc<[ContentId]>,
    /// The size of each chunk.
    sizes: Arc<[usize]>,
    /// The member that has the chunks that this node lacks.
    source: Option<NodeId>,
}

/// The wanted bytes of one chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Piece {
    chunk: usize,
    bytes: Range<usize>,
}

impl Store {
    /// The plaintext of some content, wherever it is. It is fetched while it is read.
    pub async fn stream(
        self: Arc<Self>,
        id: ContentId,
    ) -> Result<BoxStream<'static, io::Result<Vec<u8>>>> {
        Ok(self.reader(id).await?.read(None))
    }

    /// Opens content. No chunk is fetched yet.
    pub async fn reader(self: Arc<Self>, id: ContentId) -> Result<RangeReader> {
        let source = self.fetch_for(&id, Duration::ZERO).await?;
        let index = id.clone();
        let chunks = self.on_disk(move |disk| disk.index(&index)).await?;
        let sizes = match &source {
            None => self.chunk_sizes(id.clone()).await?,
            Some(node) => self.call(node, ChunkSizes { chunk_sizes: id.clone() }).await?,
        };
        if sizes.len() != chunks.len() {
            return Err(Error::Damaged(id));
        }
        Ok(RangeReader { store: self, id, chunks: chunks.into(), sizes: sizes.into(), source })
    }

    pub(crate) async fn chunk_sizes(&self, id: ContentId) -> Result<Vec<usize>> {
        self.on_disk(move |disk| {
            disk.index(&id)?.iter().map(|chunk| disk.chunk_size(chunk)).collect()
        })
        .await
    }
}

impl RangeReader {
    /// Returns the bytes of these ranges as far as the content has them, or without ranges all of
    /// it.
    pub fn read(&self, ranges: Option<&[Range<u64>]>) -> BoxStream<'static, io::Result<Vec<u8>>> {
        let whole = |chunk| Piece { chunk, bytes: 0..usize::MAX };
        let pieces: Vec<_> = match ranges {
            None => (0..self.chunks.len()).map(whole).collect(),
            Some(ranges) => ranges.iter().flat_map(|range| pieces(&self.sizes, range)).collect(),
        };
        let fetcher = self.clone();
        let reader = self.clone();
        // The next batch arrives while this one is read. It has a task of its own, because a
        // download that waits for a slow reader would hold up all others.
        let fetch =
            move |batch| tokio::spawn(task::awaited("chunk-fetch", fetcher.clone().fetch(batch)));
        let batches: Vec<_> = pieces.chunks(BATCH).map(<[Piece]>::to_vec).collect();
        let fetched = stream::iter(batches).map(fetch).buffered(2);
        let fetched =
            fetched.map(|joined| joined.map_err(io::Error::other)?.map_err(io::Error::other));
        let pieces = fetched.map_ok(|batch| stream::iter(batch).map(Ok)).try_flatten();
        pieces.and_then(move |piece| reader.clone().decrypt(piece)).boxed()
    }

    async fn fetch(self, batch: Vec<Piece>) -> Result<Vec<Piece>> {
        let disk = self.store.disk().await?;
        let chunks = batch.iter().map(|piece| &self.chunks[piece.chunk]);
        let missing: Vec<_> = chunks.filter(|chunk| !disk.has_chunk(chunk)).cloned().collect();
        let has_all = missing.is_empty()
            || match &self.source {
                Some(node) => self.store.download_missing(node, &missing).await.is_ok(),
                None => false,
            };
        if !has_all {
            self.store.fetch(&self.id).await?;
        }
        Ok(batch)
    }

    async fn decrypt(self, piece: Piece) -> io::Result<Vec<u8>> {
        let chunk = self.chunks[piece.chunk].clone();
        let read = self.store.on_disk(move |disk| disk.read(Area::Chunks, &chunk)).await;
        let mut bytes = read.map_err(io::Error::other)?;
        if piece.bytes.end != usize::MAX && piece.bytes.end > bytes.len() {
            return Err(io::Error::other(Error::Damaged(self.id)));
        }
        bytes.truncate(piece.bytes.end);
        bytes.drain(..piece.bytes.start);
        Ok(bytes)
    }
}

/// Returns the pieces that make up a range of content with chunks of these sizes.
fn pieces(sizes: &[usize], range: &Range<u64>) -> Vec<Piece> {
    let mut start = 0;
    let mut pieces = Vec::new();
    for (chunk, &size) in sizes.iter().enumerate() {
        let within = |offset: u64| offset.saturating_sub(start).min(size as u64) as usize;
        let bytes = within(range.start)..within(range.end);
        if !bytes.is_empty() {
            pieces.push(Piece { chunk, bytes });
        }
        start += size as u64;
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pieces_of_any_range_are_its_bytes() {
        let chunks = ["abc", "", "d", "efgh"];
        let sizes = chunks.map(str::len);
        let whole = chunks.concat();
        for (start, end) in (0..10).flat_map(|start| (start..10).map(move |end| (start, end))) {
            let found = pieces(&sizes, &(start as u64..end as u64));
            assert!(found.iter().all(|piece| !piece.bytes.is_empty()));
            let text: String =
                found.into_iter().map(|piece| &chunks[piece.chunk][piece.bytes]).collect();
            assert_eq!(text, whole[start.min(8)..end.min(8)]);
        }
    }
}
