//! [`NetmeshCore`]: the reconciliation loop of the mesh, and the scheduling of probes.
//!
//! | stage | input | next |
//! |---|---|---|
//! | idle | any change, or 30 s | `Observe` → observing |
//! | observing | `Observed`, as desired | idle |
//! | observing | `Observed`, different | `Apply` → applying |
//! | applying | `Applied` | `Observe` → observing |
//! | observing, applying | an error, or changes that do not persist | idle, retry after back-off |
//!
//! Nothing is removed while the state has no address for this node. A node that is not yet or no
//! longer in the state keeps its configuration until the daemon tears it down.
//!
//! Covered by `tests/netmesh/paths.rs`, `random.rs` and `golden.rs`.

use crate::desired::desired;
use crate::mtu::allowed_by;
use crate::path_monitor::PathMonitor;
use crate::plan::{Change, plan};
use crate::pool_conflict::{self, InUse};
use crate::repair::repairs;
use crate::settings::{
    MAX_ROUNDS, MTU_TRIAL_INTERVAL, OBSERVE_INTERVAL, OBSERVE_INTERVAL_DEGRADED, PROBE_INTERVAL,
    RETRY, ROUND_WINDOW, Settings,
};
use crate::{
    Effect, Input, Installed, Mesh, MeshError, MeshView, Notice, PathCondition, PathView, Probe,
    PublicKey,
};
use ipnet::Ipv4Net;
use jaco_kit_core::{Backoff, Core, Mono, Now, OpId, OpIds, Restart};
use jaco_model::NodeId;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Reconciles this node's mesh configuration and monitors the paths to its peers.
#[derive(Debug)]
pub struct NetmeshCore {
    settings: Settings,
    state: Arc<State>,
    ops: OpIds,
    desired: Option<Mesh>,
    /// Smallest MTU of the routes to the peers, when there last was a route.
    underlay_mtu: Option<u32>,
    /// The first observation from this time on tries to raise an MTU that probes have lowered.
    trial_at: Mono,
    stage: Stage,
    /// The desired or the installed mesh may have changed since the last observation.
    is_due: bool,
    /// Repairs to apply before the next observation.
    queued_repairs: Vec<Change>,
    /// Number of rounds of changes for the same desired mesh since `rounds_since`.
    rounds: u32,
    rounds_since: Mono,
    observe_at: Mono,
    retry_at: Option<Mono>,
    backoff: Backoff,
    monitors: BTreeMap<PublicKey, PathMonitor>,
    /// The key of the peer with each mesh address.
    keys: BTreeMap<Ipv4Addr, PublicKey>,
    suspected: BTreeSet<NodeId>,
    may_be_stale: bool,
    listening: Option<Ipv4Addr>,
    listen: Option<(OpId, Ipv4Addr)>,
    sequence: u64,
    probe_at: Option<Mono>,
    bounced_at: Option<Mono>,
    is_impaired: bool,
    fault: Option<String>,
    has_device: bool,
    conflict: Option<InUse>,
    published: Arc<MeshView>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Idle,
    Observing(OpId),
    Applying(OpId),
}

impl NetmeshCore {
    /// Creates a core that stays idle until it receives a state.
    pub fn new(settings: Settings) -> NetmeshCore {
        let backoff = Backoff::new(RETRY.0, RETRY.1, settings.seed);
        NetmeshCore {
            settings,
            state: Arc::default(),
            ops: OpIds::default(),
            desired: None,
            underlay_mtu: None,
            trial_at: Mono::default(),
            stage: Stage::Idle,
            is_due: false,
            queued_repairs: Vec::new(),
            rounds: 0,
            rounds_since: Mono::default(),
            observe_at: Mono::default(),
            retry_at: None,
            backoff,
            monitors: BTreeMap::new(),
            keys: BTreeMap::new(),
            suspected: BTreeSet::new(),
            may_be_stale: false,
            listening: None,
            listen: None,
            sequence: 0,
            probe_at: None,
            bounced_at: None,
            is_impaired: false,
            fault: None,
            has_device: false,
            conflict: None,
            published: Arc::default(),
        }
    }

