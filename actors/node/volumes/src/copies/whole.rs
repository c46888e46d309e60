//! Notes of the whole copies on this node, by which it finds those that the state misjudges.
//!
//! Only a rescue, a restore of the cluster or a new membership sets the state back. So each note is
//! compared with the state once after such an event, and is then confirmed or reported.

use super::{HostDirectory, has_volume, look_up};
use crate::dispatch::repeat;
use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_model::command::{DataReport, FoundCopy};
use jaco_model::entity::{CopyKey, Marker, Role, VolumeCopy};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_runtime::{Engine, PathContent};
use jaco_state::State;
use jaco_volumes_core::is_misjudged;
use serde::{Deserialize, Serialize};

/// A copy as this node has last marked it.
#[derive(Debug, Serialize, Deserialize)]
struct Note {
    copy: FoundCopy,
    /// The membership in which the state last agreed.
    confirmed_in: Membership,
}

/// This node in one epoch of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Membership {
    cluster_id: String,
    epoch: u64,
    node: NodeId,
}

impl Membership {
    /// Returns `None` for no member.
    fn of(volumes: &Volumes, state: &State) -> Option<Membership> {
        let cluster = state.cluster.as_ref()?;
        let node = volumes.cluster.me()?;
        if !state.nodes.contains_key(&node) {
            return None;
        }
        Some(Membership { cluster_id: cluster.cluster_id.to_string(), epoch: cluster.epoch, node })
    }

    fn comes_after(&self, earlier: &Membership) -> bool {
        self.cluster_id == earlier.cluster_id
            && (self.epoch > earlier.epoch || self.node != earlier.node)
    }
}

/// Writes down the role that a copy has got on the disk.
pub(super) async fn note(volumes: &Volumes, copy: &VolumeCopy) -> Result<(), Fault> {
    let Some(confirmed_in) = Membership::of(volumes, &volumes.state()) else { return Ok(()) };
    let earlier = marker(volumes, &copy.key).await?.map_or(0, |marker| marker.epoch);
    let copy = FoundCopy {
        key: copy.key.clone(),
        group: copy.group.clone(),
        part: copy.part.clone(),
        marker: Marker { role: copy.role, epoch: copy.epoch.max(earlier) },
        data_as_of: copy.data_as_of,
    };
    write(volumes, &Note { copy, confirmed_in }).await
}

async fn write(volumes: &Volumes, note: &Note) -> Result<(), Fault> {
    let content = serde_json::to_vec(note).expect("records always serialise");
    volumes.whole_copies.write(&note.copy.key.numbered(), content).await
}

pub(super) async fn forget(volumes: &Volumes, key: &CopyKey) -> Result<(), Fault> {
    volumes.whole_copies.remove(&key.numbered()).await
}

/// Returns the role and the epoch that this node has last given a copy.
pub(super) async fn marker(volumes: &Volumes, key: &CopyKey) -> Result<Option<Marker>, Fault> {
    Ok(find(volumes, key).await?.map(|note| note.copy.marker))
}

/// Returns true for a copy that the present state has had in this role. The copy of
/// another cluster, or one from after the backup that this cluster is from, can have the same name.
pub(super) async fn is_known_as(
    volumes: &Volumes,
    copy: &VolumeCopy,
    role: Role,
) -> Result<bool, Fault> {
    let Some(note) = find(volumes, &copy.key).await? else { return Ok(false) };
    let membership = Membership::of(volumes, &volumes.state());
    // The state of a daemon that has just started may be from before the copy last served.
    let has_served_since = role == Role::Retired && note.copy.marker.epoch > copy.epoch;
    Ok(note.copy.marker.role == role && !has_served_since && membership == Some(note.confirmed_in))
}

async fn find(volumes: &Volumes, key: &CopyKey) -> Result<Option<Note>, Fault> {
    volumes.whole_copies.read(&key.numbered()).await
}

