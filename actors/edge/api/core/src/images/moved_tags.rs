//! Keeps the deployed image of a service whose tag has moved, where the new one may do harm (ADR 0124).
//!
//! An apply looks up every tag, also if its user has only edited a variable. That must neither replace
//! a database, nor bring back an image that a rollback has taken away.
//!
//! Tested by `tests/previews/moved_tags.rs`.

use super::pins::{Pins, is_built};
use jaco_endpoints::view::Warning;
use jaco_model::database::Database;
use jaco_model::entity::ImagePin;
use jaco_model::image::{canonical_reference, short_digest};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use jaco_queries::rolled_back_digests;
use jaco_state::State;

/// Puts the deployed images back into `pins`. Returns a line for each, which names the new image.
pub(super) fn keep_deployed(state: &State, spec: &DeploymentSpec, pins: &mut Pins) -> Vec<Warning> {
    let followed = spec.followed_images();
    let mut warnings = Vec::new();
    for (service, found) in pins.by_service() {
        let reference = &found.reference;
        let Some(deployed) = deployed_pin(state, &spec.name, &service, reference) else { continue };
        if deployed.digest == found.digest || is_built(&pins.caller, reference) {
            continue;
        }
        let old = short_digest(&deployed.digest);
        let new = short_digest(&found.digest);
        let warning = if was_rolled_back(state, &spec.name, &found) {
            let message = format!(
                "{service} keeps image {old}, because {reference} points to {new}, which was rolled \
                 back; `jaco apply --pull always` deploys that again"
            );
            Fault::new(ErrorCode::RolledBack, message)
        } else if Database::of_image(reference).is_some()
            && !followed.contains_key(&canonical_reference(reference))
        {
            let message = format!(
                "{service} is a database and keeps image {old}, although {reference} has a newer \
                 one, {new}; `jaco apply --pull always` updates it"
            );
            Fault::new(ErrorCode::AlreadyExists, message).marked_as_notice()
        } else {
            continue;
        };
        warnings.push(warning.with_service(&service).with_image(reference));
        pins.replace(&service, deployed);
    }
    warnings
}

/// Returns the service's own pin of a reference, or else that of another service. So a database also
/// keeps its image under a new name, and after a deletion that has left its data.
fn deployed_pin<'a>(
    state: &'a State,
    name: &DeploymentName,
    service: &ServiceName,
    reference: &str,
) -> Option<&'a ImagePin> {
    let current = state.current(name);
    let images = match current {
        Some(record) => &record.images,
        None => {
            let deleted = state.deleted_deployments.get(name);
            &deleted.filter(|deleted| state.has_data_of(deleted))?.database_images
        }
    };
    // No registry has a local image, and the cluster drops its copy once no revision has it.
    let is_available =
        |pin: &ImagePin| current.is_some() || !pin.local || state.images.contains_key(&pin.digest);
    let mut pins = images.get(service).into_iter().chain(images.values());
    pins.find(|pin| pin.reference == reference && is_available(pin))
}

/// The digests of [`rolled_back_digests`] add the rollbacks of earlier versions.
fn was_rolled_back(state: &State, name: &DeploymentName, pin: &ImagePin) -> bool {
    let Some(deployment) = state.deployments.get(name) else { return false };
    deployment.rejected_images.get(&pin.reference) == Some(&pin.digest)
        || rolled_back_digests(state, name).contains(pin.digest.as_str())
}
