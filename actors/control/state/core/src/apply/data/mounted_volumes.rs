//! The local volumes of the slots that a switch moves. Placement follows the record of each one,
//! whether it is a part of the group or not, so none may stay behind alone.
//!
//! | the volume | its record |
//! |---|---|
//! | is in memory, binds a part of the system, or lies within the replaced data | moves with the slot |
//! | has other files, on a removed node | is given up |
//! | has other files, on a member | refuses the switch |

use super::copies;
use super::volume::disown_others;
use crate::State;
use crate::apply::{Tx, replay};
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::location::Seeker;
use jaco_model::NodeId;
use jaco_model::data::{DataSource, DataUse, Declaration, Storage, data_of};
use jaco_model::entity::{Slot, Volume};
use jaco_model::spec::VolumeSpec;
use jaco_model::template::Task;

/// A local volume of a slot that moves.
struct MountedVolume<'a> {
    name: String,
    key: &'a str,
    declared: &'a VolumeSpec,
    slot: Slot,
    /// The slot's record of it before the switch.
    record: Option<&'a Volume>,
    /// The new node lacks none of its files.
    can_move: bool,
}

/// Returns a volume whose files would keep a slot on another member than `node`.
pub(super) fn left_behind<'a>(
    state: &'a State,
    group: &DataGroup,
    replaced: &[&str],
    node: &NodeId,
) -> Option<&'a Volume> {
    let volumes = of_moving_slots(state, group, replaced);
    let mut staying =
        volumes.iter().filter(|volume| !volume.can_move).flat_map(|volume| volume.record);
    staying.find(|record| record.node != *node && state.nodes.contains_key(&record.node))
}

/// Moves or gives up the records that the switch of the parts has left on other nodes than `node`.
pub(super) fn on_switch(
    tx: &mut Tx<'_>,
    before: &State,
    group: &DataGroup,
    replaced: &[&str],
    node: &NodeId,
) {
    for volume in of_moving_slots(before, group, replaced) {
        if volume.can_move {
            record_on(tx, group, &volume, node);
        }
        let Some(old) = volume.record.filter(|record| record.node != *node) else { continue };
        if !before.nodes.contains_key(&old.node) {
            copies::forget(tx, &old.name, &old.node);
        } else if is_used_by_staying_slot(before, group, old) {
            continue;
        }
        tx.state.take::<Volume>(&(old.name.clone(), old.node.clone()));
    }
}

/// Records a volume on `node` if only other nodes have it. The node creates it with the container.
fn record_on(tx: &mut Tx<'_>, group: &DataGroup, volume: &MountedVolume<'_>, node: &NodeId) {
    let records = tx.state.records_of(&DataSource::parse(&volume.name));
    if records.is_empty() || records.iter().any(|record| record.node == node) {
        return;
    }
    let record = Volume {
        name: volume.name.clone(),
        node: node.clone(),
        deployment: group.key.deployment.clone(),
        key: volume.key.to_owned(),
        driver: volume.declared.driver.clone(),
        created_at: tx.now,
        removing: false,
        slot: Some(volume.slot.clone()),
        adopted: volume.record.is_some_and(|old| old.adopted),
    };
    disown_others(tx, &record);
    tx.state.put(record);
}

/// Returns true if a slot that does not move mounts the volume on its node.
fn is_used_by_staying_slot(state: &State, group: &DataGroup, volume: &Volume) -> bool {
    if volume.deployment != group.key.deployment {
        return true;
    }
    let Some(spec) = state.live_spec(&volume.deployment) else { return false };
    let moving = state.moving_slots(group);
    for service in spec.services.values() {
        for slot in state.slots_of(spec, service) {
            let is_there = state.home_of(&spec.name, &service.name, &slot) == Some(&volume.node);
            let moves =
                moving.iter().any(|(moved, own)| moved.name == service.name && *own == slot);
            let mut declared = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
            if is_there && !moves && declared.any(|own| own.name_for(&slot) == volume.name) {
                return true;
            }
        }
    }
    false
}

/// `replaced` names the data that the switch replaces.
fn of_moving_slots<'a>(
    state: &'a State,
    group: &DataGroup,
    replaced: &[&str],
) -> Vec<MountedVolume<'a>> {
    if state.predates(replay::MOVING_VOLUMES) {
        return Vec::new();
    }
    let Some(spec) = state.live_spec(&group.key.deployment) else { return Vec::new() };
    let node = group.node.as_ref().and_then(|id| state.nodes.get(id)).map(AsRef::as_ref);
    let mut volumes = Vec::new();
    for (service, slot) in state.moving_slots(group) {
        let home = group.node.as_ref().or(state.home_of(&spec.name, &service.name, &slot));
        let seeker = Seeker { slot: &slot, home, is_exclusive: false };
        let instance = state.last_instance(&spec.name, &service.name, &slot);
        for used in data_of(spec, Task { node, instance, ..Task::of_slot(spec, service, &slot) }) {
            let Declaration::Volume(key, _) = used.declaration else { continue };
            let Some((key, declared)) = spec.volumes.get_key_value(key) else { continue };
            if !declared.is_node_local() {
                continue;
            }
            let name = declared.name_for(&slot);
            let record = record_of(state, &name, seeker);
            let can_move = can_move(&used, replaced);
            volumes.push(MountedVolume {
                name,
                key,
                declared,
                slot: slot.clone(),
                record,
                can_move,
            });
        }
    }
    volumes
}

fn record_of<'a>(state: &'a State, name: &str, seeker: Seeker<'_>) -> Option<&'a Volume> {
    let location = seeker.choose(&state.records_of(&DataSource::parse(name)));
    state.volumes.get(&(name.to_owned(), location.node()?.clone())).map(AsRef::as_ref)
}

fn can_move(used: &DataUse<'_>, replaced: &[&str]) -> bool {
    let is_within = |name: &&str| used.source.relation_to(&DataSource::parse(name)).is_within();
    matches!(used.storage, Storage::Memory | Storage::System) || replaced.iter().any(is_within)
}
