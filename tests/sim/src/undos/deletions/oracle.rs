//! Invariant 379, by the rows on the disks. The state says only which incarnation an apply has begun or
//! continued, and which ones are erased.

use super::{APPLY_VARIABLE, STORES, deletions, name};
use crate::event::HostId;
use crate::sites::{append_row, rows_of};
use crate::undos::UndoEvent;
use crate::world::World;
use jaco_model::ServiceName;
use jaco_model::local_backup::Incarnation;
use jaco_model::retired_deployment::RetiredPhase;
use jaco_model::spec::ServiceSpec;
use jaco_refresh::memory::Disk;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Above the rows of `blog`, whose oracle reads all volumes.
const FIRST_ROW: u64 = 1 << 32;

/// Per mille of the ticks at which a store writes.
const WRITE_RATE: u64 = 300;

/// The history that the checks need.
#[derive(Debug, Default)]
pub(super) struct Oracle {
    /// By the value of [`APPLY_VARIABLE`].
    incarnations: BTreeMap<String, Incarnation>,
    rows: BTreeMap<(Incarnation, ServiceName), Vec<u64>>,
    n_rows: u64,
    /// The applies that have recovered a deletion, until their first store runs.
    recoveries: BTreeSet<String>,
    /// By a purge, or by the expiry that a jump of the clock brings.
    erased: BTreeSet<Incarnation>,
}

/// A container of a store that has a process.
struct Store {
    host: HostId,
    service: ServiceName,
    apply: String,
    volume: String,
}

impl Oracle {
    fn track(&mut self, state: &State) {
        let current = state.current(&name());
        let apply = current.and_then(|record| record.spec.services.values().find_map(apply_of));
        let present = apply.zip(state.incarnation_of(&name()));
        if let Some((apply, incarnation)) = &present {
            self.incarnations.insert(apply.clone(), *incarnation);
        }
        for retired in state.retired_deployments_of(&name()) {
            match (retired.phase, &present) {
                (RetiredPhase::Erased, _) => _ = self.erased.insert(retired.key.incarnation),
                (RetiredPhase::Recovered, Some((apply, _))) => {
                    self.recoveries.insert(apply.clone());
                }
                (RetiredPhase::Recovered | RetiredPhase::Kept, _) => {}
            }
        }
    }
}

/// Checks the data of each running store, and lets it write.
pub(super) fn track_and_write(world: &mut World) {
    let state = world.ledger.newest.clone();
    let Some(scenario) = deletions(world) else { return };
    scenario.oracle.track(&state);
    for store in running_stores(world) {
        let writes = world.random.chance(WRITE_RATE) && !world.host(store.host).is_disk_full();
        let check = check_and_write(world, &store, writes);
        world.require(check.map_err(|what| format!("invariant 379: {what}")));
    }
}

fn check_and_write(world: &mut World, store: &Store, writes: bool) -> Result<(), String> {
    let Store { host, service, apply, volume } = store;
    let World { hosts, undos: Some(scenario), .. } = world else { return Ok(()) };
    let Some(deletions) = &mut scenario.deletions else { return Ok(()) };
    let oracle = &mut deletions.oracle;
    let incarnation = oracle.incarnations.get(apply);
    let incarnation = *incarnation.ok_or_else(|| format!("no revision has had apply {apply}"))?;
    let disk = hosts[host.0].engine.files.get_mut(volume);
    let disk = disk.ok_or_else(|| format!("{service} runs on {host} without {volume}"))?;
    let expected = oracle.rows.entry((incarnation, service.clone())).or_default();
    let found = rows(disk);
    if found != *expected {
        return Err(format!(
            "{service} of apply {apply} on {host} has {found:?}, not {expected:?}"
        ));
    }
    // The first look at a recovered store precedes its first write.
    if oracle.recoveries.remove(apply) && !found.is_empty() {
        scenario.events.insert(UndoEvent::Recovery);
    }
    if writes {
        let row = FIRST_ROW + oracle.n_rows;
        oracle.n_rows += 1;
        expected.push(row);
        append_row(disk, row)
            .map_err(|fault| format!("{host} cannot write to {volume}: {fault}"))?;
    }
    Ok(())
}

/// Checks that `notes` runs, that no node has a task left, and that the hosts have the data of exactly
/// those incarnations that are not erased.
pub(in crate::undos) fn check_deletions_ended(world: &World) -> Result<(), String> {
    let scenario = world.undos.as_ref().and_then(|scenario| scenario.deletions.as_ref());
    let Some(scenario) = scenario else { return Ok(()) };
    let state = &world.ledger.newest;
    if let Some(retired) = state.retired_deployments.values().find(|own| !own.pending.is_empty()) {
        return Err(format!("deletion {} has the tasks {:?}", retired.key.id(), retired.pending));
    }
    let is_live = state.live_spec(&name()).is_some();
    if !is_live || running_stores(world).len() != STORES.len() {
        return Err("notes does not run".to_owned());
    }
    let engines = world.hosts.iter().map(|host| &host.engine);
    let disks = engines.flat_map(|engine| engine.files.values().chain(engine.set_aside_files()));
    let kept = BTreeSet::from_iter(disks.filter_map(rows_of).flatten());
    for ((incarnation, service), written) in &scenario.oracle.rows {
        let is_erased = scenario.oracle.erased.contains(incarnation);
        if let Some(row) = written.iter().find(|row| kept.contains(*row) == is_erased) {
            let fate = if is_erased { "outlasts its erasure" } else { "is lost" };
            return Err(format!("row {row} of {service} in {incarnation:?} {fate}"));
        }
    }
    Ok(())
}

fn running_stores(world: &World) -> Vec<Store> {
    let name = name();
    let mut stores = Vec::new();
    for host in &world.hosts {
        for (facts, origin) in host.engine.origins() {
            if origin.spec.name != name || !facts.running || facts.paused {
                continue;
            }
            let apply = origin.spec.services.get(&origin.service).and_then(apply_of);
            if let Some((apply, volume)) = apply.zip(facts.volumes.first().cloned()) {
                stores.push(Store {
                    host: host.id,
                    service: origin.service.clone(),
                    apply,
                    volume,
                });
            }
        }
    }
    stores
}

fn apply_of(service: &ServiceSpec) -> Option<String> {
    service.container.environment.get(APPLY_VARIABLE).cloned()
}

fn rows(disk: &Disk) -> Vec<u64> {
    rows_of(disk).expect("no write of this scenario is torn")
}
