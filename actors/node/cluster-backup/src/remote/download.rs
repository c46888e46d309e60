//! [`Download`]: reads a backup from a target, on a host without a daemon.

use super::{DIRECTORY, MANIFEST, Manifest, choice, digest, list, part_name, path, read_manifest};
use crate::{internal, invalid};
use bytes::{Buf, Bytes};
use jaco_model::{ErrorCode, Fault};
use jaco_targets::{Directory, Location, Login, Patience, Store, owner_of};
use std::io::{self, Read};
use std::sync::Arc;
use tokio::runtime::Runtime;

/// The file of one backup. It blocks, and has one part in memory at a time.
pub struct Download {
    /// The name of the backup's files, without their extensions.
    pub name: String,
    /// A backup with a higher epoch or index, from a history of the cluster that was given up.
    pub rival: Option<String>,
    /// The key that an SFTP server has shown.
    pub host_key: Option<String>,
    store: Arc<dyn Store>,
    runtime: Runtime,
    manifest: Manifest,
    next_part: usize,
    unread: Bytes,
    failure: Option<Fault>,
}

impl std::fmt::Debug for Download {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Download").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Download {
    /// Opens the backup `name`, or else the newest. A directory is on this host, whatever node its
    /// URL names.
    pub fn open(
        url: &str,
        login: &Login,
        host_key: Option<&str>,
        name: Option<&str>,
    ) -> Result<Download, Fault> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(internal)?;
        let (store, host_key) = match url.parse()? {
            Location::Directory { path, .. } => (Directory::open(&path)?.into_store(), None),
            server => runtime.block_on(jaco_targets::connect(
                &server,
                login,
                host_key,
                &Patience::brief(),
            ))?,
        };
        let (name, manifest, rival) = runtime.block_on(choose(&*store, name))?;
        Ok(Download {
            name,
            rival,
            host_key,
            store,
            runtime,
            manifest,
            next_part: 0,
            unread: Bytes::new(),
            failure: None,
        })
    }

    /// Returns the cause of a failed read, which its reader would report as a damaged file.
    pub fn failure(&self) -> Option<&Fault> {
        self.failure.as_ref()
    }

    /// Returns the next part, or no bytes after the last.
    fn fetch(&mut self) -> Result<Bytes, Fault> {
        let Some(expected) = self.manifest.parts.get(self.next_part) else {
            return Ok(Bytes::new());
        };
        let path = path(&self.name, &part_name(self.next_part));
        let part = self.runtime.block_on(self.store.read(&path))?;
        let part = part.filter(|part| digest(part) == *expected).ok_or_else(|| damaged(&path))?;
        self.next_part += 1;
        Ok(part)
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() {
            let part = self.fetch().inspect_err(|fault| self.failure = Some(fault.clone()));
            self.unread = part.map_err(io::Error::other)?;
        }
        (&mut self.unread).reader().read(buffer)
    }
}

/// Returns the name and the manifest of the wanted or else the newest backup, and the name of one
/// that might be taken for newer.
async fn choose(
    store: &dyn Store,
    wanted: Option<&str>,
) -> Result<(String, Manifest, Option<String>), Fault> {
    let whole = list(store).await?.into_iter().filter(|(_, files)| files.contains(MANIFEST));
    let names = Vec::from_iter(whole.map(|(name, _)| name));
    let mut candidates = Vec::new();
    let name = if let Some(wanted) = wanted {
        names.iter().map(String::as_str).find(|name| *name == wanted)
    } else {
        for name in &names {
            let manifest = read_manifest(store, name).await?;
            candidates.push((name.clone(), manifest.map(|manifest| manifest.label)));
        }
        // A copy of only the directory of these backups has no owner.
        choice::newest(&candidates, owner_of(store).await.ok().as_ref())
    };
    let name = name.ok_or_else(|| not_found(wanted, &names))?;
    let manifest = read_manifest(store, name).await?;
    let manifest = manifest.ok_or_else(|| damaged(&path(name, MANIFEST)))?;
    let rival = choice::rival(&candidates, &manifest.label).map(str::to_owned);
    Ok((name.to_owned(), manifest, rival))
}

fn not_found(wanted: Option<&str>, names: &[String]) -> Fault {
    if let Some(name) = wanted
        && !names.is_empty()
    {
        let message = format!("the target has no backup {name}");
        return Fault::new(ErrorCode::NotFound, message).with("backups", names.join("\n"));
    }
    Fault::new(ErrorCode::NotFound, "the target has no whole backup of a cluster")
        .with("hint", format!("give the URL of the target itself, above {DIRECTORY}"))
}

fn damaged(path: &str) -> Fault {
    invalid("damaged", format!("{path} in the target is missing or damaged"))
        .with("hint", format!("choose another backup in {DIRECTORY} with --backup NAME"))
}
