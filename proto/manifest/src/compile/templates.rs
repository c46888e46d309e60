//! Handles Docker service templates in hostnames and volume names. Per-replica placeholders are
//! expanded later, on the node.

use super::cluster::ClusterContext;
use super::context::{Context, Location, Spanned};
use super::service::Draft;
use crate::Reason;
use jaco_model::DeploymentName;
use jaco_model::spec::{MountKind, VolumeSpec};
use jaco_model::template::{HOSTNAME, LABEL_PREFIX, PLACEHOLDERS, SLOT, expand};
use std::collections::BTreeMap;

/// Replaces each placeholder with a sample value for validation. Reports an unknown placeholder and
/// returns `None`.
pub(super) fn sample(cx: &mut Context, location: &Location, text: &str) -> Option<String> {
    let filled = expand(text, |name| {
        (PLACEHOLDERS.contains(&name) || name.starts_with(LABEL_PREFIX)).then(|| "x".to_owned())
    });
    let Some((_, rest)) = filled.split_once("{{") else { return Some(filled) };
    cx.unknown_value(location, rest.split("}}").next().unwrap_or(rest).trim(), &PLACEHOLDERS);
    None
}

/// Expands templated volume names. A name that depends on the service yields one volume per
/// service.
pub(super) fn expand_volume_names(
    cx: &mut Context,
    cluster: &ClusterContext<'_>,
    deployment: &DeploymentName,
    drafts: &mut [Draft],
    volumes: &mut BTreeMap<String, Spanned<VolumeSpec>>,
) {
    let templated: BTreeMap<_, _> =
        volumes.extract_if(.., |_, it| it.value.name.contains("{{")).collect();
    for draft in drafts {
        if draft.container.hostname.as_ref().is_some_and(|it| it.contains("{{")) {
            cluster.require_level(cx, &draft.location, "a template");
        }
        for spanned in &mut draft.mounts {
            let MountKind::Volume { volume: key, .. } = &mut spanned.value.mount.kind else {
                continue;
            };
            let Some(Spanned { value, location }) = templated.get(key) else { continue };
            cluster.require_level(cx, location, "a template");
            let name = expand(&value.name, |name| match name {
                // Use Swarm's naming, so that the existing volumes of a stack are reused.
                ".Service.Name" | ".Service.ID" => Some(format!("{deployment}_{}", draft.name)),
                _ => draft.deploy.labels.get(name.strip_prefix(LABEL_PREFIX)?).cloned(),
            });
            let is_per_slot =
                |name: &str| name == SLOT || name == HOSTNAME && draft.deploy.is_global();
            if expand(&name, |name| is_per_slot(name).then(String::new)).contains("{{") {
                let message = "a replica's volume name must be stable: use .Service.Name, \
                               .Service.Labels.<key> or .Task.Slot, or .Node.Hostname in a global \
                               service";
                cx.fail(location, Reason::Unsupported, message);
            }
            if name != value.name {
                *key = format!("{key}.{}", draft.name);
            }
            let per_replica = value.per_replica || name.contains("{{");
            volumes.insert(
                key.clone(),
                Spanned::new(VolumeSpec { name, per_replica, ..value.clone() }, location),
            );
        }
    }
}
