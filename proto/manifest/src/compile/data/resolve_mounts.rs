//! Resolves the mounts of all services against the declared volumes, including `volumes_from`.

use super::mounts::MountDraft;
use super::volumes;
use crate::Problem;
use crate::compile::decode::context::{Context, Spanned};
use crate::compile::deploy::service::Draft;
use crate::compile::deploy::service_index::Services;
use jaco_model::spec::{FileMount, FileSource, Mount, MountKind, VolumeSpec};
use jaco_model::{DeploymentName, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the declared volumes plus the volumes derived from relative paths.
pub(crate) fn volumes(
    cx: &mut Context,
    deployment: &DeploymentName,
    declared: BTreeMap<String, Spanned<VolumeSpec>>,
    services: &Services<'_>,
) -> BTreeMap<String, VolumeSpec> {
    let is_declared: BTreeSet<String> = declared.keys().cloned().collect();
    let mut volumes: BTreeMap<String, VolumeSpec> =
        declared.into_iter().map(|(key, spanned)| (key, spanned.value)).collect();
    let mut derived: BTreeMap<String, &str> = BTreeMap::new();
    for spanned in services.iter().flat_map(|draft| &draft.mounts) {
        let MountDraft { mount, project_path, labels, .. } = &spanned.value;
        let MountKind::Volume { volume: key, .. } = &mount.kind else { continue };
        if let Some(path) = project_path {
            let first = *derived.entry(key.clone()).or_insert(path);
            if first != path || is_declared.contains(key) {
                cx.push(volume_key_conflict(spanned, path, key));
            }
            volumes.entry(key.clone()).or_insert_with(|| volumes::plain(deployment, key));
        }
        if let Some(volume) = volumes.get_mut(key).filter(|volume| !volume.external) {
            let more = labels.iter().map(|(key, value)| (key.clone(), value.clone()));
            volume.labels.extend(more);
        }
    }
    volumes
}

/// Returns the error for a path whose derived volume key is already in use. Unrelated mounts must
/// never share a volume by accident.
fn volume_key_conflict(spanned: &Spanned<MountDraft>, path: &str, key: &str) -> Problem {
    let message =
        format!("./{path}: would become the volume {key}, but that name is already in use");
    spanned.location.problem(ErrorCode::BindMountInvalid, message)
}

/// Returns the mounts of a service, including those inherited through `volumes_from`.
pub(crate) fn mounts(
    cx: &mut Context,
    draft: &Draft,
    services: &Services<'_>,
    volumes: &BTreeMap<String, VolumeSpec>,
) -> Vec<Mount> {
    for spanned in &draft.mounts {
        check_declared(cx, spanned, volumes);
    }
    let mut mounts: Vec<Mount> =
        draft.mounts.iter().map(|spanned| spanned.value.mount.clone()).collect();
    // The service's own mounts take precedence over inherited mounts with the same target.
    let mut targets: BTreeSet<String> = mounts.iter().map(|mount| mount.target.clone()).collect();
    targets.extend(draft.container.files.iter().map(|file| file.target.clone()));
    for from in &draft.volumes_from {
        let Some(source) = services.enabled(&from.value.service) else { continue };
        if !cx.charge_expansion(&from.location, source.mounts.len()) {
            continue;
        }
        for spanned in &source.mounts {
            let mut mount = spanned.value.mount.clone();
            mount.read_only |= from.value.read_only;
            if targets.insert(mount.target.clone()) {
                mounts.push(mount);
            }
        }
    }
    mounts
}

/// Returns the project files that a service inherits through `volumes_from`.
pub(crate) fn inherited_files(
    cx: &mut Context,
    draft: &Draft,
    services: &Services<'_>,
) -> Vec<FileMount> {
    let own = draft.mounts.iter().map(|spanned| &spanned.value.mount.target);
    let mut targets: BTreeSet<_> =
        own.chain(draft.container.files.iter().map(|file| &file.target)).collect();
    let mut files = Vec::new();
    for from in &draft.volumes_from {
        let source = services
            .enabled(&from.value.service)
            .filter(|source| cx.charge_expansion(&from.location, source.container.files.len()));
        for file in source.into_iter().flat_map(|source| &source.container.files) {
            if matches!(file.source, FileSource::Project(_)) && targets.insert(&file.target) {
                files.push(FileMount {
                    read_only: file.read_only || from.value.read_only,
                    ..file.clone()
                });
            }
        }
    }
    files
}

fn check_declared(
    cx: &mut Context,
    spanned: &Spanned<MountDraft>,
    volumes: &BTreeMap<String, VolumeSpec>,
) {
    let MountKind::Volume { volume, .. } = &spanned.value.mount.kind else { return };
    if !volumes.contains_key(volume) {
        cx.undeclared(
            ErrorCode::UnknownVolume,
            "volume",
            volume,
            &spanned.location,
            volumes.keys(),
        );
    }
}
