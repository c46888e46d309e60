//! Receives content from clients, in chunks.
//!
//! A client names a chunk by its [`chunk_id`]. The chunk's file has a keyed name that also depends
//! on its [`ChunkOwner`], so one owner can neither use nor detect the chunks of another.

use crate::calls::FindChunks;
use crate::error::Result;
use crate::policy;
use crate::store::Store;
use crate::transfer::BATCH;
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_archive::chunk_id;
use jaco_model::{ContentId, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Chunks of one request that are written at once, so that the file system syncs them together.
const WRITES_AT_ONCE: usize = 8;
/// The wait for a peer's list of chunks. Without it they are sent again.
const FIND_TIMEOUT: Duration = Duration::from_millis(250);

/// The callers that share their uploaded chunks. The default is also that of the daemon itself.
#[derive(Clone, Debug, Default)]
pub struct ChunkOwner(pub String);

impl Store {
    /// Returns those of some chunks that have to be sent. The others are on this node afterwards.
    pub async fn missing_chunks(
        &self,
        owner: &ChunkOwner,
        chunks: Vec<ContentId>,
    ) -> Result<Vec<ContentId>> {
        let disk = self.disk().await?;
        let owner = owner.clone();
        let names = chunks.iter().map(|id| disk.keys.chunk_name(&owner, id));
        self.fetch_chunks(names.filter(|name| !disk.has_chunk(name)).collect()).await;
        self.on_disk(move |disk| {
            let is_missing = |id: &_| !disk.confirm_chunk(&disk.keys.chunk_name(&owner, id));
            Ok(chunks.into_iter().filter(is_missing).collect())
        })
        .await
    }

    /// Stores chunks on this node, and returns their ids.
    pub async fn add_chunks(
        &self,
        owner: &ChunkOwner,
        chunks: Vec<Vec<u8>>,
    ) -> Result<Vec<ContentId>> {
        let add = |bytes: Vec<u8>| {
            let owner = owner.clone();
            self.on_disk(move |disk| {
                let id = chunk_id(&bytes);
                disk.add_chunk(&disk.keys.chunk_name(&owner, &id), &bytes).map(|()| id)
            })
        };
        stream::iter(chunks).map(add).buffered(WRITES_AT_ONCE).try_collect().await
    }

    /// Joins stored chunks into content.
    pub async fn join_chunks(&self, owner: &ChunkOwner, ids: Vec<ContentId>) -> Result<ContentId> {
        let owner = owner.clone();
        self.on_disk(move |disk| disk.add_index(&owner, &ids)).await
    }

    /// Returns true if two archives differ at most in owners and group-write bits.
    pub async fn has_same_files(&self, one: ContentId, other: ContentId) -> Result<bool> {
        self.fetch(&one).await?;
        self.fetch(&other).await?;
        self.on_disk(move |disk| {
            Ok(crate::archive::has_same_files(disk.reader(&one)?, disk.reader(&other)?)?)
        })
        .await
    }

    /// Returns those of some chunk files that this node has.
    pub(crate) async fn find_chunks(&self, mut names: Vec<ContentId>) -> Result<Vec<ContentId>> {
        self.on_disk(move |disk| {
            names.retain(|name| disk.has_chunk(name));
            Ok(names)
        })
        .await
    }

    /// Fetches those of some chunk files that a peer has.
    async fn fetch_chunks(&self, mut wanted: Vec<ContentId>) {
        if wanted.is_empty() {
            return;
        }
        for (node, found) in self.find_on_peers(&wanted).await {
            let there: Vec<_> = wanted.extract_if(.., |name| found.contains(name)).collect();
            for batch in there.chunks(BATCH) {
                // The client sends what does not arrive.
                let _ = self.download(&node, batch.to_vec()).await;
            }
        }
    }

    /// Returns those of some chunk files that each peer has. A slow peer is left out.
    pub(crate) async fn find_on_peers(
        &self,
        names: &[ContentId],
    ) -> BTreeMap<NodeId, Vec<ContentId>> {
        let state = self.state();
        let me = self.cluster.me();
        let peers = policy::live_nodes(&state).filter(|node| Some(*node) != me.as_ref());
        let replies = peers.map(|node| async move {
            let reply = self.call(node, FindChunks { find_chunks: names.to_vec() });
            Some((node.clone(), tokio::time::timeout(FIND_TIMEOUT, reply).await.ok()?.ok()?))
        });
        join_all(replies).await.into_iter().flatten().collect()
    }
}
