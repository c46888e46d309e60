//! Invariants 250 and 254: the files that each copy of a volume must have, and the copy on which a
//! container may run.
//!
//! A *promise* is the contents of a copy at its last acknowledged write. The switch of a move passes
//! the promise of the primary on to the new copy. After a promotion or a restore the new primary has
//! only its own, because the user has asked for older data.

use super::shop;
use crate::backups::name_of;
use crate::engine::empty_volume;
use crate::event::HostId;
use crate::world::World;
use jaco_model::NodeId;
use jaco_model::entity::{CopyKey, DataOperation, DataPhase, Leaving, Role};
use jaco_refresh::memory::{Contents, Disk};
use jaco_runtime_core::{ContainerFacts, copy_at};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The promises of all copies that a container has used, or that a switch has made the primary.
#[derive(Debug, Default)]
pub(super) struct Promises {
    copies: BTreeMap<Place, Promise>,
    /// The operations whose switch has been tracked.
    switched: BTreeSet<u64>,
    /// The copies whose removal the operator has asked for.
    removable: BTreeSet<Place>,
    /// The nodes whose disks the operator has given up.
    given_up: BTreeSet<NodeId>,
    /// The copies that the present deployment has run on, or switched to.
    used: BTreeSet<Place>,
    /// The used copies at the beginning of each node's removal. It may take any others along.
    used_at_removal: BTreeMap<NodeId, BTreeSet<Place>>,
}

/// A volume in the engine of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    node: NodeId,
    volume: String,
}

#[derive(Clone, Debug)]
struct Promise {
    standing: Standing,
    contents: Contents,
}

/// The use that may be made of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Primary,
    /// No container runs on it.
    Retired,
    /// A promotion or restore has left its node, which may be cut off and still run the group.
    Abandoned,
    /// Its deployment was deleted with its volumes.
    Discarded,
}

impl Place {
    fn of(key: &CopyKey) -> Place {
        let volume = if key.number == 0 { key.name.clone() } else { key.numbered() };
        Place { node: key.node.clone(), volume }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of node {}", self.volume, self.node)
    }
}

impl Promise {
    fn empty(standing: Standing) -> Promise {
        Promise { standing, contents: empty_volume(0).contents() }
    }

    fn check(&self, place: &Place, disk: Option<&Disk>) -> Result<(), String> {
        let found = disk.ok_or_else(|| format!("{place} does not exist"))?.contents();
        let mut paths = self.contents.keys().chain(found.keys());
        match paths.find(|path| self.contents.get(*path) != found.get(*path)) {
            Some(path) => Err(format!("{path:?} in {place} is not as it was acknowledged")),
            None => Ok(()),
        }
    }
}

impl Promises {
    pub(super) fn allow_removal(&mut self, key: &CopyKey) {
        self.removable.insert(Place::of(key));
    }

    fn primary_mut(&mut self, name: &str) -> Option<(&Place, &mut Promise)> {
        self.copies.iter_mut().find(|(place, promise)| {
            promise.standing == Standing::Primary && name_of(&place.volume) == name
        })
    }

    /// Makes a copy the primary in place of the present one.
    fn switch(&mut self, operation: &DataOperation, key: &CopyKey) {
        let is_move = operation.as_move().is_some();
        let mut inherited = None;
        if let Some((place, old)) = self.primary_mut(&key.name) {
            let has_stopped = is_move || place.node == key.node;
            old.standing = if has_stopped { Standing::Retired } else { Standing::Abandoned };
            inherited = is_move.then(|| old.contents.clone());
        }
        self.used.insert(Place::of(key));
        let new = self.copies.entry(Place::of(key));
        let new = new.or_insert_with(|| Promise::empty(Standing::Primary));
        new.standing = Standing::Primary;
        if let Some(contents) = inherited {
            new.contents = contents;
        }
    }

