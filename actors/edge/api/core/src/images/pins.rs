//! Pins the images of an apply to digests, and selects those that other nodes will need.

use super::platform;
use crate::facts::{Facts, FoundImage, ImageQuery, Need, Undecided};
use jaco_endpoints::view::{EngineImage, ProjectFiles, ResolveImage, Warning};
use jaco_model::access::Rights;
use jaco_model::entity::{ImagePin, StoredImage};
use jaco_model::image::canonical_reference;
use jaco_model::spec::{DeploymentSpec, PullPolicy, ServiceSpec};
use jaco_model::{ErrorCode, Fault, ServiceName};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The image of each service.
#[derive(Clone, Debug)]
pub struct Pins {
    found: BTreeMap<ServiceName, FoundImage>,
    /// The services that keep their deployed image, whatever their tag points to.
    keeping: BTreeSet<ServiceName>,
    /// The caller's images and credentials.
    pub caller: Arc<ProjectFiles>,
}

/// Resolves the image of each service, and checks that a caller with `rights` may use it.
pub fn pin(
    facts: &Facts,
    rights: &Rights,
    spec: &DeploymentSpec,
    caller: &Arc<ProjectFiles>,
    when: ResolveImage,
) -> Result<Pins, Undecided> {
    let state = &*facts.state;
    let lookups = lookups(state, spec, when, caller);
    let mut answers = Vec::new();
    for (index, (service, query)) in lookups.iter().enumerate() {
        let Some(answer) = facts.images.get(query) else {
            let open = lookups[index..].iter().map(|(_, query)| query.clone());
            return Err(Need::Images(open.collect()).into());
        };
        let image = answer.clone().map_err(|fault| fault.with_service(service))?;
        answers.push((query.clone(), image));
    }
    let pins = Pins::new(state, spec, when, answers, caller.clone());
    // A build is checked by the state machine, once it is stored.
    let mut pulled = pins.by_service();
    pulled.retain(|_, pin| !pin.local);
    state.check_pins(rights, &spec.name, &pulled)?;
    Ok(pins)
}

/// Returns each reference that has to be resolved, once, with the first service that needs it.
fn lookups<'a>(
    state: &State,
    spec: &'a DeploymentSpec,
    when: ResolveImage,
    caller: &ProjectFiles,
) -> Vec<(&'a ServiceName, ImageQuery)> {
    let mut lookups = Vec::new();
    for (name, service) in &spec.services {
        let query = query(state, spec, service, when);
        let is_listed = lookups.iter().any(|(_, listed)| is_same(listed, &query));
        if kept(&query, when, caller).is_none() && !is_listed {
            lookups.push((name, query));
        }
    }
    lookups
}

fn query(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    when: ResolveImage,
) -> ImageQuery {
    let container = &service.container;
    ImageQuery {
        reference: container.image.clone(),
        policy: if when == ResolveImage::Never { PullPolicy::Never } else { container.pull_policy },
        platform: container.platform.clone(),
        current: current_pin(state, spec, service).cloned(),
    }
}

/// A service that is new to a followed tag has the pin of the others. The follow updates them all
/// together, and may be holding back what the registry has.
fn current_pin<'a>(
    state: &'a State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Option<&'a ImagePin> {
    let record = state.current(&spec.name)?;
    let image = &service.container.image;
    let has_reference = |pin: &&ImagePin| pin.reference == *image;
    let own = record.images.get(&service.name).filter(has_reference);
    if own.is_none() && state.followed_image(&spec.name, &canonical_reference(image)).is_some() {
        return record.images.values().find(has_reference);
    }
    own
}

/// Returns the current pin if it stays without a look-up.
fn kept<'a>(
    query: &'a ImageQuery,
    when: ResolveImage,
    caller: &ProjectFiles,
) -> Option<&'a ImagePin> {
    let is_looked_up = matches!(when, ResolveImage::Always | ResolveImage::Newest);
    if is_looked_up || is_built(caller, &query.reference) {
        return None;
    }
    query.current.as_ref()
}

/// Returns true if this apply has built the image.
pub(super) fn is_built(caller: &ProjectFiles, reference: &str) -> bool {
    caller.images.get(reference).is_some_and(|image| image.built)
}

/// Returns true if a look-up has fallen back to the current pin, while the cluster's tag points to
/// another image.
fn is_fallback(state: &State, query: &ImageQuery, answer: &FoundImage) -> bool {
    let tagged = state.image_by_reference(&query.reference);
    answer.warning.is_some()
        && query.current.as_ref() == Some(&answer.pin)
        && tagged.is_some_and(|tagged| tagged.digest != answer.pin.digest)
}

fn is_same(one: &ImageQuery, other: &ImageQuery) -> bool {
    one.reference == other.reference && one.policy == other.policy && one.platform == other.platform
}

