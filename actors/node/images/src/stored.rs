//! Puts images into the content store. The caller writes the returned records to the state.

use crate::logins::is_short_lived;
use crate::{Images, failed, policy};
use jaco_model::entity::{ImagePin, StoredImage};
use jaco_model::image::canonical_reference;
use jaco_model::spec::{PullPolicy, ServiceSpec};
use jaco_model::view::EngineImage;
use jaco_model::{ContentId, ErrorCode, Fault, NodeId, WallMs};
use jaco_runtime::{PullFault, PullReason, ResolvedImage, WantedImage, check_archive, pin_of};
use jaco_views::ProjectFiles;
use std::io;

/// Exports that are remembered. A forgotten one only costs another `docker save`.
const EXPORTS_MAX: usize = 256;

impl Images {
    /// Stores an image of this node's engine, which must have `id` if that is given.
    pub async fn push(&self, reference: &str, id: Option<&str>) -> Result<StoredImage, Fault> {
        let image = self.engine().await?.local_image(reference).await.map_err(failed(reference))?;
        let image = image
            .filter(|image| id.is_none_or(|id| image.id == id))
            .ok_or_else(|| missing_image(reference))?;
        let archive = self.export(&image, &[]).await?;
        let stored = self.record(&pin_of(reference, &image), &image, archive).await?;
        Ok(StoredImage { pushed: true, ..stored })
    }

    /// Loads an uploaded archive into this node's engine, and stores each image in it.
    pub async fn load(&self, archive: ContentId) -> Result<Vec<StoredImage>, Fault> {
        let engine = self.engine().await?;
        let names = engine.load_images(self.store.clone().stream(archive.clone()).await?).await;
        self.store.release(archive).await?;
        let names = names.map_err(|fault| load_failed(&fault))?;
        let mut stored = Vec::new();
        for name in names {
            stored.push(self.push(&name, None).await?);
        }
        Ok(stored)
    }

    /// Loads the uploaded archive of one image without a name, and names it. Such an archive has the
    /// form of an export, so it is stored as it is, and is copied while the engine reads it.
    pub async fn load_unnamed(
        &self,
        reference: &str,
        archive: ContentId,
    ) -> Result<StoredImage, Fault> {
        let engine = self.engine().await?;
        let reader = self.open_archive(&archive).await?;
        // `record` repeats a copy that has failed, and reports the error.
        let (loaded, _) =
            tokio::join!(engine.load_as(reference, &reader), self.store.replicate(&archive));
        let image = loaded.map_err(|fault| load_failed(&fault))?;
        let stored = self.record(&pin_of(reference, &image), &image, archive).await?;
        Ok(StoredImage { pushed: true, ..stored })
    }

    /// Stores the image of an apply, if some node could not get it otherwise.
    ///
    /// # Errors
    /// `not_found` with the `image` if only the caller has it and has not uploaded it.
    pub async fn keep_available(
        &self,
        found: &ResolvedImage,
        service: &ServiceSpec,
        caller: &ProjectFiles,
    ) -> Result<Option<StoredImage>, Fault> {
        let state = self.state();
        let pin = &found.pin;
        let exact = found.pin.exact_name();
        if let Some(stored) = state.images.get(&pin.digest)
            && self.store.exists(&stored.content).await
        {
            let references = names(pin);
            // A confined token's image stays without a name, whoever applies it.
            if stored.deployment.is_some() || references.is_subset(&stored.references) {
                return Ok(None);
            }
            return Ok(Some(StoredImage { references, ..stored.as_ref().clone() }));
        }
        let callers = caller.images.get(&pin.reference).filter(|image| image.id == pin.digest);
        if let Some((image, upload)) = callers.zip(caller.content.get(&pin.digest)) {
            check_archive(&self.open_archive(upload).await?).await.map_err(archive_error(image))?;
            return self.record(pin, image, upload.clone()).await.map(Some);
        }
        let token = found.login.as_ref().filter(|login| is_short_lived(login));
        if let Some(login) = token {
            let image = WantedImage {
                pin: pin.clone(),
                policy: PullPolicy::Missing,
                platform: service.container.platform.clone(),
            };
            let engine = self.engine().await?;
            self.note_pulled(pin).await;
            engine
                .pull_image(image, std::slice::from_ref(login))
                .await
                .map_err(failed(&pin.reference))?;
        } else if !pin.local {
            return Ok(None);
        }
        match self.find(&exact).await? {
            Some(image) if token.is_some() || self.is_needed_elsewhere(pin, service).await => {
                let readers =
                    policy::next_readers(&state, self.cluster.me().as_ref(), pin, service);
                self.record(pin, &image, self.export(&image, &readers).await?).await.map(Some)
            }
            None if callers.is_some() => Err(missing_image(&pin.reference)),
            _ => Ok(None),
        }
    }

