//! Images for a token that deploys only some deployments: from registries, from the deployment's
//! revisions, and from its own uploads. No engine's image and no stored name counts.
//!
//! The id that such a caller gives for a build is only a claim, and nodes take any image that has a
//! pinned digest. The build is therefore pinned and stored under a digest that is derived from the
//! deployment and the id, which no other image can have.

use crate::choice::{self, Candidates, Choice};
use crate::stored::missing_image;
use crate::{Images, failed, nameless};
use jaco_model::entity::{ImagePin, StoredImage};
use jaco_model::error::PullReason;
use jaco_model::image::is_under;
use jaco_model::spec::{PullPolicy, ServiceSpec};
use jaco_model::view::EngineImage;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_runtime::{Lookup, ResolvedImage, pin_of};
use jaco_state::{ReachItem, State, beyond_reach};
use jaco_views::ProjectFiles;
use std::collections::BTreeSet;
use std::io;

/// The end of a derived digest, which tells it from a real one.
const DERIVED: &str = "0000000000000000";
const SOURCES: &str = "the scope of one deployment allows images only from a registry (check the \
                       name and the login), from its revisions, or from `apply --build`";

impl Images {
    /// Like [`Images::resolve`].
    pub async fn resolve_confined(
        &self,
        deployment: &DeploymentName,
        mut lookup: Lookup,
        caller: &ProjectFiles,
    ) -> Result<ResolvedImage, Fault> {
        let state = self.state();
        let reference = &lookup.reference.clone();
        let withheld = state.withheld_credential(deployment, reference);
        lookup.logins = match withheld {
            None => self.logins_for(deployment, reference, &caller.logins).await,
            Some(_) => {
                let sent =
                    caller.logins.iter().filter(|login| is_under(reference, &login.registry));
                sent.cloned().collect()
            }
        };
        let mut earlier = lookup.current.iter().chain(state.own_pins(deployment));
        let own =
            earlier.find(|pin| pin.reference == *reference && (pin.local || withheld.is_none()));
        let stored = own.filter(|pin| pin.local).and_then(|pin| state.images.get(&pin.digest));
        let candidates = Candidates {
            reference,
            callers: caller.images.get(reference),
            nodes: None,
            stored: stored.map(AsRef::as_ref),
            running: choice::running(&state, &lookup),
        };
        match (candidates.choose(), own) {
            (Choice::Build(image), _) => {
                if let Some(mut found) = self.as_build(&lookup, image).await {
                    found.pin.digest = build_digest(&state, deployment, &image.id);
                    return Ok(found);
                }
            }
            (Choice::Pushed(_) | Choice::Newer(_), Some(own)) => return Ok(own.clone().into()),
            _ => {}
        }
        let is_fixed = reference.contains('@') || reference.starts_with("sha256:");
        let has_registry = lookup.policy != PullPolicy::Never && !reference.starts_with("sha256:");
        match own {
            Some(own) if is_fixed || !has_registry => return Ok(own.clone().into()),
            None if !has_registry => return Err(not_its_own(deployment, reference)),
            _ => {}
        }
        match self.ask_registry(&lookup).await {
            Ok(found) if self.is_other_image(&state, deployment, &found.pin).await? => {
                Err(not_its_own(deployment, reference))
            }
            Ok(found) => Ok(found),
            Err(fault) => fall_back(deployment, fault, own, withheld),
        }
    }

    /// Returns the caller's image if it is a build, and not a copy of the registry's.
    async fn as_build(&self, lookup: &Lookup, image: &EngineImage) -> Option<ResolvedImage> {
        let found = self.look_up(lookup, Some(image)).await.ok()?;
        (found.pin.local && found.pin.digest == image.id).then_some(found)
    }

    /// Resolves a reference in its registry. A digest too, so that knowing one is not enough.
    async fn ask_registry(&self, lookup: &Lookup) -> Result<ResolvedImage, Fault> {
        let reference = &lookup.reference;
        let Some((_, digest)) = reference.split_once('@') else {
            return self.look_up_cached(lookup.clone(), None).await;
        };
        let found = self.engine().await?.query_registry(reference, lookup).await;
        let pin = ImagePin::registry(reference, digest);
        Ok(ResolvedImage { pin, ..found.map_err(failed(reference))? })
    }

    /// Returns true if a registry has answered with the id of an engine's image from elsewhere.
    pub(crate) async fn is_other_image(
        &self,
        state: &State,
        deployment: &DeploymentName,
        pin: &ImagePin,
    ) -> Result<bool, Fault> {
        // `State::check_pins` judges the images of revisions.
        if state.has_image(deployment, &pin.digest) || !state.image_users(&pin.digest).is_empty() {
            return Ok(false);
        }
        let exact = pin.exact_name();
        let copies = self.peer_copies(&exact).await.into_values();
        let mut copies = copies.chain([self.find(&exact).await?]).flatten();
        Ok(copies.any(|copy| copy.id == pin.digest && pin_of(&pin.reference, &copy).local))
    }

