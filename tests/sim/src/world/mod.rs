//! The simulation's state and event loop: hosts, network, clients, true time and the event queue.
//!
//! `lifecycle` starts and stops daemons, `cores` steps them, and `io` dispatches their I/O to the
//! simulated drivers in the other modules.

pub(crate) mod alerts;
mod calls;
mod certificates;
mod clocks;
mod cores;
mod engine;
mod engine_faults;
pub(crate) mod health;
mod io;
mod lifecycle;
pub(crate) mod lineages;
mod membership;
pub(crate) mod mesh;
pub(crate) mod network_drivers;
pub(crate) mod proxy_driver;
mod quiesce;
mod raft_transport;
mod route_watch;

pub(crate) use alerts::{Alerts, CHANNELS};
pub(crate) use certificates::{AcmeRequest, check_certificates};

pub(crate) use engine_faults::FOREVER;
pub(crate) use lineages::Rejoining;
pub(crate) use mesh::WIREGUARD_PORT;
pub(crate) use proxy_driver::ProxyDriver;

use crate::acme_ca::AcmeCa;
use crate::admin::Admin;
use crate::backups::Backups;
use crate::bootstrap;
use crate::check::{Doubts, Ledger, OneShot, Words};
use crate::client::{Clients, client_acts};
use crate::entry::{self, Commands, EntryScenario, Link, Zone, entry_command_ends};
use crate::event::{Event, HostId, Incarnation, Recovery};
use crate::faults::{self, next_fault};
use crate::follows::Git;
use crate::host::{Host, Process};
use crate::moves::Moves;
use crate::networks::Networks;
use crate::phase::{self, Phase};
use crate::plan::{NetworkConditions, Plan};
use crate::queue::{Key, Micros, Queue};
use crate::random::Random;
use crate::rekeys::Rekeys;
use crate::requests::{self, Requests, request_arrives, request_expires};
use crate::rescue::Rescue;
use crate::schedules::Schedules;
use crate::sites::Sites;
use crate::stalls::Stalls;
use crate::standbys::Standbys;
use crate::sync::SyncScenario;
use crate::trace::{Detail, Trace};
use crate::undos::Undos;
use crate::unfit::Unfit;
use crate::work::Workload;
use jaco_kit_core::Now;
use jaco_model::entity::Lineage;
use jaco_model::{ClusterId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// One run of one seed.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) now: Micros,
    pub(crate) queue: Queue<Event>,
    pub(crate) random: Random,
    /// The draws for proxies, which do not shift the others.
    pub(crate) proxy_random: Random,
    pub(crate) plan: Plan,
    pub(crate) trace: Trace,
    pub(crate) cluster: ClusterId,
    pub(crate) hosts: Vec<Host>,
    pub(crate) network: NetworkConditions,
    /// Blocked directions, as (from, to).
    pub(crate) cuts: BTreeSet<(HostId, HostId)>,
    /// The ledger of the highest lineage.
    pub(crate) ledger: Ledger,
    pub(crate) other_ledgers: BTreeMap<Lineage, Ledger>,
    /// Set in the scenario of a lost majority.
    pub(crate) rescue: Option<Rescue>,
    /// Set in the scenario of schedules.
    pub(crate) schedules: Option<Schedules>,
    /// Set in the scenario of backups and restores.
    pub(crate) backups: Option<Backups>,
    /// Set in the scenario of an unfit host.
    pub(crate) unfit: Option<Unfit>,
    /// Set in the scenario of work, and for a cell of the table of work.
    pub(crate) work: Option<Workload>,
    /// Set in the scenario of rekeys.
    pub(crate) rekeys: Option<Rekeys>,
    /// Set in the scenario of moves.
    pub(crate) moves: Option<Moves>,
    /// Set in the scenario of standbys.
    pub(crate) standbys: Option<Standbys>,
    /// Set in the scenario of sites.
    pub(crate) sites: Option<Sites>,
    /// Set in the scenario of `standby: sync`.
    pub(crate) sync: Option<SyncScenario>,
    /// Set in the scenario of the entry, and for its cells of the table of work.
    pub(crate) entry: Option<EntryScenario>,
    /// Set in the scenario of networks.
    pub(crate) networks: Option<Networks>,
    /// Set in the scenario of stalls.
    pub(crate) stalls: Option<Stalls>,
    /// Set in the scenario of undos.
    pub(crate) undos: Option<Undos>,
    pub(crate) link: Link,
    pub(crate) commands: Commands,
    pub(crate) zone: Zone,
    pub(crate) git: Git,
    pub(crate) doubts: Doubts,
    pub(crate) words: Words,
    pub(crate) requests: Requests,
    pub(crate) clients: Clients,
    pub(crate) admin: Admin,
    pub(crate) acme_ca: AcmeCa,
    pub(crate) alerts: Alerts,
    pub(crate) phase: Phase,
    /// End of the chaos phase.
    pub(crate) chaos_ends: Micros,
    /// The host that is cut off until all faults end.
    pub(crate) outage: Option<HostId>,
    /// The host whose engine stays down until its replicas have left.
    pub(crate) dead_engine: Option<HostId>,
    pub(crate) one_shot: OneShot,
    /// The host on which the database first ran.
    pub(crate) data_home: Option<HostId>,
    /// Time of the last change to `last_members`.
    pub(crate) stable_since: Micros,
    /// The last time at which only a listed path kept the run from its end.
    pub(crate) path_awaited_at: Micros,
    pub(crate) last_members: Vec<u64>,
    /// Number of nodes that the operator had to rejoin or reset.
    pub(crate) stranded: u64,
    /// The first invariant violation.
    pub(crate) violation: Option<String>,
}

