//! The caller's choice for existing data: which Docker volumes a project takes over.

use super::earlier_copies::is_copy_of;
use crate::inventory::{ComposeVolume, Found};
use jaco_endpoints::view::{ProjectFiles, VolumeChoice};
use jaco_model::access::Rights;
use jaco_model::entity::{DataChoice, Node, Slot};
use jaco_model::spec::{DeploymentSpec, ServiceMode, ServiceSpec, VolumeSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, name};
use jaco_state::{ReachItem, State, beyond_reach};
use std::collections::BTreeMap;

/// For the key of each new volume, the names under which its data may exist, starting with its own.
pub(super) type Candidates = BTreeMap<String, Vec<String>>;

/// The volume of one replica.
pub(super) struct SlotVolume {
    key: String,
    slot: Slot,
    /// The engine's name.
    pub(super) name: String,
}

/// Carries earlier adoptions over, and returns the other volumes.
pub(super) fn new_volumes(
    state: &State,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
) -> Candidates {
    let mut candidates = Candidates::new();
    let deployment = &spec.name;
    let current = state.current(deployment);
    for (key, volume) in &mut spec.volumes {
        if !volume.is_node_local() || volume.external || volume.per_replica {
            continue;
        }
        let is_derived = volume.name == name::volume_name(deployment, key);
        let mut names = vec![volume.name.clone()];
        if is_derived {
            names.extend(compose_names(deployment, project, key));
        }
        if let Some(before) = current.and_then(|record| record.spec.volumes.get(key))
            && is_continued(before, &names, is_derived)
        {
            volume.name.clone_from(&before.name);
            volume.adopted_from.clone_from(&before.adopted_from);
        } else if let Some(recorded) =
            recorded_name(state, deployment, key, &names, project.volumes)
        {
            volume.name = recorded;
        } else {
            candidates.insert(key.clone(), names);
        }
    }
    candidates
}

/// Returns the names that Compose and Swarm give the volume `key`.
fn compose_names(deployment: &DeploymentName, project: &ProjectFiles, key: &str) -> Vec<String> {
    let projects = [project.compose_name.as_str(), deployment.as_str()];
    let projects = projects.into_iter().filter(|project| !project.is_empty());
    projects.map(|project| format!("{project}_{key}")).collect()
}

/// Returns true if a volume with these `names` goes on with the data of the deployed one.
fn is_continued(before: &VolumeSpec, names: &[String], is_derived: bool) -> bool {
    let follows_adoption = is_derived || is_copy_of(&before.name, &names[0]);
    names.contains(&before.name) || follows_adoption && !before.adopted_from.is_empty()
}

/// Returns the one of `names`, or else a copy of one, that the state records for the volume `key`.
fn recorded_name(
    state: &State,
    deployment: &DeploymentName,
    key: &str,
    names: &[String],
    choice: Option<VolumeChoice>,
) -> Option<String> {
    let is_declined =
        |name: &String| choice.is_some_and(VolumeChoice::has_new_volumes) && *name != names[0];
    let volumes = state.volumes.values();
    let own: Vec<_> =
        volumes.filter(|volume| volume.deployment == *deployment && volume.key == key).collect();
    let is_recorded = |name: &String| own.iter().any(|volume| volume.name == *name);
    if let Some(name) = names.iter().find(|name| is_recorded(name) && !is_declined(name)) {
        return Some(name.clone());
    }
    let mut usable = own.iter().filter(|volume| !volume.removing && !is_declined(&volume.name));
    let copy = usable.find(|volume| names.iter().any(|name| is_copy_of(&volume.name, name)))?;
    Some(copy.name.clone())
}

/// Like [`new_volumes`], for the volumes of single replicas.
pub(super) fn new_slot_volumes(state: &State, spec: &mut DeploymentSpec) -> Vec<SlotVolume> {
    let mut candidates = Vec::new();
    let current = state.current(&spec.name);
    for (key, volume) in &mut spec.volumes {
        if !volume.per_replica || volume.external || !volume.is_node_local() {
            continue;
        }
        if let Some(before) = current.and_then(|record| record.spec.volumes.get(key))
            && before.name == volume.name
        {
            volume.adopted_slots.clone_from(&before.adopted_slots);
            continue;
        }
        let counts = spec.services.values().map(|service| replicas_that_mount(service, key));
        for slot in (0..counts.max().unwrap_or(0)).map(Slot::Index) {
            let name = volume.name_for(&slot);
            if state.volumes_named(&name).next().is_none() {
                candidates.push(SlotVolume { key: key.clone(), slot, name });
            }
        }
    }
    candidates
}

fn replicas_that_mount(service: &ServiceSpec, key: &str) -> u32 {
    let ServiceMode::Replicated { replicas } = service.mode else { return 0 };
    if service.mounted_volumes().any(|mounted| mounted == key) { replicas } else { 0 }
}

/// Takes over the candidates that exist. Like any volume that the manifest names, they need no flag.
pub(super) fn adopt_slot_volumes(
    spec: &mut DeploymentSpec,
    candidates: &[SlotVolume],
    found: &Found<'_>,
) {
    for SlotVolume { key, slot, name } in candidates {
        let Some(volume) = spec.volumes.get_mut(key) else { continue };
        let nodes = nodes_with(found, name).into_iter();
        volume.adopted_slots.extend(nodes.map(|node| (slot.clone(), node.id.clone())));
    }
}