    /// Sets the desired mesh directly instead of deriving it from a state.
    pub fn set_desired(&mut self, now: Now, desired: Option<Mesh>) -> Vec<Effect> {
        self.update_desired(now.mono, desired);
        self.run_due_work(now)
    }

    fn update_desired(&mut self, now: Mono, desired: Option<Mesh>) {
        let Some(desired) = desired else { return };
        if self.desired.as_ref() == Some(&desired) {
            return;
        }
        self.monitors.retain(|key, _| desired.peers.contains_key(key));
        for (key, peer) in &desired.peers {
            let monitor =
                self.monitors.entry(*key).or_insert_with(|| PathMonitor::new(peer.clone(), now));
            if monitor.peer.endpoints != peer.endpoints {
                // Makes the next rotation start with the first of the new endpoints.
                monitor.endpoint_index = peer.endpoints.len().saturating_sub(1);
            }
            monitor.peer = peer.clone();
        }
        self.keys = desired.peers.iter().map(|(key, peer)| (peer.address, *key)).collect();
        self.desired = Some(desired);
        self.is_due = true;
        self.rounds = 0;
    }

    fn on_observed(&mut self, now: Mono, installed: &Installed) -> Vec<Effect> {
        self.stage = Stage::Idle;
        self.underlay_mtu = installed.underlay_mtu.or(self.underlay_mtu);
        self.has_device = installed.device.is_some();
        for (key, monitor) in &mut self.monitors {
            let peer = installed.peers.get(key);
            monitor.handshake_age = peer.and_then(|peer| peer.handshake_age);
            monitor.endpoint = peer.and_then(|peer| peer.endpoint);
        }
        let is_healthy =
            self.monitors.values().all(|monitor| monitor.condition(now) == PathCondition::Ok);
        self.observe_at =
            now.plus(if is_healthy { OBSERVE_INTERVAL } else { OBSERVE_INTERVAL_DEGRADED });
        let Some(mut desired) = self.desired.clone() else { return Vec::new() };
        let mut effects: Vec<Effect> =
            self.detect_conflict(desired.pool, installed).into_iter().collect();
        effects.extend(self.try_larger_mtu(now, installed));
        desired.mtu = if self.is_trial_due(now) { self.mtu_ceiling() } else { self.mtu() };
        let mut changes = plan(&desired, installed);
        if self.may_be_stale && self.has_device {
            changes.retain(is_safe_with_stale_state);
        }
        if changes.is_empty() {
            // Keep the back-off while another process may still be reverting our changes.
            if self.rounds == 0 || now.since(self.rounds_since) > ROUND_WINDOW {
                self.backoff.reset();
            }
            self.fault = None;
            effects.extend(self.listen(desired.address, installed));
            return effects;
        }
        if now.since(self.rounds_since) > ROUND_WINDOW {
            self.rounds = 0;
            self.rounds_since = now;
        }
        self.rounds += 1;
        if self.rounds > MAX_ROUNDS {
            let what = format!("changes do not persist: {:?}", changes[0]);
            self.on_failure(now, &MeshError { op: "compare", reason: what });
            return effects;
        }
        effects.push(self.start_apply(changes));
        effects
    }

    /// Returns the configured MTU, or else the one that the routes of all nodes allow.
    fn mtu_ceiling(&self) -> u16 {
        let desired = self.desired.as_ref().map_or(0, |desired| desired.mtu);
        if self.settings.mtu.is_some() {
            return desired;
        }
        desired.min(allowed_by(self.underlay_mtu))
    }

    /// Returns the MTU that passes on all paths.
    fn mtu(&self) -> u16 {
        self.monitors.values().map(PathMonitor::mtu_limit).fold(self.mtu_ceiling(), u16::min)
    }

    fn is_trial_due(&self, now: Mono) -> bool {
        now >= self.trial_at && self.mtu() < self.mtu_ceiling()
    }