impl World {
    /// Creates the hosts of a plan, without a cluster or a scenario.
    pub(crate) fn new(plan: Plan, mut random: Random, detail: Detail) -> World {
        World {
            now: 0,
            queue: Queue::new(),
            hosts: bootstrap::hosts(&plan, &mut random),
            trace: Trace::new(detail),
            cluster: ClusterId::from("00112233-4455-4677-8899-aabbccddeeff"),
            network: NetworkConditions::healthy(),
            cuts: BTreeSet::new(),
            ledger: Ledger::default(),
            other_ledgers: BTreeMap::new(),
            rescue: None,
            schedules: None,
            backups: None,
            unfit: None,
            work: None,
            rekeys: None,
            moves: None,
            standbys: None,
            sites: None,
            sync: None,
            entry: None,
            networks: None,
            stalls: None,
            undos: None,
            link: Link::default(),
            commands: Commands::default(),
            zone: Zone::default(),
            git: Git::default(),
            doubts: Doubts::default(),
            words: Words::default(),
            requests: Requests::default(),
            clients: Clients::new(random.fork()),
            admin: Admin::default(),
            acme_ca: AcmeCa::default(),
            alerts: Alerts::default(),
            phase: Phase::Setup,
            chaos_ends: 0,
            outage: None,
            dead_engine: None,
            one_shot: OneShot::default(),
            data_home: None,
            stable_since: 0,
            path_awaited_at: 0,
            last_members: Vec::new(),
            stranded: 0,
            violation: None,
            proxy_random: random.clone().fork(),
            random,
            plan,
        }
    }

    /// Processes events until the run is over or an invariant is violated.
    pub(crate) fn run(&mut self) {
        self.run_until(Micros::MAX);
    }

    /// Like [`World::run`], but also returns after the first event at `end` or later.
    pub(crate) fn run_until(&mut self, end: Micros) {
        while self.violation.is_none() && self.phase != Phase::Over && self.now < end {
            let Some((at, event)) = self.queue.pop() else {
                self.violate("the event queue is empty".to_owned());
                return;
            };
            self.now = at.max(self.now);
            self.dispatch(event);
        }
    }

