//! The caller's choice for existing data: which Docker volumes a project takes over, and which data
//! of removed nodes it gives up.

use super::earlier_copies::is_copy_of;
use super::existing_data::Found;
use jaco_endpoints::view::{ProjectFiles, VolumeChoice, Warning};
use jaco_inspect::ComposeVolume;
use jaco_model::access::Rights;
use jaco_model::entity::Slot;
use jaco_model::spec::{DeploymentSpec, ServiceMode, VolumeSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, name};
use jaco_state::{LostData, ReachItem, State, beyond_reach, host_of};
use std::collections::BTreeMap;

/// The volume of one replica.
pub(super) struct SlotVolume {
    key: String,
    slot: Slot,
    /// The engine's name.
    pub(super) name: String,
}

/// Carries earlier adoptions over. Returns the new volumes, each with the names under which its
/// data may exist, starting with its own.
pub(super) fn new_volumes(
    state: &State,
    spec: &mut DeploymentSpec,
    project: &ProjectFiles,
) -> BTreeMap<String, Vec<String>> {
    let mut candidates = BTreeMap::new();
    let current = state.current(&spec.name);
    for (key, volume) in spec
        .volumes
        .iter_mut()
        .filter(|(_, it)| it.is_node_local() && !it.external && !it.per_replica)
    {
        let is_derived = volume.name == name::volume_name(&spec.name, key);
        let projects = [project.compose_name.as_str(), spec.name.as_str()]
            .into_iter()
            .filter(|it| is_derived && !it.is_empty());
        let names: Vec<String> = [volume.name.clone()]
            .into_iter()
            .chain(projects.map(|it| format!("{it}_{key}")))
            .collect();
        let before = current.and_then(|it| it.spec.volumes.get(key));
        let is_held = |name: &&String| {
            let is_declined = project.volumes == Some(VolumeChoice::New) && **name != volume.name;
            !is_declined
                && state.volumes_named(name).any(|it| it.deployment == spec.name && it.key == *key)
        };
        let held_copy = || {
            let own = state
                .volumes
                .values()
                .filter(|held| held.deployment == spec.name && held.key == *key && !held.removing);
            let mut own = own.map(|held| &held.name).filter(is_held);
            own.find(|held| names.iter().any(|name| is_copy_of(held, name)))
        };
        let is_continued = |before: &&VolumeSpec| {
            let follows_adoption = is_derived || is_copy_of(&before.name, &volume.name);
            names.contains(&before.name) || follows_adoption && !before.adopted_from.is_empty()
        };
        if let Some(before) = before.filter(is_continued) {
            (volume.name, volume.adopted_from) = (before.name.clone(), before.adopted_from.clone());
        } else if let Some(held) = names.iter().find(is_held).or_else(held_copy) {
            volume.name.clone_from(held);
        } else {
            candidates.insert(key.clone(), names);
        }
    }
    candidates
}

/// Like [`new_volumes`], for the volumes of single replicas.
pub(super) fn new_slot_volumes(state: &State, spec: &mut DeploymentSpec) -> Vec<SlotVolume> {
    let mut candidates = Vec::new();
    let current = state.current(&spec.name);
    for (key, volume) in &mut spec.volumes {
        if !volume.per_replica || volume.external || !volume.is_node_local() {
            continue;
        }
        let before = current.and_then(|it| it.spec.volumes.get(key));
        if let Some(before) = before.filter(|it| it.name == volume.name) {
            volume.adopted_slots.clone_from(&before.adopted_slots);
            continue;
        }
        let users = spec.services.values().filter(|it| it.mounted_volumes().any(|it| it == key));
        let counts = users.filter_map(|service| match service.mode {
            ServiceMode::Replicated { replicas } => Some(replicas),
            ServiceMode::Global => None,
        });
        for slot in (0..counts.max().unwrap_or(0)).map(Slot::Index) {
            let name = volume.name_for(&slot);
            if state.volumes_named(&name).next().is_none() {
                candidates.push(SlotVolume { key: key.clone(), slot, name });
            }
        }
    }
    candidates
}

/// Takes over the candidates that exist. Like any volume that the manifest names, they need no flag.
pub(super) fn adopt_slot_volumes(
    spec: &mut DeploymentSpec,
    candidates: &[SlotVolume],
    found: &Found<'_>,
) {
    for SlotVolume { key, slot, name } in candidates {
        let holders = found.iter().filter(|(_, inventory)| inventory.volumes.contains_key(name));
        if let Some(volume) = spec.volumes.get_mut(key) {
            volume.adopted_slots.extend(holders.map(|(node, _)| (slot.clone(), node.id.clone())));
        }
    }
}

