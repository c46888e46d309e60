//! Pins the images of an apply to digests, and selects those that other nodes will need.

use jaco_endpoints::view::{EngineImage, ProjectFiles, ResolveImage, Warning};
use jaco_images::{Lookup, ResolvedImage};
use jaco_model::entity::ImagePin;
use jaco_model::spec::{DeploymentSpec, PullPolicy, ServiceSpec};
use jaco_model::{ErrorCode, Fault, ServiceName, level};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns each reference that has to be resolved, once, with the first service that needs it.
pub(super) fn lookups<'a>(
    state: &State,
    spec: &'a DeploymentSpec,
    when: ResolveImage,
    caller: &ProjectFiles,
) -> Vec<(&'a ServiceName, Lookup)> {
    let mut lookups = Vec::new();
    for (name, service) in &spec.services {
        let lookup = lookup(state, spec, service, when);
        if kept(&lookup, when, caller).is_none()
            && !lookups.iter().any(|(_, it)| is_same(it, &lookup))
        {
            lookups.push((name, lookup));
        }
    }
    lookups
}

fn lookup(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    when: ResolveImage,
) -> Lookup {
    let container = &service.container;
    let current = state.current(&spec.name).and_then(|record| record.images.get(&service.name));
    Lookup {
        reference: container.image.clone(),
        policy: if when == ResolveImage::Never { PullPolicy::Never } else { container.pull_policy },
        platform: container.platform.clone(),
        current: current.filter(|pin| pin.reference == container.image).cloned(),
        logins: Vec::new(),
    }
}

/// Returns the current pin if it stays without a look-up.
fn kept<'a>(lookup: &'a Lookup, when: ResolveImage, caller: &ProjectFiles) -> Option<&'a ImagePin> {
    let is_built = caller.images.get(&lookup.reference).is_some_and(|it| it.built);
    lookup.current.as_ref().filter(|_| when != ResolveImage::Always && !is_built)
}

fn is_same(a: &Lookup, b: &Lookup) -> bool {
    (&a.reference, a.policy, &a.platform) == (&b.reference, b.policy, &b.platform)
}

/// The image of each service.
pub(super) struct Pins {
    found: BTreeMap<ServiceName, ResolvedImage>,
    pub(super) caller: Arc<ProjectFiles>,
}

impl Pins {
    /// Gives each service its image from the `answers` to [`lookups`].
    pub(super) fn new(
        state: &State,
        spec: &DeploymentSpec,
        when: ResolveImage,
        mut answers: Vec<(Lookup, ResolvedImage)>,
        caller: Arc<ProjectFiles>,
    ) -> Pins {
        let mut found = BTreeMap::new();
        for (name, service) in &spec.services {
            let lookup = lookup(state, spec, service, when);
            if let Some(pin) = kept(&lookup, when, &caller) {
                found.insert(name.clone(), pin.clone().into());
            } else if let Some((_, answer)) = answers.iter_mut().find(|it| is_same(&it.0, &lookup))
            {
                // Only the first service carries the warning and the credential.
                let mut image = std::mem::replace(answer, answer.pin.clone().into());
                let pin = &mut image.pin;
                if pin.local && state.feature_level() >= level::IMAGE_VARIANTS {
                    let built = built_variants(&caller, pin);
                    pin.variants = built.map(|(_, it)| (it.arch.clone(), it.id.clone())).collect();
                    if pin.variants.is_empty() {
                        pin.variants = known_variants(state, lookup.current.as_ref(), &pin.digest);
                    }
                }
                found.insert(name.clone(), image);
            }
        }
        Pins { found, caller }
    }

    pub(super) fn by_service(&self) -> BTreeMap<ServiceName, ImagePin> {
        self.found.iter().map(|(name, it)| (name.clone(), it.pin.clone())).collect()
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = Warning> {
        self.found
            .iter()
            .filter_map(|(name, it)| Some(warning(name, &it.pin, it.warning.as_ref()?)))
    }

    /// Returns the images that other nodes may need, each with a service that has its placement.
    pub(super) fn to_share<'a>(
        &self,
        level: u32,
        spec: &'a DeploymentSpec,
    ) -> Vec<(&'a ServiceSpec, ResolvedImage)> {
        let (mut shared, mut seen) = (Vec::new(), Vec::new());
        for (name, found) in self.with_variants().filter(|_| level >= level::COMPOSE) {
            // Services that share an image may need it on different nodes.
            let service = &spec.services[name];
            let usage = (found.pin.exact_name(), &service.placement);
            if !seen.contains(&usage) {
                seen.push(usage);
                shared.push((service, found));
            }
        }
        shared
    }