    fn dispatch(&mut self, event: Event) {
        if let Some(incarnation) = event.incarnation()
            && self.host(incarnation.host).incarnation != incarnation.number
        {
            return;
        }
        if let Some(host) = event.daemon()
            && self.host(host).paused_until.is_some()
        {
            self.host_mut(host).parked.push_back(event);
            return;
        }
        match event {
            Event::Alarm(incarnation) => self.run_daemon(incarnation.host),
            Event::Boot(incarnation) => self.boot(incarnation.host),
            Event::Resume(host) => self.resume(host),
            Event::Durable(incarnation) => self.batch_done(incarnation),
            Event::Deliver(incarnation, delivery) => self.deliver(incarnation.host, *delivery),
            Event::Raft { from, to, message } => self.message_arrives(from, to, message),
            Event::SnapshotEnd { incarnation, peer, serial, installed } => {
                self.snapshot_ends(incarnation, peer, serial, installed);
            }
            Event::Call { from, to, op, call } => self.call_arrives(from, to, op, call),
            Event::Return { from, incarnation, op, answer } => {
                self.call_returns(from, incarnation, op, *answer);
            }
            Event::Expire { incarnation, op } => self.call_expires(incarnation, op),
            Event::Engine(operation) => self.engine_op_arrives(operation),
            Event::Tunnel(incarnation, effect) => mesh::execute_mesh_op(self, incarnation, &effect),
            Event::Kernel(incarnation, effect) => {
                network_drivers::execute_firewall_op(self, incarnation, &effect)
            }
            Event::EngineReached { incarnation, connection } => {
                self.engine_reached(incarnation.host, connection);
            }
            Event::EngineTransition { host, serial, transition } => {
                self.transition_engine(host, serial, transition)
            }
            Event::Removed { incarnation, by } => {
                membership::receive_removal_notice(self, incarnation, by)
            }
            Event::RemovalNotified(incarnation, node) => {
                self.removal_notified(incarnation.host, node)
            }
            Event::Request(attempt) => requests::send_attempt(self, attempt),
            Event::RequestArrives { attempt, host } => request_arrives(self, attempt, host),
            Event::ResponseArrives { attempt, response } => {
                requests::response_arrives(self, attempt, *response)
            }
            Event::RequestExpires(attempt) => request_expires(self, attempt),
            Event::Client(client) => client_acts(self, client),
            Event::AcmeRequest(incarnation, request) => {
                certificates::acme_request_arrives(self, incarnation, *request)
            }
            Event::ProxyStep(incarnation) => {
                proxy_driver::step_proxy_driver(self, incarnation.host);
                route_watch::watch_routes(self, incarnation.host);
            }
            Event::EntryCommand(run) => entry_command_ends(self, &run),
            Event::ProviderCall(from, op, call) => {
                entry::provider_call_arrives(self, from, op, &call)
            }
            Event::Fault => next_fault(self),
            Event::Recover(host, Recovery::Space) => faults::free_space(self, host),
            Event::Recover(host, Recovery::Speed) => self.host_mut(host).is_slow = false,
            Event::Recover(host, Recovery::Clock) => self.set_wall(host, 0, true),
            Event::Unpause(host, container) => self.set_paused(host, container, false),
            Event::Stopped(incarnation) => self.stopped(incarnation),
            Event::Tick => phase::tick(self),
        }
    }

    pub(crate) fn after(&mut self, delay: Micros, event: Event) -> Key {
        self.queue.push(self.now + delay, event)
    }

    pub(crate) fn host(&self, id: HostId) -> &Host {
        &self.hosts[id.0]
    }

    pub(crate) fn host_mut(&mut self, id: HostId) -> &mut Host {
        &mut self.hosts[id.0]
    }

    pub(crate) fn process_mut(&mut self, id: HostId) -> Option<&mut Process> {
        self.host_mut(id).process.as_deref_mut()
    }

    /// Returns the daemon if this incarnation is still running.
    pub(crate) fn alive_mut(&mut self, incarnation: Incarnation) -> Option<&mut Process> {
        if self.host(incarnation.host).incarnation != incarnation.number {
            return None;
        }
        self.process_mut(incarnation.host)
    }

    /// The host with the certificate of a node.
    pub(crate) fn host_of(&self, node: &NodeId) -> Option<HostId> {
        self.hosts.iter().find(|host| host.node.as_ref() == Some(node)).map(|host| host.id)
    }

    pub(crate) fn host_ids(&self) -> Vec<HostId> {
        self.hosts.iter().map(|host| host.id).collect()
    }

    /// Returns the first host whose daemon takes itself for the leader.
    pub(crate) fn leader(&self) -> Option<HostId> {
        let leads = |host: &&Host| {
            host.running().is_some_and(|process| process.leader.as_ref() == Some(&process.me))
        };
        self.hosts.iter().find(leads).map(|host| host.id)
    }

    /// The clocks of a host.
    pub(crate) fn clock(&self, id: HostId) -> Now {
        self.host(id).clock.now(self.now)
    }

    /// Records an invariant violation. Only the first is kept.
    pub(crate) fn violate(&mut self, what: String) {
        if self.violation.is_none() {
            self.trace.note(self.now, &[99], || format!("VIOLATION {what}"));
            self.violation = Some(what);
        }
    }

    /// Records a failed check as a violation.
    pub(crate) fn require(&mut self, check: Result<(), String>) {
        if let Err(what) = check {
            self.violate(what);
        }
    }
}
