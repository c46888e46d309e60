//! An in-memory Docker Engine with containers, networks and volumes. It belongs to the host and
//! survives a killed daemon.

mod directories;
mod set_aside;

pub(crate) use directories::plan_of_copy;

use crate::clock::START;
use crate::commands::Execs;
use crate::data_moves::data_mount;
use crate::event::HostId;
use crate::queue::Micros;
use crate::standbys::Notes;
use jaco_model::entity::{Marker, Role};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{InstanceId, ServiceName};
use jaco_refresh::memory::Disk;
use jaco_runtime_core::{
    ContainerFacts, ContainerPlan, DataMount, Endpoint, EngineEvent, EngineFault, Health,
    NetworkPlan, Observation, ObservedNetwork, ObservedVolume, VolumePlan, Writer,
};
use set_aside::SetAside;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Availability of the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Up,
    /// Accepts operations but does not respond.
    Hung,
    Down,
}

/// A container and the networks it is in.
#[derive(Clone, Debug)]
struct Container {
    facts: ContainerFacts,
    /// Network names, each with the requested address.
    networks: Vec<(String, Option<Ipv4Addr>)>,
    mounts: Vec<DataMount>,
    /// The host directories of its last start. Only the scenario of sites binds any.
    directories: Vec<String>,
    /// The interval of its health check.
    check_every: Option<Micros>,
    /// The time of its last pause or resumption, which restarts that interval.
    paused_at: Micros,
    origin: Origin,
}

/// The service from which a container was created.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) spec: Arc<DeploymentSpec>,
    pub(crate) service: ServiceName,
}

/// The engine of one host.
#[derive(Debug)]
pub(crate) struct Engine {
    pub(crate) mode: Mode,
    pub(crate) has_live_restore: bool,
    /// Start of the engine and of its host, in milliseconds since the Unix epoch.
    pub(crate) started_at_ms: u64,
    pub(crate) booted_at_ms: u64,
    containers: BTreeMap<String, Container>,
    networks: BTreeMap<String, ObservedNetwork>,
    volumes: BTreeMap<String, BTreeMap<String, String>>,
    /// The files of each volume or directory. Only the scenarios of moves, standbys and sites write any.
    pub(crate) files: BTreeMap<String, Disk>,
    /// The markers of the volumes that a restore or move has made or replaced.
    pub(crate) markers: BTreeMap<String, Marker>,
    set_aside: Vec<SetAside>,
    /// The daemon's notes about the volumes.
    pub(crate) notes: Notes,
    pub(crate) execs: Execs,
    made: u64,
    /// The number of the last volume's device. No two volumes in the world have the same stamps.
    last_device: u64,
}

pub(crate) type Outcome<T> = Result<T, EngineFault>;

/// Creates a retryable engine error.
pub(crate) fn transient_error(op: &'static str, reason: &str) -> EngineFault {
    EngineFault { op, reason: reason.to_owned(), retry: true }
}

/// Returns the files of a new volume.
pub(crate) fn empty_volume(device: u64) -> Disk {
    Disk::new(device, &["data"])
}

impl Engine {
    pub(crate) fn new(host: HostId) -> Engine {
        Engine {
            mode: Mode::Up,
            has_live_restore: false,
            started_at_ms: 0,
            booted_at_ms: 0,
            containers: BTreeMap::new(),
            networks: BTreeMap::new(),
            volumes: BTreeMap::new(),
            files: BTreeMap::new(),
            markers: BTreeMap::new(),
            set_aside: Vec::new(),
            notes: Notes::default(),
            execs: Execs::default(),
            made: 0,
            last_device: host.number() << 32,
        }
    }

    /// Every container, running or not.
    pub(crate) fn containers(&self) -> impl Iterator<Item = &ContainerFacts> {
        self.containers.values().map(|container| &container.facts)
    }

    /// Every container with its service.
    pub(crate) fn origins(&self) -> impl Iterator<Item = (&ContainerFacts, &Origin)> {
        self.containers.values().map(|container| (&container.facts, &container.origin))
    }

    pub(crate) fn volume_names(&self) -> impl Iterator<Item = &String> {
        self.volumes.keys()
    }

    pub(crate) fn inspect(&self, id: &str) -> Option<ContainerFacts> {
        self.containers.get(id).map(|container| container.facts.clone())
    }

    /// Every container with its mounts.
    pub(crate) fn writers(&self) -> Vec<Writer> {
        let writer = |Container { facts, mounts, .. }: &Container| Writer {
            id: facts.id.clone(),
            name: facts.instance.iter().map(ToString::to_string).collect(),
            instance: facts.instance.clone(),
            mounts: mounts.clone(),
            ..Writer::default()
        };
        self.containers.values().map(writer).collect()
    }

    pub(crate) fn observe(&self) -> Observation {
        let volume = |(name, labels): (&String, &BTreeMap<String, String>)| ObservedVolume {
            name: name.clone(),
            driver: "local".to_owned(),
            labels: labels.clone(),
        };
        Observation {
            containers: self.containers().cloned().collect(),
            networks: self.networks.values().cloned().collect(),
            volumes: self.volumes.iter().map(volume).collect(),
        }
    }

