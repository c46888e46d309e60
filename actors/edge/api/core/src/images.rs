//! The steps about images: their digests, their platforms, and the ports that they expose.

mod image_ports;
mod moved_tags;
mod pins;
mod platform;

use crate::decision::Findings;
use crate::facts::{Facts, Undecided};
use crate::request::Request;
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::{ResolveImage, Warning};
use jaco_model::entity::{ImagePin, RevisionRecord};
use jaco_model::image::{canonical_reference, short_digest};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, ServiceName, level};
use jaco_queries::rolled_back_digests;
use jaco_state::State;
use std::collections::BTreeMap;

pub(crate) use image_ports::resolve_ports;
pub use pins::{Pins, pin};

/// Like [`pin`], with advice for an image that the apply could build, and without the new images that
/// only `--pull always` deploys.
pub(crate) fn pin_for_apply(
    request: &Request,
    facts: &Facts,
    spec: &DeploymentSpec,
    findings: &mut Findings,
) -> Result<Pins, Undecided> {
    let Request { requester, project, options, .. } = request;
    let mut pins = match pin(facts, &requester.rights, spec, project, options.resolve_image) {
        Err(Undecided::Refused(fault)) if is_about_a_build(request, &fault) => {
            return Err(fault.with("hint", "`jaco apply --build` builds it").into());
        }
        result => result?,
    };
    let state = &*facts.state;
    if options.resolve_image != ResolveImage::Newest && state.feature_level() >= level::KEPT_IMAGES
    {
        findings.warn(WarningKind::Image, moved_tags::keep_deployed(state, spec, &mut pins));
    }
    Ok(pins)
}

fn is_about_a_build(request: &Request, fault: &Fault) -> bool {
    let Some(service) = fault.service() else { return false };
    request.compiled.built.contains(&ServiceName::new(service))
}

/// Rejects `follow_image` for an image that does not come from its registry. An update would replace
/// it by another image of the same name.
pub(crate) fn check_followed(
    state: &State,
    spec: &DeploymentSpec,
    pins: &Pins,
) -> Result<(), Fault> {
    let followed = spec.followed_images();
    for (service, pin) in pins.by_service() {
        let image = &pin.reference;
        if !followed.contains_key(&canonical_reference(image)) {
            continue;
        }
        let stored = state.image_by_reference(image);
        let is_pushed = stored.is_some_and(|stored| stored.pushed && stored.digest == pin.digest);
        let (origin, command) = if is_pushed {
            ("was sent with `jaco image push` or `load`", "jaco image rm")
        } else if pin.local {
            ("was built or loaded, and is in no registry", "docker push")
        } else {
            continue;
        };
        let message = format!(
            "services.{service}.image: only a tag in a registry can be followed, but {image} {origin}"
        );
        return Err(Fault::new(ErrorCode::ValidationFailed, message)
            .with_service(&service)
            .with("field", "follow_image")
            .with("reason", "conflict")
            .with("hint", format!("remove follow_image, or run `{command} {image}`")));
    }
    Ok(())
}

/// Warns of each service that gets an image which a rollback has taken away.
pub(crate) fn rolled_back(
    state: &State,
    current: &RevisionRecord,
    images: &BTreeMap<ServiceName, ImagePin>,
) -> Vec<Warning> {
    let rolled_back = rolled_back_digests(state, &current.spec.name);
    let mut warnings = Vec::new();
    for (service, pin) in images {
        let runs = current.images.get(service).is_some_and(|old| old.digest == pin.digest);
        if !runs && rolled_back.contains(pin.digest.as_str()) {
            let id = short_digest(&pin.digest);
            let message =
                format!("{service} gets image {id} of {}, which was rolled back", pin.reference);
            warnings.push(Fault::new(ErrorCode::RolledBack, message).with_service(service));
        }
    }
    warnings
}
