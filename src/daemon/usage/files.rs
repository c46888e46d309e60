//! The files of this node's samples, which the sampler and the handler of the call share.

use jaco_inspect_core::{Excerpt, ExcerptRequest, Reading, RingFile, Tier, UsageStore};
use jaco_model::{ClusterId, ErrorCode, Fault, WallMs};
use jaco_state::State;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Below the data directory.
const DIRECTORY: &str = "usage";

/// A file is created only if this much stays free, because the Raft log needs the room more.
const FREE_BYTES_MIN: u64 = 200 << 20;

/// The time for which a request waits for others, or for a write to a disk that hangs.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// This node's samples. The default keeps none.
#[derive(Clone, Default)]
pub(crate) struct SharedUsage(Arc<Mutex<Files>>);

#[derive(Default)]
struct Files {
    /// `None` once the node has left its cluster.
    directory: Option<PathBuf>,
    opened: Option<(ClusterId, UsageStore<DiskFile>)>,
}

impl SharedUsage {
    pub(crate) fn below(data_dir: &Path) -> SharedUsage {
        let files = Files { directory: Some(data_dir.join(DIRECTORY)), opened: None };
        SharedUsage(Arc::new(Mutex::new(files)))
    }

    /// Blocks. A host that belongs to no cluster keeps nothing.
    pub(super) fn record(&self, state: &State, now: WallMs, reading: Reading) -> io::Result<()> {
        self.0.blocking_lock().store(state).map_or(Ok(()), |store| store.record(now, reading))
    }

    pub(crate) async fn excerpt(
        self,
        state: Arc<State>,
        now: WallMs,
        request: ExcerptRequest,
    ) -> Result<Excerpt, Fault> {
        let Ok(mut files) = tokio::time::timeout(LOCK_TIMEOUT, self.0.lock_owned()).await else {
            return Err(Fault::new(ErrorCode::TooManyRequests, "its files of samples are busy"));
        };
        let read = move || files.store(&state).map(|store| store.excerpt(now, &request));
        let excerpt = tokio::task::spawn_blocking(read)
            .await
            .map_err(|error| Fault::new(ErrorCode::Internal, jaco_kit::error_chain(&error)))?;
        excerpt.ok_or_else(|| Fault::new(ErrorCode::NodeUnreachable, "its daemon is not ready"))
    }

    /// Removes the files, and keeps the sampler from creating them again.
    pub(crate) async fn remove(&self) -> io::Result<()> {
        let mut files = self.0.lock().await;
        match std::mem::take(&mut *files).directory.map(fs::remove_dir_all) {
            Some(Err(error)) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

impl Files {
    fn store(&mut self, state: &State) -> Option<&mut UsageStore<DiskFile>> {
        let directory = self.directory.as_ref()?;
        let cluster = &state.cluster.as_ref()?.cluster_id;
        self.opened.take_if(|(owner, _)| owner != cluster);
        let file = |tier: Tier| DiskFile(directory.join(tier.file_name));
        let open = || (cluster.clone(), UsageStore::open(cluster, file));
        Some(&mut self.opened.get_or_insert_with(open).1)
    }
}

/// It is opened for each use, so a file that somebody removes frees its room and is created again.
///
/// Nothing is synced: the kernel writes within about 30 s, and a torn record costs only itself.
struct DiskFile(PathBuf);

impl DiskFile {
    fn create(&self, bytes: u64) -> io::Result<()> {
        let directory = self.0.parent().ok_or(ErrorKind::InvalidInput)?;
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let disk = statvfs(directory)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < bytes + FREE_BYTES_MIN {
            return Err(ErrorKind::StorageFull.into());
        }
        let mut file = File::options().append(true).create(true).mode(0o600).open(&self.0)?;
        // Blocks that the file has already can be written when the disk is full.
        match fallocate(&file, FallocateFlags::empty(), 0, bytes) {
            Err(Errno::OPNOTSUPP) => {
                let missing = bytes.saturating_sub(file.metadata()?.len());
                io::copy(&mut io::repeat(0).take(missing), &mut file).map(drop)
            }
            allocated => Ok(allocated?),
        }
    }

    fn with_path(&self, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("{}: {error}", self.0.display()))
    }
}

impl RingFile for DiskFile {
    fn allocate(&mut self, bytes: u64) -> io::Result<bool> {
        let created = match fs::metadata(&self.0) {
            Ok(metadata) if metadata.len() >= bytes => return Ok(false),
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => self.create(bytes),
        };
        created.map(|()| true).map_err(|error| self.with_path(&error))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        File::open(&self.0)?.read_exact_at(buffer, offset)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let file = File::options().write(true).open(&self.0);
        file.and_then(|file| file.write_all_at(bytes, offset))
            .map_err(|error| self.with_path(&error))
    }
}