/// Refuses `--adopt-volumes` to a confined token, unless an earlier apply has adopted all there is.
/// The result of the search would tell it the names of other volumes.
pub(super) fn check_permitted(
    state: &State,
    rights: &Rights,
    spec: &DeploymentSpec,
    candidates: &BTreeMap<String, Vec<String>>,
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
    candidates: &BTreeMap<String, Vec<String>>,
    found: &Found<'_>,
    choice: Option<VolumeChoice>,
) -> Result<(), Fault> {
    let mut offers = Vec::new();
    for (key, volume) in &mut spec.volumes {
        let names = candidates.get(key).into_iter().flatten();
        let existing =
            names.filter(|name| found.iter().any(|(_, it)| it.volumes.contains_key(*name)));
        // The flag asks for compose's volume, even if an earlier apply has left one of ours.
        let is_second_choice =
            |name: &&String| choice == Some(VolumeChoice::Adopt) && **name == volume.name;
        let Some(name) = existing.min_by_key(is_second_choice) else { continue };
        let holders = || found.iter().filter_map(|(node, it)| Some((node, *it.volumes.get(name)?)));
        // A volume named in the file is adopted without confirmation, as Docker does.
        match (choice, holders().find(|(_, in_use)| *in_use)) {
            _ if *name == volume.name => {}
            (Some(VolumeChoice::New), _) => continue,
            (None | Some(VolumeChoice::Rebind), _) => {
                offers.extend(holders().map(|(node, _)| format!("{name} on {}", node.name)))
            }
            (Some(VolumeChoice::Adopt), None) => {}
            (Some(VolumeChoice::Adopt), Some((node, _))) => {
                let fault = Fault::new(
                    ErrorCode::InUse,
                    format!("a running container on {} uses volume {name}", node.name),
                );
                return Err(fault.with("kind", "volume").with("name", name).with(
                    "hint",
                    "run `docker compose down`, without --volumes, or `docker stack rm`",
                ));
            }
        }
        (volume.name, volume.adopted_from) =
            (name.clone(), holders().map(|(node, _)| node.id.clone()).collect());
    }
    if offers.is_empty() {
        return Ok(());
    }
    let fault = Fault::new(
        ErrorCode::AlreadyExists,
        format!("Compose or Swarm left data of this project: {}", offers.join(", ")),
    );
    Err(fault.with("kind", "volume").with(
        "hint",
        "--adopt-volumes takes it over; --new-volumes starts empty and leaves it alone",
    ))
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
    let has_own = state.volumes.values().any(|it| it.deployment == *deployment && !it.removing);
    let volumes = || {
        found.iter().flat_map(|(node, all)| all.compose_volumes.iter().map(|it| (&node.name, it)))
    };
    let mut message = format!("--adopt-volumes found no volume to take over for \"{deployment}\"");
    let listed: Vec<_> = volumes().map(|(host, it)| format!("{} on {host}", it.name)).collect();
    if !listed.is_empty() {
        message += &format!("; volumes with the same keys: {}", listed.join(", "));
    }
    let silent = state.nodes.values().filter(|it| !found.iter().any(|(node, _)| node.id == it.id));
    let silent: Vec<_> = silent.map(|it| it.name.as_str()).collect();
    if !silent.is_empty() {
        message += &format!("; not searched: {}", silent.join(", "));
    }
    let hint = match volumes().next() {
        None => "apply without the flag to start with empty volumes".to_owned(),
        Some((_, ComposeVolume { name, key, .. })) if has_own => format!(
            "{deployment} has volumes of its own already; to switch, write `name: {name}` under \
             volumes.{key}"
        ),
        Some((_, ComposeVolume { name, project, key })) => format!(
            "apply with `--name {project} --adopt-volumes`, or write `name: {name}` under \
             volumes.{key}"
        ),
    };
    Fault::new(ErrorCode::NotFound, message).with("kind", "volume").with("hint", hint)
}

/// Volumes and host paths, each with the removed node that had it.
pub(super) type GivenUp = Vec<(String, NodeId)>;

/// Returns the data of removed nodes that the caller's choice gives up, and warns of each.
pub(super) fn given_up(
    state: &State,
    deployment: &DeploymentName,
    choice: Option<VolumeChoice>,
    warnings: &mut Vec<Warning>,
) -> GivenUp {
    let is_given_up = |lost: &LostData| match choice {
        Some(VolumeChoice::New) => true,
        Some(VolumeChoice::Rebind) => state.current(deployment).is_some_and(|current| {
            current.spec.bound_paths().values().any(|at| lost.name.starts_with(&at.directory))
        }),
        Some(VolumeChoice::Adopt) | None => false,
    };
    let lost = choice.into_iter().flat_map(|_| state.lost_data());
    let lost = lost.filter(|it| it.deployment == *deployment && is_given_up(it));
    let given_up: GivenUp = lost.map(|it| (it.name, it.node)).collect();
    warnings.extend(given_up.iter().map(|(name, node)| {
        let message = format!("{name} of the removed node {} is given up", host_of(state, node));
        Fault::new(ErrorCode::VolumeWaiting, message).with("volume", name)
    }));
    given_up
}
