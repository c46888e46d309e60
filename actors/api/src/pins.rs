//! Pins the images of an apply to digests, and makes them available to every node.

use crate::context::Api;
use crate::request::RequestContext;
use crate::response::ApiResult;
use jaco_images::{Lookup, ResolvedImage};
use jaco_model::command::ResourceChange;
use jaco_model::entity::ImagePin;
use jaco_model::spec::{DeploymentSpec, PullPolicy, ServiceSpec};
use jaco_model::view::{EngineImage, ProjectFiles, ResolveImage, Warning};
use jaco_model::{ErrorCode, Fault, ServiceName, level};
use jaco_state::State;
use std::collections::BTreeMap;

/// The image of each service.
pub(crate) struct Pins {
    found: BTreeMap<ServiceName, ResolvedImage>,
    caller: ProjectFiles,
}

impl Pins {
    /// Resolves each reference once. It changes nothing.
    pub(crate) async fn resolve(
        api: &Api,
        state: &State,
        spec: &DeploymentSpec,
        when: ResolveImage,
        caller: ProjectFiles,
    ) -> Result<Pins, Fault> {
        let (mut found, mut answers) = (BTreeMap::new(), BTreeMap::new());
        for ServiceSpec { name, container, .. } in spec.services.values() {
            let old = state.current(&spec.name).and_then(|record| record.images.get(name));
            let old = old.filter(|pin| pin.reference == container.image).cloned();
            if let Some(pin) = old.clone().filter(|_| when != ResolveImage::Always) {
                found.insert(name.clone(), pin.into());
                continue;
            }
            let policy =
                if when == ResolveImage::Never { PullPolicy::Never } else { container.pull_policy };
            let key = (&container.image, policy, &container.platform);
            let mut image: ResolvedImage = match answers.get(&key) {
                Some(pin) => ImagePin::clone(pin).into(),
                None => {
                    let lookup = Lookup {
                        reference: container.image.clone(),
                        policy,
                        platform: container.platform.clone(),
                        current: old.clone(),
                        ..Lookup::default()
                    };
                    api.backend
                        .images()?
                        .resolve(&spec.name, lookup, &caller)
                        .await
                        .map_err(|fault| fault.with("service", name))?
                }
            };
            answers.insert(key, image.pin.clone());
            if image.pin.local && state.feature_level() >= level::IMAGE_VARIANTS {
                let built = built_variants(&caller, &image.pin);
                image.pin.variants =
                    built.map(|(_, it)| (it.arch.clone(), it.id.clone())).collect();
                if image.pin.variants.is_empty() {
                    image.pin.variants = known_variants(state, old.as_ref(), &image.pin.digest);
                }
            }
            found.insert(name.clone(), image);
        }
        Ok(Pins { found, caller })
    }

