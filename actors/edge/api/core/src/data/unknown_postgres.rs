//! Warns of a version of PostgreSQL whose WAL JACO cannot read, where a standby or backup needs that.
//!
//! Only the tag of the image tells the version before the server has run. So this is no refusal.
//!
//! Tested by `actors/edge/api/src/tests/data/sync.rs`.

use jaco_endpoints::view::Warning;
use jaco_model::name::repository;
use jaco_model::spec::{Capture, DeploymentSpec, ServiceSpec};
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::container::major_in_tag;
use jaco_postgres::version::{SUPPORTED, is_supported};
use jaco_state::{DataGroup, State};

/// Judges the groups of `spec` in the state `after` its apply.
pub(crate) fn unknown_postgres(after: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for service in spec.services.values() {
        let Some(major) = unknown_major(service) else { continue };
        let mut groups = after.groups_of(&spec.name).into_iter();
        let own = groups.find(|group| group.services.contains(&service.name));
        let Some(consequence) = own.as_ref().and_then(consequence) else { continue };
        let message = format!(
            "the image of {} names PostgreSQL {major}, and JACO supports {SUPPORTED}; with such a \
             server, {consequence}",
            service.name
        );
        let hint =
            "use a supported version; any other works with `capture: pause`, but without the WAL";
        warnings.push(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint));
    }
    warnings
}

fn unknown_major(service: &ServiceSpec) -> Option<u32> {
    major_of_image(&service.container.image).filter(|major| !is_supported(*major))
}

/// Returns the major version of PostgreSQL that an image reference names.
pub(crate) fn major_of_image(reference: &str) -> Option<u32> {
    let image = reference.split('@').next()?;
    let repository = repository(image);
    let tag = image.strip_prefix(repository)?.strip_prefix(':')?;
    major_in_tag(repository, tag)
}

/// Returns the worst one.
fn consequence(group: &DataGroup) -> Option<&'static str> {
    if group.backup.is_some() && matches!(group.capture, Capture::Postgres) {
        Some("each backup with `capture: postgres` fails")
    } else if group.wants_sync() {
        Some("`sync` acts as `auto`, so a failover can lose commits")
    } else if group.standby.is_some() {
        Some("the standby gets no WAL between two refreshes of its files")
    } else {
        None
    }
}
