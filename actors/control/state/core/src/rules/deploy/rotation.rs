//! Keeps the rotation of an external secret through a rollback (ADR 0125).
//!
//! The earlier value may have leaked, or may no longer be accepted by whoever issued it. Only a
//! rollback that undoes nothing but rotations brings it back, as after a rotation to a wrong value.

use crate::State;
use jaco_model::entity::RevisionRecord;
use jaco_model::spec::{DeploymentSpec, FileMount, ObjectKind};
use jaco_model::{ContentId, DeploymentName, Revision, WallMs, level};
use std::sync::Arc;

impl State {
    /// Returns the spec of `target` with the secrets that a rollback to it mounts.
    pub(crate) fn with_rotated_secrets(&self, target: &RevisionRecord) -> Arc<DeploymentSpec> {
        let mut spec = target.spec.clone();
        let Some(current) = self.current(&spec.name) else { return spec };
        if self.feature_level() < level::STRICT_ROLLBACKS || self.has_only_rotated(target, current)
        {
            return spec;
        }
        for file in Arc::make_mut(&mut spec).files_mut() {
            if let Some(content) = self.rotated_content(&target.spec.name, file, &current.spec)
                && !self.was_rolled_back(content, target, current)
            {
                file.content = content.clone();
            }
        }
        spec
    }

    /// Returns the external secrets that `next` mounts with another value than `earlier` did at `time`.
    pub(crate) fn secrets_rotated_since(
        &self,
        earlier: &DeploymentSpec,
        time: WallMs,
        next: &DeploymentSpec,
    ) -> Vec<String> {
        let mut names = Vec::new();
        for file in next.files() {
            let Some(secret) = file.source.external() else { continue };
            let is_same_object = |old: &&FileMount| {
                let object = old.source.external();
                object.is_some_and(|own| own.kind == secret.kind && own.name == secret.name)
            };
            let Some(old) = earlier.files().find(is_same_object) else { continue };
            // `rotate --revoke` writes the new value into the earlier revisions too.
            let is_later = self
                .resolve_object(&next.name, secret)
                .is_some_and(|object| object.content == file.content && object.updated_at > time);
            if secret.kind == ObjectKind::Secret && (old.content != file.content || is_later) {
                names.push(secret.name.clone());
            }
        }
        names
    }

    /// Returns true if each revision after `target` is known to have changed only secrets.
    fn has_only_rotated(&self, target: &RevisionRecord, current: &RevisionRecord) -> bool {
        let rest = without_secret_values(&target.spec);
        let is_rotation = |record: &Arc<RevisionRecord>| {
            record.restored_from.is_none()
                && record.images == target.images
                && without_secret_values(&record.spec) == rest
        };
        let mut later = (target.number.0 + 1..=current.number.0).map(Revision);
        later.all(|number| self.revision(&target.spec.name, number).is_some_and(is_rotation))
    }

    /// Returns true if `target` is from after a rollback of the rotation to `content`, and only
    /// `current` has tried that value again. Each apply does, because it mounts the newest version.
    fn was_rolled_back(
        &self,
        content: &ContentId,
        target: &RevisionRecord,
        current: &RevisionRecord,
    ) -> bool {
        let name = &target.spec.name;
        let earlier = (name.clone(), Revision(0))..(name.clone(), current.number);
        let mut newest_first = self.revisions.range(earlier).map(|(_, record)| record).rev();
        let last_user =
            newest_first.find(|record| record.spec.files().any(|file| file.content == *content));
        last_user.is_some_and(|record| record.number < target.number)
    }

    /// Returns the version of a secret that `current` mounts, or the newest one if it mounts none.
    /// Returns `None` if `file` is no external secret, or has a later version than that.
    fn rotated_content<'a>(
        &'a self,
        name: &DeploymentName,
        file: &FileMount,
        current: &'a DeploymentSpec,
    ) -> Option<&'a ContentId> {
        let secret = file.source.external().filter(|object| object.kind == ObjectKind::Secret)?;
        let object = self.resolve_object(name, secret)?;
        let mounted = self.mounted_content(name, current.files(), object);
        let content = mounted.first().copied().unwrap_or(&object.content);
        (object.version_of(content) >= object.version_of(&file.content)).then_some(content)
    }
}

fn without_secret_values(spec: &DeploymentSpec) -> DeploymentSpec {
    let mut spec = spec.clone();
    for file in spec.files_mut() {
        if file.source.external().is_some_and(|object| object.kind == ObjectKind::Secret) {
            file.content = ContentId::new("");
        }
    }
    spec
}
