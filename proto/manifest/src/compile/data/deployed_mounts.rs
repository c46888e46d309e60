//! Matches a mount of an absolute path inside the project with the current revision's mounts.
//!
//! `${PWD}/data` is another path in each checkout, but has to stay the same data.

use super::mounts::MountDraft;
use crate::compile::ClusterContext;
use crate::compile::decode::context::{Context, Location};
use jaco_model::ServiceName;
use jaco_model::spec::{Mount, MountKind};
use std::collections::BTreeSet;
use std::path::Path;

/// The mounts of the current revision.
pub(crate) struct Deployed<'a> {
    cluster: &'a ClusterContext<'a>,
    sources: BTreeSet<&'a str>,
    written: BTreeSet<&'a str>,
}

impl<'a> Deployed<'a> {
    pub(crate) fn new(cluster: &'a ClusterContext<'a>) -> Deployed<'a> {
        let services = cluster.current.iter().flat_map(|spec| spec.services.values());
        let mounts = services.flat_map(|service| &service.container.mounts);
        Deployed {
            cluster,
            sources: mounts.clone().filter_map(Mount::bind_source).collect(),
            written: mounts
                .filter(|mount| !mount.read_only)
                .filter_map(Mount::bind_source)
                .collect(),
        }
    }

    pub(crate) fn binds(&self, source: &str) -> bool {
        self.sources.contains(source)
    }

    /// Returns true if a written source could be the project's `path` in another checkout.
    pub(crate) fn writes_like(&self, path: &str) -> bool {
        !path.is_empty() && self.written.iter().any(|source| Path::new(source).ends_with(path))
    }

    /// Returns true if the service has the volume `key` in the place of `mount`.
    pub(crate) fn has_volume(&self, service: &ServiceName, mount: &Mount, key: &str) -> bool {
        let before = self.in_place_of(service, mount);
        matches!(before, Some(MountKind::Volume { volume, .. }) if volume == key)
    }

    /// Points a mount of the project's `path` to the written directory that it had as an absolute
    /// path in another checkout. Returns false if there is none.
    pub(crate) fn keep_bind(
        &self,
        cx: &mut Context,
        location: &Location,
        service: &ServiceName,
        draft: &mut MountDraft,
        path: &str,
    ) -> bool {
        let before = self.in_place_of(service, &draft.mount);
        let Some(MountKind::Bind { source: old, .. }) = before else { return false };
        let MountKind::Bind { source, .. } = &mut draft.mount.kind else { return false };
        let is_kept = self.written.contains(old.as_str())
            && Path::new(old).ends_with(path)
            && !self.cluster.bound.contains_key(&path.to_owned());
        if is_kept {
            cx.warn(location, format!("{old} stays mounted in place of {source}, with its data"));
            source.clone_from(old);
            copy_creation(before, draft);
        }
        is_kept
    }

    /// Keeps the default of `create_host_path` for a path that is bound in place. It depends on the
    /// checkout, and another value would replace the container.
    pub(crate) fn keep_creation(&self, service: &ServiceName, draft: &mut MountDraft, path: &str) {
        if self.cluster.bound.contains_key(&path.to_owned()) {
            copy_creation(self.in_place_of(service, &draft.mount), draft);
        }
    }

    fn in_place_of(&self, service: &ServiceName, mount: &Mount) -> Option<&'a MountKind> {
        if self.cluster.rebinds {
            return None;
        }
        let current = self.cluster.current?;
        let mounts = &current.services.get(service)?.container.mounts;
        mounts
            .iter()
            .find(|deployed| deployed.target == mount.target)
            .map(|deployed| &deployed.kind)
    }
}

fn copy_creation(before: Option<&MountKind>, draft: &mut MountDraft) {
    if let Some(MountKind::Bind { create_host_path: old, .. }) = before
        && let MountKind::Bind { create_host_path, .. } = &mut draft.mount.kind
        && draft.creates_by_default
    {
        *create_host_path = *old;
    }
}
