//! Transfers content between nodes. The receiver pulls it, and it stays encrypted on the way.

use crate::calls::{CheckChunk, Has, IsComplete, Keep, PIECE, ReadChunks, ReadPiece};
use crate::disk::{Area, Disk};
use crate::error::{Error, Result};
use crate::policy;
use crate::store::Store;
use futures_util::stream::{FuturesUnordered, StreamExt};
use jaco_kit::Stopwatch;
use jaco_model::{ContentId, ErrorCode, Fault, NodeId};
use jaco_peers::rpc::{Call, Raw};
use jaco_queries::live_content;
use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

/// Chunks of one stream, so that it ends soon.
pub(crate) const BATCH: usize = 16;
/// Chunks that are written while the next one arrives, so that the file system syncs them together.
const WRITES_AT_ONCE: usize = 8;
/// Chunks that tell how much of some content a peer has. Smaller content is not worth the question.
const SAMPLE: usize = 32;
/// Allows for the largest chunk on a slow link.
const CHUNK_TIMEOUT: Duration = Duration::from_mins(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

impl Store {
    /// Returns once the content is durable here and, if another member is up, on a second node.
    pub async fn replicate(&self, id: &ContentId) -> Result<()> {
        self.fetch(id).await?;
        let mut outcome = Ok(());
        for node in self.nodes_for_second_copy(id).await? {
            outcome = self.copy_to(&node, id).await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// Returns the peers, first those that have most of the chunks. The ranking alone differs for
    /// each version of an image, so an apply would often wait for its unchanged layers.
    async fn nodes_for_second_copy(&self, id: &ContentId) -> Result<Vec<NodeId>> {
        let me = self.cluster.me();
        let mut nodes = Vec::from_iter(policy::ranking(&self.state(), id).into_iter().cloned());
        nodes.retain(|node| Some(node) != me.as_ref());
        let id = id.clone();
        let chunks = self.on_disk(move |disk| disk.index(&id)).await?;
        if nodes.len() > 1 && chunks.len() >= SAMPLE {
            let sample = Vec::from_iter(chunks.iter().step_by(chunks.len() / SAMPLE).cloned());
            let found = self.find_on_peers(&sample).await;
            nodes.sort_by_key(|node| Reverse(found.get(node).map_or(0, Vec::len)));
        }
        Ok(nodes)
    }

    /// Returns once all content is on another node than one that is about to be removed.
    pub async fn evacuate(&self, leaving: &NodeId) -> Result<()> {
        let state = self.state();
        for id in live_content(&state) {
            let Some(node) = policy::ranking(&state, id).into_iter().find(|node| *node != leaving)
            else {
                break;
            };
            let Err(error) = self.copy_to(node, id).await else { continue };
            let fault = Fault::from(error);
            // Content that is already lost must not block the removal.
            if fault.code != ErrorCode::NotFound {
                return Err(Error::Cluster(fault));
            }
            // The fetch has passed over a node that cannot read its disk.
            if let Err(Error::Cluster(cause)) = self.is_on(leaving, id).await
                && cause.code == ErrorCode::StorageFailed
            {
                let hint = "the node may have the only copy of a secret, file or image; repair its \
                            storage, or give that up with --force";
                return Err(Error::Cluster(cause.with("hint", hint)));
            }
        }
        Ok(())
    }

    /// Returns true as soon as one node is found to have all of the content.
    pub async fn exists(&self, id: &ContentId) -> bool {
        self.fetch_for(id, Duration::ZERO).await.is_ok()
    }

    /// The members that are up and have all of some content.
    pub async fn holders(&self, id: &ContentId) -> Vec<NodeId> {
        let state = self.state();
        let replies = policy::live_nodes(&state)
            .map(|node| async move { self.is_on(node, id).await.ok()?.then(|| node.clone()) });
        futures_util::future::join_all(replies).await.into_iter().flatten().collect()
    }

    async fn copy_to(&self, node: &NodeId, id: &ContentId) -> Result<()> {
        let copy = async {
            while let IsComplete(false) = self.call(node, Keep { keep: id.clone() }).await? {}
            Ok(())
        };
        tokio::select! {
            copied = copy => copied,
            error = self.await_failure(node, id) => Err(error),
        }
    }

    /// Makes the content complete on this node.
    pub async fn fetch(&self, id: &ContentId) -> Result<()> {
        self.fetch_for(id, Duration::MAX).await.map(drop)
    }

    /// Fetches the index from the first member that has the content, and starts batches of chunks
    /// until `time` is up. Returns that member if chunks are left.
    pub(crate) async fn fetch_for(&self, id: &ContentId, time: Duration) -> Result<Option<NodeId>> {
        let mut outcome = match self.has(id).await {
            Ok(true) => return Ok(None),
            Ok(false) => Err(Error::Missing(id.clone())),
            // The copy of a peer may replace the unreadable one.
            Err(error @ Error::Io(_)) => Err(error),
            Err(error) => return Err(error),
        };
        let state = self.state();
        let me = self.cluster.me();
        let mut replies = FuturesUnordered::new();
        for node in state.nodes.keys().filter(|node| Some(*node) != me.as_ref()) {
            replies.push(async move { (node, self.is_on(node, id).await) });
        }
        while outcome.is_err()
            && let Some((node, reply)) = replies.next().await
        {
            if matches!(reply, Ok(true)) {
                let fetched = self.fetch_from(node, id, time).await;
                outcome =
                    fetched.map(|is_complete| if is_complete { None } else { Some(node.clone()) });
            }
        }
        outcome
    }

    async fn fetch_from(&self, node: &NodeId, id: &ContentId, time: Duration) -> Result<bool> {
        // The index comes first: it keeps the chunks of an interrupted transfer from being garbage.
        let index = self.read_index(node, id).await?;
        let id = id.clone();
        let store_index = move |disk: &Disk| {
            disk.write_sealed(Area::Indexes, &id, &index)?;
            let mut chunks = disk.index(&id)?;
            chunks.retain(|chunk| !disk.touch(Area::Chunks, chunk));
            Ok(chunks)
        };
        let missing = self.on_disk(store_index).await?;
        let stopwatch = Stopwatch::start();
        for batch in missing.chunks(BATCH) {
            if stopwatch.elapsed() >= time {
                return Ok(false);
            }
            self.download_missing(node, batch).await?;
        }
        Ok(true)
    }

    /// Downloads those of some chunks that have not arrived meanwhile.
    pub(crate) async fn download_missing(&self, node: &NodeId, chunks: &[ContentId]) -> Result<()> {
        let disk = self.disk().await?;
        let _one_at_a_time = self.downloading.lock().await;
        let wanted: BTreeSet<_> = chunks.iter().filter(|chunk| !disk.has_chunk(chunk)).collect();
        if wanted.is_empty() {
            return Ok(());
        }
        self.download(node, wanted.into_iter().cloned().collect()).await
    }

    pub(crate) async fn download(&self, node: &NodeId, chunks: Vec<ContentId>) -> Result<()> {
        let mut items = self.cluster.rpc().stream(node, ReadChunks(chunks.clone())).fuse();
        let disk = self.disk().await?;
        let mut writes = VecDeque::new();
        for id in chunks {
            let item = tokio::select! {
                item = timeout(CHUNK_TIMEOUT, items.next()) => item.map_err(timed_out)?,
                error = self.await_failure(node, &id) => return Err(error),
            };
            let Raw(sealed) = item.ok_or_else(ended_early)?.map_err(Error::Cluster)?;
            let disk = disk.clone();
            writes.push_back(spawn_blocking(move || disk.write_sealed(Area::Chunks, &id, &sealed)));
            self.await_writes(node, &mut writes, WRITES_AT_ONCE - 1).await?;
        }
        self.await_writes(node, &mut writes, 0).await
    }

    /// Waits until at most `left` writes of chunks from `node` are under way.
    async fn await_writes(
        &self,
        node: &NodeId,
        writes: &mut VecDeque<JoinHandle<Result<()>>>,
        left: usize,
    ) -> Result<()> {
        while writes.len() > left
            && let Some(write) = writes.pop_front()
        {
            let written = write.await.map_err(io::Error::other)?;
            if let Err(Error::Damaged(chunk)) = &written {
                // The sender does not decrypt, and would go on offering its damaged copy.
                let _ = self.call(node, CheckChunk { check_chunk: chunk.clone() }).await;
            }
            written?;
        }
        Ok(())
    }

    /// Returns once a peer fails a call. This tells a frozen peer from a slow link.
    async fn await_failure(&self, node: &NodeId, id: &ContentId) -> Error {
        loop {
            sleep(PROBE_TIMEOUT).await;
            if let Err(error) = self.is_on(node, id).await {
                return error;
            }
        }
    }

    async fn read_index(&self, node: &NodeId, id: &ContentId) -> Result<Vec<u8>> {
        let mut sealed = Vec::new();
        loop {
            let read =
                ReadPiece::Read { area: Area::Indexes, id: id.clone(), offset: sealed.len() };
            let Raw(piece) = self.call(node, read).await?;
            sealed.extend_from_slice(&piece);
            if piece.len() < PIECE {
                return Ok(sealed);
            }
        }
    }

    /// Returns true if all chunks of the content are on this node. Fails if the disk cannot tell.
    pub async fn has(&self, id: &ContentId) -> Result<bool> {
        let id = id.clone();
        self.on_disk(move |disk| {
            disk.touch(Area::Indexes, &id);
            disk.has(&id)
        })
        .await
    }

    /// Succeeds if a peer opens the data keys, which it needs to look up any content.
    pub(crate) async fn probe_keys(&self, node: &NodeId) -> Result<()> {
        let reply = timeout(PROBE_TIMEOUT, self.is_on(node, &ContentId::new(""))).await;
        reply.map_err(timed_out)?.map(drop)
    }

    /// Like [`Store::read`], but returns `None` for content that no member has any more.
    ///
    /// # Errors
    /// Fails if a member that may have the content does not answer.
    pub async fn read_unless_lost(&self, id: &ContentId, limit: usize) -> Result<Option<Vec<u8>>> {
        match self.read(id.clone(), limit).await {
            Err(Error::Missing(_)) => {}
            read => return read.map(Some),
        }
        // A fetch also reports content as missing if it lacks the key, or a peer has failed.
        let own_id = id.clone();
        match self.on_disk(move |disk| disk.index(&own_id)).await {
            Ok(_) | Err(Error::Missing(_) | Error::Damaged(_)) => {}
            Err(error) => return Err(error),
        }
        let state = self.state();
        let me = self.cluster.me();
        let peers = Vec::from_iter(state.nodes.keys().filter(|node| Some(*node) != me.as_ref()));
        for node in peers {
            if self.is_on(node, id).await? {
                return self.read(id.clone(), limit).await.map(Some);
            }
        }
        Ok(None)
    }

    async fn is_on(&self, node: &NodeId, id: &ContentId) -> Result<bool> {
        Ok(self.call(node, Has { has: id.clone() }).await?.0)
    }

    pub(crate) async fn call<C: Call>(&self, node: &NodeId, request: C) -> Result<C::Reply> {
        self.cluster.rpc().call(node, request).await.map_err(Error::Cluster)
    }
}

fn ended_early() -> Error {
    Error::Cluster(Fault::new(ErrorCode::NodeUnreachable, "the stream of chunks has ended early"))
}

fn timed_out(_: tokio::time::error::Elapsed) -> Error {
    Error::Cluster(Fault::new(ErrorCode::NodeUnreachable, "timed out"))
}