    /// Sends the probes of a trial, and ends it. The kernel sends nothing above the interface's MTU,
    /// so that is at the ceiling for one round of changes.
    fn try_larger_mtu(&mut self, now: Mono, installed: &Installed) -> Vec<Effect> {
        let ceiling = self.mtu_ceiling();
        let is_raised = installed.device.is_some_and(|device| device.mtu == u32::from(ceiling));
        if !is_raised || !self.is_trial_due(now) {
            return Vec::new();
        }
        self.trial_at = now.plus(MTU_TRIAL_INTERVAL);
        let sequence = self.sequence;
        let monitors = self.monitors.values_mut();
        monitors.flat_map(|monitor| monitor.trial_probes(now, sequence, ceiling)).collect()
    }

    /// Checks if the host uses the pool for something else. Each new conflict is reported once.
    fn detect_conflict(&mut self, pool: Ipv4Net, installed: &Installed) -> Option<Effect> {
        let found = pool_conflict::conflict(pool, &installed.in_use).cloned();
        let before = std::mem::replace(&mut self.conflict, found.clone());
        let new_conflict = found.filter(|found| before.as_ref() != Some(found))?;
        Some(Effect::Notify(Notice::PoolConflict(new_conflict)))
    }

    fn start_apply(&mut self, changes: Vec<Change>) -> Effect {
        let op = self.ops.next_id();
        self.stage = Stage::Applying(op);
        Effect::Apply { op, changes }
    }

    fn on_failure(&mut self, now: Mono, fault: &MeshError) {
        self.stage = Stage::Idle;
        self.retry_later(now, fault);
    }

    fn retry_later(&mut self, now: Mono, fault: &MeshError) {
        self.is_due = true;
        self.retry_at = Some(now.plus(self.backoff.next_delay()));
        self.fault = Some(format!("{}: {}", fault.op, fault.reason));
        self.queued_repairs.clear();
    }

    fn listen(&mut self, address: Ipv4Addr, installed: &Installed) -> Vec<Effect> {
        // The probe socket can be bound only after the address is assigned.
        let is_assigned = installed.addresses.contains(&Ipv4Net::from(address));
        if self.listening == Some(address) || self.listen.is_some() || !is_assigned {
            return Vec::new();
        }
        let op = self.ops.next_id();
        self.listen = Some((op, address));
        vec![Effect::Listen { op, address }]
    }

    fn on_listening(&mut self, now: Mono, op: OpId, result: Result<(), MeshError>) {
        let Some((_, address)) = self.listen.filter(|(pending, _)| *pending == op) else { return };
        self.listen = None;
        match result {
            Ok(()) => {
                self.listening = Some(address);
                self.probe_at.get_or_insert(now);
            }
            // The stage stays, because it belongs to another operation.
            Err(fault) => self.retry_later(now, &fault),
        }
    }

    /// Sends the due probes on all paths, and plans repairs.
    fn probe(&mut self, now: Now) -> Vec<Effect> {
        let mut effects = Vec::new();
        // Starting from the wall clock keeps sequence numbers increasing across daemon restarts.
        self.sequence = (self.sequence + 1).max(if self.sequence == 0 { now.wall.0 } else { 0 });
        let mtu = self.mtu();
        for monitor in self.monitors.values_mut() {
            let to = monitor.peer.address;
            let probe = monitor.probe(self.sequence);
            effects.push(Effect::SendProbe { to, probe, size: None });
            effects.extend(monitor.next_mtu_probe(now.mono, self.sequence, mtu));
        }
        // On a slow host, repairs would otherwise become due faster than they are made.
        if self.queued_repairs.is_empty() {
            effects.extend(self.repair(now.mono));
        }
        effects
    }

