//! Stores a backup in a target, with one part in memory at a time.

use super::{Label, MANIFEST, Manifest, digest, forget, part_name, path, remove};
use crate::internal;
use crate::schedule::file_time;
use crate::take::Parts;
use bytes::Bytes;
use futures_util::TryStreamExt;
use jaco_kit::{Entropy, task};
use jaco_model::{Fault, WallMs};
use jaco_targets::Store;
use std::sync::Arc;

/// A part ends with the piece of the stream that brings it to this size.
pub(super) const PART_BYTES: usize = if cfg!(test) { 8 } else { 8 << 20 };

/// A target that this cluster may write to.
pub(crate) struct Destination {
    pub(crate) store: Arc<dyn Store>,
    /// False for `prune: false`.
    pub(crate) may_delete: bool,
}

impl Destination {
    /// Stores the parts, reads each back, and then makes them a backup. Returns its name and size.
    pub(crate) async fn upload(
        &self,
        file: Parts,
        label: &Label,
        now: WallMs,
    ) -> Result<(String, u64), Fault> {
        let random = hex::encode(Entropy.bytes::<4>().map_err(internal)?);
        let name = format!("{}_{}_{random}", file_time(now), label.host);
        let mut manifest = Manifest { label: label.clone(), parts: Vec::new() };
        let outcome = self.write(file, &name, &mut manifest).await;
        if outcome.is_err() && self.may_delete {
            // This frees a full target. If it fails too, a later retention removes the parts.
            let parts = (0..manifest.parts.len()).map(part_name).collect();
            let _ = remove(&*self.store, &name, parts).await;
        }
        outcome.map(|bytes| (name, bytes))
    }

    /// Applies `backup.keep` after the scheduled backup `newest`.
    pub(crate) async fn forget(
        &self,
        newest: (&str, &Label),
        keep: usize,
        now: WallMs,
    ) -> Result<(), Fault> {
        if self.may_delete { forget(&*self.store, newest, keep, now).await } else { Ok(()) }
    }

    async fn write(
        &self,
        mut file: Parts,
        name: &str,
        manifest: &mut Manifest,
    ) -> Result<u64, Fault> {
        let mut bytes = 0;
        let mut has_ended = false;
        while !has_ended {
            let mut part = Vec::new();
            while !has_ended && part.len() < PART_BYTES {
                match file.try_next().await? {
                    Some(piece) => part.extend(piece),
                    None => has_ended = true,
                }
            }
            if part.is_empty() {
                break;
            }
            bytes += part.len() as u64;
            let path = path(name, &part_name(manifest.parts.len()));
            let (digest, part) = task::blocking(|| (digest(&part), Bytes::from(part))).await;
            manifest.parts.push(digest);
            self.store.write_verified(&path, part).await?;
        }
        let json = serde_json::to_vec_pretty(manifest).map_err(internal)?;
        self.store.write_verified(&path(name, MANIFEST), json.into()).await.map(|()| bytes)
    }
}
