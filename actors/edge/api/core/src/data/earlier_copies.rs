//! The copies that a restore has left on the hosts, and that this cluster has no record of.
//!
//! After a restore the data is not under the name that the manifest gives its volume. A new cluster
//! would create that volume, and start on it.

use super::adoption::{Candidates, SlotVolume};
use crate::inventory::Found;
use jaco_endpoints::view::VolumeChoice;
use jaco_model::data::LeftVolume;
use jaco_model::entity::{DataChoice, Node};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, name};
use std::cmp::Reverse;

/// A copy whose marker does not say that it was replaced, and its node.
type Current<'a> = (&'a Node, &'a LeftVolume);

/// Takes over the copies of new volumes, or fails if the caller has to choose first. A volume that
/// gets a copy is no longer one of the `candidates`.
pub(super) fn adopt(
    spec: &mut DeploymentSpec,
    candidates: &mut Candidates,
    found: &Found<'_>,
    choice: Option<VolumeChoice>,
) -> Result<(), Fault> {
    if choice.is_some_and(VolumeChoice::has_new_volumes) {
        return Ok(());
    }
    for (key, volume) in &mut spec.volumes {
        let Some(names) = candidates.get(key) else { continue };
        // An earlier manifest or an adoption may have given the original another name.
        let is_derived = volume.name == name::volume_name(&spec.name, key);
        let copies = current_copies(found, |copy| {
            names.iter().any(|name| is_copy_of(&copy.name, name))
                || is_derived && copy.key.as_ref() == Some(key)
        });
        match copies[..] {
            [] => {}
            [(node, copy)] if choice == Some(VolumeChoice::Adopt) => {
                volume.name.clone_from(&copy.name);
                volume.adopted_from = vec![node.id.clone()];
                candidates.remove(key);
            }
            [_] => {
                let fault = refusal(&volume.name, &copies, "--adopt-volumes goes on with it");
                let choices = [DataChoice::AdoptVolumes, DataChoice::NewVolumes];
                return Err(DataChoice::offer(fault, &choices));
            }
            [(_, newest), ..] => {
                let advice = format!(
                    "`name: {}` under volumes.{key} goes on with the first, which was restored last",
                    newest.name
                );
                return Err(refusal(&volume.name, &copies, &advice));
            }
        }
    }
    Ok(())
}

/// Fails if the volume of a single replica has a copy. No spec can name one for a slot.
pub(super) fn check_slots(
    candidates: &[SlotVolume],
    found: &Found<'_>,
    choice: Option<VolumeChoice>,
) -> Result<(), Fault> {
    for SlotVolume { name, .. } in candidates {
        let copies = current_copies(found, |copy| is_copy_of(&copy.name, name));
        if !copies.is_empty() && !choice.is_some_and(VolumeChoice::has_new_volumes) {
            let advice =
                format!("copy its files into a new volume {name} there, and remove the copy");
            return Err(refusal(name, &copies, &advice));
        }
    }
    Ok(())
}

/// Hides the originals that a restore has replaced, on which no replica would start.
pub(super) fn hide_outdated(found: &mut Found<'_>) {
    for (_, inventory) in found {
        for volume in inventory.left_volumes.iter().filter(|volume| volume.is_outdated) {
            inventory.volumes.remove(&volume.name);
        }
    }
}

/// Returns true for names such as `db.c2`, and `db.c2.c1` for the copy of an adopted copy.
pub(super) fn is_copy_of(copy: &str, original: &str) -> bool {
    let numbers = copy.strip_prefix(original).and_then(|rest| rest.strip_prefix(".c"));
    numbers.is_some_and(|numbers| numbers.split(".c").all(|number| number.parse::<u32>().is_ok()))
}

/// Returns the newest first. There are several if a node was away while its copy was replaced.
fn current_copies<'a>(
    found: &'a Found<'_>,
    is_meant: impl Fn(&LeftVolume) -> bool,
) -> Vec<Current<'a>> {
    let mut copies = Vec::new();
    for (node, inventory) in found {
        for volume in &inventory.left_volumes {
            if volume.copy_of.is_some() && !volume.is_outdated && is_meant(volume) {
                copies.push((*node, volume));
            }
        }
    }
    copies.sort_by_key(|(_, copy)| Reverse((copy.epoch, copy.name.len(), &copy.name)));
    copies
}

fn refusal(volume: &str, copies: &[Current<'_>], advice: &str) -> Fault {
    let places = copies.iter().map(|(node, copy)| format!("{} on {}", copy.name, node.name));
    let message = format!(
        "a restore that this cluster has no record of left the data of volume {volume} in {}",
        Vec::from_iter(places).join(" and ")
    );
    DataChoice::offer(Fault::new(ErrorCode::AlreadyExists, message), &[DataChoice::NewVolumes])
        .with("kind", "volume")
        .with_name(volume)
        .with("hint", format!("{advice}; --new-volumes starts without it and leaves it alone"))
}
