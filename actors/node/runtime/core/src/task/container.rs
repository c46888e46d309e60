//! [`TrackedContainer`]: an instance's container, and the facts that outlast one container.

use super::Assignment;
use super::memory_kills::MemoryKills;
use crate::{ContainerFacts, plan};
use jaco_model::WallMs;
use jaco_model::entity::{InstanceStatus, WritableMount};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The container of an instance, as results, events and observations describe it.
#[derive(Debug, Default)]
pub(crate) struct TrackedContainer {
    current: Option<Container>,
    /// Id of the last removed container, which a stale observation may still list.
    removed: Option<String>,
    /// They stay reserved while the container is being created or is stopped, and after a failed
    /// create.
    reserved_addresses: BTreeSet<Ipv4Addr>,
    /// The hosts whose namespaces were joined.
    joined: Vec<Run>,
    /// The latest start of a process, in any container of the instance.
    started_at: Option<WallMs>,
    /// The replica has anonymous volumes, which all its instances share.
    has_anonymous_volumes: bool,
    /// In the last observation, the container ran without one of its networks.
    was_disconnected: bool,
    memory_kills: MemoryKills,
}

/// A container that exists in the engine.
#[derive(Debug, Default)]
pub(crate) struct Container {
    /// The engine's id.
    pub(crate) id: String,
    pub(crate) running: bool,
    /// Start of the process, by the engine's clock.
    pub(crate) started_at_ms: Option<u64>,
    /// End of the process, if an inspection has found it ended.
    pub(crate) finished_at: Option<WallMs>,
    /// Address by compose key of the network.
    pub(crate) addresses: BTreeMap<String, String>,
    /// The engine's names of the volumes that it mounts.
    pub(crate) volumes: Arc<BTreeSet<String>>,
    /// Empty until it has been inspected.
    pub(crate) mounts: Arc<Vec<WritableMount>>,
    /// It refers to a network that was replaced while it was stopped.
    pub(crate) has_stale_network: bool,
}

/// One run of a container's process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    /// The engine's id.
    pub(crate) container: String,
    pub(crate) started_at_ms: u64,
}

impl TrackedContainer {
    pub(super) fn new(reported: &InstanceStatus) -> TrackedContainer {
        TrackedContainer {
            started_at: reported.started_at,
            memory_kills: MemoryKills::new(reported),
            ..TrackedContainer::default()
        }
    }

    pub(crate) fn get(&self) -> Option<&Container> {
        self.current.as_ref()
    }

    pub(crate) fn exists(&self) -> bool {
        self.current.is_some()
    }

    pub(crate) fn id(&self) -> Option<&str> {
        Some(&self.get()?.id)
    }

    /// Returns the container if it is running.
    pub(crate) fn running(&self) -> Option<&Container> {
        self.get().filter(|container| container.running)
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running().is_some()
    }

    /// The current run, once its start time is known.
    pub(crate) fn run(&self) -> Option<Run> {
        let container = self.running()?;
        Some(Run { container: container.id.clone(), started_at_ms: container.started_at_ms? })
    }

    pub(crate) fn was_removed(&self, id: &str) -> bool {
        self.removed.as_deref() == Some(id)
    }

    /// Returns true if the replicated state has the id of this container.
    pub(super) fn is_reported(&self, assignment: &Assignment) -> bool {
        assignment.instance().status.container_id.as_deref() == self.id()
    }

    pub(crate) fn started_at(&self) -> Option<WallMs> {
        self.started_at
    }

    pub(crate) fn has_anonymous_volumes(&self) -> bool {
        self.has_anonymous_volumes
    }

    pub(crate) fn joined(&self) -> &[Run] {
        &self.joined
    }

    pub(crate) fn reserved_addresses(&self) -> &BTreeSet<Ipv4Addr> {
        &self.reserved_addresses
    }

    /// The reserved addresses within this node's blocks, by network key.
    pub(crate) fn local_addresses(
        &self,
        assignment: &Assignment,
        state: &State,
    ) -> BTreeMap<String, String> {
        let mut local = BTreeMap::new();
        for key in plan::attached(&assignment.service().container) {
            let scope = assignment.spec().scope_of(key);
            let Some(block) = state.block(&scope, &assignment.instance().node) else { continue };
            let mut reserved = self.reserved_addresses.iter();
            if let Some(address) = reserved.find(|address| block.net.contains(*address)) {
                local.insert(key.clone(), address.to_string());
            }
        }
        local
    }

