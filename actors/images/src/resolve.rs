//! From a reference to a pin: a local build, else a pushed image, else the registry's.

use crate::{Images, failed};
use jaco_kit::Clock;
use jaco_model::entity::{ImagePin, StoredImage};
use jaco_model::image::is_under;
use jaco_model::spec::PullPolicy;
use jaco_model::view::{EngineImage, ProjectFiles};
use jaco_model::{DeploymentName, Fault};
use jaco_runtime::{Lookup, ResolvedImage, pin_of};

/// The only images whose look-ups are cached. They count against Docker Hub's allowance, and unlike
/// with others the user cannot have pushed one a moment ago.
const OFFICIAL: &str = "docker.io/library";
const CACHE_MS: u64 = 600_000;

pub(crate) struct Cached {
    lookup: Lookup,
    found: ResolvedImage,
    until: u64,
}

impl Images {
    /// Resolves the image of a service, with the credentials that are due to it.
    pub async fn resolve(
        &self,
        deployment: &DeploymentName,
        lookup: Lookup,
        caller: &ProjectFiles,
    ) -> Result<ResolvedImage, Fault> {
        let (state, reference) = (self.state(), &lookup.reference.clone());
        let own = self.engine()?.local_image(reference).await.map_err(failed(reference))?;
        let stored = state.image_called(reference);
        let pushed = stored.filter(|it| it.pushed);
        let may_be_built = |image: &&EngineImage| pin_of(reference, image).digest == image.id;
        let built =
            [caller.images.get(reference), own.as_ref()].into_iter().flatten().find(may_be_built);
        if let Some(image) = pushed.filter(|it| built.is_none_or(|built| built.id == it.digest)) {
            let warning = format!(
                "the pushed {reference} is used and no registry is asked; `jaco image rm` ends that"
            );
            return Ok(from_store(reference, image, reference.contains('/').then_some(warning)));
        }
        let logins = self.logins_for(deployment, reference, &caller.logins).await;
        let lookup = Lookup { logins, ..lookup };
        // An old build of this name does not stand in for the registry's image that has replaced it.
        let stored = stored.filter(|it| {
            lookup.current.as_ref().is_none_or(|pin| pin.local || pin.digest == it.digest)
        });
        let found = match built {
            None if is_under(reference, OFFICIAL) && lookup.policy == PullPolicy::Missing => {
                self.look_up_cached(lookup, own.as_ref()).await
            }
            _ => self.look_up(&lookup, built.or(own.as_ref())).await,
        };
        match (found, stored) {
            (Err(fault), Some(image)) => Ok(from_store(
                reference,
                image,
                Some(format!("{}; the cluster's copy is used", fault.message)),
            )),
            (Err(fault), None) if fault.detail("reason") == Some("auth") => Err(fault.with(
                "hint",
                "check the name; a private image needs `docker login` or `jaco registry login`",
            )),
            (found, _) => found,
        }
    }

    async fn look_up(
        &self,
        lookup: &Lookup,
        copy: Option<&EngineImage>,
    ) -> Result<ResolvedImage, Fault> {
        self.engine()?.resolve_image(lookup, copy).await.map_err(failed(&lookup.reference))
    }

    async fn look_up_cached(
        &self,
        lookup: Lookup,
        copy: Option<&EngineImage>,
    ) -> Result<ResolvedImage, Fault> {
        let (now, key) = (Clock::since_boot(), Lookup { current: None, ..lookup.clone() });
        self.lookups.lock().await.retain(|it| it.until > now);
        if let Some(cached) = self.lookups.lock().await.iter().find(|it| it.lookup == key) {
            return Ok(cached.found.clone());
        }
        let found = self.look_up(&lookup, copy).await?;
        if found.warning.is_none() {
            self.lookups.lock().await.push(Cached {
                lookup: key,
                found: found.clone(),
                until: now + CACHE_MS,
            });
        }
        Ok(found)
    }
}

fn from_store(reference: &str, image: &StoredImage, warning: Option<String>) -> ResolvedImage {
    let pin = ImagePin {
        reference: reference.to_owned(),
        digest: image.digest.clone(),
        local: image.local,
    };
    ResolvedImage { warning, ..pin.into() }
}