    pub(crate) fn create(&mut self, plan: &ContainerPlan) -> Outcome<(String, Vec<String>)> {
        self.require_primaries(&plan.volumes())?;
        let hash = plan.labels.get("jaco.spec_hash").cloned().unwrap_or_default();
        if let Some(held) = self.by_instance(&plan.instance) {
            if !held.never_started || held.spec_hash != hash {
                return Err(transient_error("create", "the name is in use"));
            }
            let id = held.id.clone();
            if held.has_addresses_of(plan) {
                return Ok((id, Vec::new()));
            }
            self.containers.remove(&id);
        }
        let endpoint = |e: &Endpoint| (e.network.clone(), e.address);
        let networks: Vec<_> = plan.endpoints.iter().map(endpoint).collect();
        let missing = networks.iter().find(|(name, _)| !self.networks.contains_key(name));
        if let Some((missing, _)) = missing {
            return Err(transient_error("create", &format!("network {missing} not found")));
        }
        self.made += 1;
        let id = format!("ctr{}", self.made);
        let facts = ContainerFacts {
            id: id.clone(),
            instance: Some(plan.instance.clone()),
            spec_hash: hash,
            never_started: true,
            volumes: plan.volumes(),
            fixed_addresses: networks
                .iter()
                .filter_map(|(name, address)| Some((name.clone(), (*address)?.to_string())))
                .collect(),
            ..ContainerFacts::default()
        };
        let mounts = plan.mounts.iter().filter_map(data_mount).collect();
        let check = plan.spec.services[&plan.service].container.healthcheck.as_ref();
        let check_every =
            check.map(|check| check.interval.map_or(30_000, |interval| interval.0) * 1_000);
        let origin = Origin { spec: plan.spec.clone(), service: plan.service.clone() };
        let container = Container {
            facts,
            networks,
            mounts,
            directories: Vec::new(),
            check_every,
            paused_at: 0,
            origin,
        };
        self.containers.insert(id.clone(), container);
        Ok((id, Vec::new()))
    }

    pub(crate) fn start(&mut self, id: &str, now: Micros) -> Outcome<Option<EngineEvent>> {
        self.inspect(id).map_or(Ok(()), |container| self.require_primaries(&container.volumes))?;
        let made = self.made;
        let Some(Container { facts, networks, check_every, .. }) = self.containers.get_mut(id)
        else {
            return Err(transient_error("start", "no such container"));
        };
        if facts.running {
            return Ok(None);
        }
        facts.running = true;
        facts.never_started = false;
        facts.health = if check_every.is_some() { Health::Healthy } else { Health::None };
        facts.exit_code = None;
        facts.started_at_ms = Some(START + now / 1_000);
        let chosen = format!("10.0.0.{}", made % 250 + 2);
        let address = |(name, asked): &(String, Option<Ipv4Addr>)| {
            (name.clone(), asked.map_or_else(|| chosen.clone(), |asked| asked.to_string()))
        };
        facts.addresses = networks.iter().map(address).collect();
        Ok(Some(EngineEvent::Started))
    }

    /// Fails as the driver does if one of the volumes has a marker that is not `primary`.
    fn require_primaries(&self, volumes: &BTreeSet<String>) -> Outcome<()> {
        let mut markers = volumes.iter().filter_map(|name| self.markers.get(name));
        match markers.find(|marker| marker.role != Role::Primary) {
            Some(marker) => Err(transient_error(EngineFault::NOT_PRIMARY, marker.role.as_str())),
            None => Ok(()),
        }
    }

    /// Ends a container's process.
    pub(crate) fn end(&mut self, id: &str, exit_code: i64) -> Option<EngineEvent> {
        let facts = &mut self.containers.get_mut(id)?.facts;
        if !facts.running {
            return None;
        }
        (facts.running, facts.paused) = (false, false);
        facts.exit_code = Some(exit_code);
        facts.addresses.clear();
        self.execs.kill_in(id);
        Some(EngineEvent::Died { exit_code })
    }

    /// Pauses or resumes a container.
    pub(crate) fn set_paused(
        &mut self,
        id: &str,
        is_paused: bool,
        now: Micros,
    ) -> Option<EngineEvent> {
        let Container { facts, paused_at, .. } = self.containers.get_mut(id)?;
        if !facts.running || facts.paused == is_paused {
            return None;
        }
        facts.paused = is_paused;
        *paused_at = now;
        if facts.health != Health::None {
            facts.health = Health::Suspended;
        }
        Some(EngineEvent::Paused(is_paused))
    }

    /// Returns the interval of a container's health check.
    pub(crate) fn check_interval(&self, id: &str) -> Option<Micros> {
        self.containers.get(id)?.check_every
    }

