//! The agent's image, which has the daemon's own binary and is never pulled.

use super::refusal;
use crate::engine::Engine;
use crate::error::{fault, ignore_not_found};
use crate::image::Archive;
use bollard::query_parameters::RemoveImageOptions;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use jaco_model::WallMs;
use jaco_runtime_core::EngineFault;
use serde_json::json;
use sha2::{Digest, Sha256};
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
const IMPORT_TIMEOUT: Duration = Duration::from_mins(10);
/// The architecture of this binary, as images name it.
const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
const CONFIG: &str = "config.json";
const LAYER: &str = "layer.tar";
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

    /// Uses `docker load`, because the containerd store would compress a `docker import` first.
    pub(super) async fn import_own_binary(&self, name: &str) -> Result<(), EngineFault> {
        let archive = archive(name).await.map_err(|error| unreadable(&error))?;
        let loaded = self.load_archive(archive, IMPORT_TIMEOUT).await;
        loaded.map(drop).map_err(|error| fault("import the image of the volume agent", &error))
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

/// Returns the image as `docker save` would write it.
async fn archive(name: &str) -> io::Result<Archive> {
    // The layer is read twice, so that it need not be kept in memory.
    let (digest, size) = digest_and_size(layer().await?).await?;
    let modified = tokio::fs::metadata(OWN_BINARY).await?.mtime();
    let created = WallMs(u64::try_from(modified).unwrap_or_default() * 1000).to_string();
    let config = json!({
        "architecture": ARCHITECTURE,
        "os": "linux",
        "created": created,
        "config": {},
        "rootfs": { "type": "layers", "diff_ids": [digest] },
        // The name makes the id unique, so removing the image of one name leaves no other behind.
        "history": [{ "created": created, "created_by": name }],
    });
    let manifest = json!([{ "Config": CONFIG, "RepoTags": [name], "Layers": [LAYER] }]);
    Ok(tar_of(vec![
        text_entry("manifest.json", manifest.to_string())?,
        text_entry(CONFIG, config.to_string())?,
        entry(LAYER, 0o644, size, layer().await?)?,
    ]))
}

/// Returns the root file system as a tar.
async fn layer() -> io::Result<Archive> {
    // Linux lets no user trace a program that it cannot read, so a replica cannot trace its WAL receiver.
    let mut entries = vec![file_entry(OWN_BINARY, PROGRAM, 0o711).await?];
    for library in libraries().await? {
        entries.push(file_entry(&library, &library, 0o755).await?);
    }
    Ok(tar_of(entries))
}

async fn digest_and_size(mut layer: Archive) -> io::Result<(String, u64)> {
    let mut hash = Sha256::new();
    let mut size = 0;
    while let Some(piece) = layer.try_next().await? {
        hash.update(&piece);
        size += piece.len() as u64;
    }
    Ok((format!("sha256:{}", hex::encode(hash.finalize())), size))
}

fn tar_of(entries: Vec<Archive>) -> Archive {
    let end = vec![0; 2 * TAR_BLOCK as usize];
    stream::iter(entries).flatten().chain(stream::iter([Ok(end)])).boxed()
}

/// Returns the file at `source` as the entry `path` of a tar, piece by piece.
async fn file_entry(source: &str, path: &str, mode: u32) -> io::Result<Archive> {
    let file = File::open(source).await?;
    let size = file.metadata().await?.len();
    let content = stream::try_unfold(file.take(size), |mut file| async move {
        let mut piece = Vec::with_capacity(PIECE);
        let read = file.read_buf(&mut piece).await?;
        Ok(if read == 0 { None } else { Some((piece, file)) })
    });
    entry(path, mode, size, content.boxed())
}

fn text_entry(path: &str, text: String) -> io::Result<Archive> {
    entry(path, 0o644, text.len() as u64, stream::iter([Ok(text.into_bytes())]).boxed())
}

fn entry(path: &str, mode: u32, size: u64, content: Archive) -> io::Result<Archive> {
    let mut header = tar::Header::new_gnu();
    header.set_path(path.trim_start_matches('/'))?;
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(size);
    header.set_mode(mode);
    header.set_cksum();
    let padding = vec![0; (size.next_multiple_of(TAR_BLOCK) - size) as usize];
    let start = stream::iter([Ok(header.as_bytes().to_vec())]);
    Ok(start.chain(content).chain(stream::iter([Ok(padding)])).boxed())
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
        let mut pieces: Vec<Vec<u8>> = Vec::new();
        for path in ["/jacod", "/lib/libc.so.6"] {
            let entry = file_entry(file.path().to_str().unwrap(), path, 0o755).await.unwrap();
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
