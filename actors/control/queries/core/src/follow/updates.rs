//! The backups, secrets and rolled-back images that an update by a follow has to heed.

use jaco_model::entity::Follow;
use jaco_model::{ContentId, DeploymentName};
use jaco_state::State;
use std::collections::BTreeSet;

/// Returns true while the backups run that a follow has started for its head.
pub fn is_backing_up_for(state: &State, follow: &Follow) -> bool {
    state.open_operations().any(|operation| follow.backups.contains(&operation.id))
}

/// Returns the logins and values of all follows.
pub fn follow_secrets(state: &State) -> impl Iterator<Item = &ContentId> {
    state.follows.values().flat_map(|follow| follow.settings.secrets())
}

/// Returns the digests that a followed tag skips. A deployment with data adds those that a person
/// has rolled back, and that have not run since.
pub fn rolled_back_digests<'a>(state: &'a State, name: &DeploymentName) -> BTreeSet<&'a str> {
    let mut digests =
        BTreeSet::from_iter(state.undone_digests(name).into_iter().map(String::as_str));
    let tags = state.image_follows.get(name).into_iter().flat_map(|follow| follow.tags.values());
    digests.extend(tags.flat_map(|tag| &tag.skipped).map(|skipped| skipped.digest.as_str()));
    digests
}