    fn repair(&mut self, now: Mono) -> Vec<Effect> {
        let repairs = repairs(now, &mut self.monitors, &self.suspected, self.bounced_at);
        if repairs.bounces {
            self.bounced_at = Some(now);
        }
        // After a failure, observe before repairing, because the interface may be gone.
        if !repairs.changes.is_empty() && self.fault.is_none() {
            self.queued_repairs.extend(repairs.changes);
            self.is_due = true;
        }
        let was_impaired = std::mem::replace(&mut self.is_impaired, repairs.is_impaired);
        let is_new =
            |notice: &Notice| !was_impaired || !matches!(notice, Notice::DataplaneImpaired { .. });
        repairs.notices.into_iter().filter(is_new).map(Effect::Notify).collect()
    }

    /// Starts all work that is due and publishes the status. Runs after every change and wake-up.
    fn run_due_work(&mut self, now: Now) -> Vec<Effect> {
        let mut effects = Vec::new();
        if self.probe_at.is_some_and(|at| at <= now.mono) {
            effects.extend(self.probe(now));
            let next =
                if self.monitors.is_empty() { None } else { Some(now.mono.plus(PROBE_INTERVAL)) };
            self.probe_at = next;
        } else if self.probe_at.is_none() && self.listening.is_some() && !self.monitors.is_empty() {
            self.probe_at = Some(now.mono.plus(PROBE_INTERVAL));
        }
        let is_waiting = self.retry_at.is_some_and(|at| at > now.mono);
        if self.stage == Stage::Idle && self.desired.is_some() && !is_waiting {
            self.retry_at = None;
            if !self.queued_repairs.is_empty() {
                let changes = self.take_repairs();
                effects.push(self.start_apply(changes));
            } else if self.is_due || self.observe_at <= now.mono {
                effects.push(self.start_observe());
            }
        }
        effects.extend(self.publish_status(now.mono));
        effects
    }

    /// Takes the queued repairs, except those for peers that have been removed.
    fn take_repairs(&mut self) -> Vec<Change> {
        let peers = self.desired.as_ref().map(|desired| &desired.peers);
        let is_wanted = |key: &PublicKey| peers.is_some_and(|peers| peers.contains_key(key));
        let queued_repairs = std::mem::take(&mut self.queued_repairs);
        let fits = |change: &Change| match change {
            Change::Peer(change) => is_wanted(&change.key()),
            _ => true,
        };
        queued_repairs.into_iter().filter(fits).collect()
    }

    fn start_observe(&mut self) -> Effect {
        let op = self.ops.next_id();
        self.stage = Stage::Observing(op);
        self.is_due = false;
        let endpoints = self.monitors.values().flat_map(|monitor| &monitor.peer.endpoints);
        let towards = endpoints.map(|endpoint| endpoint.ip()).collect();
        Effect::Observe { op, towards }
    }

    fn publish_status(&mut self, now: Mono) -> Option<Effect> {
        self.desired.as_ref()?;
        let mtu = self.mtu();
        let path_mtu = self.settings.mtu.unwrap_or(allowed_by(self.underlay_mtu));
        let mut paths: Vec<PathView> =
            self.monitors.values().map(|monitor| monitor.view(now)).collect();
        paths.sort_by(|a, b| a.node.cmp(&b.node));
        let view = MeshView {
            mtu: self.has_device.then_some(mtu),
            path_mtu: self.has_device.then_some(path_mtu),
            paths,
            conflict: self.conflict.clone(),
            is_impaired: self.is_impaired,
            fault: self.fault.clone(),
        };
        if view == *self.published {
            return None;
        }
        self.published = Arc::new(view);
        Some(Effect::PublishStatus(self.published.clone()))
    }

    /// Every peer sends probes, so one that changes nothing must not visit the other paths. What time
    /// alone changes in their status is published with the next round of probes.
    fn on_probe(&mut self, now: Now, from: Ipv4Addr, probe: &Probe) -> Vec<Effect> {
        let monitor = self.keys.get(&from).and_then(|key| self.monitors.get_mut(key));
        let Some(monitor) = monitor else { return Vec::new() };
        let old_limit = monitor.mtu_limit();
        monitor.on_probe(now.mono, probe, self.sequence);
        let (limit, view) = (monitor.mtu_limit(), monitor.view(now.mono));
        let is_timer_due = self.deadline().is_some_and(|at| at <= now.mono);
        if limit == old_limit && self.is_published(&view) && !is_timer_due {
            return Vec::new();
        }
        let mut effects = Vec::new();
        if limit != old_limit {
            self.is_due = true;
            // A burst of loss looks like a limit, so the first trial follows soon.
            self.trial_at = now.mono.plus(OBSERVE_INTERVAL);
        }
        if limit < old_limit && self.is_lowest_limit(from, limit) {
            effects.push(Effect::Notify(Notice::MtuLowered { node: view.node, mtu: limit }));
        }
        effects.extend(self.run_due_work(now));
        effects
    }

