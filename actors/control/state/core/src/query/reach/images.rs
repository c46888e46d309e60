//! The images and registry credentials that a confined token may use.

use super::{ReachItem, refuse_any};
use crate::{ServiceKey, State};
use jaco_model::access::Rights;
use jaco_model::entity::{ImagePin, StoredImage};
use jaco_model::image::{canonical_repository, familiar, is_under};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use std::collections::BTreeMap;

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
        let is_foreign = |pin: &&ImagePin| {
            let mut unknown = pin.digests().filter(|it| !self.has_image(deployment, it));
            unknown.any(|digest| pin.local || self.is_of_other_repository(pin, digest))
        };
        let foreign = pins.values().filter(is_foreign);
        refuse_any(deployment, foreign.map(|it| ReachItem::new("image", &it.reference)).collect())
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
        let withheld = self.withheld_credential(deployment, &pin.reference);
        let added = withheld.filter(|_| !pin.local && !rights.deploys_all());
        refuse_any(deployment, added.into_iter().collect())
    }

    /// Fails if a caller with `rights` is confined, and storing `image` would move a name or replace
    /// another's image.
    pub(crate) fn check_stored_image(
        &self,
        rights: &Rights,
        image: &StoredImage,
    ) -> Result<(), Fault> {
        let is_own = image.deployment.as_ref().is_some_and(|it| rights.deploys(it))
            && self.images.get(&image.digest).is_none_or(|old| old.deployment == image.deployment);
        if rights.deploys_all() || is_own && image.references.is_empty() && !image.pushed {
            return Ok(());
        }
        let message = "a token for one deployment stores only that deployment's unnamed images";
        Err(Fault::new(ErrorCode::Forbidden, message).with("image", &image.digest))
    }

    /// Returns true if the cluster has the image, but not from the repository of `pin`. Nodes take
    /// any copy with the digest, and a registry of the caller's choice can answer with any digest.
    fn is_of_other_repository(&self, pin: &ImagePin, digest: &str) -> bool {
        let pins = self.revisions.values().flat_map(|it| it.images.values());
        let pins = pins.chain(self.runs.values().map(|it| &it.image));
        let pins = pins.filter(|it| it.digests().any(|it| it == digest));
        let stored = self.images.get(digest);
        let stored_names = stored.into_iter().flat_map(|it| &it.references);
        let names: Vec<_> = pins.map(|it| &it.reference).chain(stored_names).collect();
        let repository = canonical_repository(&pin.reference);
        (stored.is_some() || !names.is_empty())
            && !names.iter().any(|it| canonical_repository(it) == repository)
    }

    /// Returns true if a retained revision of the deployment runs the image, or its token stored it.
    pub fn has_image(&self, deployment: &DeploymentName, digest: &str) -> bool {
        self.images.get(digest).is_some_and(|it| it.deployment.as_ref() == Some(deployment))
            || self.own_pins(deployment).any(|pin| pin.digests().any(|it| it == digest))
    }

    /// Returns the pins of a deployment's retained revisions, newest first.
    pub fn own_pins(&self, name: &DeploymentName) -> impl Iterator<Item = &ImagePin> + use<'_> {
        self.kept_records(name).flat_map(|it| it.images.values())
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
            key.deployment.as_ref().is_none_or(|it| it == deployment)
                && is_under(reference, &key.registry)
        });
        // A build can have any name, so it proves nothing about the repository.
        let held = self.held_records(deployment);
        let mut pins = held.iter().flat_map(|record| record.images.values());
        let is_used = pins.any(|it| !it.local && canonical_repository(&it.reference) == repository);
        let is_official = is_under(reference, "docker.io/library");
        (is_stored && !is_used && !is_official)
            .then(|| ReachItem::new("stored credential for", familiar(&repository)))
    }
}
