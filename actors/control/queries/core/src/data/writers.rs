//! The containers that write to data, and the comparisons of their mounts that a claim needs.

use jaco_model::data::{Relation, Storage, holds_data, is_broad};
use jaco_model::entity::{Instance, Slot};
use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, Mount, ServiceMode};
use jaco_model::{InstanceId, WallMs};
use jaco_state::State;
use jaco_state::ownership::{DataMount, DataUser};
use serde::{Deserialize, Serialize};

/// With the value `true` on a service or a foreign container, the two share data on purpose.
pub const SHARE_LABEL: &str = "jaco.io/share-data";

/// Returns true if both mounts reach the same data, or this one reaches a part of `outer`'s.
pub(crate) fn is_within(mount: &DataMount, outer: &DataMount) -> bool {
    mount.source == outer.source || Relation::of_paths(&mount.real, &outer.real).is_within()
}

/// Like [`is_within`], unless `outer` is a directory of the whole host, such as
/// `/srv` or one above the engine's volumes.
pub(crate) fn is_data_of(mount: &DataMount, outer: &DataMount) -> bool {
    let is_engine_volume = mount.is_volume() && mount.real.ends_with("/_data");
    if is_engine_volume || is_broad(&outer.real) {
        return mount.real == outer.real;
    }
    is_within(mount, outer)
}

pub(crate) fn is_data_mount(mount: &DataMount) -> bool {
    holds_data(&mount.real)
}

/// A container with writable mounts: a foreign one that runs, or one of this cluster in any state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Writer {
    /// The engine's id.
    pub id: String,
    pub name: String,
    /// `None` for a foreign container.
    pub instance: Option<InstanceId>,
    /// It has the label [`SHARE_LABEL`].
    pub shares: bool,
    pub mounts: Vec<DataMount>,
    pub created_at: WallMs,
    /// The time of its last start.
    pub started_at: Option<WallMs>,
    /// The time of its last exit, which a running container has from its previous run.
    pub exited_at: Option<WallMs>,
}

impl Writer {
    /// Describes an instance from the state alone, without real paths.
    pub fn of(state: &State, instance: &Instance) -> Option<Writer> {
        let mounts = DataUser::of(state, instance)?.mounts();
        if mounts.is_empty() {
            return None;
        }
        let name = instance.id.to_string();
        Some(Writer { name, instance: Some(instance.id.clone()), mounts, ..Writer::default() })
    }
}

/// Returns true if the data at `target` is the same on all nodes.
pub(crate) fn is_on_network(user: &DataUser<'_>, target: &str) -> bool {
    let used = mount_at(user, target).and_then(|mount| user.use_of(mount));
    used.is_some_and(|used| used.storage == Storage::Remote)
}

/// Returns the manifest's name for the data that it writes at `target`.
pub(crate) fn source_at(user: &DataUser<'_>, target: &str) -> Option<String> {
    user.written_source(mount_at(user, target)?)
}

/// Returns true if the spec is that of a run, and so not the one that its revision declares.
pub(crate) fn is_run(user: &DataUser<'_>) -> bool {
    user.spec.services.get(&user.service.name) != Some(user.service)
}

/// Returns true if this replica also writes to `source` in another revision of its deployment.
pub(crate) fn writes_in(user: &DataUser<'_>, spec: &DeploymentSpec, source: &str) -> bool {
    let name = &user.service.name;
    let service = match (spec.services.get(name), spec.disabled.get(name)) {
        (Some(enabled), _) => enabled,
        (None, Some(disabled)) if is_run(user) => disabled,
        (None, _) => return false,
    };
    // A change of the mode replaces all slots.
    if (service.mode == ServiceMode::Global) != matches!(user.slot, Slot::Node(_)) {
        return false;
    }
    let revised = DataUser { spec, service, slot: user.slot };
    let mut mounts = service.container.mounts.iter();
    mounts.any(|mount| revised.written_source(mount).is_some_and(|written| written == source))
}

fn mount_at<'a>(user: &DataUser<'a>, target: &str) -> Option<&'a Mount> {
    let target = normalise_path(target);
    let mounts = &user.service.container.mounts;
    if let Some(exact) = mounts.iter().find(|mount| user.path(&mount.target) == target) {
        return Some(exact);
    }
    // Only the node can expand the rest of such a target.
    mounts.iter().find(|mount| {
        let declared = user.path(&mount.target);
        declared.split_once("{{").is_some_and(|(fixed, _)| target.starts_with(fixed))
    })
}