    async fn is_needed_elsewhere(&self, pin: &ImagePin, service: &ServiceSpec) -> bool {
        let state = self.state();
        let me = self.cluster.me();
        // A stored name must not keep pointing to the previous build.
        if state.image_by_reference(&pin.reference).is_some() {
            return true;
        }
        let unchecked = policy::unchecked_nodes(&state, me.as_ref(), pin, service);
        if unchecked.is_empty() {
            return false;
        }
        let copies = self.peer_copies(&pin.exact_name()).await;
        unchecked.iter().any(|node| copies.get(*node).is_none_or(Option::is_none))
    }

    /// Puts the archive of one of this engine's images into this node's store. The `readers` may
    /// fetch its new chunks meanwhile.
    pub(crate) async fn export(
        &self,
        image: &EngineImage,
        readers: &[NodeId],
    ) -> Result<ContentId, Fault> {
        let mut exports = self.exports.lock().await;
        if let Some(content) = exports.get(&image.id)
            && matches!(self.store.has(content).await, Ok(true))
        {
            return Ok(content.clone());
        }
        self.store.check_space(image.size).await?;
        let added = match self.export_layers(&image.id, readers).await {
            Ok(content) => Ok(content),
            Err(reason) => {
                tracing::debug!(image = image.id, %reason, "the whole image is read");
                self.store.add_stream(self.engine().await?.export_image(image)).await
            }
        };
        let content = added.map_err(|error| match error {
            jaco_content::Error::Io(error) => archive_error(image)(error),
            other => other.into(),
        })?;
        if exports.len() >= EXPORTS_MAX {
            exports.clear();
        }
        exports.insert(image.id.clone(), content.clone());
        Ok(content)
    }

    pub(crate) async fn record(
        &self,
        pin: &ImagePin,
        image: &EngineImage,
        content: ContentId,
    ) -> Result<StoredImage, Fault> {
        self.store.replicate(&content).await?;
        Ok(StoredImage { content, ..describe(pin, image) })
    }
}

/// Returns the record of an image, with empty content.
pub(crate) fn describe(pin: &ImagePin, image: &EngineImage) -> StoredImage {
    StoredImage {
        digest: pin.digest.clone(),
        local: pin.local,
        references: names(pin),
        content: ContentId::new(""),
        size: image.size,
        arch: image.arch.clone(),
        pushed: false,
        stored_at: WallMs(0),
        deployment: None,
    }
}

fn names(pin: &ImagePin) -> std::collections::BTreeSet<String> {
    [canonical_reference(&pin.reference)].into()
}

/// Converts an error of reading an archive, which [`check_archive`] may have rejected.
fn archive_error(image: &EngineImage) -> impl FnOnce(io::Error) -> Fault {
    move |error| {
        if error.kind() != io::ErrorKind::InvalidData {
            return jaco_content::Error::Io(error).into();
        }
        let message = format!(
            "{error}, so other nodes cannot use it; build or load the image again where it came \
             from, or let all nodes pull it from a registry"
        );
        failed(&image.id)(PullFault::new(PullReason::NotFound, message))
    }
}

fn load_failed(fault: &PullFault) -> Fault {
    let message = format!("Docker cannot load the archive: {}", fault.message);
    Fault::new(ErrorCode::ValidationFailed, message)
        .with("hint", "`docker save` writes one that it can")
}

pub(crate) fn missing_image(reference: &str) -> Fault {
    let fault =
        Fault::new(ErrorCode::NotFound, format!("Docker on the node has no image {reference}"));
    fault.with("kind", "image").with_image(reference)
}
