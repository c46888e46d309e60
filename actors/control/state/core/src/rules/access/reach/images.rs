//! The images and registry credentials that a confined token may use.

use super::{ReachItem, refuse_any};
use crate::{ServiceKey, State};
use jaco_model::access::Rights;
use jaco_model::entity::{ImagePin, StoredImage};
use jaco_model::image::{canonical_repository, familiar, is_under};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// Fails if a caller with `rights` is confined and pins an image of another deployment.
    pub fn check_pins(
        &self,
        rights: &Rights,
        deployment: &DeploymentName,
        pins: &BTreeMap<ServiceName, ImagePin>,
    ) -> Result<(), Fault> {
        if rights.deploys_all() {
            return Ok(());
        }
        refuse_any(deployment, self.foreign_images(deployment, pins))
    }

    pub(super) fn foreign_images(
        &self,
        deployment: &DeploymentName,
        pins: &BTreeMap<ServiceName, ImagePin>,
    ) -> BTreeSet<ReachItem> {
        let is_foreign = |pin: &&ImagePin| {
            let mut unknown = pin.digests().filter(|digest| !self.has_image(deployment, digest));
            unknown.any(|digest| pin.local || self.is_of_other_repository(pin, digest))
        };
        let foreign = pins.values().filter(is_foreign);
        foreign.map(|pin| ReachItem::new("image", &pin.reference)).collect()
    }

    /// Like [`State::check_pins`], for the image of one run. It also must not be pulled with a
    /// credential that the deployment does not use yet.
    pub(crate) fn check_run_image(
        &self,
        rights: &Rights,
        (deployment, service): &ServiceKey,
        pin: &ImagePin,
    ) -> Result<(), Fault> {
        self.check_pins(rights, deployment, &[(service.clone(), pin.clone())].into())?;
        if pin.local || rights.deploys_all() {
            return Ok(());
        }
        let withheld = self.withheld_credential(deployment, &pin.reference);
        refuse_any(deployment, withheld.into_iter().collect())
    }

    /// Fails if a caller with `rights` is confined, and storing `image` would move a name or replace
    /// another's image.
    pub(crate) fn check_stored_image(
        &self,
        rights: &Rights,
        image: &StoredImage,
    ) -> Result<(), Fault> {
        let is_own = image.deployment.as_ref().is_some_and(|owner| rights.deploys(owner))
            && self.images.get(&image.digest).is_none_or(|old| old.deployment == image.deployment);
        if rights.deploys_all() || is_own && image.references.is_empty() && !image.pushed {
            return Ok(());
        }
        let message = "a token for one deployment stores only that deployment's unnamed images";
        Err(Fault::new(ErrorCode::Forbidden, message).with_image(&image.digest))
    }

    /// Returns true if the cluster has the image, but not from the repository of `pin`. Nodes take
    /// any copy with the digest, and a registry of the caller's choice can answer with any digest.
    fn is_of_other_repository(&self, pin: &ImagePin, digest: &str) -> bool {
        let pins = self.revisions.values().flat_map(|record| record.images.values());
        let pins = pins.chain(self.runs.values().map(|run| &run.image));
        let pins = pins.filter(|pin| pin.digests().any(|pinned| pinned == digest));
        let stored = self.images.get(digest);
        let stored_names = stored.into_iter().flat_map(|image| &image.references);
        let names: Vec<_> = pins.map(|pin| &pin.reference).chain(stored_names).collect();
        let repository = canonical_repository(&pin.reference);
        (stored.is_some() || !names.is_empty())
            && !names.iter().any(|name| canonical_repository(name) == repository)
    }

    /// Returns true if a retained revision of the deployment runs the image, or its token stored it.
    pub fn has_image(&self, deployment: &DeploymentName, digest: &str) -> bool {
        self.images.get(digest).is_some_and(|image| image.deployment.as_ref() == Some(deployment))
            || self.own_pins(deployment).any(|pin| pin.digests().any(|pinned| pinned == digest))
    }

    /// Returns the pins of a deployment's retained revisions, newest first.
    pub fn own_pins(&self, name: &DeploymentName) -> impl Iterator<Item = &ImagePin> + use<'_> {
        self.kept_records(name).flat_map(|record| record.images.values())
    }

    /// Returns the repository of an image, if there is a stored credential for it and the
    /// deployment pulls nothing from there.
    pub fn withheld_credential(
        &self,
        deployment: &DeploymentName,
        reference: &str,
    ) -> Option<ReachItem> {
        let repository = canonical_repository(reference);
        let is_stored = self.credentials.keys().any(|key| {
            key.deployment.as_ref().is_none_or(|owner| owner == deployment)
                && is_under(reference, &key.registry)
        });
        // A build can have any name, so it proves nothing about the repository.
        let held = self.held_records(deployment);
        let mut pins = held.iter().flat_map(|record| record.images.values());
        let is_used =
            pins.any(|pin| !pin.local && canonical_repository(&pin.reference) == repository);
        let is_official = is_under(reference, "docker.io/library");
        (is_stored && !is_used && !is_official)
            .then(|| ReachItem::new("stored credential for", familiar(&repository)))
    }
}
