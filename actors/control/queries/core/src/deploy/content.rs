//! The content that is in use, and the earlier versions of secrets and configs.

use crate::follow::updates::follow_secrets;
use jaco_model::ContentId;
use jaco_model::entity::{Object, RevisionRecord};
use jaco_model::spec::FileMount;
use jaco_state::State;
use std::collections::BTreeSet;

/// Describes each external secret and config that a revision mounts in an earlier version, such
/// as `secret token in version 1 instead of 2`.
pub fn earlier_versions(state: &State, record: &RevisionRecord) -> BTreeSet<String> {
    let describe = |file: &FileMount| {
        let object = state.resolve_object(&record.spec.name, file.source.external()?)?;
        let source = &file.source;
        let newest = object.version;
        match object.version_of(&file.content) {
            Object::UNKNOWN_VERSION => Some(format!("{source} in a version before {newest}")),
            version if version == newest => None,
            version => Some(format!("{source} in version {version} instead of {newest}")),
        }
    };
    record.spec.files().filter_map(describe).collect()
}

/// Returns all content that the state refers to. Other content can be garbage-collected.
pub fn live_content(state: &State) -> BTreeSet<&ContentId> {
    let mounted = state.revisions.values().flat_map(|record| record.spec.files());
    mounted
        .chain(state.pending_applies().flat_map(|apply| apply.spec.files()))
        .map(|file| &file.content)
        .chain(state.images.values().map(|image| &image.content))
        .chain(content_of_every_node(state))
        .collect()
}

/// Returns the secrets, configs, logins and settings, which every node and every backup keeps.
pub fn content_of_every_node(state: &State) -> impl Iterator<Item = &ContentId> {
    let objects = state.objects.values().map(|object| &object.content);
    objects
        .chain(state.retired_objects().map(|object| &object.content))
        .chain(state.credentials.values().map(|credential| &credential.content))
        .chain(state.backup_targets.values().map(|target| &target.secret))
        .chain(state.secret_settings.values().map(|setting| &setting.content))
        .chain(follow_secrets(state))
}
