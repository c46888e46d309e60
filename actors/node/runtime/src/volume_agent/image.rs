//! The agent's image, which has the daemon's own binary and is never pulled.

use super::refusal;
use crate::engine::Engine;
use crate::error::{fault, ignore_not_found};
use bollard::query_parameters::{CreateImageOptionsBuilder, RemoveImageOptions};
use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use jaco_runtime_core::EngineFault;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use tokio::sync::Mutex;

/// The path of the binary in the image. This name makes it the daemon.
pub(super) const PROGRAM: &str = "/jacod";

const REPOSITORY: &str = "jaco-volume-agent";
/// Leads to the running binary, also after an upgrade has replaced its file.
const OWN_BINARY: &str = "/proc/self/exe";
const IMPORT_TIMEOUT: Duration = Duration::from_secs(600);
const PIECE: usize = 1 << 20;
const TAR_BLOCK: u64 = 512;

/// Held during an import, so that agents which start together cause only one.
static IMPORT: Mutex<()> = Mutex::const_new(());

/// Returns the image's name. Its tag follows from the binary's inode, which saves reading the file.
pub(super) fn name() -> io::Result<&'static str> {
    static NAME: OnceLock<String> = OnceLock::new();
    let file = std::fs::metadata(OWN_BINARY)?;
    Ok(NAME.get_or_init(|| {
        let stamp = format!("{} {} {}.{}", file.ino(), file.len(), file.ctime(), file.ctime_nsec());
        format!("{REPOSITORY}:{}", &blake3::hash(stamp.as_bytes()).to_hex()[..16])
    }))
}

impl Engine {
    /// Imports the image unless the engine has it, and removes those of other binaries.
    pub(super) async fn import_agent_image(&self, name: &str) -> Result<(), EngineFault> {
        let _one_at_a_time = IMPORT.lock().await;
        if self.inspect_image(name).await.is_ok() {
            return Ok(());
        }
        self.import_own_binary(name).await?;
        if let Err(fault) = self.remove_agent_images(Some(name)).await {
            tracing::warn!(reason = fault.reason, "cannot remove an old image of the volume agent");
        }
        Ok(())
    }

    pub(super) async fn import_own_binary(&self, name: &str) -> Result<(), EngineFault> {
        let archive = archive().await.map_err(|error| unreadable(&error))?;
        let (repository, tag) = name.split_once(':').unwrap_or((name, "latest"));
        let options = CreateImageOptionsBuilder::new().from_src("-").repo(repository).tag(tag);
        let docker = self.client(IMPORT_TIMEOUT);
        let body = bollard::body_try_stream(archive);
        let progress = docker.create_image(Some(options.build()), Some(body), None);
        let imported = progress.try_for_each(|_| std::future::ready(Ok(()))).await;
        imported.map_err(|error| fault("import the image of the volume agent", &error))
    }

    pub(super) async fn remove_agent_images(&self, kept: Option<&str>) -> Result<(), EngineFault> {
        let mut outcome = Ok(());
        // The containerd store also lists each image by its digest.
        let is_old = |name: &&String| !name.contains('@') && Some(name.as_str()) != kept;
        for name in self.names_in(REPOSITORY).await.iter().filter(is_old) {
            let docker = self.command_client();
            let removed = docker.remove_image(name, None::<RemoveImageOptions>, None).await;
            outcome = outcome.and(ignore_not_found("remove image", removed.map(drop)));
        }
        outcome
    }
}

pub(super) fn unreadable(error: &io::Error) -> EngineFault {
    refusal(format!("cannot read the daemon's own binary: {error}"))
}

/// Returns the root file system as a tar.
async fn archive() -> io::Result<impl Stream<Item = io::Result<Bytes>> + Send + 'static> {
    let mut entries = vec![entry(OWN_BINARY, PROGRAM).await?];
    for library in libraries().await? {
        entries.push(entry(&library, &library).await?);
    }
    let end = Bytes::from(vec![0; 2 * TAR_BLOCK as usize]);
    Ok(stream::iter(entries).flatten().chain(stream::iter([Ok(end)])))
}

/// Returns the file at `source` as the entry `path` of a tar, piece by piece.
async fn entry(
    source: &str,
    path: &str,
) -> io::Result<impl Stream<Item = io::Result<Bytes>> + Send + use<>> {
    let file = File::open(source).await?;
    let size = file.metadata().await?.len();
    let mut header = tar::Header::new_gnu();
    header.set_path(path.trim_start_matches('/'))?;
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(size);
    // Linux lets no user trace a program that it cannot read, so a replica cannot trace its WAL receiver.
    header.set_mode(if path == PROGRAM { 0o711 } else { 0o755 });
    header.set_cksum();
    let content = stream::try_unfold(file.take(size), |mut file| async move {
        let mut piece = Vec::with_capacity(PIECE);
        let read = file.read_buf(&mut piece).await?;
        Ok(if read == 0 { None } else { Some((Bytes::from(piece), file)) })
    });
    let padding = Bytes::from(vec![0; (size.next_multiple_of(TAR_BLOCK) - size) as usize]);
    let start = stream::iter([Ok(Bytes::copy_from_slice(header.as_bytes()))]);
    Ok(start.chain(content).chain(stream::iter([Ok(padding)])))
}

/// Returns the paths of the loader and the shared libraries. A release has none.
async fn libraries() -> io::Result<Vec<String>> {
    if cfg!(target_feature = "crt-static") {
        return Ok(Vec::new());
    }
    // The loader then lists them and runs nothing, as for `ldd`.
    let mut command = tokio::process::Command::new(OWN_BINARY);
    let listed = command.arg("--version").env("LD_TRACE_LOADED_OBJECTS", "1").output().await?;
    Ok(paths_in(&String::from_utf8_lossy(&listed.stdout)))
}

fn paths_in(listing: &str) -> Vec<String> {
    let paths = listing.split_whitespace().filter(|word| word.starts_with('/'));
    paths.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn the_loader_is_among_the_libraries() {
        let listing = "\tlinux-vdso.so.1 (0x7f)\n\tlibc.so.6 => /lib/libc.so.6 (0x7e)\n\
                       \t/lib64/ld-linux-x86-64.so.2 (0x7d)\n";
        assert_eq!(paths_in(listing), ["/lib/libc.so.6", "/lib64/ld-linux-x86-64.so.2"]);
    }

    #[tokio::test]
    async fn files_of_several_pieces_form_a_tar() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let content = vec![7; PIECE + 3];
        std::fs::write(&file, &content).unwrap();
        let mut pieces: Vec<Bytes> = Vec::new();
        for path in ["/jacod", "/lib/libc.so.6"] {
            let entry = entry(file.path().to_str().unwrap(), path).await.unwrap();
            pieces.extend(entry.map(Result::unwrap).collect::<Vec<_>>().await);
        }
        let mut archive = tar::Archive::new(io::Cursor::new(pieces.concat()));
        let read = |entry: io::Result<tar::Entry<'_, _>>| {
            let mut entry = entry.unwrap();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).unwrap();
            assert!(bytes == content);
            entry.path().unwrap().display().to_string()
        };
        let paths: Vec<_> = archive.entries().unwrap().map(read).collect();
        assert_eq!(paths, ["jacod", "lib/libc.so.6"]);
    }
}
