//! Looks up a followed tag.

use crate::{Images, failed};
use jaco_image_follow_core::{FoundTag, TagLookup};
use jaco_model::data::ImageLayout;
use jaco_model::entity::ImagePin;
use jaco_model::image::familiar;
use jaco_model::spec::PullPolicy;
use jaco_model::{ErrorCode, Fault, level};
use jaco_runtime::{Lookup, WantedImage};
use jaco_views::ProjectFiles;

impl Images {
    /// Returns the digest that the registry has now. Unlike in an apply, no engine's copy and no earlier
    /// answer stands in for it.
    pub async fn look_up_tag(&self, tag: &TagLookup) -> Result<FoundTag, Fault> {
        let reference = familiar(&tag.reference);
        let lookup = Lookup {
            reference: tag.reference.clone(),
            platform: tag.platform.clone(),
            logins: self.logins_for(&tag.deployment, &tag.reference, &[]).await,
            ..Lookup::default()
        };
        let found = self.engine().await?.query_registry(&tag.reference, &lookup).await;
        let pin = found.map_err(failed(reference))?.pin;
        if tag.is_confined && self.is_other_image(&self.state(), &tag.deployment, &pin).await? {
            let message =
                format!("{reference}: the registry names an image that was built on a node");
            return Err(Fault::new(ErrorCode::Forbidden, message).with_image(reference));
        }
        let equal_digests = self.find_equal_digests(tag, &pin.digest).await?;
        let mut found = FoundTag { digest: pin.digest, equal_digests, ..FoundTag::default() };
        for digest in tag.unread_digests(&self.state(), &found) {
            found.layouts.insert(digest.clone(), self.read_layout(tag, &digest).await?);
        }
        Ok(found)
    }

    async fn read_layout(&self, tag: &TagLookup, digest: &str) -> Result<ImageLayout, Fault> {
        let reference = familiar(&tag.reference);
        let image = WantedImage {
            pin: ImagePin::registry(reference, digest),
            policy: PullPolicy::Missing,
            platform: tag.platform.clone(),
        };
        let caller = ProjectFiles::default();
        let layout = self.read_config(&tag.deployment, image, &caller, true, |image| image.layout);
        let layout = layout.await?.ok_or_else(|| {
            let message = format!("{reference}: the image was removed before it could be read");
            Fault::new(ErrorCode::ImagePullFailed, message).with_image(reference)
        })?;
        // The state stores this layout, and older nodes would drop these fields.
        let is_stored = self.state().feature_level() >= level::C_LIBRARIES;
        let c_library = if is_stored { layout.c_library } else { None };
        Ok(ImageLayout { postgres_major: None, c_library, ..layout })
    }
}
