//! Reads and writes the files of a container with the engine's archive calls.
//!
//! The engine mounts the image and the volumes anew for each call. It therefore needs no program in
//! the container, and does not see what exists only in the container's mount namespace.

use crate::engine::Engine;
use crate::error::{fault, is_not_found, status};
use bollard::models::{ContainerInspectResponse, MountPoint};
use bollard::query_parameters::{
    ContainerArchiveInfoOptionsBuilder, DownloadFromContainerOptionsBuilder,
    UploadToContainerOptionsBuilder,
};
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _, stream};
use jaco_runtime_core::EngineFault;
use std::io;
use std::time::Duration;
use tar::{Builder, EntryType, Header};

/// The engine answers an upload after its last byte, so the caller limits the time.
const UPLOAD_TIMEOUT: Duration = Duration::from_hours(365 * 24);
/// Bits of Go's `fs.FileMode`.
const MODE_DIRECTORY: u32 = 1 << 31;
const MODE_LINK: u32 = 1 << 27;
/// The runtime mounts these in every container.
const KERNEL_MOUNTS: [&str; 3] = ["/dev", "/proc", "/sys"];

/// The thing at a path of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathEntry {
    Missing,
    File,
    Directory,
    /// A symbolic link, with the absolute path at which it ends.
    Link(String),
}

/// The kind of file system at a mount point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// The container's writable layer.
    Layer,
    /// A writable volume or bind mount.
    Volume,
    ReadOnly,
    /// A tmpfs or a file system of the kernel. The archive calls see the directory beneath it.
    Memory,
}

impl Engine {
    /// Returns the mount points of a container as they were configured, beginning with `/`.
    pub async fn mount_points(
        &self,
        container: &str,
    ) -> Result<Vec<(String, Storage)>, EngineFault> {
        let found = self.inspect_container(container).await;
        found.map(mount_points).map_err(|error| fault("inspect", &error))
    }

    /// Looks at a path without following a link at its end.
    pub async fn path_entry(&self, container: &str, path: &str) -> Result<PathEntry, EngineFault> {
        let options = ContainerArchiveInfoOptionsBuilder::new().path(path).build();
        match self.command_client().get_container_archive_info(container, Some(options)).await {
            Ok(found) if found.file_mode & MODE_LINK != 0 => Ok(PathEntry::Link(found.link_target)),
            Ok(found) if found.file_mode & MODE_DIRECTORY != 0 => Ok(PathEntry::Directory),
            Ok(_) => Ok(PathEntry::File),
            Err(error) if is_not_found(&error) => Ok(PathEntry::Missing),
            // The response to HEAD has no message. The same request as GET fails with one.
            Err(error) => match std::pin::pin!(self.download(container, path)).try_next().await {
                Err(explained) => Err(explained),
                Ok(_) => Err(fault("copy", &error)),
            },
        }
    }

    /// Returns a path as a tar archive. The engine locks the container until the stream is dropped.
    pub fn download(
        &self,
        container: &str,
        path: &str,
    ) -> impl Stream<Item = Result<Bytes, EngineFault>> {
        let options = DownloadFromContainerOptionsBuilder::new().path(path).build();
        let archive = self.command_client().download_from_container(container, Some(options));
        archive.map_err(|error| copy_fault(&error))
    }

    /// Unpacks a tar archive in a directory. No file replaces a directory, and no directory a file.
    /// An error in `archive` aborts the request.
    pub async fn upload(
        &self,
        container: &str,
        directory: &str,
        archive: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<(), EngineFault> {
        let options = UploadToContainerOptionsBuilder::new().path(directory);
        let options = options.no_overwrite_dir_non_dir("true").build();
        let docker = self.client(UPLOAD_TIMEOUT);
        let body = bollard::body_try_stream(archive);
        let sent = docker.upload_to_container(container, Some(options), body).await;
        sent.map_err(|error| copy_fault(&error))
    }

    /// Creates the private directory `name` in `directory`, for files that get their real names by
    /// hard links. Returns false if the file system has no hard links.
    pub async fn create_staging(
        &self,
        container: &str,
        directory: &str,
        name: &str,
    ) -> Result<bool, EngineFault> {
        let first = format!("{name}/1");
        let second = format!("{name}/2");
        let archive = empty_entries(&[
            (EntryType::Directory, name, None),
            (EntryType::Regular, &first, None),
            (EntryType::Link, &second, Some(&first)),
        ]);
        match self.upload(container, directory, stream::iter([archive])).await {
            Err(fault) if lacks_hard_links(&fault.reason) => Ok(false),
            created => created.map(|()| true),
        }
    }

    /// Removes what [`Engine::create_staging`] has created. Returns false if it is still there.
    ///
    /// The API has no call for that. But the engine removes a path before it unpacks an entry there,
    /// and then cannot create a hard link from the path to itself.
    pub async fn remove_staging(&self, container: &str, directory: &str, name: &str) -> bool {
        let archive = stream::iter([empty_entries(&[(EntryType::Link, name, Some(name))])]);
        let options = UploadToContainerOptionsBuilder::new().path(directory).build();
        let docker = self.command_client();
        let body = bollard::body_try_stream(archive);
        let _always_fails = docker.upload_to_container(container, Some(options), body).await;
        let left = self.path_entry(container, &format!("{directory}/{name}")).await;
        left.is_ok_and(|entry| entry == PathEntry::Missing)
    }
}

fn copy_fault(error: &bollard::errors::Error) -> EngineFault {
    let mut fault = fault("copy", error);
    if status(error).is_none() {
        fault.reason = format!("the Docker Engine has broken off the copy: {}", fault.reason);
    }
    fault
}

fn mount_points(container: ContainerInspectResponse) -> Vec<(String, Storage)> {
    let host = container.host_config.unwrap_or_default();
    let root = if host.readonly_rootfs == Some(true) { Storage::ReadOnly } else { Storage::Layer };
    let in_memory = KERNEL_MOUNTS.map(str::to_owned).into_iter();
    let in_memory = in_memory.chain(host.tmpfs.unwrap_or_default().into_keys());
    let mount = |mount: MountPoint| {
        let storage = match (mount.typ.as_deref(), mount.rw) {
            (Some("tmpfs"), _) => Storage::Memory,
            (_, Some(true)) => Storage::Volume,
            _ => Storage::ReadOnly,
        };
        Some((mount.destination?, storage))
    };
    std::iter::once(("/".to_owned(), root))
        .chain(in_memory.map(|path| (path, Storage::Memory)))
        .chain(container.mounts.into_iter().flatten().filter_map(mount))
        .collect()
}

/// Builds an archive from types, names and link targets.
fn empty_entries(entries: &[(EntryType, &str, Option<&str>)]) -> io::Result<Bytes> {
    let mut builder = Builder::new(Vec::new());
    for &(kind, name, link) in entries {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(0o700);
        header.set_size(0);
        link.map_or(Ok(()), |link| header.set_link_name(link))?;
        builder.append_data(&mut header, name, io::empty())?;
    }
    builder.into_inner().map(Bytes::from)
}

/// Recognises the errors of link(2) on file systems such as FAT, SMB and many in FUSE.
fn lacks_hard_links(reason: &str) -> bool {
    let causes = ["not permitted", "not supported", "not implemented"];
    causes.iter().any(|cause| reason.contains(cause)) && reason.contains("link")
}
