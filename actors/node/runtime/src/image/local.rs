//! The images in the engine: find, export, load and remove.

use super::fault::pull_fault;
use super::layer_check::check_layers;
use super::partial_load::Id;
use super::pull::STALL_TIMEOUT;
use crate::engine::Engine;
use crate::error::is_not_found;
use bollard::query_parameters::{
    ExportImageOptions, ImportImageOptionsBuilder, ListImagesOptionsBuilder, RemoveImageOptions,
    TagImageOptionsBuilder,
};
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use jaco_model::data::ImageLayout;
use jaco_model::view::EngineImage;
use jaco_runtime_core::{PullFault, PullReason};
use serde_json::Value;
use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The repository of images that came from another node, each tagged with the digest of its pin. An
/// archive does not keep a registry's digest, and Docker's two image stores give one image
/// different ids. Builds that a revision uses have such a tag too.
const CACHE: &str = "jaco-cache";
/// The longest wait for a load. The engine answers only after it has read the whole archive.
const LOAD_TIMEOUT: Duration = Duration::from_hours(6);

/// The bytes of `docker save`.
pub type Archive = BoxStream<'static, io::Result<Vec<u8>>>;

/// Reads some ranges of a stored archive, or with `None` all of it.
pub type ArchiveReader = Arc<dyn Fn(Option<&[Range<u64>]>) -> Archive + Send + Sync>;

impl Engine {
    /// The engine's own copy of an image, by reference, digest or id.
    pub async fn local_image(&self, name: &str) -> Result<Option<EngineImage>, PullFault> {
        match self.inspect_image(name).await {
            Ok(image) => Ok(Some(engine_image(&image))),
            Err(error) if is_not_found(&error) => Ok(None),
            Err(error) => Err(pull_fault(&error)),
        }
    }

    /// Inspects an image. Any field may be missing: the containerd store omits even required ones
    /// for an image that runs but lacks the blob of a layer.
    pub(crate) async fn inspect_image(&self, name: &str) -> Result<Value, bollard::errors::Error> {
        self.get(&format!("/images/{name}/json")).await
    }

    /// Finds a pinned image, whether pulled or loaded, and returns it with its name in the engine.
    pub async fn pinned_image(
        &self,
        exact: &str,
    ) -> Result<Option<(String, EngineImage)>, PullFault> {
        Ok(self.inspect_pinned(exact).await?.map(|(name, image)| (name, engine_image(&image))))
    }

    /// Like [`Engine::pinned_image`], but returns the engine's whole description.
    pub(crate) async fn inspect_pinned(
        &self,
        exact: &str,
    ) -> Result<Option<(String, Value)>, PullFault> {
        // The containerd store finds an image whose tag has moved only by the bare digest.
        let digest = exact.rsplit('@').next().unwrap_or(exact);
        for name in [exact, &format!("{CACHE}:{}", cache_tag(digest)), digest] {
            match self.inspect_image(name).await {
                Ok(image) => return Ok(Some((name.to_owned(), image))),
                Err(error) if is_not_found(&error) => {}
                Err(error) => return Err(pull_fault(&error)),
            }
        }
        Ok(None)
    }

    /// The archive of an image. It has no tags, so loading it renames nothing. It ends with an error
    /// if it lacks a layer.
    pub fn export_image(&self, image: &EngineImage) -> Archive {
        let archive =
            self.client(STALL_TIMEOUT).export_image(&image.id, None::<ExportImageOptions>);
        check_layers(archive.map_ok(Vec::from).map_err(io::Error::other).boxed())
    }

    /// Loads an archive, and returns the reference or else the id of each image in it.
    pub async fn load_images(&self, archive: Archive) -> Result<Vec<String>, PullFault> {
        let text =
            self.load_archive(archive, LOAD_TIMEOUT).await.map_err(|error| pull_fault(&error))?;
        let names =
            text.lines().filter_map(|line| line.strip_prefix("Loaded image")?.split_once(": "));
        match names.map(|(_, name)| name.to_owned()).collect::<Vec<_>>() {
            names if names.is_empty() => Err(PullFault::new(
                PullReason::NotFound,
                format!("the archive has no image. {text}"),
            )),
            names => Ok(names),
        }
    }

    /// Loads an archive, and returns the engine's output.
    pub(crate) async fn load_archive(
        &self,
        archive: Archive,
        timeout: Duration,
    ) -> Result<String, bollard::errors::Error> {
        let options = ImportImageOptionsBuilder::new().quiet(true).build();
        let lines = self.client(timeout).import_image_stream(
            options,
            archive.map_ok(bytes::Bytes::from),
            None,
        );
        let text: String =
            lines.map_ok(|line| line.stream.unwrap_or_default()).try_collect().await?;
        if let Some((name, reason)) = unpack_error(&text) {
            // The image stays in the engine, where the next attempt would take it for usable.
            let _ =
                self.command_client().remove_image(name, None::<RemoveImageOptions>, None).await;
            let error = format!("cannot unpack {name}: {reason}");
            return Err(bollard::errors::Error::DockerStreamError { error });
        }
        Ok(text)
    }

    /// Loads the archive of one image so that [`Engine::pinned_image`] finds it.
    pub(super) async fn load_pinned(
        &self,
        digest: &str,
        archive: &ArchiveReader,
    ) -> Result<(), PullFault> {
        let names = self.load_needed(archive, Id::Any).await?;
        self.tag(&names[0], CACHE, &cache_tag(digest)).await
    }

