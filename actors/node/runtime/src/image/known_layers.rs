//! Finds out how many layers of an archive the engine has.
//!
//! Only a listing of all images tells that for certain, and the containerd store measures the size
//! of each image for it. The next version of an image rarely needs one, because it shares nearly
//! everything with the version that was loaded before.

use super::trim::{Image, texts};
use crate::engine::Engine;
use tokio::sync::Mutex;

/// The newest images that are searched for layers.
const IMAGES_MAX: usize = 128;
/// A listing is not made if it could spare the engine at most this many bytes.
const NEGLIGIBLE_BYTES: u64 = 32 << 20;

/// The images of the last listing and those loaded since, newest first. Any may have been removed.
#[derive(Debug, Default)]
pub(super) struct SeenImages(Mutex<Vec<SeenImage>>);

#[derive(Debug)]
struct SeenImage {
    id: String,
    diff_ids: Vec<String>,
}

impl SeenImages {
    pub(super) async fn add_loaded(&self, id: &str, image: &Image<'_>) {
        let mut seen = self.0.lock().await;
        seen.insert(0, SeenImage { id: id.to_owned(), diff_ids: image.diff_ids.clone() });
        seen.truncate(IMAGES_MAX);
    }

    /// Returns the number of leading layers of `image` that the engine has.
    pub(super) async fn known_layers(&self, engine: &Engine, image: &Image<'_>) -> Option<usize> {
        let mut seen = self.0.lock().await;
        let shared_with = |other: &SeenImage| image.shared_layers(&other.diff_ids);
        // Of equal images, this takes the newest, which is the least likely to have been pruned.
        if let Some(closest) = seen.iter().rev().max_by_key(|other| shared_with(other)) {
            let known = shared_with(closest);
            let is_enough = image.is_much(known) && image.bytes_without(known) <= NEGLIGIBLE_BYTES;
            if is_enough && engine.inspect_image(&closest.id).await.is_ok() {
                return Some(known);
            }
        }
        *seen = list(engine, &seen).await?;
        Some(seen.iter().map(shared_with).max().unwrap_or_default())
    }
}

/// Lists the engine's images, and inspects those that are not among the `earlier` ones.
async fn list(engine: &Engine, earlier: &[SeenImage]) -> Option<Vec<SeenImage>> {
    let listed = engine.get("/images/json").await.ok()?;
    let summaries = listed.as_array()?.iter().take(IMAGES_MAX);
    let mut images = Vec::new();
    for id in summaries.filter_map(|summary| summary["Id"].as_str()) {
        let inspected = earlier.iter().find(|image| image.id == id && !image.diff_ids.is_empty());
        let diff_ids = match inspected {
            Some(image) => image.diff_ids.clone(),
            None => texts(&engine.inspect_image(id).await.unwrap_or_default()["RootFS"]["Layers"]),
        };
        images.push(SeenImage { id: id.to_owned(), diff_ids });
    }
    Some(images)
}