    /// Runs the suspended health checks that are due, and returns their containers.
    pub(crate) fn run_health_checks(&mut self, now: Micros) -> Vec<String> {
        let mut checked = Vec::new();
        for Container { facts, check_every, paused_at, .. } in self.containers.values_mut() {
            let is_due = check_every.is_some_and(|interval| now >= *paused_at + interval);
            if is_due && facts.health == Health::Suspended && facts.running && !facts.paused {
                facts.health = Health::Healthy;
                checked.push(facts.id.clone());
            }
        }
        checked
    }

    pub(crate) fn remove(&mut self, id: &str) -> Outcome<Option<EngineEvent>> {
        match self.containers.get(id) {
            None => Ok(None),
            Some(container) if container.facts.running => {
                Err(transient_error("remove", "the container is running"))
            }
            Some(_) => {
                self.containers.remove(id);
                Ok(Some(EngineEvent::Destroyed))
            }
        }
    }

    pub(crate) fn ensure_network(&mut self, plan: &NetworkPlan) {
        let subnet = plan.bridge.as_ref().map(|bridge| bridge.subnet.to_string());
        let (name, labels) = (plan.name.clone(), plan.labels.clone());
        let subnet = subnet.unwrap_or_default();
        self.networks.entry(name.clone()).or_insert(ObservedNetwork { name, labels, subnet });
    }

    pub(crate) fn ensure_volume(&mut self, name: String, labels: BTreeMap<String, String>) {
        self.last_device += 1;
        self.files.entry(name.clone()).or_insert_with(|| empty_volume(self.last_device));
        if !directories::is_directory(&name) {
            self.volumes.insert(name, labels);
        }
    }

    /// Creates the volume of a copy that is to be filled, unless it exists.
    pub(crate) fn create_copy(&mut self, plan: VolumePlan) {
        self.notes.own.insert(plan.name.clone());
        self.markers.insert(plan.name.clone(), Marker { role: Role::Filling, epoch: 0 });
        self.ensure_volume(plan.name, plan.labels);
    }

    /// Replaces the files of a volume by an earlier image of them, or else by none.
    pub(crate) fn replace_files(&mut self, name: &str, image: Option<Disk>) {
        self.last_device += 1;
        if let Some(disk) = self.files.get_mut(name) {
            *disk = image.unwrap_or_else(|| empty_volume(self.last_device));
        }
    }

    /// Removes a volume together with its containers.
    pub(crate) fn purge_volume(&mut self, name: &str) {
        self.containers.retain(|_, container| !container.facts.volumes.contains(name));
        self.remove_volume(name);
    }

    /// Fails as the driver does if a volume that has data is missing.
    pub(crate) fn require_volumes(&self, names: &[String]) -> Outcome<()> {
        match names.iter().find(|name| !self.has_volume(name)) {
            Some(name) => Err(transient_error(EngineFault::MISSING_VOLUME, name)),
            None => Ok(()),
        }
    }

    pub(crate) fn remove_network(&mut self, name: &str) -> Outcome<()> {
        if self.containers.values().any(|c| c.networks.iter().any(|(n, _)| n == name)) {
            return Err(transient_error("remove network", "it has active endpoints"));
        }
        self.networks.remove(name);
        Ok(())
    }

    /// Fails as Docker does while a container has the volume.
    pub(crate) fn remove_unused_volume(&mut self, name: &str) -> Outcome<()> {
        if self.containers().any(|container| container.volumes.contains(name)) {
            return Err(transient_error("remove volume", "it is in use"));
        }
        self.remove_volume(name);
        Ok(())
    }

    pub(crate) fn remove_volume(&mut self, name: &str) {
        self.volumes.remove(name);
        self.files.remove(name);
        self.markers.remove(name);
    }

    pub(crate) fn has_volume(&self, name: &str) -> bool {
        self.files.contains_key(name)
    }

    /// The container of an instance.
    pub(crate) fn by_instance(&self, id: &InstanceId) -> Option<&ContainerFacts> {
        self.containers().find(|facts| facts.instance.as_ref() == Some(id))
    }

    /// The ids of the containers that have a process.
    pub(crate) fn running(&self) -> Vec<String> {
        self.containers().filter(|facts| facts.running).map(|facts| facts.id.clone()).collect()
    }

    /// Ends every process, and returns the ids of their containers.
    pub(crate) fn end_all(&mut self, exit_code: i64) -> Vec<String> {
        let ids = self.running();
        for id in &ids {
            self.end(id, exit_code);
        }
        ids
    }

    /// Starts the engine, or ends its hang. Without live-restore, a start ends the processes that
    /// outlived a killed engine.
    pub(crate) fn resume(&mut self, now: Micros) {
        if self.mode == Mode::Down {
            self.started_at_ms = START + now / 1_000;
            if !self.has_live_restore {
                self.end_all(255);
            }
        }
        self.mode = Mode::Up;
    }

    /// Forgets everything, as when a node leaves its cluster.
    pub(crate) fn clear(&mut self) {
        self.containers.clear();
        self.networks.clear();
        self.volumes.clear();
        self.files.clear();
        self.markers.clear();
        self.set_aside.clear();
        self.notes = Notes::default();
        self.execs = Execs::default();
    }
}
