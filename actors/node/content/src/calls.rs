//! The calls between content stores, and their handlers. Content stays encrypted on the way.

use crate::disk::{Area, Disk};
use crate::error::{Error, Result};
use crate::store::Store;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use jaco_model::ContentId;
use jaco_peers::rpc::{Call, DecodeError, Empty, Handlers, Method, Payload, Raw, StreamCall};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Bytes of a [`ReadPiece`]. Kept small, because liveness probes share the connection.
pub(crate) const PIECE: usize = 256 << 10;
/// The time in which a [`Keep`] starts new batches. Each call checks the whole index, so one batch
/// for each would take quadratic time.
const KEEP_TIME: Duration = Duration::from_secs(5);

/// Asks whether a node has all of some content.
#[derive(Serialize, Deserialize)]
pub(crate) struct Has {
    pub(crate) has: ContentId,
}

impl Call for Has {
    const METHOD: Method = Method::Content;
    const TIMEOUT: Duration = Duration::from_secs(15);
    type Reply = IsComplete;
}

/// Makes a node fetch some content for a short time.
#[derive(Serialize, Deserialize)]
pub(crate) struct Keep {
    pub(crate) keep: ContentId,
}

impl Call for Keep {
    const METHOD: Method = Method::Content;
    const TIMEOUT: Duration = Duration::from_mins(1);
    type Reply = IsComplete;
}

/// Makes a node fetch some chunks from the caller.
#[derive(Serialize, Deserialize)]
pub(crate) struct FetchChunks {
    pub(crate) fetch_chunks: Vec<ContentId>,
}

impl Call for FetchChunks {
    const METHOD: Method = Method::Content;
    const TIMEOUT: Duration = Duration::from_mins(1);
    type Reply = ();
}

/// Asks which of some chunks a node has.
#[derive(Serialize, Deserialize)]
pub(crate) struct FindChunks {
    pub(crate) find_chunks: Vec<ContentId>,
}

impl Call for FindChunks {
    const METHOD: Method = Method::Content;
    const TIMEOUT: Duration = Duration::from_secs(15);
    type Reply = Vec<ContentId>;
}

/// Asks for the plaintext size of each chunk of some content.
#[derive(Serialize, Deserialize)]
pub(crate) struct ChunkSizes {
    pub(crate) chunk_sizes: ContentId,
}

impl Call for ChunkSizes {
    const METHOD: Method = Method::Content;
    const TIMEOUT: Duration = Duration::from_secs(15);
    type Reply = Vec<usize>;
}

/// Makes a node decrypt a chunk, which removes a damaged one.
#[derive(Serialize, Deserialize)]
pub(crate) struct CheckChunk {
    pub(crate) check_chunk: ContentId,
}

impl Call for CheckChunk {
    const METHOD: Method = Method::Content;
    const TIMEOUT: Duration = Duration::from_secs(15);
    type Reply = ();
}

/// Reads one piece of an index. Version 0.9.0 also asks for a chunk that a stream has left out.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReadPiece {
    Read { area: Area, id: ContentId, offset: usize },
}

impl Call for ReadPiece {
    const METHOD: Method = Method::Content;
    const TIMEOUT: Duration = Duration::from_secs(15);
    type Reply = Raw;
}

/// Reads chunks, one for each item.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadChunks(pub(crate) Vec<ContentId>);

impl StreamCall for ReadChunks {
    const METHOD: Method = Method::ReadChunks;
    type Input = Empty;
    type Output = Raw;
}

/// Makes a node report the files that its containers have written to.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReportWrites;

impl Call for ReportWrites {
    const METHOD: Method = Method::ReportWrites;
    const TIMEOUT: Duration = Duration::from_secs(15);
    type Reply = ();
}

/// True if a node has all of some content. It is sent as one byte.
pub(crate) struct IsComplete(pub(crate) bool);

impl Payload for IsComplete {
    fn encode(self) -> Vec<u8> {
        vec![self.0.into()]
    }

    fn decode(bytes: Vec<u8>) -> std::result::Result<IsComplete, DecodeError> {
        Ok(IsComplete(bytes == [1]))
    }
}

impl Store {
    /// Adds the handlers of this store's calls.
    pub fn register(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.call(self.clone(), |store, _, Has { has }| async move {
            // No waiting for the keys: the caller may ask because it has lost its own.
            if store.open(&store.state()).await.is_none() {
                // The caller takes a fault that names the seal key as proof of its loss.
                let error = match store.key_error().await {
                    Some(Error::SealKey { is_lost: false, .. }) | None => Error::NoKey,
                    Some(error) => error,
                };
                return Err(error.into());
            }
            Ok(IsComplete(store.has(&has).await?))
        });
        handlers.call(self.clone(), |store, _, Keep { keep }| async move {
            let is_complete = store.fetch_for(&keep, KEEP_TIME).await?.is_none();
            // A chunk of a concurrent download appears before its name is durable.
            store.on_disk(Disk::sync_chunk_names).await?;
            Ok(IsComplete(is_complete))
        });
        handlers.call(self.clone(), |store, caller, FetchChunks { fetch_chunks }| async move {
            Ok(store.download_missing(&caller, &fetch_chunks).await?)
        });
        handlers.call(self.clone(), |store, _, ChunkSizes { chunk_sizes }| async move {
            Ok(store.chunk_sizes(chunk_sizes).await?)
        });
        handlers.call(self.clone(), |store, _, CheckChunk { check_chunk }| async move {
            Ok(store.on_disk(move |disk| disk.read(Area::Chunks, &check_chunk).map(drop)).await?)
        });
        handlers.call(self.clone(), |store, _, ReadPiece::Read { area, id, offset }| async move {
            let sealed = store.read_sealed(area, id).await?;
            let rest = sealed.get(offset..).unwrap_or_default();
            Ok(Raw(rest[..rest.len().min(PIECE)].to_vec()))
        });
        handlers.call(self.clone(), |store, _, FindChunks { find_chunks }| async move {
            Ok(store.find_chunks(find_chunks).await?)
        });
        handlers.stream(self.clone(), |store, _, ReadChunks(chunks), _| {
            let read = move |id| store.clone().read_sealed(Area::Chunks, id).map_ok(Raw);
            stream::iter(chunks).then(read).err_into().boxed()
        });
        handlers.call(self.clone(), |store, _, ReportWrites| async move {
            Ok(store.report_writes().await?)
        });
    }

    async fn read_sealed(self: Arc<Self>, area: Area, id: ContentId) -> Result<Vec<u8>> {
        self.on_disk(move |disk| disk.read_sealed(area, &id)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_calls_keep_their_bytes() {
        let id = || ContentId::new("ab");
        assert_eq!(Has { has: id() }.encode(), br#"{"has":"ab"}"#);
        assert_eq!(Keep { keep: id() }.encode(), br#"{"keep":"ab"}"#);
        let read = ReadPiece::Read { area: Area::Chunks, id: id(), offset: 7 };
        assert_eq!(read.encode(), br#"{"read":{"area":"chunks","id":"ab","offset":7}}"#);
        assert_eq!([Has::METHOD, Keep::METHOD, ReadPiece::METHOD].map(Method::number), [13; 3]);
        assert_eq!([IsComplete(true).encode(), IsComplete(false).encode()], [[1], [0]]);
    }
}