    /// Loads the archive of one image without a name, and gives it `reference`.
    pub async fn load_as(
        &self,
        reference: &str,
        archive: &ArchiveReader,
    ) -> Result<EngineImage, PullFault> {
        let id = match self.load_needed(archive, Id::Stable).await?.as_slice() {
            [id] if id.starts_with("sha256:") => id.clone(),
            _ => {
                let message = "it has names, or several images";
                return Err(PullFault::new(PullReason::NotFound, message));
            }
        };
        let repository = jaco_model::name::repository(reference);
        let tag = &reference[repository.len()..];
        self.tag(&id, repository, tag.strip_prefix(':').unwrap_or(tag)).await?;
        let image = self.inspect_image(&id).await.map_err(|error| pull_fault(&error))?;
        Ok(engine_image(&image))
    }

    /// Tags an image, if the engine has it, so that a prune without `--all` spares it.
    /// [`Engine::prune_loaded`] removes the tag.
    ///
    /// An image that has a name is tagged only with `even_if_named`, and never if it was loaded: that
    /// one outranks the cluster's image of its name because it lacks the time of a tag.
    pub async fn keep_build(&self, id: &str, even_if_named: bool) -> Result<(), PullFault> {
        let image = match self.inspect_image(id).await {
            Ok(image) => image,
            Err(error) if is_not_found(&error) => return Ok(()),
            Err(error) => return Err(pull_fault(&error)),
        };
        let tag = cache_tag(id);
        let own_name = format!("{CACHE}:{tag}");
        if tags_of(&image).any(|name| name == own_name) {
            return Ok(());
        }
        let is_named = tags_of(&image).next().is_some();
        let is_loaded = engine_image(&image).tagged_at.is_none();
        if is_named && (is_loaded || !even_if_named) {
            return Ok(());
        }
        self.tag(id, CACHE, &tag).await
    }

    /// An empty `tag` is `latest`.
    async fn tag(&self, image: &str, repository: &str, tag: &str) -> Result<(), PullFault> {
        let options = TagImageOptionsBuilder::new().repo(repository).tag(tag).build();
        let tagged = self.command_client().tag_image(image, Some(options)).await;
        tagged.map_err(|error| pull_fault(&error))
    }

    /// Removes the tags of loaded images and of builds, except those with a needed digest. An image
    /// goes with its last name.
    pub async fn prune_loaded(&self, is_needed: impl Fn(&str) -> bool) {
        for name in self.names_in(CACHE).await {
            if name
                .strip_prefix(&format!("{CACHE}:"))
                .is_some_and(|tag| !is_needed(&tag.replace('-', ":")))
            {
                // Removal fails while a container uses the image; the next prune tries again.
                let _ = self
                    .command_client()
                    .remove_image(&name, None::<RemoveImageOptions>, None)
                    .await;
            }
        }
    }

    /// Removes an image that was pulled as `repository@digest`. One with a tag stays, because a pull
    /// by digest sets none: somebody else wants it.
    ///
    /// # Errors
    /// Fails while any container uses the image.
    pub async fn remove_pulled(&self, exact: &str) -> Result<(), PullFault> {
        let image = match self.inspect_image(exact).await {
            Ok(image) => image,
            Err(error) if is_not_found(&error) => return Ok(()),
            Err(error) => return Err(pull_fault(&error)),
        };
        if tags_of(&image).any(|tag| jaco_model::name::repository(tag) != CACHE) {
            return Ok(());
        }
        let removed =
            self.command_client().remove_image(exact, None::<RemoveImageOptions>, None).await;
        removed.map(drop).map_err(|error| pull_fault(&error))
    }

    /// The tags and digests that the engine has of a repository.
    pub(crate) async fn names_in(&self, repository: &str) -> Vec<String> {
        let options = ListImagesOptionsBuilder::new()
            .filters(&HashMap::from([("reference", vec![repository])]))
            .build();
        let images = self.query_client().list_images(Some(options)).await.unwrap_or_default();
        images
            .into_iter()
            .flat_map(|image| [image.repo_tags, image.repo_digests])
            .flatten()
            .collect()
    }
}

fn tags_of(image: &Value) -> impl Iterator<Item = &str> {
    let names = image["RepoTags"].as_array().into_iter().flatten().filter_map(Value::as_str);
    // The containerd store also lists names with a digest as tags.
    names.filter(|name| !name.contains('@'))
}

fn engine_image(image: &Value) -> EngineImage {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    EngineImage {
        id: text(&image["Id"]),
        repo_digests: image["RepoDigests"].as_array().into_iter().flatten().map(text).collect(),
        arch: text(&image["Architecture"]),
        size: image["Size"].as_u64().unwrap_or_default(),
        tagged_at: jaco_model::WallMs::parse_rfc3339(&text(&image["Metadata"]["LastTagTime"])),
        built: false,
        exposed_ports: Some(EngineImage::ports_of(&image["Config"])),
        layout: Some(ImageLayout::of_config(&image["Config"])),
    }
}

/// Returns the image that a load could not unpack, and the reason. The containerd store reports
/// this as an ordinary line of a successful load.
fn unpack_error(output: &str) -> Option<(&str, &str)> {
    output.lines().find_map(|line| line.strip_prefix("Error unpacking image ")?.split_once(": "))
}

fn cache_tag(digest: &str) -> String {
    digest.replace(':', "-")
}