impl Pins {
    /// Gives each service its image from the `answers` to [`lookups`].
    fn new(
        state: &State,
        spec: &DeploymentSpec,
        when: ResolveImage,
        mut answers: Vec<(ImageQuery, FoundImage)>,
        caller: Arc<ProjectFiles>,
    ) -> Pins {
        let mut found = BTreeMap::new();
        let mut keeping = BTreeSet::new();
        let fallbacks = answers.iter().filter(|(query, answer)| is_fallback(state, query, answer));
        let fallbacks = Vec::from_iter(fallbacks.map(|(_, answer)| answer.pin.clone()));
        for (name, service) in &spec.services {
            let query = query(state, spec, service, when);
            if let Some(pin) = kept(&query, when, &caller) {
                found.insert(name.clone(), pin.clone().into());
                keeping.insert(name.clone());
                continue;
            }
            let answer = answers.iter_mut().find(|(asked, _)| is_same(asked, &query));
            let Some((_, answer)) = answer else { continue };
            if fallbacks.contains(&answer.pin) {
                keeping.insert(name.clone());
            }
            // Only the first service carries the warning and the credential.
            let mut image = std::mem::replace(answer, answer.pin.clone().into());
            if image.pin.local {
                image.pin.variants = variants(state, &caller, &image.pin, query.current.as_ref());
            }
            found.insert(name.clone(), image);
        }
        Pins { found, keeping, caller }
    }

    pub fn by_service(&self) -> BTreeMap<ServiceName, ImagePin> {
        self.found.iter().map(|(name, image)| (name.clone(), image.pin.clone())).collect()
    }

    /// Gives a service another image of the same reference. The registry's login stays, because nodes
    /// need it for that image too.
    pub(super) fn replace(&mut self, service: &ServiceName, pin: &ImagePin) {
        if let Some(found) = self.found.get_mut(service) {
            found.pin = pin.clone();
            found.warning = None;
            self.keeping.insert(service.clone());
        }
    }

    /// Rejects a built image that none of its service's nodes can run.
    pub fn check_platforms(&self, state: &State, spec: &DeploymentSpec) -> Result<(), Fault> {
        platform::check(state, spec, &self.by_service(), &self.caller)
    }

    /// Warns of the images that are not those of their registries.
    pub fn warnings(&self) -> impl Iterator<Item = Warning> {
        self.found
            .iter()
            .filter_map(|(name, image)| Some(warning(name, &image.pin, image.warning.as_ref()?)))
    }

    /// Returns the images that other nodes may need, each with a service that has its placement.
    pub fn to_share<'a>(&self, spec: &'a DeploymentSpec) -> Vec<(&'a ServiceSpec, FoundImage)> {
        let mut shared = Vec::new();
        let mut seen = Vec::new();
        for (name, found) in self.with_variants() {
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

    /// Returns the record to write for the cluster's `copy` of a service's image, if one is needed.
    ///
    /// A record takes its references from other images, and then outranks all earlier builds. So that
    /// of a kept image has none.
    pub fn to_record(
        &self,
        state: &State,
        service: &ServiceName,
        copy: StoredImage,
    ) -> Option<StoredImage> {
        if !self.keeping.contains(service) {
            return Some(copy);
        }
        let stored = state.images.get(&copy.digest);
        let is_recorded = stored.is_some_and(|stored| stored.content == copy.content);
        // The image of a deleted deployment is recorded again, which delays its removal.
        if is_recorded && !state.image_users(&copy.digest).is_empty() {
            return None;
        }
        Some(StoredImage { references: BTreeSet::new(), ..copy })
    }

    /// Turns the failure to store an image into a warning, if this node or a registry still has it.
    pub fn tolerate(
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
    pub fn availability_warnings(
        &self,
        state: &State,
        spec: &DeploymentSpec,
    ) -> impl Iterator<Item = Warning> {
        self.found.iter().filter_map(|(name, FoundImage { pin, .. })| {
            Some(warning(name, pin, &availability_warning(state, &spec.services[name], pin)?))
        })
    }

    /// Returns each service's image, followed by the variants that the caller has just built.
    fn with_variants(&self) -> impl Iterator<Item = (&ServiceName, FoundImage)> {
        self.found.iter().flat_map(|(name, found)| {
            let variants = built_variants(&self.caller, &found.pin)
                .filter(|(_, image)| found.pin.variants.get(&image.arch) == Some(&image.id))
                .map(|(tag, image)| {
                    ImagePin { reference: tag.clone(), ..found.pin.for_arch(&image.arch) }.into()
                });
            std::iter::once(found.clone()).chain(variants).map(move |image| (name, image))
        })
    }
}

/// Returns the ids of a build for other architectures, by architecture.
fn variants(
    state: &State,
    caller: &ProjectFiles,
    pin: &ImagePin,
    current: Option<&ImagePin>,
) -> BTreeMap<String, String> {
    let built = built_variants(caller, pin);
    let built: BTreeMap<_, _> =
        built.map(|(_, image)| (image.arch.clone(), image.id.clone())).collect();
    if built.is_empty() { known_variants(state, current, &pin.digest) } else { built }
}

/// Returns the caller's builds of an image for other architectures, each with its reference.
fn built_variants<'a>(
    caller: &'a ProjectFiles,
    pin: &ImagePin,
) -> impl Iterator<Item = (&'a String, &'a EngineImage)> + use<'a> {
    let references = caller.variants.as_ref().and_then(|variants| variants.get(&pin.reference));
    references.into_iter().flatten().filter_map(|reference| caller.images.get_key_value(reference))
}

