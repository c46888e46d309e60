//! Loads an archive without the layers that the engine has (ADR 0030).
//!
//! The classic store does not open the file of a layer that it has. The containerd store accepts
//! such an archive only with an OCI index, and also if it has the layers under another compression.
//! The image then cannot be exported, so it counts only once the engine reports it as complete.

use super::known_layers::SeenImages;
use super::layer_check::{Contents, KEPT_MAX, check_layers, read_contents, read_range};
use super::local::ArchiveReader;
use super::trim::{self, Image, Trimmed, texts};
use crate::engine::{ApiVersion, Engine};
use bollard::query_parameters::RemoveImageOptions;
use futures_util::{StreamExt, stream};
use jaco_runtime_core::PullFault;
use serde_json::Value;
use tokio::sync::OnceCell;

/// The first version that reports whether an image has all its blobs: Docker Engine 28.
const REPORTS_BLOBS: ApiVersion = ApiVersion::v1(48);

/// The facts that are remembered about an engine's images.
#[derive(Debug, Default)]
pub(crate) struct ImageFacts {
    store: OnceCell<ImageStore>,
    seen: SeenImages,
}

#[derive(Debug)]
enum ImageStore {
    Classic,
    Containerd { arch: String },
}

/// The id that a loaded image may have in the containerd store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Id {
    /// The same after each load of the archive.
    Stable,
    /// Any. An image that may be incomplete then gets one that no pin has.
    Any,
}

impl Engine {
    /// Like [`Engine::load_images`], but reads as little of the archive as the engine allows.
    pub(super) async fn load_needed(
        &self,
        archive: &ArchiveReader,
        id: Id,
    ) -> Result<Vec<String>, PullFault> {
        let description = read_description(archive).await;
        let image =
            description.as_ref().and_then(|(contents, config)| Image::new(contents, config));
        let Some(image) = image else { return self.load_images(check_layers(archive(None))).await };
        let mut loaded = None;
        let mut incomplete = None;
        for Trimmed { ranges, tail } in self.attempts(&image, id).await.unwrap_or_default() {
            let bytes = archive(Some(&ranges)).chain(stream::iter([Ok(tail)])).boxed();
            match self.load_images(bytes).await {
                Ok(names) if self.is_complete(&names[0]).await => {
                    loaded = Some(names);
                    break;
                }
                Ok(mut names) => incomplete = names.pop(),
                Err(fault) => tracing::info!(fault.message, "a part of an image did not load"),
            }
        }
        let outcome = match loaded {
            Some(names) => Ok(names),
            None => self.load_images(check_layers(archive(None))).await,
        };
        if let Ok([id]) = outcome.as_deref() {
            self.image_facts().seen.add_loaded(id, &image).await;
        }
        // The incomplete image has kept the new layers unpacked until here.
        if let Some(id) = incomplete
            && !outcome.as_ref().is_ok_and(|names| names.contains(&id))
            && self.inspect_image(&id).await.is_ok_and(|image| texts(&image["RepoTags"]).is_empty())
        {
            let _ = self.command_client().remove_image(&id, None::<RemoveImageOptions>, None).await;
        }
        outcome
    }

    /// Returns the archives to try before the whole one.
    async fn attempts(&self, image: &Image<'_>, id: Id) -> Option<Vec<Trimmed>> {
        let store = self.image_store().await?;
        let known = self.image_facts().seen.known_layers(self, image).await?;
        let ImageStore::Containerd { arch } = store else {
            return if known > 0 { Some(vec![image.without(known)]) } else { None };
        };
        // The archive may have further platforms, which its `manifest.json` does not list.
        if self.api() < REPORTS_BLOBS || *arch != image.arch {
            return None;
        }
        let mut attempts = Vec::new();
        // A failed attempt reads the new layers in vain.
        if image.is_much(known) {
            if image.has_index() && id == Id::Stable {
                attempts.push(image.without(known));
            } else {
                attempts.extend(image.with_new_index(known));
            }
        }
        // Without an index, the engine would pick the blobs and so the id by what it happens to have.
        if !image.has_index() {
            attempts.extend(image.with_new_index(0));
        }
        Some(attempts)
    }

    async fn is_complete(&self, id: &str) -> bool {
        let Some(ImageStore::Containerd { arch }) = self.image_store().await else { return true };
        let image = self.get_with(&format!("/images/{id}/json"), "?manifests=1").await;
        let is_own = |manifest: &&Value| manifest["ImageData"]["Platform"]["architecture"] == *arch;
        let image = image.unwrap_or_default();
        image["Manifests"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(is_own)
            .any(|manifest| manifest["Available"] == true)
    }

    async fn image_store(&self) -> Option<&ImageStore> {
        let query = async || {
            let driver = self.get("/info").await?["DriverStatus"].to_string();
            if !driver.contains("io.containerd.snapshotter") {
                return Ok::<_, bollard::errors::Error>(ImageStore::Classic);
            }
            let arch = self.query_client().version().await?.arch.unwrap_or_default();
            Ok(ImageStore::Containerd { arch })
        };
        self.image_facts().store.get_or_try_init(query).await.ok()
    }
}

/// Returns the entries of an archive and the configuration of its image.
async fn read_description(archive: &ArchiveReader) -> Option<(Contents, Vec<u8>)> {
    let contents = read_contents(archive).await?;
    let place = trim::find_config(&contents)?;
    if place.end - place.start > KEPT_MAX as u64 {
        return None;
    }
    let config = read_range(archive, place).await?;
    Some((contents, config))
}
