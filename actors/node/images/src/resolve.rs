//! Resolves a reference to a pin: a local build, else a pushed image, else the registry's image.

use crate::choice::{self, Candidates, Choice, fall_back, from_store, is_cacheable};
use crate::logins::is_short_lived;
use crate::{Images, failed};
use jaco_kit::Clock;
use jaco_model::view::EngineImage;
use jaco_model::{DeploymentName, Fault};
use jaco_runtime::{Lookup, ResolvedImage};
use jaco_views::ProjectFiles;

const CACHE_MS: u64 = 600_000;

pub(crate) struct Cached {
    lookup: Lookup,
    found: ResolvedImage,
    until: u64,
}

impl Images {
    /// Resolves the image of a service, with the credentials that its deployment may use.
    pub async fn resolve(
        &self,
        deployment: &DeploymentName,
        lookup: Lookup,
        caller: &ProjectFiles,
    ) -> Result<ResolvedImage, Fault> {
        let state = self.state();
        let reference = &lookup.reference.clone();
        let own = self.engine().await?.local_image(reference).await.map_err(failed(reference))?;
        let callers = caller.images.get(reference);
        let stored = choice::stored(&state, &lookup);
        let running = choice::running(&state, &lookup);
        let candidates = Candidates { reference, callers, nodes: own.as_ref(), stored, running };
        let logins = self.logins_for(deployment, reference, &caller.logins).await;
        let lookup = Lookup { logins, ..lookup.clone() };
        let (found, stored) = match candidates.choose() {
            Choice::Pushed(image) => {
                let warning = format!(
                    "the pushed {reference} is used and no registry is asked; `jaco image rm` ends that"
                );
                let warning = reference.contains('/').then_some(warning);
                return Ok(from_store(reference, image, warning));
            }
            Choice::Newer(image) => {
                let warning = format!(
                    "the cluster's {reference} is newer than the one here and is used; to deploy your own code instead, apply with --build, or send the image with `jaco image push`"
                );
                return Ok(from_store(reference, image, Some(warning)));
            }
            Choice::Build(image) => (self.look_up(&lookup, Some(image)).await, None),
            Choice::Registry(copy, stored) => (self.look_up_cached(lookup, copy).await, stored),
        };
        found.or_else(|fault| fall_back(reference, fault, stored))
    }

    pub(crate) async fn look_up(
        &self,
        lookup: &Lookup,
        copy: Option<&EngineImage>,
    ) -> Result<ResolvedImage, Fault> {
        let engine = self.engine().await?;
        let found = engine.resolve_image(lookup, copy).await.map_err(failed(&lookup.reference))?;
        // A public image does not depend on a token that happened to be there.
        let anonymous = Lookup { reference: lookup.reference.clone(), ..Lookup::default() };
        let is_public = found.login.as_ref().is_some_and(is_short_lived)
            && !lookup.reference.contains('@')
            && engine.resolve_image(&anonymous, None).await.is_ok();
        if is_public {
            return Ok(ResolvedImage { login: None, ..found });
        }
        Ok(found)
    }

    pub(crate) async fn look_up_cached(
        &self,
        lookup: Lookup,
        copy: Option<&EngineImage>,
    ) -> Result<ResolvedImage, Fault> {
        let now = Clock::since_boot();
        let key = Lookup { current: None, ..lookup.clone() };
        self.lookups.lock().await.retain(|cached| cached.until > now);
        // A follow may have moved the service past the remembered answer.
        let is_outdated = |cached: &Cached| {
            lookup.current.as_ref().is_some_and(|current| current.digest != cached.found.pin.digest)
        };
        self.lookups.lock().await.retain(|cached| cached.lookup != key || !is_outdated(cached));
        if let Some(cached) = self.lookups.lock().await.iter().find(|cached| cached.lookup == key) {
            return Ok(cached.found.clone());
        }
        let found = self.look_up(&lookup, copy).await?;
        if is_cacheable(&key, &found) {
            let cached = Cached { lookup: key, found: found.clone(), until: now + CACHE_MS };
            self.lookups.lock().await.push(cached);
        }
        Ok(found)
    }
}
