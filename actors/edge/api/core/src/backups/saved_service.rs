//! [`SavedService`]: the image and the settings with which `run --at` starts on a backup.

use crate::data::major_of_image;
use jaco_model::database::Database;
use jaco_model::entity::{Contents, GroupKey, ImagePin, RevisionRecord};
use jaco_model::{DeploymentName, Revision, ServiceName};
use jaco_state::State;

/// A service as it was at a backup whose files its present image cannot read.
#[derive(Debug)]
pub struct SavedService<'a> {
    pub image: ImagePin,
    /// The revision of the backup, or the nearest one with its image. The history may have neither.
    pub revision: Option<&'a RevisionRecord>,
}

impl<'a> SavedService<'a> {
    /// Returns `None` unless a backup of `group` is of another major version of PostgreSQL. Within one,
    /// the present image reads the files too, and the earlier one may be gone from its registry.
    pub fn of(
        state: &'a State,
        group: &GroupKey,
        service: &ServiceName,
        contents: &Contents,
    ) -> Option<SavedService<'a>> {
        let name = &group.deployment;
        let saved = SavedService::find(state, group, service, contents)?;
        let present = state.current(name)?.images.get(service)?;
        let majors = [&saved.image, present].map(|pin| major_of_image(&pin.reference));
        let is_other_version = match majors {
            [Some(saved), Some(present)] => saved != present,
            // A tag such as `latest` names no version, and neither does an image of the user's own.
            _ => {
                saved.image.digest != present.digest
                    && is_upgraded_since(state, name, service, Revision(contents.revision))
            }
        };
        is_other_version.then_some(saved)
    }

    fn find(
        state: &'a State,
        group: &GroupKey,
        service: &ServiceName,
        contents: &Contents,
    ) -> Option<SavedService<'a>> {
        // Only a project's backup names the image of each service.
        let named = group.owner().service().unwrap_or(service);
        let (reference, digest) = match contents.members.get(named) {
            Some(member) => (&member.image, &member.image_digest),
            None => (&contents.image, &contents.image_digest),
        };
        // The number alone may be that of a deleted deployment, or of another cluster.
        let has_image = |record: &&RevisionRecord| {
            record.images.get(named).is_some_and(|pin| pin.digests().any(|own| own == digest))
        };
        let name = &group.deployment;
        let all = (name.clone(), Revision(0))..(name.clone(), Revision(u64::MAX));
        let fitting = state.revisions.range(all).map(|(_, record)| &**record).filter(has_image);
        let revision = fitting.min_by_key(|record| record.number.0.abs_diff(contents.revision));
        let image = match revision {
            Some(record) => record.images.get(service)?.clone(),
            None if named == service && !digest.is_empty() => ImagePin::registry(reference, digest),
            None => return None,
        };
        Some(SavedService { image, revision })
    }
}

/// Returns true if the deployment's last change of major version came after `revision`, and may have been
/// that of this service. The state does not name the service.
fn is_upgraded_since(
    state: &State,
    name: &DeploymentName,
    service: &ServiceName,
    revision: Revision,
) -> bool {
    let Some(deployment) = state.deployments.get(name) else { return false };
    let Some(changed_in) = deployment.data_changed_in.filter(|number| *number > revision) else {
        return false;
    };
    let image_in = |number| state.revision(name, number)?.images.get(service);
    match (image_in(Revision(changed_in.0 - 1)), image_in(changed_in)) {
        (Some(before), Some(after)) => before.digest != after.digest,
        _ => image_in(deployment.revision)
            .is_some_and(|pin| Database::of_image(&pin.reference) == Some(Database::Postgres)),
    }
}
