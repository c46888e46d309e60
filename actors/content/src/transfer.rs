//! Transfers content between nodes. The receiver pulls it, and it stays encrypted on the way.

use crate::disk::Area;
use crate::error::{Error, Result};
use crate::policy;
use crate::store::Store;
use futures_util::stream::{self, BoxStream, FuturesUnordered, StreamExt, TryStreamExt};
use jaco_model::{ContentId, ErrorCode, Fault, NodeId};
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Bytes of one reply. Kept small, because liveness probes share the connection.
const PIECE: usize = 256 << 10;
/// Chunks that a member fetches for one `Keep`, so that each call ends soon.
const BATCH: usize = 16;
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const KEEP_TIMEOUT: Duration = Duration::from_secs(60);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const YES: [u8; 1] = [1];

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    /// Replies yes if the peer has all of the content.
    Has(ContentId),
    /// Makes the peer fetch one batch of the content. Replies yes once it has all of it.
    Keep(ContentId),
    /// Replies with one piece of a sealed file.
    Read { area: Area, id: ContentId, offset: usize },
    /// Replies once the peer has reported the files that its containers have written to.
    ReportWrites,
}

impl Store {
    /// Handles a peer's request.
    pub async fn serve(&self, request: &[u8]) -> Result<Vec<u8>> {
        match serde_json::from_slice(request).map_err(io::Error::other)? {
            Request::Has(id) => {
                // No waiting for the keys: the caller may ask because it has lost its own.
                if self.open(&self.state()).await.is_none() {
                    return Err(self.key_error().await.unwrap_or(Error::NoKey));
                }
                Ok(vec![self.has(&id).await?.into()])
            }
            Request::Keep(id) => Ok(vec![self.fetch_some(&id, BATCH).await?.into()]),
            Request::ReportWrites => self.report_writes().await.map(|()| Vec::new()),
            Request::Read { area, id, offset } => {
                self.on_disk(move |disk| {
                    let sealed = disk.read_sealed(area, &id)?;
                    Ok(sealed
                        .get(offset..sealed.len().min(offset.saturating_add(PIECE)))
                        .unwrap_or_default()
                        .to_vec())
                })
                .await
            }
        }
    }