    pub(crate) fn by_service(&self) -> BTreeMap<ServiceName, ImagePin> {
        self.found.iter().map(|(name, it)| (name.clone(), it.pin.clone())).collect()
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = Warning> {
        self.found
            .iter()
            .filter_map(|(name, it)| Some(warning(name, &it.pin, it.warning.as_ref()?)))
    }

    /// Stores the credentials and images that other nodes will need. Warns of those that some cannot use.
    pub(crate) async fn share(
        &self,
        api: &Api,
        request: &RequestContext,
        spec: &DeploymentSpec,
    ) -> ApiResult<Vec<Warning>> {
        let (images, state, mut seen) = (api.backend.images()?, api.state()?, Vec::new());
        let shared = self.with_variants().filter(|_| state.feature_level() >= level::COMPOSE);
        let mut warnings = Vec::new();
        for (name, found) in shared {
            // Services that share an image may need it on different nodes.
            let usage = (found.pin.exact_name(), &spec.services[name].placement);
            if seen.contains(&usage) {
                continue;
            }
            seen.push(usage);
            // Only one that has just worked: a colleague's stale login must not replace a good one.
            if let Some(login) = found.login.as_ref().filter(|it| self.caller.logins.contains(it)) {
                let new = images.seal(login, Some(spec.name.clone())).await?;
                if api.state()?.credentials.get(&new.key).is_none_or(|old| {
                    (&old.username, &old.content) != (&new.username, &new.content)
                }) {
                    api.propose_extra(request, ResourceChange::StoreCredential(new).into()).await?;
                }
            }
            match images.keep_available(&found, &spec.services[name], &self.caller).await {
                Ok(Some(image)) => {
                    api.propose_extra(request, ResourceChange::StoreImage(image).into()).await?
                }
                Ok(None) => {}
                Err(fault)
                    if fault.code == ErrorCode::NotFound
                        || self.caller.content.contains_key(&found.pin.digest) =>
                {
                    return Err(fault.into());
                }
                // This node or the registry still has it.
                Err(fault) => warnings.push(warning(
                    name,
                    &found.pin,
                    &format!("the cluster keeps no copy: {}", fault.message),
                )),
            }
        }
        let state = api.state()?;
        for (name, ResolvedImage { pin, .. }) in &self.found {
            warnings.extend(
                availability_warning(&state, &spec.services[name], pin)
                    .map(|text| warning(name, pin, &text)),
            );
        }
        Ok(warnings)
    }

    /// Returns each service's image, followed by the variants that the caller has just built.
    fn with_variants(&self) -> impl Iterator<Item = (&ServiceName, ResolvedImage)> {
        self.found.iter().flat_map(|(name, found)| {
            let variants = built_variants(&self.caller, &found.pin)
                .filter(|(_, image)| found.pin.variants.get(&image.arch) == Some(&image.id))
                .map(|(tag, image)| {
                    ImagePin { reference: tag.clone(), ..found.pin.for_arch(&image.arch) }.into()
                });
            std::iter::once(found.clone()).chain(variants).map(move |it| (name, it))
        })
    }
}

/// Returns the caller's builds of an image for other architectures, each with its reference.
fn built_variants<'a>(
    caller: &'a ProjectFiles,
    pin: &ImagePin,
) -> impl Iterator<Item = (&'a String, &'a EngineImage)> + use<'a> {
    let references =
        caller.variants.as_ref().and_then(|it| it.get(&pin.reference)).into_iter().flatten();
    references.filter_map(|it| caller.images.get_key_value(it))
}

/// Returns the variants that an earlier apply has built with an image. After a rollback, or for a
/// new service, they are in another revision than the `current` pin.
fn known_variants(
    state: &State,
    current: Option<&ImagePin>,
    digest: &str,
) -> BTreeMap<String, String> {
    let has_them = |pin: &&ImagePin| pin.digest == digest && !pin.variants.is_empty();
    let kept = state
        .revisions
        .values()
        .filter_map(|it| Some((it.applied_at, it.images.values().find(has_them)?)));
    let newest = kept.max_by_key(|(at, _)| *at).map(|(_, pin)| pin);
    // The current pin wins even without variants: gaining some would replace its containers.
    current
        .filter(|pin| pin.digest == digest)
        .or(newest)
        .map(|pin| pin.variants.clone())
        .unwrap_or_default()
}

/// Returns a warning if some node cannot use the cluster's copy of an image.
fn availability_warning(state: &State, service: &ServiceSpec, pin: &ImagePin) -> Option<String> {
    if pin.local && state.feature_level() < level::COMPOSE && state.nodes.len() > 1 {
        return Some(format!(
            "below feature level {}, every node's engine must have {}",
            level::COMPOSE,
            pin.reference
        ));
    }
    // `platform` already keeps the service off the other nodes.
    let arch =
        &state.images.get(&pin.digest).filter(|_| service.container.platform.is_none())?.arch;
    let node = state
        .nodes
        .values()
        .filter(|it| !pin.variants.contains_key(&it.facts.platform.arch))
        .find(|it| service.placement.admits(it) && it.facts.platform.arch != *arch)?;
    Some(format!(
        "the cluster's copy of {} is for {arch}, and {} is {}; `platform` or a constraint keeps the service away",
        pin.reference, node.name, node.facts.platform.arch
    ))
}

fn warning(service: &ServiceName, pin: &ImagePin, text: &str) -> Warning {
    Fault::new(ErrorCode::ImagePullFailed, format!("services.{service}.image: {text}"))
        .with("image", &pin.reference)
}