    /// Like [`Images::keep_available`], for a `caller` from [`with_build_digests`]. The record has no
    /// reference, and never replaces another's.
    pub async fn keep_confined(
        &self,
        deployment: &DeploymentName,
        found: &ResolvedImage,
        service: &ServiceSpec,
        caller: &ProjectFiles,
    ) -> Result<Option<StoredImage>, Fault> {
        let state = self.state();
        let pin = &found.pin;
        let deployment = Some(deployment.clone());
        if let Some(stored) = state.images.get(&pin.digest)
            && (stored.deployment != deployment || self.store.exists(&stored.content).await)
        {
            return Ok(None);
        }
        let built = caller.images.get(&pin.reference).filter(|image| image.id == pin.digest);
        let stored = match built {
            Some(image) if pin.digest.ends_with(DERIVED) => {
                let upload = caller.content.get(&pin.digest);
                let upload = upload.ok_or_else(|| missing_image(&pin.reference))?.clone();
                let content = self.store.rewrite(upload, nameless::rewrite).await;
                Some(self.record(pin, image, content.map_err(unreadable(pin))?).await?)
            }
            _ if pin.local => None,
            _ => self.keep_available(found, service, &ProjectFiles::default()).await?,
        };
        Ok(stored.map(|record| StoredImage { references: BTreeSet::new(), deployment, ..record }))
    }
}

/// Returns the caller's files with each image under the digest by which its build is pinned.
pub fn with_build_digests(
    state: &State,
    deployment: &DeploymentName,
    caller: &ProjectFiles,
) -> ProjectFiles {
    let mut files = caller.clone();
    for image in files.images.values_mut() {
        let upload = caller.content.get(&image.id);
        image.id = build_digest(state, deployment, &image.id);
        files.content.extend(upload.map(|upload| (image.id.clone(), upload.clone())));
    }
    files
}

/// Returns the digest of a build. One that the deployment runs keeps its id, so that the token's
/// apply replaces no container.
fn build_digest(state: &State, deployment: &DeploymentName, id: &str) -> String {
    if state.own_pins(deployment).any(|pin| pin.local && pin.digests().any(|digest| digest == id)) {
        return id.to_owned();
    }
    let hash = blake3::hash(format!("{deployment}/{id}").as_bytes()).to_hex();
    format!("sha256:{}{DERIVED}", &hash[DERIVED.len()..])
}

/// Answers a failed look-up with the deployment's own image, or says what the token lacks.
fn fall_back(
    deployment: &DeploymentName,
    fault: Fault,
    own: Option<&ImagePin>,
    withheld: Option<ReachItem>,
) -> Result<ResolvedImage, Fault> {
    match (fault.pull_reason(), own, withheld) {
        (Some(PullReason::NoPlatform), ..) => Err(fault),
        (_, Some(own), _) => {
            let warning = format!("{}; the deployment's image is kept", fault.message);
            Ok(ResolvedImage { warning: Some(warning), ..own.clone().into() })
        }
        (Some(PullReason::Auth), None, Some(withheld)) => {
            Err(beyond_reach(deployment, &[withheld]))
        }
        _ => Err(fault.with("hint", SOURCES)),
    }
}

fn unreadable(pin: &ImagePin) -> impl FnOnce(jaco_content::Error) -> Fault {
    move |error| match error {
        jaco_content::Error::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
            let fault =
                Fault::new(ErrorCode::ValidationFailed, format!("{}: {error}", pin.reference));
            fault.with("hint", "build the image again, or push it to a registry")
        }
        other => other.into(),
    }
}

fn not_its_own(deployment: &DeploymentName, reference: &str) -> Fault {
    let fault = beyond_reach(deployment, &[ReachItem::new("image", reference)]);
    Fault { message: format!("{}; {SOURCES}", fault.message), ..fault }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claimed_id_gives_a_digest_that_only_its_deployment_has() {
        let state = State::default();
        let id = format!("sha256:{}", "ab".repeat(32));
        let [shop, blog] = ["shop", "blog"].map(|name| build_digest(&state, &name.into(), &id));
        assert!(shop != blog && shop != id && shop.len() == id.len(), "{shop}");
        assert_ne!(build_digest(&state, &"shop".into(), &blog), blog);
    }

    #[test]
    fn only_a_denied_look_up_is_blamed_on_a_withheld_credential() {
        let own = ImagePin::registry("app", "v1");
        for (reason, own, withheld, expected) in [
            ("auth", None, true, Err(ErrorCode::Forbidden)),
            ("auth", None, false, Err(ErrorCode::ImagePullFailed)),
            ("network", None, true, Err(ErrorCode::ImagePullFailed)),
            ("no_platform", Some(&own), false, Err(ErrorCode::ImagePullFailed)),
            ("not_found", Some(&own), false, Ok("v1".to_owned())),
        ] {
            let fault = Fault::new(ErrorCode::ImagePullFailed, "no").with("reason", reason);
            let withheld = withheld.then(|| ReachItem::new("stored credential for", "app"));
            let found = fall_back(&"shop".into(), fault, own, withheld);
            assert_eq!(
                found.map(|found| found.pin.digest).map_err(|fault| fault.code),
                expected,
                "{reason}"
            );
        }
    }
}
