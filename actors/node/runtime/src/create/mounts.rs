//! Volumes, binds, tmpfs and image mounts.

use super::{ImageDefaults, Translation, Unsupported, flag};
use bollard::models::{
    HostConfig, Mount as EngineMount, MountBindOptions,
    MountBindOptionsPropagationEnum as Propagation, MountImageOptions, MountTmpfsOptions,
    MountType, MountVolumeOptions, MountVolumeOptionsDriverConfig,
};
use jaco_model::spec::{ContainerSpec, Mount, MountKind};
use jaco_runtime_core::{ContainerPlan, Label, PlannedMount, prune_guard};
use std::collections::{BTreeMap, BTreeSet};

/// Mounts, split over the three `HostConfig` fields that can express them.
#[derive(Default)]
pub(super) struct Mounts {
    pub(super) mounts: Vec<EngineMount>,
    /// The short form `source:target:options`, for options that `mounts` lacks.
    pub(super) binds: Vec<String>,
    /// Options by target. Only this form accepts `uid` and `gid`.
    pub(super) tmpfs: BTreeMap<String, String>,
}

pub(super) fn mounts(
    translation: &mut Translation,
    planned: &[PlannedMount],
) -> Result<Mounts, Unsupported> {
    let mut mounts = Mounts::default();
    for planned in planned {
        let mount = &planned.mount;
        let plain = EngineMount {
            target: Some(mount.target.clone()),
            read_only: Some(mount.read_only),
            ..EngineMount::default()
        };
        match &mount.kind {
            MountKind::Volume { no_copy, subpath, .. } => {
                if subpath.is_some() {
                    translation.require(45, "volumes.volume.subpath")?;
                }
                let options = MountVolumeOptions {
                    no_copy: Some(*no_copy),
                    subpath: subpath.clone(),
                    ..MountVolumeOptions::default()
                };
                mounts.mounts.push(EngineMount {
                    typ: Some(MountType::VOLUME),
                    source: planned.volume.clone(),
                    volume_options: Some(options),
                    ..plain
                });
            }
            MountKind::Anonymous => {
                let source = planned.volume.clone();
                mounts.mounts.push(EngineMount { typ: Some(MountType::VOLUME), source, ..plain });
            }
            MountKind::Bind { .. } => bind(translation, &mut mounts, mount, plain),
            MountKind::Tmpfs { size, mode, options } if !options.is_empty() => {
                let mut options = options.clone();
                options.extend(size.map(|size| format!("size={size}")));
                options.extend(mode.map(|mode| format!("mode={mode:o}")));
                mounts.tmpfs.insert(mount.target.clone(), options.join(","));
            }
            MountKind::Tmpfs { size, mode, .. } => {
                let options = MountTmpfsOptions {
                    size_bytes: *size,
                    mode: mode.map(i64::from),
                    options: None,
                };
                mounts.mounts.push(EngineMount {
                    typ: Some(MountType::TMPFS),
                    tmpfs_options: Some(options),
                    ..plain
                });
            }
            MountKind::Image { image, subpath } => {
                translation.require(48, "volumes of type image")?;
                mounts.mounts.push(EngineMount {
                    typ: Some(MountType::IMAGE),
                    source: Some(image.clone()),
                    image_options: Some(MountImageOptions { subpath: subpath.clone() }),
                    ..plain
                });
            }
        }
    }
    Ok(mounts)
}

/// Names the anonymous volumes of the file and the image after replica and target, so that the next
/// container finds them. Returns the names, with those of restored ones.
pub(super) fn name_anonymous(
    host: &mut HostConfig,
    plan: &ContainerPlan,
    spec: &ContainerSpec,
    image: &ImageDefaults,
) -> Vec<String> {
    let restored = plan.mounts.iter().filter(|planned| planned.mount.kind == MountKind::Anonymous);
    let restored = restored.filter_map(|planned| planned.volume.clone());
    if !plan.keeps_anonymous_volumes {
        return restored.collect();
    }
    let mounted = plan.mounts.iter().map(|planned| &planned.mount.target);
    let targets = mounted.chain(spec.files.iter().map(|file| &file.target));
    // Paths compare by their components, as the engine compares them.
    let mut taken: BTreeSet<_> = targets.map(std::path::Path::new).collect();
    for target in image
        .volumes
        .iter()
        .filter(|path| path.starts_with('/') && taken.insert(std::path::Path::new(*path)))
    {
        let target = Some(target.trim_end_matches('/').to_owned());
        host.mounts.get_or_insert_default().push(EngineMount {
            typ: Some(MountType::VOLUME),
            target,
            ..EngineMount::default()
        });
    }
    let mut labels = super::hash_map(&plan.labels);
    labels.retain(|key, _| {
        [Label::ClusterId, Label::Deployment, Label::Service].iter().any(|label| label.key() == key)
    });
    let anonymous = host
        .mounts
        .iter_mut()
        .flatten()
        .filter(|mount| mount.typ == Some(MountType::VOLUME) && mount.source.is_none());
    let name = |mount: &mut EngineMount| {
        let digest = blake3::hash(mount.target.as_deref().unwrap_or_default().as_bytes()).to_hex();
        let options = mount.volume_options.get_or_insert_default();
        options.labels = Some(labels.clone());
        options.driver_config = Some(MountVolumeOptionsDriverConfig {
            name: Some("local".to_owned()),
            options: Some(super::hash_map(&prune_guard())),
        });
        mount.source.insert(format!("jaco_{}_{}", plan.instance.replica, &digest[..12])).clone()
    };
    anonymous.map(name).chain(restored).collect()
}

/// Adds a bind mount. Only the short form supports SELinux labels and, before API 1.42, creates
/// missing directories.
fn bind(translation: &mut Translation, mounts: &mut Mounts, mount: &Mount, plain: EngineMount) {
    let MountKind::Bind { source, create_host_path, propagation, recursive, selinux, observed: _ } =
        &mount.kind
    else {
        return;
    };
    let short_only =
        selinux.is_some() || (*create_host_path && translation.api < super::ApiVersion::v1(42));
    if short_only {
        let access = if mount.read_only { "ro" } else { "rw" };
        let options = [Some(access), selinux.as_deref(), propagation.as_deref()];
        let options = options.into_iter().flatten().collect::<Vec<_>>().join(",");
        mounts.binds.push(format!("{source}:{}:{options}", mount.target));
        if recursive.is_some() {
            translation.warnings.push(format!(
                "bind.recursive of {} is left out: it cannot be joined with bind.selinux or, \
                 before Docker API 1.42, with create_host_path",
                mount.target
            ));
        }
        return;
    }
    let recursive = match recursive.as_deref() {
        Some("writable" | "readonly") if !translation.supports(44, "volumes.bind.recursive") => {
            None
        }
        other => other,
    };
    let options = MountBindOptions {
        propagation: propagation.as_deref().and_then(propagation_of),
        non_recursive: flag(recursive == Some("disabled")),
        create_mountpoint: flag(*create_host_path),
        read_only_non_recursive: flag(recursive == Some("writable")),
        read_only_force_recursive: flag(recursive == Some("readonly")),
    };
    mounts.mounts.push(EngineMount {
        typ: Some(MountType::BIND),
        source: Some(source.clone()),
        bind_options: if options == MountBindOptions::default() { None } else { Some(options) },
        ..plain
    });
}

fn propagation_of(text: &str) -> Option<Propagation> {
    text.parse().ok().filter(|propagation| *propagation != Propagation::EMPTY)
}
