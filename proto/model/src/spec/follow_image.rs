//! The setting `x-jaco.follow_image`. It is not part of the spec hash.

use super::{DeploymentSpec, ServiceSpec};
use crate::image::canonical_reference;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The look-ups of a tag. They count for all services of the deployment with that reference.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowImage {
    /// The times, as [`crate::timetable::Timetable`] parses them.
    pub schedule: String,
    pub timezone: String,
    /// True if a new image only raises an alert.
    pub notify: bool,
}

impl DeploymentSpec {
    /// Returns the setting of each followed image, by canonical reference.
    pub fn followed_images(&self) -> BTreeMap<String, &FollowImage> {
        let followed = self.services.values().filter_map(|service| {
            let setting = service.follow_image.as_ref()?;
            Some((canonical_reference(&service.container.image), setting))
        });
        followed.collect()
    }

    /// Returns the enabled services whose image has this canonical reference.
    pub fn services_with_image(&self, reference: &str) -> Vec<&ServiceSpec> {
        let has_image =
            |service: &&ServiceSpec| canonical_reference(&service.container.image) == reference;
        self.services.values().filter(has_image).collect()
    }
}