/// Fails while a state that was set back misjudges a copy, which must then keep its role and data.
pub(super) async fn check_judged(volumes: &Volumes, copy: &VolumeCopy) -> Result<(), Fault> {
    let Some(membership) = Membership::of(volumes, &volumes.state()) else { return Ok(()) };
    let Some(Note { copy: noted, confirmed_in }) = find(volumes, &copy.key).await? else {
        return Ok(());
    };
    if membership.comes_after(&confirmed_in) && is_misjudged(Some(copy), &noted.marker) {
        return Err(misjudged(&noted));
    }
    Ok(())
}

fn misjudged(copy: &FoundCopy) -> Fault {
    let name = copy.key.numbered();
    let role = copy.marker.role.as_str();
    let message = format!("{name} is marked as a {role} copy, which the cluster has no record of");
    Fault::new(ErrorCode::Conflict, message)
}

/// Runs for the life of the daemon.
pub(crate) async fn report_misjudged(volumes: &Volumes) -> ! {
    loop {
        let membership = Membership::of(volumes, &volumes.state());
        if let Some(membership) = &membership {
            repeat(&"the check of this node's copies", || compare(volumes, membership)).await;
        }
        volumes.until(|state| Membership::of(volumes, state) != membership).await;
    }
}

async fn compare(volumes: &Volumes, membership: &Membership) -> Result<(), Fault> {
    // An unreadable note has this repeated, perhaps beyond the end of the membership.
    if Membership::of(volumes, &volumes.state()).as_ref() != Some(membership) {
        return Ok(());
    }
    let notes = volumes.whole_copies.list::<Note>().await;
    let mut found = Vec::new();
    for Note { mut copy, confirmed_in } in notes.readable {
        if !membership.comes_after(&confirmed_in) {
            continue;
        }
        copy.key.node = membership.node.clone();
        let record = volumes.state().volume_copies.get(&copy.key).cloned();
        if !is_present(&volumes.engine().await?, &copy).await? {
            forget(volumes, &copy.key).await?;
        } else if is_misjudged(record.as_deref(), &copy.marker) {
            found.push(copy);
        } else if record.is_some_and(|record| record.is_marked) {
            // The mark of any other copy writes its note anew.
            write(volumes, &Note { copy, confirmed_in: membership.clone() }).await?;
        }
    }
    if !found.is_empty() {
        tracing::warn!(
            count = found.len(),
            "this node has copies that the cluster has no record of"
        );
        volumes.report(DataReport::Found { copies: found }).await?;
    }
    notes.failure.map_or(Ok(()), Err)
}

async fn is_present(engine: &Engine, copy: &FoundCopy) -> Result<bool, Fault> {
    let FoundCopy { key, marker, .. } = copy;
    if !key.source().is_directory() {
        let name = if key.number == 0 { key.name.clone() } else { key.numbered() };
        // Another volume may have got the name, and has no marker then.
        let is_marked = engine.volume_marker(&name).await.map_err(engine_fault)?.is_some();
        return Ok(is_marked || (key.number > 0 && has_volume(engine, &name).await?));
    }
    let directory = HostDirectory::find(engine, &key.name).await?;
    let path = if marker.role == Role::Primary {
        directory.path().display().to_string()
    } else {
        directory.numbered(key.number)
    };
    Ok(look_up(engine, &path).await? != PathContent::Missing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;
    use jaco_fixtures::data::directory_copy;

    #[tokio::test]
    async fn a_copy_with_a_damaged_note_is_neither_judged_nor_marked() {
        let directory = tempfile::tempdir().unwrap();
        let volumes = samples::volumes(directory.path());
        let copy = directory_copy(&"a".into(), "/srv/db", 1, Role::Retired);
        let membership = Membership::of(&volumes, &volumes.state()).unwrap();
        note(&volumes, &copy).await.unwrap();
        check_judged(&volumes, &copy).await.unwrap();
        compare(&volumes, &membership).await.unwrap();

        samples::damage(&volumes.whole_copies, &copy.key.numbered()).await;
        note(&volumes, &copy).await.unwrap_err();
        check_judged(&volumes, &copy).await.unwrap_err();
        compare(&volumes, &membership).await.unwrap_err();
    }
}
