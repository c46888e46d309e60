//! Remembers the chunks of pushed blobs, in one file for each digest.
//!
//! A record only says what to ask the store for. One that is lost or torn costs another push of its
//! layer, so nothing is synced and errors are ignored.

use crate::blob::Blob;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

/// Records that are kept. Each has about 130 bytes for each megabyte of its layer.
pub(crate) const RECORDS_MAX: usize = 1024;

/// The directory of the records.
pub(crate) struct Records(pub(crate) PathBuf);

impl Records {
    pub(crate) fn read(&self, digest: &str) -> Option<Blob> {
        serde_json::from_slice(&fs::read(self.path(digest)?).ok()?).ok()
    }

    /// Returns the records of these uncompressed layers, each with the digest of its push.
    pub(crate) fn of_layers(&self, layers: &[String]) -> Vec<(String, Blob)> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let digests = entries.map(|entry| format!("sha256:{}", entry.file_name().display()));
        let records = digests.filter_map(|digest| self.read(&digest).map(|blob| (digest, blob)));
        records.filter(|(_, blob)| layers.contains(&blob.digest)).collect()
    }

    pub(crate) fn write(&self, digest: &str, blob: &Blob) {
        if let (Some(path), Ok(text)) = (self.path(digest), serde_json::to_vec(blob)) {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.0);
            let _ = created.and_then(|()| fs::write(path, text));
        }
    }

    /// Removes all records but those that were written last.
    pub(crate) fn prune(&self) {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let mut files: BinaryHeap<_> = entries
            .map(|entry| {
                Reverse((
                    entry.metadata().and_then(|metadata| metadata.modified()).ok(),
                    entry.path(),
                ))
            })
            .collect();
        while files.len() > RECORDS_MAX
            && let Some(Reverse((_, oldest))) = files.pop()
        {
            let _ = fs::remove_file(oldest);
        }
    }

    fn path(&self, digest: &str) -> Option<PathBuf> {
        let name = digest.strip_prefix("sha256:")?;
        name.bytes().all(|byte| byte.is_ascii_hexdigit()).then(|| self.0.join(name))
    }
}