/// Returns the variants that an earlier apply has built with an image. After a rollback, or for a
/// new service, they are in another revision than the `current` pin.
fn known_variants(
    state: &State,
    current: Option<&ImagePin>,
    digest: &str,
) -> BTreeMap<String, String> {
    // The current pin wins even without variants: gaining some would replace its containers.
    if let Some(current) = current
        && current.digest == digest
    {
        return current.variants.clone();
    }
    let has_them = |pin: &&ImagePin| pin.digest == digest && !pin.variants.is_empty();
    let records = state.revisions.values();
    let dated = records
        .filter_map(|record| Some((record.applied_at, record.images.values().find(has_them)?)));
    let newest = dated.max_by_key(|(applied_at, _)| *applied_at);
    newest.map(|(_, pin)| pin.variants.clone()).unwrap_or_default()
}

/// Returns a warning if some node cannot use the cluster's copy of an image.
fn availability_warning(state: &State, service: &ServiceSpec, pin: &ImagePin) -> Option<String> {
    // `platform` already keeps the service off the other nodes.
    if service.container.platform.is_some() {
        return None;
    }
    let arch = &state.images.get(&pin.digest)?.arch;
    let has_build = |wanted: &String| wanted == arch || pin.variants.contains_key(wanted);
    let mut admitted = state.nodes.values().filter(|node| service.placement.admits(node));
    let node = admitted.find(|node| !has_build(&node.facts.platform.arch))?;
    Some(format!(
        "the cluster's copy of {} is for {arch}, and {} is {}; `platform` or a constraint keeps the service away",
        pin.reference, node.name, node.facts.platform.arch
    ))
}

fn warning(service: &ServiceName, pin: &ImagePin, text: &str) -> Warning {
    Fault::new(ErrorCode::ImagePullFailed, format!("services.{service}.image: {text}"))
        .with_image(&pin.reference)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, commit};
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
                (lookup, FoundImage { warning: Some("slow".to_owned()), ..pin.into() })
            });
        Pins::new(state, spec, when, answers.collect(), Arc::default())
    }

    #[test]
    fn each_reference_is_resolved_once_and_an_unchanged_one_only_on_request() {
        let mut state = cluster();
        commit(&mut state, fixtures::apply(spec(&[("a", "db"), ("b", "web:1")])));
        let spec = spec(&[("a", "db"), ("b", "web:2"), ("c", "web:2")]);
        for (when, asked, policy, digests) in [
            (ResolveImage::Always, "ab", PullPolicy::Missing, ["new", "new", "new"]),
            (ResolveImage::Changed, "b", PullPolicy::Missing, ["sha256:db", "new", "new"]),
            (ResolveImage::Never, "b", PullPolicy::Never, ["sha256:db", "new", "new"]),
        ] {
            let lookups = lookups(&state, &spec, when, &ProjectFiles::default());
            let pins = pins(&state, &spec, when);
            assert_eq!(lookups.iter().map(|(name, _)| name.as_str()).collect::<String>(), asked);
            assert!(lookups.iter().all(|(_, query)| query.policy == policy), "{lookups:?}");
            assert_eq!(
                Vec::from_iter(pins.by_service().into_values().map(|pin| pin.digest)),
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
        let shared = pins.to_share(&spec);
        let names: String = shared.iter().map(|(service, _)| service.name.as_str()).collect();
        assert_eq!(names, "ac");
    }

    #[test]
    fn a_failed_copy_stops_the_apply_if_only_the_caller_has_the_image() {
        let content = [("uploaded".to_owned(), "id".into())].into();
        let caller = Arc::new(ProjectFiles { content, ..ProjectFiles::default() });
        let pins = Pins { found: BTreeMap::new(), keeping: BTreeSet::new(), caller };
        for (digest, code, goes_on) in [
            ("built", ErrorCode::StorageLow, true),
            ("built", ErrorCode::NotFound, false),
            ("uploaded", ErrorCode::StorageLow, false),
        ] {
            let pin = ImagePin::registry("web", digest);
            let fault = Fault::new(code, "no");
            assert_eq!(pins.tolerate(&"web".into(), &pin, fault).is_ok(), goes_on, "{digest}");
        }
    }
}
