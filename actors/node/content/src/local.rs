//! [`Local`]: this node's files and keys without its peers, for backups, restores and rescues.

use crate::disk::{Disk, Inventory};
use crate::error::{Error, Result};
use crate::keys::{DataKeys, SealKey};
use crate::store::Store;
use jaco_model::entity::{Keyring, KeyringMember};
use jaco_model::{ClusterId, ContentId, NodeId};
use jaco_queries::live_content;
use jaco_state::State;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use zeroize::Zeroizing;

/// An opened store. Every method blocks.
#[derive(Clone)]
pub struct Local(Arc<Disk>);

impl Local {
    /// Opens the store in `data_dir`. Returns `None` if its seal key is lost, or opens no keys of
    /// the state.
    pub fn open(data_dir: &Path, state: &State) -> Result<Option<Local>> {
        let Some((keyring, cluster)) = state.keyring().zip(state.cluster.as_ref()) else {
            return Ok(None);
        };
        let seal_key = match SealKey::read(&SealKey::path(data_dir)) {
            Err(error) if SealKey::is_lost(&error) => return Ok(None),
            read => read?,
        };
        let entry = seal_key.entry_in(keyring);
        let keys = entry.and_then(|wrapped| seal_key.unwrap(&cluster.cluster_id, wrapped));
        Ok(keys.map(|keys| Local(Arc::new(Disk::new(data_dir, keys)))))
    }

    /// Lists the content in `data_dir`. No failed read may stop a rescue, so all content of the
    /// state counts as unreadable if the seal key or the store's directory is.
    pub fn inventory(data_dir: &Path, state: &State) -> Inventory {
        let listed = Local::open(data_dir, state).and_then(|opened| match opened {
            Some(Local(disk)) => disk.inventory(),
            None => Ok(Inventory::default()),
        });
        listed.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the seal key or list the content");
            let unreadable = live_content(state).into_iter().cloned().collect();
            Inventory { unreadable, ..Inventory::default() }
        })
    }

    /// Creates a store and a seal key in `data_dir`, and returns the keyring with `node` as its only
    /// member. The keys from [`Local::keys`], if there are any, get a new one that the earlier nodes
    /// lack. The caller must sync the file system.
    pub fn create(
        data_dir: &Path,
        (cluster, node): (&ClusterId, &NodeId),
        keys: &[u8],
        generation: u32,
    ) -> Result<(Local, Keyring)> {
        let keys = match DataKeys::from_bytes(cluster, keys) {
            Some(keys) => keys.rotated()?,
            None => DataKeys::generate(cluster, generation + 1)?,
        };
        let public_key = SealKey::read_or_create(&SealKey::path(data_dir))?.public;
        let own = KeyringMember { wrapped: keys.wrap(&public_key), public_key };
        let keyring =
            Keyring { generation: keys.generation(), members: [(node.clone(), own)].into() };
        Ok((Local(Arc::new(Disk { syncs: false, ..Disk::new(data_dir, keys) })), keyring))
    }

    /// Returns all data keys in the clear.
    pub fn keys(&self) -> Zeroizing<Vec<u8>> {
        self.0.keys.to_bytes()
    }

    pub fn reader(&self, id: &ContentId) -> Result<impl Read + use<'_>> {
        self.0.reader(id)
    }

    pub fn add(&self, bytes: impl Read) -> Result<ContentId> {
        self.0.add_all(bytes)
    }
}

impl std::fmt::Debug for Local {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Local").field("root", &self.0.root).finish_non_exhaustive()
    }
}

impl Store {
    /// Returns the opened store, or `None` at once if this node has no data keys.
    pub async fn local(&self) -> Option<Local> {
        self.open(&self.state()).await.map(Local)
    }

    /// Makes some content complete and intact on this node, and returns its size.
    pub async fn verify(&self, id: &ContentId) -> Result<u64> {
        let mut outcome = Err(Error::Missing(id.clone()));
        for _ in 0..VERIFY_TRIES {
            self.fetch(id).await?;
            let id = id.clone();
            let read = move |disk: &Disk| Ok(io::copy(&mut disk.reader(&id)?, &mut io::sink())?);
            outcome = self.on_disk(read).await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }
}

/// Each read removes the first damaged chunk, which the next try fetches from a peer.
const VERIFY_TRIES: u32 = 8;