/// Refuses `--adopt-volumes` to a confined token, unless an earlier apply has adopted all there is.
/// The result of the search would tell it the names of other volumes.
pub(super) fn check_permitted(
    state: &State,
    rights: &Rights,
    spec: &DeploymentSpec,
    candidates: &Candidates,
    choice: Option<VolumeChoice>,
) -> Result<(), Fault> {
    let searches = choice == Some(VolumeChoice::Adopt) && !candidates.is_empty();
    if rights.deploys_all() || !searches && !is_unmatched(state, spec, choice) {
        return Ok(());
    }
    Err(beyond_reach(&spec.name, &[ReachItem::new("volumes taken by", "--adopt-volumes")]))
}

/// Takes over the candidates that exist, or fails if the caller has to choose first.
pub(super) fn adopt_volumes(
    spec: &mut DeploymentSpec,
    candidates: &Candidates,
    found: &Found<'_>,
    choice: Option<VolumeChoice>,
) -> Result<(), Fault> {
    let mut offers = Vec::new();
    for (key, volume) in &mut spec.volumes {
        let names = candidates.get(key).into_iter().flatten();
        let existing = names.filter(|name| !nodes_with(found, name).is_empty());
        // The flag asks for compose's volume, even if an earlier apply has left one of ours.
        let is_second_choice =
            |name: &&String| choice == Some(VolumeChoice::Adopt) && **name == volume.name;
        let Some(name) = existing.min_by_key(is_second_choice) else { continue };
        let nodes = nodes_with(found, name);
        // A volume named in the file is adopted without confirmation, as Docker does.
        if *name != volume.name {
            match choice {
                Some(VolumeChoice::New | VolumeChoice::RebindNew) => continue,
                Some(VolumeChoice::Adopt) => {}
                None | Some(VolumeChoice::Rebind) => {
                    offers.extend(nodes.iter().map(|node| format!("{name} on {}", node.name)));
                }
            }
        }
        volume.name.clone_from(name);
        volume.adopted_from = nodes.iter().map(|node| node.id.clone()).collect();
    }
    if offers.is_empty() { Ok(()) } else { Err(choice_needed(&offers)) }
}

fn nodes_with<'a>(found: &Found<'a>, volume: &str) -> Vec<&'a Node> {
    let with_volume = found.iter().filter(|(_, inventory)| inventory.volumes.contains_key(volume));
    with_volume.map(|(node, _)| *node).collect()
}

fn choice_needed(offers: &[String]) -> Fault {
    let message = format!("Compose or Swarm left data of this project: {}", offers.join(", "));
    let hint = "--adopt-volumes takes it over; --new-volumes starts empty and leaves it alone";
    let fault = Fault::new(ErrorCode::AlreadyExists, message).with("kind", "volume");
    DataChoice::offer(fault.with("hint", hint), &[DataChoice::AdoptVolumes, DataChoice::NewVolumes])
}

/// Returns true for `--adopt-volumes` if no volume of `spec` is adopted, by this apply or an earlier
/// one.
pub(super) fn is_unmatched(
    state: &State,
    spec: &DeploymentSpec,
    choice: Option<VolumeChoice>,
) -> bool {
    let has_data = |(key, volume): (&String, &VolumeSpec)| {
        let is_known = || state.volumes_named(&volume.name_for(&Slot::Index(0))).next().is_some();
        volume.name != name::volume_name(&spec.name, key)
            && (volume.external || volume.adopted().next().is_some() || is_known())
    };
    choice == Some(VolumeChoice::Adopt) && !spec.volumes.iter().any(has_data)
}

/// Returns the error for an unmatched `--adopt-volumes`, with the volumes that it could take.
pub(super) fn nothing_to_adopt(
    state: &State,
    deployment: &DeploymentName,
    found: &Found<'_>,
) -> Fault {
    let mut message = format!("--adopt-volumes found no volume to take over for \"{deployment}\"");
    let mut similar = Vec::new();
    for (node, inventory) in found {
        for volume in &inventory.compose_volumes {
            similar.push(format!("{} on {}", volume.name, node.name));
        }
    }
    if !similar.is_empty() {
        message += &format!("; volumes with the same keys: {}", similar.join(", "));
    }
    let has_answered = |node: &Node| found.iter().any(|(answered, _)| answered.id == node.id);
    let silent = state.nodes.values().filter(|node| !has_answered(node));
    let silent: Vec<_> = silent.map(|node| node.name.as_str()).collect();
    if !silent.is_empty() {
        message += &format!("; not searched: {}", silent.join(", "));
    }
    let first = found.iter().find_map(|(_, inventory)| inventory.compose_volumes.first());
    let hint = adoption_hint(state, deployment, first);
    Fault::new(ErrorCode::NotFound, message).with("kind", "volume").with("hint", hint)
}

fn adoption_hint(
    state: &State,
    deployment: &DeploymentName,
    similar: Option<&ComposeVolume>,
) -> String {
    let Some(ComposeVolume { name, project, key }) = similar else {
        return "apply without the flag to start with empty volumes".to_owned();
    };
    let edit = format!("write `name: {name}` under volumes.{key}");
    if state.volumes.values().any(|volume| volume.deployment == *deployment && !volume.removing) {
        return format!("{deployment} has volumes of its own already; to switch, {edit}");
    }
    format!("apply with `--name {project} --adopt-volumes`, or {edit}")
}
