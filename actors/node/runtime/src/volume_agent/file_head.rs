//! Reads the first bytes of a host file, also where the daemon lacks the right to.
//!
//! The engine could read the file through the container that mounts it. But for that it locks the
//! container and mounts its volumes anew, which voids a pause that is in progress. So the file gets
//! a container of its own, which is never started.

use super::{CopyContainer, CopyMount, image, refusal};
use crate::data::host_paths::look_up;
use crate::engine::Engine;
use futures_util::TryStreamExt as _;
use jaco_model::spec::ContainerSpec;
use jaco_runtime_core::EngineFault;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::pin::pin;

/// Enough for the signature of a file format.
const HEAD_BYTES: u64 = 64;
/// The start of a tar archive of one file, with room for the extended headers before its contents.
const ARCHIVE_START_BYTES: usize = 16 << 10;
const TARGET: &str = "/file";

impl Engine {
    /// Returns the first 64 bytes of a regular file on the host, or all of a shorter one.
    pub async fn file_head(&self, path: &str) -> Result<Vec<u8>, EngineFault> {
        match look_up(path, |path: &Path| head(File::open(path)?, HEAD_BYTES)).await {
            Some(Ok(head)) => Ok(head),
            Some(Err(_)) => self.file_head_by_container(path).await,
            None => Err(refusal(format!("the file system of {path} does not answer"))),
        }
    }

    async fn file_head_by_container(&self, path: &str) -> Result<Vec<u8>, EngineFault> {
        let mount = CopyMount { location: path.to_owned(), subpath: None, target: TARGET.into() };
        self.reader_of(mount).await?.head_of(TARGET, HEAD_BYTES).await
    }

    /// Returns a small file at a path below the target of `mount`, or `None` if there is no such file.
    pub async fn read_text_in(
        &self,
        mount: CopyMount,
        path: &str,
    ) -> Result<Option<String>, EngineFault> {
        self.reader_of(mount).await?.read_text(path).await
    }

    async fn reader_of(&self, mount: CopyMount) -> Result<CopyContainer, EngineFault> {
        let image = image::name().map_err(|error| image::unreadable(&error))?;
        self.import_agent_image(image).await?;
        CopyContainer::reader(self, image.to_owned(), &ContainerSpec::default(), &[mount]).await
    }
}

impl CopyContainer {
    /// Returns the first bytes of a file in this container. `length` must be a few KiB at most.
    pub(super) async fn head_of(&self, path: &str, length: u64) -> Result<Vec<u8>, EngineFault> {
        let mut archive = pin!(self.engine.download(self.id(), path));
        let mut start = Vec::new();
        while start.len() < ARCHIVE_START_BYTES
            && let Some(bytes) = archive.try_next().await?
        {
            start.extend_from_slice(&bytes);
        }
        head_of_first_entry(&start, length).map_err(|error| refusal(format!("{path}: {error}")))
    }
}

fn head(file: impl Read, length: u64) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    file.take(length).read_to_end(&mut head)?;
    Ok(head)
}

fn head_of_first_entry(archive: &[u8], length: u64) -> io::Result<Vec<u8>> {
    let mut archive = tar::Archive::new(archive);
    let entry = archive.entries()?.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    head(entry, length)
}
