//! Cuts a layer or configuration into chunks, and passes them to the store. Every function blocks.

use flate2::read::MultiGzDecoder;
use jaco_model::ContentId;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::io::{self, Read};
use tokio::sync::{mpsc, oneshot};

/// The size at which a batch is passed on. Its last chunk may add 2 MiB.
const BATCH_BYTES: usize = 2 << 20;
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Chunks with their ids.
pub type Batch = Vec<(ContentId, Vec<u8>)>;

/// A request to the content store.
#[derive(Debug)]
pub enum StoreRequest {
    /// Store these chunks.
    Add(Batch),
    /// Answer whether all these chunks are stored.
    Confirm(Vec<ContentId>, oneshot::Sender<bool>),
}

/// A pushed blob, as a file of the archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Blob {
    /// Bytes as the engine has sent it.
    pub(crate) pushed_size: u64,
    pub(crate) digest: String,
    pub(crate) size: u64,
    pub(crate) chunks: Vec<ContentId>,
}

/// Stores a blob, and returns it with the digest of the pushed bytes.
///
/// The classic store compresses layers for a push. `inflates` undoes that, so that two versions of
/// a layer share most of their chunks.
pub(crate) fn receive(
    body: &mut dyn Read,
    inflates: bool,
    store: &mpsc::Sender<StoreRequest>,
) -> io::Result<(String, Blob)> {
    let mut start = Vec::new();
    body.take(GZIP.len() as u64).read_to_end(&mut start)?;
    let mut whole = start.as_slice().chain(body);
    let mut pushed = Hashed::new(&mut whole);
    let (chunks, (digest, size)) = if inflates && start == GZIP {
        let mut decoder = MultiGzDecoder::new(&mut pushed);
        let mut inflated = Hashed::new(&mut decoder);
        (add(&mut inflated, store)?, inflated.summary())
    } else {
        (add(&mut pushed, store)?, pushed.summary())
    };
    let (pushed_digest, pushed_size) = pushed.summary();
    Ok((pushed_digest, Blob { pushed_size, digest, size, chunks }))
}

/// Passes content to the store, and returns its chunks.
pub(crate) fn add(
    content: &mut dyn Read,
    store: &mpsc::Sender<StoreRequest>,
) -> io::Result<Vec<ContentId>> {
    let send = |batch| {
        store.blocking_send(StoreRequest::Add(batch)).map_err(|_| io::ErrorKind::BrokenPipe)
    };
    let mut ids = Vec::new();
    let mut batch = Batch::new();
    let mut size = 0;
    for chunk in jaco_archive::chunks(content) {
        let chunk = chunk?;
        let id = jaco_archive::chunk_id(&chunk);
        size += chunk.len();
        ids.push(id.clone());
        batch.push((id, chunk));
        if size >= BATCH_BYTES {
            send(std::mem::take(&mut batch))?;
            size = 0;
        }
    }
    if !batch.is_empty() {
        send(batch)?;
    }
    Ok(ids)
}

/// Returns true if the store has all chunks of a blob.
pub(crate) fn is_stored(blob: &Blob, store: &mpsc::Sender<StoreRequest>) -> bool {
    let (reply, answer) = oneshot::channel();
    store.blocking_send(StoreRequest::Confirm(blob.chunks.clone(), reply)).is_ok()
        && answer.blocking_recv() == Ok(true)
}

pub(crate) fn digest(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

/// A reader that hashes and counts its bytes.
struct Hashed<'a> {
    input: &'a mut dyn Read,
    hasher: Sha256,
    size: u64,
}

impl<'a> Hashed<'a> {
    fn new(input: &'a mut dyn Read) -> Hashed<'a> {
        Hashed { input, hasher: Sha256::new(), size: 0 }
    }

    /// Returns the digest and the size.
    fn summary(&self) -> (String, u64) {
        (format!("sha256:{}", hex::encode(self.hasher.clone().finalize())), self.size)
    }
}

impl Read for Hashed<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        self.size += count as u64;
        Ok(count)
    }
}
