//! [`Store`], and the part of the daemon that it needs.

use crate::claims::Claims;
use crate::disk::Disk;
use crate::error::{Result, blocking};
use crate::keyring::Opened;
use crate::policy::{garbage_age, release_delay};
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt};
use jaco_model::command::Command;
use jaco_model::{ContentId, Fault, NodeId};
use jaco_peers::rpc::Rpc;
use jaco_state::State;
use std::fmt;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::{Mutex, watch};

/// The store's access to the replicated state and to its peers.
pub trait Cluster: Send + Sync + 'static {
    /// This node, once it is a member that has caught up.
    fn me(&self) -> Option<NodeId>;

    /// The replicated state, and every new one.
    fn states(&self) -> watch::Receiver<Arc<State>>;

    /// Writes a command in this node's name.
    fn propose(&self, command: Command) -> BoxFuture<'static, std::result::Result<(), Fault>>;

    /// Calls the handlers that [`Store::register`] adds, on any node.
    fn rpc(&self) -> &Rpc;
}

/// The content store of one node.
pub struct Store {
    pub(crate) cluster: Box<dyn Cluster>,
    pub(crate) data_dir: PathBuf,
    pub(crate) run_dir: PathBuf,
    pub(crate) opened: Mutex<Option<Opened>>,
    /// Held while a change of the keyring is under way.
    pub(crate) updating_keyring: Mutex<()>,
    /// Held while chunks are downloaded, so that ten replicas fetch them once.
    pub(crate) downloading: Mutex<()>,
    /// Held while unpacked files appear or disappear, but not while a tree is filled or emptied.
    pub(crate) unpacking: Mutex<()>,
    /// Held while garbage is collected.
    pub(crate) collecting: Mutex<()>,
    /// The unpacked files that are being made or removed. Taken before `unpacking`.
    pub(crate) claims: Claims,
}

impl Store {
    /// A store below `data_dir`. Secrets are unpacked below `run_dir` if that is in memory. Nothing is
    /// written before the first use.
    pub fn new(cluster: impl Cluster, data_dir: &Path, run_dir: &Path) -> Store {
        Store {
            cluster: Box::new(cluster),
            data_dir: data_dir.to_owned(),
            run_dir: run_dir.to_owned(),
            opened: Mutex::default(),
            updating_keyring: Mutex::default(),
            downloading: Mutex::default(),
            unpacking: Mutex::default(),
            collecting: Mutex::default(),
            claims: Claims::default(),
        }
    }

    /// The directory in which exports note the chunks of image layers. It goes with the store.
    pub fn layer_records(&self) -> PathBuf {
        self.data_dir.join("content/layers")
    }

    /// Stores some bytes on this node.
    pub async fn add(&self, bytes: Vec<u8>) -> Result<ContentId> {
        self.on_disk(move |disk| disk.add(std::iter::once(Ok(bytes)))).await
    }

    /// Refuses at once if content of this size would not fit on this node.
    pub async fn check_space(&self, bytes: u64) -> Result<()> {
        self.on_disk(move |disk| disk.check_space(bytes)).await
    }

    /// Stores a stream on this node.
    pub async fn add_stream(
        &self,
        mut bytes: BoxStream<'static, io::Result<Vec<u8>>>,
    ) -> Result<ContentId> {
        let runtime = tokio::runtime::Handle::current();
        self.on_disk(move |disk| disk.add(std::iter::from_fn(|| runtime.block_on(bytes.next()))))
            .await
    }

    /// Stores what `filter` makes of some content, on this node.
    pub async fn rewrite(
        &self,
        id: ContentId,
        filter: fn(&mut dyn Read, &mut dyn Write) -> io::Result<()>,
    ) -> Result<ContentId> {
        self.fetch(&id).await?;
        let (reader, mut writer) = io::pipe()?;
        let filtered = self.on_disk(move |disk| Ok(filter(&mut disk.reader(&id)?, &mut writer)?));
        let stored = self.on_disk(move |disk| disk.add(jaco_archive::chunks(reader)));
        // A failed store also fails the filter, by closing the pipe.
        let (filtered, stored) = futures_util::future::join(filtered, stored).await;
        stored.and_then(|id| filtered.map(|()| id))
    }

    /// Shortens the time for which this node keeps content that the state does not refer to.
    pub async fn release(&self, id: ContentId) -> Result<()> {
        self.on_disk(move |disk| {
            let usage = disk.usage();
            disk.backdate(&id, garbage_age(usage).saturating_sub(release_delay(usage)));
            Ok(())
        })
        .await
    }

    /// The first `limit` bytes of some content, wherever it is.
    pub async fn read(&self, id: ContentId, limit: usize) -> Result<Vec<u8>> {
        self.fetch(&id).await?;
        self.on_disk(move |disk| {
            let mut bytes = Vec::new();
            disk.reader(&id)?.take(limit as u64).read_to_end(&mut bytes)?;
            Ok(bytes)
        })
        .await
    }

    pub fn state(&self) -> Arc<State> {
        self.cluster.states().borrow().clone()
    }

    pub(crate) async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Disk) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let disk = self.disk().await?;
        blocking(move || work(&disk)).await
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("data_dir", &self.data_dir).finish_non_exhaustive()
    }
}
