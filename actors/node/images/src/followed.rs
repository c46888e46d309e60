//! Looks up a followed tag.

use crate::{Images, failed};
use jaco_image_follow_core::TagLookup;
use jaco_model::image::familiar;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::Lookup;

impl Images {
    /// Returns the digest that the registry has now. Unlike in an apply, no engine's copy and no earlier
    /// answer stands in for it.
    pub async fn look_up_tag(&self, tag: &TagLookup) -> Result<String, Fault> {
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
            return Err(Fault::new(ErrorCode::Forbidden, message).with("image", reference));
        }
        Ok(pin.digest)
    }
}
