//! Keeps a standby's data from before an unclean boot of its source, as retired clones (ADR 0119).
//!
//! | report | from | the clones | the standby |
//! |---|---|---|---|
//! | `UncleanBoot` | the source | are added as `filling` | is not refreshed |
//! | `Cloned` | the standby's node | are `retired` | is refreshed again |
//! | `NotCloned` | the standby's node | are removed | is refreshed again |
//!
//! Tested by the scheduler's `tests/scheduler/standbys/unclean_boots.rs`.

use super::{give_up, store};
use crate::apply::data::{copies, fail, failure};
use crate::apply::{Tx, events};
use crate::{State, host_of};
use jaco_model::entity::{
    CopyKey, GroupKey, Node, Role, Standby, StandbyPlace, UncleanBoot, VolumeCopy,
};
use jaco_model::{Fault, NodeId, WallMs};

/// The number of the oldest clones that stay beside the newest, so that a host which keeps crashing
/// fills no disk. Each later clone may have the damage of an earlier boot. Two stay, because a
/// harmless boot may precede the one that does the damage.
const OLDEST_KEPT: usize = 2;

pub(in crate::apply::data) fn on_unclean_boot(tx: &mut Tx<'_>, source: &NodeId, boot_id: &str) {
    let state = tx.state.clone();
    let Some(node) = state.nodes.get(source) else { return };
    if node.unclean_boot_id.as_deref() == Some(boot_id) {
        return;
    }
    tx.state.put(Node { unclean_boot_id: Some(boot_id.to_owned()), ..Node::clone(node) });
    for (standby, place) in state.placed_standbys().filter(|(_, place)| place.source == *source) {
        if place.phase.is_whole() {
            await_clones(tx, standby, place);
            fail_move_to(tx, &standby.group, place);
        } else if !place.kept.is_empty() {
            let reason = "its primary's host has crashed before it had the new volumes";
            give_up(tx, standby, Role::Retired, reason);
        }
    }
}

fn await_clones(tx: &mut Tx<'_>, standby: &Standby, place: &StandbyPlace) {
    let clones = match &place.unclean_boot {
        // Nothing has changed the standby since the earlier boot.
        Some(earlier) => earlier.clones.clone(),
        None => add_clones(tx, place),
    };
    let boot = UncleanBoot { reported_at: tx.now, clones };
    set_boot(tx, standby, place, Some(boot));
}

/// Drops the standby's fault too, because the wait for clones has other hindrances than a refresh.
fn set_boot(tx: &mut Tx<'_>, standby: &Standby, place: &StandbyPlace, boot: Option<UncleanBoot>) {
    let place = StandbyPlace { unclean_boot: boot, ..place.clone() };
    store(tx, Standby { place: Some(place), fault: None, ..standby.clone() });
}

fn add_clones(tx: &mut Tx<'_>, place: &StandbyPlace) -> Vec<CopyKey> {
    let state = tx.state.clone();
    let free_numbers = place.copies.iter().map(|key| copies::next_number(&state, &key.name));
    let number = free_numbers.max().unwrap_or_default();
    let mut keys = Vec::new();
    for copy in state.standby_copies(place) {
        let key = CopyKey { number, ..copy.key.clone() };
        let clone = VolumeCopy { key: key.clone(), epoch: 0, ..copy.clone() };
        copies::set_role(tx, &clone, Role::Filling);
        keys.push(key);
    }
    keys
}

/// Fails a move that would overwrite the standby.
fn fail_move_to(tx: &mut Tx<'_>, key: &GroupKey, place: &StandbyPlace) {
    let state = tx.state.clone();
    let mut moves = state.unswitched_moves().map(|(operation, _)| operation);
    if let Some(operation) = moves.find(|open| open.group == *key && open.node == place.node) {
        let host = host_of(&state, &place.source);
        let fault = failure(operation, format!("{host} was not shut down cleanly meanwhile"));
        fail(tx, operation, fault.with("hint", "check the data, and start the move again"));
    }
}

/// Retires the clones, which are whole.
pub(super) fn retire(tx: &mut Tx<'_>, standby: &Standby, data_as_of: WallMs) {
    let state = tx.state.clone();
    let Some(place) = &standby.place else { return };
    let Some(boot) = &place.unclean_boot else { return };
    for (key, original) in boot.clones.iter().zip(state.standby_copies(place)) {
        // The group may have got another name since the boot, which the standby has followed.
        tx.state.put(VolumeCopy {
            key: key.clone(),
            role: Role::Retired,
            epoch: 0,
            data_as_of,
            changed_at: tx.now,
            is_marked: false,
            precedes_unclean_boot: true,
            ..original.clone()
        });
    }
    let number = boot.clones.first().map_or(0, |key| key.number);
    events::standby_cloned(tx, &standby.group, place, number);
    end_wait(tx, standby);
    remove_surplus(tx, &standby.group);
}

fn remove_surplus(tx: &mut Tx<'_>, key: &GroupKey) {
    let state = tx.state.clone();
    let Some(group) = state.group(key) else { return };
    let mut earlier = state.clones_of(&group);
    earlier.pop();
    for set in earlier.iter().skip(OLDEST_KEPT) {
        if set.copies.iter().all(|copy| copies::obstacle_of_retired(&state, copy).is_none()) {
            set.copies.iter().for_each(|copy| copies::discard(tx, copy));
        }
    }
}

/// Ends the wait for clones that cannot be made, unless the node has judged by an outdated state.
pub(super) fn go_on_without(tx: &mut Tx<'_>, standby: &Standby, cause: &Fault) {
    if let Some(place) = &standby.place
        && tx.state.standby_held_until(standby).is_some_and(|end| end <= tx.now)
    {
        events::standby_not_cloned(tx, &standby.group, place, cause);
        end_wait(tx, standby);
    }
}

/// Returns true if a rescue has set the state back to before clones that are whole. Their node has
/// reported them as found, and they stay as diverged copies.
pub(in crate::apply::data) fn were_found(state: &State, place: &StandbyPlace) -> bool {
    unfinished_clones(state, place).len()
        < place.unclean_boot.as_ref().map_or(0, |boot| boot.clones.len())
}

/// Lets the standby be refreshed again.
pub(in crate::apply::data) fn end_wait(tx: &mut Tx<'_>, standby: &Standby) {
    let Some(place) = &standby.place else { return };
    remove_unfinished(tx, place);
    set_boot(tx, standby, place, None);
}

pub(super) fn remove_unfinished(tx: &mut Tx<'_>, place: &StandbyPlace) {
    let state = tx.state.clone();
    for clone in unfinished_clones(&state, place) {
        copies::set_role(tx, clone, Role::Removing);
    }
}

fn unfinished_clones<'a>(state: &'a State, place: &StandbyPlace) -> Vec<&'a VolumeCopy> {
    let keys = place.unclean_boot.iter().flat_map(|boot| &boot.clones);
    let clones = keys.filter_map(|key| state.volume_copies.get(key)).map(AsRef::as_ref);
    clones.filter(|clone: &&VolumeCopy| clone.role == Role::Filling).collect()
}
