//! Has other nodes fetch the chunks of content while its rest is still being stored.
//!
//! This only saves time. A chunk that does not arrive here is fetched when the content is read.

use crate::calls::FetchChunks;
use crate::disk::Disk;
use crate::error::Result;
use crate::store::Store;
use crate::transfer::BATCH;
use crate::uploads::ChunkOwner;
use jaco_kit::task;
use jaco_model::{ContentId, NodeId};
use jaco_peers::rpc::Rpc;
use std::fmt;
use std::sync::Arc;
use tokio::sync::mpsc;

/// The queues of chunks for some nodes. Queued chunks are still fetched after it is dropped.
pub struct Prefetch {
    disk: Arc<Disk>,
    queues: Vec<mpsc::Sender<ContentId>>,
}

impl Store {
    /// Starts a prefetch for nodes that are about to read new content.
    pub async fn prefetch_on(&self, nodes: &[NodeId]) -> Result<Prefetch> {
        let disk = self.disk().await?;
        let mut queues = Vec::new();
        for node in nodes {
            let (queue, names) = mpsc::channel(BATCH);
            let rpc = self.cluster.rpc().clone();
            tokio::spawn(task::isolated("chunk-prefetch", announce(rpc, node.clone(), names)));
            queues.push(queue);
        }
        Ok(Prefetch { disk, queues })
    }
}

impl Prefetch {
    /// Queues chunks from [`Store::add_chunks`]. A full queue drops them, so that the caller never
    /// waits for a slow node.
    pub fn add(&self, owner: &ChunkOwner, chunks: &[ContentId]) {
        for id in chunks {
            let name = self.disk.keys.chunk_name(owner, id);
            for queue in &self.queues {
                let _ = queue.try_send(name.clone());
            }
        }
    }
}

impl fmt::Debug for Prefetch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Prefetch").finish_non_exhaustive()
    }
}

/// Has a node fetch the queued chunks, until the queue ends or a call fails.
async fn announce(rpc: Rpc, node: NodeId, mut names: mpsc::Receiver<ContentId>) {
    let mut batch = Vec::new();
    while names.recv_many(&mut batch, BATCH).await > 0 {
        let request = FetchChunks { fetch_chunks: std::mem::take(&mut batch) };
        if let Err(fault) = rpc.call(&node, request).await {
            tracing::debug!(%node, fault.message, "a prefetch has ended early");
            return;
        }
    }
}