    /// Checks that a container may run on a copy. The first one that a current instance uses becomes
    /// the primary. Any other instance is left over from a deleted deployment.
    fn admit(&mut self, place: &Place, is_current: bool) -> Result<&Promise, String> {
        let primary = self.primary_mut(name_of(&place.volume)).map(|(place, _)| place.clone());
        if is_current {
            self.used.insert(place.clone());
        }
        let promise = self.copies.entry(place.clone());
        let promise = promise.or_insert_with(|| Promise::empty(Standing::Discarded));
        match (promise.standing, primary) {
            (Standing::Retired, _) => return Err(format!("runs on the retired {place}")),
            (Standing::Discarded, Some(primary)) if is_current => {
                return Err(format!("runs on {place}, but the data is in {primary}"));
            }
            (Standing::Discarded, None) if is_current => promise.standing = Standing::Primary,
            _ => {}
        }
        Ok(promise)
    }

    /// Tracks the deletion of the deployment, and the removals of nodes.
    fn track_removals(&mut self, state: &State) {
        let deployment = state.deployments.get(&shop::name());
        if deployment.is_none_or(|deployment| deployment.deleting.is_some()) {
            self.used.clear();
        }
        if is_deleted_with_volumes(state) {
            for promise in self.copies.values_mut() {
                promise.standing = Standing::Discarded;
            }
        }
        for node in state.nodes.values().filter(|node| node.leaving.is_some()) {
            self.used_at_removal.entry(node.id.clone()).or_insert_with(|| self.used.clone());
        }
    }

    /// Returns true unless a copy is a primary whose node should not have been removed.
    fn may_leave_with_node(&self, place: &Place, promise: &Promise) -> bool {
        promise.standing != Standing::Primary
            || self.given_up.contains(&place.node)
            || self.used_at_removal.get(&place.node).is_some_and(|used| !used.contains(place))
    }

    /// Returns the copies that must still have their files.
    fn kept(&self) -> impl Iterator<Item = (&Place, &Promise)> {
        self.copies.iter().filter(|(place, promise)| match promise.standing {
            Standing::Primary => true,
            Standing::Retired | Standing::Abandoned => !self.removable.contains(*place),
            Standing::Discarded => false,
        })
    }
}

/// Tracks the switches and the removals that the newest state shows.
pub(crate) fn track_switches(world: &mut World) {
    let Some(scenario) = &mut world.moves else { return };
    let promises = &mut scenario.promises;
    let state = &world.ledger.newest;
    let mut moved = Vec::new();
    for operation in state.data_operations.values() {
        let has_switched = matches!(operation.phase, DataPhase::Switched | DataPhase::Succeeded);
        if has_switched && promises.switched.insert(operation.id) {
            for key in operation.incoming() {
                promises.switch(operation, key);
                if operation.as_move().is_some() {
                    moved.push(Place::of(key));
                }
            }
        }
    }
    promises.track_removals(state);
    let check = moved.iter().try_for_each(|place| check_durable(world, place));
    world.require(check.map_err(|what| format!("invariant 250: at the switch, {what}")));
}

/// Checks that a copy would keep its promise after a power cut.
fn check_durable(world: &World, place: &Place) -> Result<(), String> {
    let Some(scenario) = &world.moves else { return Ok(()) };
    let Some(promise) = scenario.promises.copies.get(place) else { return Ok(()) };
    let mut disk = disk_at(world, place).cloned();
    if let Some(disk) = &mut disk {
        disk.crash(world.now);
    }
    promise.check(place, disk.as_ref())
}

fn disk_at<'a>(world: &'a World, place: &Place) -> Option<&'a Disk> {
    world.host(world.host_of(&place.node)?).engine.files.get(&place.volume)
}

fn place_of(world: &World, host: HostId, volume: &str) -> Option<Place> {
    Some(Place { node: world.host(host).node.clone()?, volume: volume.to_owned() })
}

