//! The backup target, whose snapshots have files. A restore finds its backup as the API does.

use super::forum;
use crate::backups::records::{self, TARGET};
use crate::bootstrap::apply_directly;
use crate::bug::Bug;
use crate::event::HostId;
use crate::world::World;
use jaco_api_core::backups::{Listing, Listings, earlier_keys, selection_of};
use jaco_model::catalog::Catalog;
use jaco_model::command::{Command, DataChange, NewRestore};
use jaco_model::entity::{Backup, GroupKey, Part, RestoreOptions, RestoreWork};
use jaco_model::{Fault, NodeId, ServiceName};
use jaco_refresh::memory::{Contents, Disk};
use jaco_refresh::{Change, Kind};
use jaco_runtime_core::volume_location;
use jaco_state::{DataGroup, State};
use std::collections::BTreeMap;

/// The snapshots of all repositories.
#[derive(Debug, Default)]
pub(super) struct Repositories {
    /// Those that are being uploaded, by their operations.
    captured: BTreeMap<u64, Snapshot>,
    stored: Vec<Snapshot>,
}

#[derive(Debug)]
struct Snapshot {
    group: GroupKey,
    backup: Backup,
    files: BTreeMap<Part, Contents>,
}

impl Repositories {
    /// Returns the id of each backup, with each service that has data in it.
    pub(super) fn contents(&self) -> Vec<(String, ServiceName)> {
        let mut contents = Vec::new();
        for Snapshot { backup, files, .. } in &self.stored {
            contents.extend(files.keys().map(|part| (backup.id.clone(), part.service.clone())));
        }
        contents
    }
}

/// Reads the parts of a group that is held.
pub(crate) fn capture_backup(
    world: &mut World,
    host: HostId,
    state: &State,
    id: u64,
    group: &DataGroup,
) -> Result<(), &'static str> {
    let Some(scenario) = &mut world.sites else { return Ok(()) };
    let this = &world.hosts[host.0];
    let node = this.node.as_ref().ok_or("the node has left")?;
    let mut files = BTreeMap::new();
    for (part, source) in &group.parts {
        let volume = volume_location(state, &source.copy_name(part), node);
        let disk = volume.and_then(|volume| this.engine.files.get(&volume));
        files.insert(part.clone(), disk.ok_or("a part does not exist")?.contents());
    }
    let backup = Backup { id: format!("{id:064x}"), ..records::backup_of(state, group) };
    scenario.repositories.captured.insert(id, Snapshot { group: group.key.clone(), backup, files });
    Ok(())
}

/// Ends the upload of a backup. Returns `None` in the other scenarios.
pub(crate) fn store_backup(world: &mut World, id: u64) -> Option<Backup> {
    let repositories = &mut world.sites.as_mut()?.repositories;
    let snapshot = repositories.captured.remove(&id)?;
    let backup = snapshot.backup.clone();
    repositories.stored.push(snapshot);
    Some(backup)
}

/// Fills the new copies of a restore.
pub(crate) fn restore_files(world: &mut World, host: HostId, restore: &RestoreWork) {
    let Some(scenario) = &world.sites else { return };
    let snapshot = scenario.repositories.stored.iter().find(|snapshot| {
        snapshot.backup.id == restore.backup.id && snapshot.group.to_string() == restore.repository
    });
    let disks = &mut world.hosts[host.0].engine.files;
    let unpacked = restore.copies.iter().try_for_each(|(part, key)| {
        unpack(snapshot?.files.get(part)?, disks.get_mut(&key.numbered())?).ok()
    });
    if unpacked.is_none() {
        world.violate(format!("invariant 326: {} lacks a part of a restore", restore.repository));
    }
}

fn unpack(files: &Contents, disk: &mut Disk) -> Result<(), Fault> {
    for (path, node) in files {
        disk.change(path, &Change::Create(node.kind.clone()))?;
        if node.kind == Kind::File {
            disk.write(path, 0, &node.bytes)?;
        }
    }
    Ok(())
}

/// Returns `jaco volume restore` for the backup `id` of a service, or else for the latest backup of
/// a whole group.
pub(super) fn restore_command(
    world: &World,
    group: &DataGroup,
    wanted: Option<(&str, &ServiceName)>,
    node: NodeId,
) -> Result<Command, Fault> {
    let (id, service) = wanted.unzip();
    let subgroup = world.ledger.newest.subgroup(group, service.unwrap_or(&group.key.service));
    let mut listings = listings_of(world, &subgroup);
    let found = if group.key.is_project() && service.is_none() {
        listings.choose_whole(id, None)?
    } else {
        listings.iter_mut().for_each(|listing| listing.narrow(&selection_of(&subgroup)));
        listings.choose(id, None)?
    };
    Ok(records::change(DataChange::Restore(NewRestore {
        group: group.key.clone(),
        member: service.and_then(|service| group.key.member(service)).cloned(),
        backup: found.fitted_to(found.select(id, None)?, &subgroup),
        target: found.target,
        from: found.group,
        node,
        options: RestoreOptions::default(),
        replay: None,
    })))
}

fn listings_of(world: &World, group: &DataGroup) -> Listings {
    let state = &world.ledger.newest;
    let list = |key: GroupKey| {
        let stored = world.sites.iter().flat_map(|scenario| &scenario.repositories.stored);
        let own = stored.filter(|snapshot| snapshot.group == key);
        let catalog = Catalog::of(own.map(|snapshot| snapshot.backup.clone()).collect());
        Listing::new(state, state.cluster_time(), TARGET.to_owned(), key, catalog)
    };
    let mut earlier = earlier_keys(&group.key, &group.services);
    if world.plan.bug == Some(Bug::ForgottenRepositories) {
        earlier.clear();
    }
    Listings { own: list(group.key.clone()), earlier: earlier.into_iter().map(list).collect() }
}

/// Fails unless each service finds each of its backups, and the state would begin to restore it.
pub(super) fn check_restorable(world: &mut World) -> Result<(), String> {
    let Some(scenario) = &world.sites else { return Ok(()) };
    for (id, service) in scenario.repositories.contents() {
        let mut state = State::clone(&world.ledger.newest);
        let group = forum::group_of(&state, &service).ok_or("a service has no group")?;
        let node = group.node.clone().ok_or("a group has no node")?;
        restore_command(world, &group, Some((&id, &service)), node)
            .map_err(|fault| fault.message)
            .and_then(|command| apply_directly(world, &mut state, command))
            .map_err(|what| format!("a backup of {service} cannot be restored: {what}"))?;
    }
    Ok(())
}
