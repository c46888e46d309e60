//! Decodes top-level `volumes`.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Spanned};
use crate::compile::decode::schema::{Schema, closed, compose, honoured};
use crate::compile::traffic::networks::external;
use jaco_model::spec::VolumeSpec;
use jaco_model::{DeploymentName, Millis, name};
use std::collections::BTreeMap;

const VOLUME: Schema = compose(&[
    honoured("driver"),
    honoured("driver_opts"),
    honoured("external"),
    honoured("labels"),
    honoured("name"),
    honoured("x-jaco"),
]);
const EXTENSION: Schema = closed(&[
    honoured("grace"),
    honoured("on_node_loss"),
    honoured("per_replica"),
    honoured("shared"),
]);
/// Default wait before a lost volume is replaced by an empty one.
const RECREATE_GRACE: Millis = Millis::secs(600);

/// Decodes `volumes`.
pub(crate) fn decode_declared(
    cx: &mut Context,
    root: &Fields<'_>,
    deployment: &DeploymentName,
) -> BTreeMap<String, Spanned<VolumeSpec>> {
    let mut volumes = BTreeMap::new();
    for (key, location, value) in root.entries(cx, "volumes") {
        let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        if key.is_empty() || !key.chars().all(legal) {
            let message =
                "a volume name may contain only letters, digits, dots, dashes and underscores";
            cx.fail(&location, Reason::Format, message);
            continue;
        }
        let volume = declared(cx, key, &value, deployment);
        volumes.insert(key.to_owned(), Spanned::new(volume, &location));
    }
    volumes
}

/// Returns a local volume with default settings.
pub(crate) fn plain(deployment: &DeploymentName, key: &str) -> VolumeSpec {
    VolumeSpec {
        name: name::volume_name(deployment, key),
        driver: "local".to_owned(),
        ..VolumeSpec::default()
    }
}

fn declared(
    cx: &mut Context,
    key: &str,
    item: &Item<'_>,
    deployment: &DeploymentName,
) -> VolumeSpec {
    let fields = item.map(cx, &VOLUME);
    let external = fields.get("external").and_then(|item| external(cx, &item));
    let name = fields.string_unless_empty(cx, "name");
    let mut volume = plain(deployment, key);
    if let Some(old_name) = external {
        volume.external = true;
        volume.name = name.or(old_name).unwrap_or_else(|| key.to_owned());
        reject_creation_options(cx, &fields);
    } else if let Some(name) = name {
        volume.name = name;
    }
    volume.driver = fields.string_unless_empty(cx, "driver").unwrap_or(volume.driver);
    volume.driver_opts = fields.pairs(cx, "driver_opts");
    volume.labels = fields.pairs(cx, "labels");
    decode_extension(cx, &fields, &mut volume);
    volume
}

fn reject_creation_options(cx: &mut Context, fields: &Fields<'_>) {
    for key in ["driver", "driver_opts", "labels"] {
        if let Some(item) = fields.get(key) {
            let message = format!("{key} cannot be set on an external volume");
            cx.fail(&item.location, Reason::Conflict, message);
        }
    }
}

fn decode_extension(cx: &mut Context, fields: &Fields<'_>, volume: &mut VolumeSpec) {
    let fields = fields.section(cx, "x-jaco", &EXTENSION);
    volume.per_replica = fields.boolean(cx, "per_replica").unwrap_or_default();
    volume.shared = fields.boolean(cx, "shared").unwrap_or_default();
    if let Some(item) = fields.get("shared")
        && volume.shared
        && volume.per_replica
    {
        cx.fail(&item.location, Reason::Conflict, "shared and per_replica are mutually exclusive");
    }
    let recreate = fields.choice(cx, "on_node_loss", &[("wait", false), ("recreate", true)]);
    let grace = fields.duration(cx, "grace");
    if recreate == Some(true) {
        volume.recreate_after = Some(grace.unwrap_or(RECREATE_GRACE));
    } else if let Some(item) = fields.get("grace") {
        cx.warn(&item.location, "ignored: grace applies only with on_node_loss: recreate");
    }
}