    pub(super) fn join(&mut self, hosts: Vec<Run>) {
        self.joined = hosts;
    }

    pub(super) fn reserve_addresses(&mut self, addresses: BTreeSet<Ipv4Addr>) {
        self.reserved_addresses = addresses;
    }

    pub(super) fn give_up_addresses(&mut self) -> impl Iterator<Item = Ipv4Addr> + use<> {
        std::mem::take(&mut self.reserved_addresses).into_iter()
    }

    pub(super) fn created(
        &mut self,
        id: String,
        volumes: Arc<BTreeSet<String>>,
        has_anonymous_volumes: bool,
    ) {
        self.current = Some(Container { id, volumes, ..Container::default() });
        self.has_anonymous_volumes = has_anonymous_volumes;
    }

    /// Begins a new run, whose times only an inspection tells.
    pub(super) fn started(&mut self) {
        let Some(container) = &mut self.current else { return };
        container.running = true;
        container.started_at_ms = None;
        container.finished_at = None;
    }

    /// Records a start time, unless there is one.
    pub(super) fn assume_start(&mut self, at: WallMs) {
        self.started_at.get_or_insert(at);
    }

    pub(super) fn set_running(&mut self, is_running: bool) {
        if let Some(container) = &mut self.current {
            container.running = is_running;
        }
    }

    pub(super) fn memory_kills(&self) -> &MemoryKills {
        &self.memory_kills
    }

    pub(super) fn memory_kills_mut(&mut self) -> &mut MemoryKills {
        &mut self.memory_kills
    }

    pub(super) fn mark_stale_network(&mut self) {
        if let Some(container) = &mut self.current {
            container.has_stale_network = true;
        }
    }

    /// Takes over the result of an inspection.
    pub(super) fn update(&mut self, facts: &ContainerFacts, assignment: &Assignment) {
        let old = self.current.take();
        let has_stale_network = old.as_ref().is_some_and(|old| old.has_stale_network);
        let addresses = match old {
            _ if facts.running => addresses_by_key(facts, assignment),
            // The engine lists no addresses for a stopped container, so keep the previous ones.
            Some(old) => old.addresses,
            None => assignment.instance().status.addresses.clone(),
        };
        self.current = Some(Container {
            id: facts.id.clone(),
            running: facts.running,
            started_at_ms: facts.started_at_ms,
            finished_at: if facts.running { None } else { facts.finished_at_ms.map(WallMs) },
            addresses,
            volumes: facts.volumes.clone(),
            mounts: facts.mounts.clone(),
            has_stale_network,
        });
        self.memory_kills.update(facts);
        self.reserved_addresses = facts.all_addresses();
        self.has_anonymous_volumes = facts.has_anonymous_volumes;
        if let Some(started_at_ms) = facts.started_at_ms
            && (facts.running || assignment.is_job())
        {
            self.started_at = Some(WallMs(started_at_ms));
        }
    }

    /// Returns true if the container lacked one of its networks in two consecutive observations.
    /// The engine does not reconnect it.
    pub(super) fn confirm_disconnected(&mut self, assignment: &Assignment) -> bool {
        let Some(container) = &self.current else { return false };
        let mut networks = plan::attached(&assignment.service().container);
        let is_disconnected = networks.any(|key| !container.addresses.contains_key(key));
        let is_confirmed = self.was_disconnected && is_disconnected;
        self.was_disconnected = is_disconnected;
        is_confirmed
    }

    /// Forgets a container that no longer exists, and releases its addresses.
    pub(super) fn forget(&mut self) {
        self.reserved_addresses.clear();
        if let Some(container) = self.current.take() {
            self.removed = Some(container.id);
        }
    }
}

fn addresses_by_key(facts: &ContainerFacts, assignment: &Assignment) -> BTreeMap<String, String> {
    let names = plan::network_names(assignment.spec(), &assignment.service().container);
    let address = |(key, name): (String, String)| Some((key, facts.addresses.get(&name)?.clone()));
    names.into_iter().filter_map(address).collect()
}
