//! Handles Docker service templates in hostnames and volume names. Per-replica placeholders are
//! expanded later, on the node.

use super::cx::{Cx, Place, Spot};
use super::service::Draft;
use super::site::Site;
use crate::Reason;
use jaco_model::DeploymentName;
use jaco_model::spec::{MountKind, VolumeSpec};
use jaco_model::template::{HOSTNAME, LABEL_PREFIX, PLACEHOLDERS, SLOT, expand};
use std::collections::BTreeMap;

/// Replaces each placeholder with a sample value for validation. Reports an unknown placeholder and
/// returns `None`.
pub(super) fn sample(cx: &mut Cx, place: &Place, text: &str) -> Option<String> {
    let filled = expand(text, |name| {
        (PLACEHOLDERS.contains(&name) || name.starts_with(LABEL_PREFIX)).then(|| "x".to_owned())
    });
    let Some((_, rest)) = filled.split_once("{{") else { return Some(filled) };
    cx.unknown_word(place, rest.split("}}").next().unwrap_or(rest).trim(), &PLACEHOLDERS);
    None
}

/// Expands templated volume names. A name that depends on the service yields one volume per
/// service.
pub(super) fn settle(
    cx: &mut Cx,
    site: &Site<'_>,
    deployment: &DeploymentName,
    drafts: &mut [Draft],
    volumes: &mut BTreeMap<String, Spot<VolumeSpec>>,
) {
    let templated: BTreeMap<_, _> =
        volumes.extract_if(.., |_, it| it.value.name.contains("{{")).collect();
    for draft in drafts {
        if draft.container.hostname.as_ref().is_some_and(|it| it.contains("{{")) {
            site.require_level(cx, &draft.place, "a template");
        }
        for spot in &mut draft.mounts {
            let MountKind::Volume { volume: key, .. } = &mut spot.value.mount.kind else {
                continue;
            };
            let Some(Spot { value, place }) = templated.get(key) else { continue };
            site.require_level(cx, place, "a template");
            let name = expand(&value.name, |name| match name {
                // Use Swarm's naming, so that the existing volumes of a stack are reused.
                ".Service.Name" | ".Service.ID" => Some(format!("{deployment}_{}", draft.name)),
                _ => draft.deploy.labels.get(name.strip_prefix(LABEL_PREFIX)?).cloned(),
            });
            let is_of_slot =
                |name: &str| name == SLOT || name == HOSTNAME && draft.deploy.is_global();
            if expand(&name, |name| is_of_slot(name).then(String::new)).contains("{{") {
                let message = "a volume's name stays the same for a replica: use .Service.Name, .Service.Labels.<key> or .Task.Slot, or .Node.Hostname in a global service";
                cx.fail(place, Reason::Unsupported, message);
            }
            if name != value.name {
                *key = format!("{key}.{}", draft.name);
            }
            let per_replica = value.per_replica || name.contains("{{");
            volumes.insert(
                key.clone(),
                Spot::new(VolumeSpec { name, per_replica, ..value.clone() }, place),
            );
        }
    }
}