    /// Returns once the content is durable here and, if another member is up, on a second node.
    pub async fn replicate(&self, id: &ContentId) -> Result<()> {
        self.fetch(id).await?;
        let (state, me) = (self.state(), self.cluster.me());
        let mut outcome = Ok(());
        for node in
            policy::ranking(&state, id).into_iter().filter(|node| Some(*node) != me.as_ref())
        {
            outcome = self.copy_to(node, id).await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// Returns once all content is on another node than one that is about to be removed.
    pub async fn evacuate(&self, leaving: &NodeId) -> Result<()> {
        let state = self.state();
        for id in state.live_content() {
            let Some(node) = policy::ranking(&state, id).into_iter().find(|node| *node != leaving)
            else {
                break;
            };
            let kept = if Some(node) == self.cluster.me().as_ref() {
                self.fetch(id).await
            } else {
                self.copy_to(node, id).await
            };
            // Content that is already lost must not block the removal.
            if let Some(fault) =
                kept.err().map(Fault::from).filter(|it| it.code != ErrorCode::NotFound)
            {
                return Err(Error::Cluster(fault));
            }
        }
        Ok(())
    }

    /// The plaintext of some content, wherever it is. It is fetched while it is read.
    pub async fn stream(
        self: Arc<Self>,
        id: ContentId,
    ) -> Result<BoxStream<'static, io::Result<Vec<u8>>>> {
        self.fetch_some(&id, 0).await?;
        let index = id.clone();
        let chunks = self.on_disk(move |disk| disk.index(&index)).await?;
        // Each batch checks the whole index, so their number is bounded.
        let batch = BATCH.max(chunks.len() / 32);
        let read = move |chunk| {
            let (store, id) = (self.clone(), id.clone());
            async move {
                if !store.disk().await?.has_chunk(&chunk) {
                    store.fetch_some(&id, batch).await?;
                }
                store.on_disk(move |disk| disk.read(Area::Chunks, &chunk)).await
            }
        };
        Ok(stream::iter(chunks).then(read).map_err(io::Error::other).boxed())
    }

    /// Returns true as soon as one node is found to have all of the content.
    pub async fn exists(&self, id: &ContentId) -> bool {
        self.fetch_some(id, 0).await.is_ok()
    }

    /// The members that are up and have all of some content.
    pub async fn holders(&self, id: &ContentId) -> Vec<NodeId> {
        let state = self.state();
        let replies = policy::live_nodes(&state).map(|node| async move {
            let has = match self.cluster.me().as_ref() == Some(node) {
                true => self.has(id).await,
                false => self.call_peer(node, &Request::Has(id.clone())).await.map(|it| it == YES),
            };
            has.ok()?.then(|| node.clone())
        });
        futures_util::future::join_all(replies).await.into_iter().flatten().collect()
    }

    async fn copy_to(&self, node: &NodeId, id: &ContentId) -> Result<()> {
        while self.call_peer(node, &Request::Keep(id.clone())).await? != YES {}
        Ok(())
    }

    /// Makes the content complete on this node.
    pub(crate) async fn fetch(&self, id: &ContentId) -> Result<()> {
        self.fetch_some(id, usize::MAX).await.map(drop)
    }

    /// Fetches at most `most` chunks from the first member that has them. Returns whether that was all.
    async fn fetch_some(&self, id: &ContentId, most: usize) -> Result<bool> {
        if self.has(id).await? {
            return Ok(true);
        }
        let (state, me) = (self.state(), self.cluster.me());
        let mut replies = FuturesUnordered::new();
        for node in state.nodes.keys().filter(|node| Some(*node) != me.as_ref()) {
            replies
                .push(async move { (node, self.call_peer(node, &Request::Has(id.clone())).await) });
        }
        let mut outcome = Err(Error::Missing(id.clone()));
        while outcome.is_err()
            && let Some((node, reply)) = replies.next().await
        {
            if reply.is_ok_and(|reply| reply == YES) {
                outcome = self.fetch_from(node, id, most).await;
            }
        }
        outcome
    }

    async fn fetch_from(&self, node: &NodeId, id: &ContentId, most: usize) -> Result<bool> {
        // The index comes first: it keeps the chunks of an interrupted transfer from being garbage.
        self.download(node, Area::Indexes, id.clone()).await?;
        let (id, disk) = (id.clone(), self.disk().await?);
        let missing: Vec<_> = self
            .on_disk(move |disk| {
                Ok(disk
                    .index(&id)?
                    .into_iter()
                    .filter(|it| !disk.touch(Area::Chunks, it))
                    .collect())
            })
            .await?;
        for chunk in missing.iter().take(most) {
            let _one_at_a_time = self.downloading.lock().await;
            if !disk.has_chunk(chunk) {
                self.download(node, Area::Chunks, chunk.clone()).await?;
            }
        }
        Ok(missing.len() <= most)
    }

    async fn download(&self, node: &NodeId, area: Area, id: ContentId) -> Result<()> {
        let mut sealed = Vec::new();
        loop {
            let piece = self
                .call_peer(node, &Request::Read { area, id: id.clone(), offset: sealed.len() })
                .await?;
            sealed.extend_from_slice(&piece);
            if piece.len() < PIECE {
                return self.on_disk(move |disk| disk.write_sealed(area, &id, &sealed)).await;
            }
        }
    }

    /// Returns true if all chunks of the content are on this node.
    pub async fn has(&self, id: &ContentId) -> Result<bool> {
        let id = id.clone();
        self.on_disk(move |disk| Ok(disk.touch(Area::Indexes, &id) && disk.is_complete(&id))).await
    }

    /// Succeeds if a peer opens the data keys, which it needs to look up any content.
    pub(crate) async fn probe_keys(&self, node: &NodeId) -> Result<()> {
        let request = Request::Has(ContentId::new(""));
        let reply = tokio::time::timeout(PROBE_TIMEOUT, self.call_peer(node, &request)).await;
        reply
            .map_err(|_| Error::Cluster(Fault::new(ErrorCode::NodeUnreachable, "timed out")))?
            .map(drop)
    }

    pub(crate) async fn call_peer(&self, node: &NodeId, request: &Request) -> Result<Vec<u8>> {
        let limit = if matches!(request, Request::Keep(_)) { KEEP_TIMEOUT } else { CALL_TIMEOUT };
        let request = serde_json::to_vec(request).map_err(io::Error::other)?;
        self.cluster.call(node, request, limit).await.map_err(Error::Cluster)
    }
}