    fn is_published(&self, view: &PathView) -> bool {
        let paths = &self.published.paths;
        paths.binary_search_by(|path| path.node.cmp(&view.node)).is_ok_and(|at| paths[at] == *view)
    }

    /// Returns true if the path to `peer` alone holds the MTU down to `limit`.
    fn is_lowest_limit(&self, peer: Ipv4Addr, limit: u16) -> bool {
        let mut others = self.monitors.values().filter(|monitor| monitor.peer.address != peer);
        limit < self.mtu_ceiling() && others.all(|monitor| limit < monitor.mtu_limit())
    }
}

/// Returns true if `change` cannot remove anything that a newer state may need.
fn is_safe_with_stale_state(change: &Change) -> bool {
    !matches!(change, Change::Peer(_) | Change::RemoveRoute(_) | Change::RemoveAddress(_))
}

impl Core for NetmeshCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        let mut effects = Vec::new();
        match input {
            Input::StateChanged(state) => {
                // Most state changes concern only containers.
                if !self.state.has_same_addresses(&state) {
                    let desired = desired(&state, &self.settings);
                    self.update_desired(now.mono, desired);
                }
                self.state = state;
            }
            Input::StateMayBeStale(may_be_stale) => {
                self.may_be_stale = may_be_stale;
                self.is_due = true;
            }
            Input::Suspected(nodes) => self.suspected = nodes,
            Input::KernelChanged => self.is_due = true,
            Input::Observed { op, result } if self.stage == Stage::Observing(op) => match result {
                Ok(installed) => effects = self.on_observed(now.mono, &installed),
                Err(fault) => self.on_failure(now.mono, &fault),
            },
            Input::Applied { op, result } if self.stage == Stage::Applying(op) => match result {
                // Repairs that have become due meanwhile must wait. Otherwise a slow host would
                // make one round of them after another, and never install a new mesh.
                Ok(()) => effects.push(self.start_observe()),
                Err(fault) => self.on_failure(now.mono, &fault),
            },
            // The result of an operation that is no longer awaited.
            Input::Observed { .. } | Input::Applied { .. } => {}
            Input::Listening { op, result } => self.on_listening(now.mono, op, result),
            Input::Probed { from, probe } => return self.on_probe(now, from, &probe),
        }
        effects.extend(self.run_due_work(now));
        effects
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.run_due_work(now)
    }

    fn deadline(&self) -> Option<Mono> {
        self.desired.as_ref()?;
        let observe = match self.stage {
            Stage::Idle => Some(self.retry_at.unwrap_or(self.observe_at)),
            Stage::Observing(_) | Stage::Applying(_) => None,
        };
        [observe, self.probe_at].into_iter().flatten().min()
    }

    fn check_invariants(&self) {
        let Some(desired) = &self.desired else { return };
        let allowed = desired.peers.values().flat_map(|peer| &peer.allowed);
        let mut all = Vec::from_iter(allowed.map(Ipv4Net::trunc));
        // A prefix that contains any other also contains the next one in this order.
        all.sort();
        for [one, next] in all.array_windows() {
            assert!(!one.contains(next), "{next} twice");
        }
        assert!(self.monitors.keys().eq(desired.peers.keys()), "a path for each peer");
    }
}

impl Restart for NetmeshCore {
    fn resume(&mut self, _: Now, epoch: u32) {
        self.ops = OpIds::of_epoch(epoch);
    }
}