    /// Turns the failure to store an image into a warning, if this node or a registry still has it.
    pub(super) fn tolerate(
        &self,
        service: &ServiceName,
        pin: &ImagePin,
        fault: Fault,
    ) -> Result<Warning, Fault> {
        if fault.code == ErrorCode::NotFound || self.caller.content.contains_key(&pin.digest) {
            return Err(fault);
        }
        Ok(warning(service, pin, &format!("the cluster keeps no copy: {}", fault.message)))
    }

    /// Warns of the images that some node cannot use.
    pub(super) fn availability_warnings(
        &self,
        state: &State,
        spec: &DeploymentSpec,
    ) -> impl Iterator<Item = Warning> {
        self.found.iter().filter_map(|(name, ResolvedImage { pin, .. })| {
            Some(warning(name, pin, &availability_warning(state, &spec.services[name], pin)?))
        })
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestDaemon;
    use jaco_fixtures as fixtures;

    fn spec(images: &[(&str, &str)]) -> DeploymentSpec {
        let service = |(name, image): &(&str, &str)| {
            let mut service = fixtures::service(name, &[]);
            service.container.image = (*image).to_owned();
            service
        };
        fixtures::deployment("shop", &Vec::from_iter(images.iter().map(service)))
    }

    /// Answers each look-up with the digest `new` and a warning.
    fn pins(state: &State, spec: &DeploymentSpec, when: ResolveImage) -> Pins {
        let answers =
            lookups(state, spec, when, &ProjectFiles::default()).into_iter().map(|(_, lookup)| {
                let pin = ImagePin::registry(&lookup.reference, "new");
                (lookup, ResolvedImage { warning: Some("slow".to_owned()), ..pin.into() })
            });
        Pins::new(state, spec, when, answers.collect(), Arc::default())
    }

    #[test]
    fn each_reference_is_resolved_once_and_an_unchanged_one_only_on_request() {
        let daemon = TestDaemon::member_of(&["a"]);
        daemon.commit(fixtures::apply(spec(&[("a", "db"), ("b", "web:1")]))).unwrap();
        let (state, spec) = (daemon.state(), spec(&[("a", "db"), ("b", "web:2"), ("c", "web:2")]));
        for (when, asked, policy, digests) in [
            (ResolveImage::Always, "ab", PullPolicy::Missing, ["new", "new", "new"]),
            (ResolveImage::Changed, "b", PullPolicy::Missing, ["sha256:db", "new", "new"]),
            (ResolveImage::Never, "b", PullPolicy::Never, ["sha256:db", "new", "new"]),
        ] {
            let lookups = lookups(&state, &spec, when, &ProjectFiles::default());
            let pins = pins(&state, &spec, when);
            assert_eq!(lookups.iter().map(|(name, _)| name.as_str()).collect::<String>(), asked);
            assert!(lookups.iter().all(|(_, it)| it.policy == policy), "{lookups:?}");
            assert_eq!(
                Vec::from_iter(pins.by_service().into_values().map(|it| it.digest)),
                digests
            );
            assert_eq!(pins.warnings().count(), asked.len());
        }
        let images = [("db".to_owned(), EngineImage { built: true, ..Default::default() })].into();
        let builder = ProjectFiles { images, ..ProjectFiles::default() };
        assert_eq!(lookups(&state, &spec, ResolveImage::Changed, &builder).len(), 2);
    }

    #[test]
    fn an_image_is_shared_once_for_each_placement() {
        let mut spec = spec(&[("a", "web"), ("b", "web"), ("c", "web")]);
        spec.services.values_mut().next_back().unwrap().placement.hosts = vec!["a".into()];
        let pins = pins(&State::default(), &spec, ResolveImage::Always);
        for (level, expected) in [(level::COMPOSE, "ac"), (level::COMPOSE - 1, "")] {
            let shared = pins.to_share(level, &spec);
            assert_eq!(shared.iter().map(|(it, _)| it.name.as_str()).collect::<String>(), expected);
        }
    }

    #[test]
    fn a_failed_copy_stops_the_apply_if_only_the_caller_has_the_image() {
        let content = [("uploaded".to_owned(), "id".into())].into();
        let caller = Arc::new(ProjectFiles { content, ..ProjectFiles::default() });
        let pins = Pins { found: BTreeMap::new(), caller };
        for (digest, code, goes_on) in [
            ("built", ErrorCode::StorageLow, true),
            ("built", ErrorCode::NotFound, false),
            ("uploaded", ErrorCode::StorageLow, false),
        ] {
            let (pin, fault) = (ImagePin::registry("web", digest), Fault::new(code, "no"));
            assert_eq!(pins.tolerate(&"web".into(), &pin, fault).is_ok(), goes_on, "{digest}");
        }
    }
}
