//! An in-memory fake of the engine, with containers, networks and volumes.

use crate::fixture::{CLUSTER, START};
use jaco_model::spec::{MountKind, Probe, ProbeCheck, ServiceSpec};
use jaco_model::{InstanceId, Millis};
use jaco_runtime_core::{
    ContainerFacts, ContainerPlan, DataMount, Endpoint, EngineEvent, EngineFault, Health, Label,
    NetworkPlan, Observation, ObservedNetwork, ObservedVolume, PlannedMount, Writer,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

#[derive(Clone, Debug)]
pub(crate) struct FakeContainer {
    pub(crate) facts: ContainerFacts,
    /// The container has this cluster's label.
    pub(crate) ours: bool,
    has_check: bool,
    networks: Vec<(String, Option<Ipv4Addr>)>,
    /// One of its networks was removed. A new network of the same name has another id.
    has_stale_network: bool,
    mounts: Vec<DataMount>,
}

impl FakeContainer {
    pub(crate) fn is_in(&self, network: &str) -> bool {
        self.networks.iter().any(|(name, _)| name == network)
    }
}

/// Executes operations instantly. The world adds latency and faults.
#[derive(Debug, Default)]
pub(crate) struct FakeEngine {
    pub(crate) containers: BTreeMap<String, FakeContainer>,
    pub(crate) networks: BTreeMap<String, ObservedNetwork>,
    /// Options of networks.
    pub(crate) options: BTreeMap<String, BTreeMap<String, String>>,
    pub(crate) volumes: BTreeMap<String, BTreeMap<String, String>>,
    /// Running containers of other programs that write to data.
    pub(crate) foreign_writers: Vec<Writer>,
    /// The number of processes that were started.
    pub(crate) starts: u32,
    pub(crate) last_plan: Option<ContainerPlan>,
    next: u32,
}

pub(crate) type Outcome<T> = Result<T, EngineFault>;

pub(crate) fn retryable_error(op: &'static str, reason: &str) -> EngineFault {
    EngineFault { op, reason: reason.to_owned(), retry: true }
}

impl FakeEngine {
    pub(crate) fn observe(&self) -> Observation {
        let ours = self.containers.values().filter(|container| container.ours);
        let volume = |(name, labels): (&String, &BTreeMap<String, String>)| ObservedVolume {
            name: name.clone(),
            driver: "local".to_owned(),
            labels: labels.clone(),
        };
        Observation {
            containers: ours.map(|container| container.facts.clone()).collect(),
            networks: self
                .networks
                .values()
                .filter(|network| network.labels.contains_key("jaco.cluster_id"))
                .cloned()
                .collect(),
            volumes: self.volumes.iter().map(volume).collect(),
        }
    }

    pub(crate) fn writers(&self) -> Vec<Writer> {
        let ours =
            self.containers.values().filter(|container| container.ours).map(|container| Writer {
                id: container.facts.id.clone(),
                name: container.facts.instance.iter().map(ToString::to_string).collect(),
                instance: container.facts.instance.clone(),
                mounts: container.mounts.clone(),
                ..Writer::default()
            });
        ours.chain(self.foreign_writers.iter().cloned()).collect()
    }

    pub(crate) fn create(&mut self, plan: &ContainerPlan) -> Outcome<(String, Vec<String>)> {
        self.last_plan = Some(plan.clone());
        let labels = &plan.labels;
        assert_eq!(labels.get("jaco.cluster_id").map(String::as_str), Some(CLUSTER));
        let hash = labels.get("jaco.spec_hash").cloned().unwrap_or_default();
        if let Some(held) = self.by_instance(&plan.instance) {
            let facts = &self.containers[&held].facts;
            if !facts.never_started || facts.spec_hash != hash {
                return Err(retryable_error("create", "the name is in use"));
            }
            if facts.has_addresses_of(plan) {
                return Ok((held, Vec::new()));
            }
            self.containers.remove(&held);
        }
        let endpoint = |e: &Endpoint| (e.network.clone(), e.address);
        let networks: Vec<_> = plan.endpoints.iter().map(endpoint).collect();
        let missing = networks.iter().find(|(name, _)| !self.networks.contains_key(name));
        if let Some((missing, _)) = missing {
            return Err(retryable_error("create", &format!("network {missing} not found")));
        }
        let mut required = plan.required_volumes.iter();
        if let Some(name) = required.find(|name| !self.volumes.contains_key(*name)) {
            return Err(retryable_error(EngineFault::MISSING_VOLUME, name));
        }
        let host = plan.network_of.as_ref();
        if host.is_some_and(|host| !self.containers.contains_key(host)) {
            return Err(retryable_error("create", "no such container"));
        }
        let service: &ServiceSpec = &plan.spec.services[&plan.service];
        let id = self.add(&plan.instance, &hash, true);
        let container = self.containers.get_mut(&id).expect("just made");
        let fixed = |(name, requested): &(String, Option<Ipv4Addr>)| {
            Some((name.clone(), (*requested)?.to_string()))
        };
        container.facts.fixed_addresses = networks.iter().filter_map(fixed).collect();
        container.networks = networks;
        let mount = |planned: &PlannedMount| {
            let source = planned.volume.clone()?;
            Some(DataMount { real: source.clone(), source, target: planned.mount.target.clone() })
        };
        container.mounts = plan.mounts.iter().filter_map(mount).collect();
        container.facts.volumes = plan.volumes();
        container.has_check = service.container.healthcheck.is_some();

        if service.name.as_str() == "slow" {
            // Its image has a HEALTHCHECK with a long start period.
            container.has_check = true;
            container.facts.healthcheck_limit = Millis::secs(100);
        }
        if service.name.as_str() == "worker" && container.has_check {
            container.facts.slow_healthcheck = Some(rare_healthcheck());
        }
        let is_kept = |planned: &&PlannedMount| {
            plan.keeps_anonymous_volumes && planned.mount.kind == MountKind::Anonymous
        };
        let name = |planned: &PlannedMount| {
            let own = || format!("{}{}", plan.instance.replica, planned.mount.target);
            planned.volume.clone().unwrap_or_else(own)
        };
        let anonymous: Vec<_> = plan.mounts.iter().filter(is_kept).map(name).collect();
        container.facts.has_anonymous_volumes = !anonymous.is_empty();
        Ok((id, anonymous))
    }

    /// Adds a container without the core's involvement.
    pub(crate) fn add(&mut self, instance: &InstanceId, hash: &str, ours: bool) -> String {
        self.next += 1;
        let id = format!("ctr{}", self.next);
        let facts = ContainerFacts {
            id: id.clone(),
            instance: Some(instance.clone()),
            spec_hash: hash.to_owned(),
            never_started: true,
            ..ContainerFacts::default()
        };
        let container = FakeContainer {
            facts,
            ours,
            has_check: false,
            networks: Vec::new(),
            has_stale_network: false,
            mounts: Vec::new(),
        };
        self.containers.insert(id.clone(), container);
        id
    }

    /// Adds a foreign container that holds `address`.
    pub(crate) fn occupy_address(&mut self, address: &str) {
        let instance = "other-web-0.g1".parse().expect("an instance");
        let id = self.add(&instance, "", false);
        let facts = &mut self.containers.get_mut(&id).expect("just made").facts;
        facts.running = true;
        facts.addresses.insert("theirs".to_owned(), address.to_owned());
    }

    pub(crate) fn start(&mut self, id: &str, now: u64) -> Outcome<Option<EngineEvent>> {
        let next = self.next;
        let others = self.containers.iter().filter(|(other, c)| *other != id && c.facts.running);
        let others = others.flat_map(|(_, c)| c.facts.addresses.values().cloned());
        let others: BTreeSet<String> = others.collect();
        let Some(container) = self.containers.get_mut(id) else {
            return Err(retryable_error("start", "no such container"));
        };
        if container.facts.running {
            return Ok(None);
        }
        if container.has_stale_network {
            return Err(retryable_error("start", "network not found"));
        }
        let facts = &mut container.facts;
        if facts.fixed_addresses.values().any(|address| others.contains(address)) {
            return Err(retryable_error("start", "Address already in use"));
        }
        self.starts += 1;
        facts.running = true;
        facts.never_started = false;
        facts.oom_killed = false;
        facts.exit_code = None;
        facts.started_at_ms = Some(START + now);
        facts.health = if container.has_check { Health::Starting } else { Health::None };
        let address = |(name, requested): &(String, Option<Ipv4Addr>)| {
            let chosen = || format!("10.0.0.{next}");
            (name.clone(), requested.map_or_else(chosen, |requested| requested.to_string()))
        };
        facts.addresses = container.networks.iter().map(address).collect();
        Ok(Some(EngineEvent::Started))
    }

    /// Ends a container's process.
    pub(crate) fn end(&mut self, id: &str, code: i64) -> Option<EngineEvent> {
        let facts = &mut self.containers.get_mut(id)?.facts;
        if !facts.running {
            return None;
        }
        facts.running = false;
        facts.exit_code = Some(code);
        facts.addresses.clear();
        if facts.health != Health::None {
            facts.health = Health::Unhealthy;
        }
        Some(EngineEvent::Died { exit_code: code })
    }

    pub(crate) fn set_health(&mut self, id: &str, health: Health) -> Option<EngineEvent> {
        let facts = &mut self.containers.get_mut(id)?.facts;
        facts.health = health;
        let is_unhealthy = health == Health::Unhealthy;
        facts.failing_streak = if is_unhealthy { 3 } else { 0 };
        facts.health_output = if is_unhealthy { "no answer" } else { "" }.into();
        Some(EngineEvent::Health(health))
    }

    pub(crate) fn remove(&mut self, id: &str) -> Outcome<Option<EngineEvent>> {
        match self.containers.get(id) {
            None => Ok(None),
            Some(container) if container.facts.running => {
                Err(retryable_error("remove", "the container is running"))
            }
            Some(_) => {
                self.containers.remove(id);
                Ok(Some(EngineEvent::Destroyed))
            }
        }
    }

    /// Adds a foreign network or, with the word `ours`, one of this cluster that has no block.
    pub(crate) fn put_network(&mut self, name: &str, words: &[&str]) {
        let name = name.to_owned();
        let mut labels = BTreeMap::new();
        if words.contains(&"ours") {
            labels.insert("jaco.cluster_id".to_owned(), CLUSTER.to_owned());
        }
        let subnet = "172.18.0.0/16".to_owned();
        self.networks.insert(name.clone(), ObservedNetwork { name, labels, subnet });
    }

    /// Creates a network, or fails as the driver does.
    pub(crate) fn ensure_network(&mut self, plan: &NetworkPlan) -> Outcome<()> {
        let revision = plan.labels.get(Label::BridgeRevision.key());
        if let Some(found) = self.networks.get(&plan.name) {
            let same = found.labels.get(Label::BridgeRevision.key()) == revision;
            let ours = found.labels.get("jaco.cluster_id").is_some_and(|id| id == CLUSTER);
            let fits = ours && (plan.bridge.is_none() || same);
            return if fits { Ok(()) } else { Err(retryable_error("create network", "it exists")) };
        }
        let subnet = plan.bridge.as_ref().map(|bridge| bridge.subnet.to_string());
        let name = plan.name.clone();
        let labels = plan.labels.clone();
        let mut options =
            plan.bridge.as_ref().map(|bridge| bridge.options.clone()).unwrap_or_default();
        if plan.internal {
            options.insert("internal".to_owned(), "true".to_owned());
        }
        self.options.insert(name.clone(), options);
        let subnet = subnet.unwrap_or_else(|| "10.0.0.0/24".to_owned());
        self.networks.insert(name.clone(), ObservedNetwork { name, labels, subnet });
        Ok(())
    }

    pub(crate) fn remove_network(&mut self, name: &str) -> Outcome<()> {
        if self
            .containers
            .values()
            .any(|container| container.is_in(name) && container.facts.running)
        {
            return Err(retryable_error("remove network", "it has active endpoints"));
        }
        for container in self.containers.values_mut() {
            container.has_stale_network |= container.is_in(name);
        }
        self.networks.remove(name);
        Ok(())
    }

    pub(crate) fn by_instance(&self, id: &InstanceId) -> Option<String> {
        let named =
            |(_, c): &(&String, &FakeContainer)| c.ours && c.facts.instance.as_ref() == Some(id);
        self.containers.iter().find(named).map(|(id, _)| id.clone())
    }

    /// Ends every process, as an engine without live-restore does when it stops.
    pub(crate) fn end_all(&mut self) {
        let ids: Vec<String> = self.containers.keys().cloned().collect();
        for id in ids {
            self.end(&id, 0);
        }
    }
}

/// As in the images of Immich.
fn rare_healthcheck() -> Probe {
    Probe {
        check: ProbeCheck::Exec { command: vec!["check".to_owned()] },
        interval: Millis::secs(300),
        start_interval: Millis::secs(5),
        timeout: Millis::secs(30),
        failure_threshold: 1,
        success_threshold: 1,
        start_period: Millis::secs(300),
    }
}