pub(crate) fn check_data_at_start(world: &mut World, host: HostId, container: &str) {
    if world.moves.is_none() {
        return;
    }
    let Some(facts) = world.host(host).engine.inspect(container) else { return };
    for volume in facts.volumes.iter() {
        check_use(world, host, &facts, volume);
    }
}

/// Invariant 250, checked at each start of a container and before each of its writes.
pub(super) fn check_use(world: &mut World, host: HostId, container: &ContainerFacts, volume: &str) {
    let Some(place) = place_of(world, host, volume) else { return };
    let World { hosts, ledger, moves: Some(scenario), .. } = world else { return };
    let Some(id) = &container.instance else { return };
    let instance = ledger.newest.instances.get(id);
    let is_current = instance.is_some_and(|instance| instance.node == place.node)
        && !is_deleted_with_volumes(&ledger.newest);
    let disk = hosts[host.0].engine.files.get(volume);
    let check = match scenario.promises.admit(&place, is_current) {
        Ok(promise) if promise.standing == Standing::Discarded => Ok(()),
        Ok(promise) => promise.check(&place, disk),
        Err(what) => Err(format!("{id} {what}")),
    };
    world.require(check.map_err(|what| format!("invariant 250: {what}")));
}

/// Makes the present contents of a volume its promise.
pub(super) fn acknowledge(world: &mut World, host: HostId, volume: &str) {
    let Some(place) = place_of(world, host, volume) else { return };
    let Some(contents) = disk_at(world, &place).map(Disk::contents) else { return };
    let Some(scenario) = &mut world.moves else { return };
    if let Some(promise) = scenario.promises.copies.get_mut(&place) {
        promise.contents = contents;
    }
}

pub(crate) fn note_removal(world: &mut World, node: &NodeId, leaving: Leaving) {
    if let Some(scenario) = &mut world.moves
        && leaving == Leaving::Force
    {
        scenario.promises.given_up.insert(node.clone());
    }
}

/// Invariant 254: no copy is gone unless the operator has asked for that.
pub(super) fn check_copies_kept(world: &mut World) {
    let Some(mut scenario) = world.moves.take() else { return };
    let promises = &mut scenario.promises;
    let lost = promises.kept().find(|(place, promise)| {
        let is_excused =
            world.host_of(&place.node).is_none() && promises.may_leave_with_node(place, promise);
        disk_at(world, place).is_none() && !is_excused
    });
    let lost = lost.map(|(place, promise)| (place.clone(), promise.standing));
    // A later volume of the same name is another one.
    promises.copies.retain(|place, promise| {
        promise.standing == Standing::Primary || disk_at(world, place).is_some()
    });
    world.moves = Some(scenario);
    if let Some((place, standing)) = lost {
        world.violate(format!("invariant 254: {place} is gone, and was {standing:?}"));
    }
}

/// Invariant 254: each copy has its files, and the state lists those that a user could promote.
pub(crate) fn check_copies_at_end(world: &mut World) {
    let Some(scenario) = &world.moves else { return };
    let check = scenario.promises.kept().try_for_each(|(place, promise)| {
        // A host that has not learned of its removal still has the copies that left with it.
        let is_member = world.ledger.newest.nodes.contains_key(&place.node);
        if !is_member && promise.standing != Standing::Primary {
            return Ok(());
        }
        let record = copy_at(&world.ledger.newest, &place.volume, &place.node);
        let is_retired = record.is_some_and(|copy| copy.role == Role::Retired);
        if is_retired == (promise.standing == Standing::Primary) {
            let role = record.map(|copy| copy.role);
            return Err(format!("{place} is {:?}, but listed as {role:?}", promise.standing));
        }
        promise.check(place, disk_at(world, place))
    });
    world.require(check.map_err(|what| format!("invariant 254: {what}")));
}

fn is_deleted_with_volumes(state: &State) -> bool {
    let deployment = state.deployments.get(&shop::name());
    deployment.is_some_and(|deployment| deployment.deleting == Some(true))
}
