//! [`RuntimeCore`]: dispatches inputs, advances every instance, and reports the changes.
//!
//! Tested by `tests/runtime/golden.rs` (scripts in `tests/testdata`) and `tests/runtime/random.rs`.

mod reconcile;

use crate::address_allocator::AddressAllocator;
use crate::bridge::BridgeConfig;
use crate::engine_outage::OutageMonitor;
use crate::hold::{Holds, Surroundings};
use crate::lease::Lease;
use crate::lifecycle::Context;
use crate::networks_volumes::Resources;
use crate::node_status::{Condition, NodeMonitor};
use crate::operations::{Operations, Subject};
use crate::orphans::Orphans;
use crate::report::Reporter;
use crate::shared_namespaces::NamespaceHosts;
use crate::task::{Phase, Task};
use crate::{
    Effect, EngineEvent, EngineFault, Host, Input, Settings, garbage_collect, restart_budget,
};
use jaco_kit_core::{Core, Mono, Now, OpId, Restart};
use jaco_model::command::VolumeReport;
use jaco_model::entity::NodeStatus;
use jaco_model::{ErrorCode, Fault, InstanceId, level};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of passes over all tasks in one step. Remaining work waits for the next step.
const MAX_PASSES: usize = 16;

/// MTU of bridges until [`Input::Mtu`] arrives: Ethernet's 1500 bytes minus WireGuard's overhead.
const DEFAULT_MTU: u16 = 1420;

/// Decides what the engine of one node must do so that its containers match the state.
///
/// After every input it compares the replicated state, the last observation of the engine, and the
/// operations in flight. Everything it stores can be derived again from the first two, so no
/// container is lost when the daemon or the engine restarts.
///
/// The first [`Input::StateChanged`] must include every entry of the local log, because a container
/// that is missing from the state is removed as an orphan. If that cannot be guaranteed, send
/// [`Input::StateMayBeStale`] first.
#[derive(Debug)]
pub struct RuntimeCore {
    host: Host,
    settings: Settings,
    seed: u64,
    state: Option<Arc<State>>,
    node: NodeMonitor,
    outage: OutageMonitor,
    tasks: BTreeMap<InstanceId, Task>,
    orphans: Orphans,
    resources: Resources,
    reporter: Reporter,
    ops: Operations,
    /// Number of inputs so far. A logical clock that orders observations against task changes.
    input_count: u64,
    /// Timers up to this time have been handled.
    timers_handled_at: Option<Mono>,
    /// Networks or volumes may have become unused.
    needs_gc: bool,
    may_be_stale: bool,
    /// The runs for whose start a client waits.
    clients: BTreeSet<InstanceId>,
    /// The runs whose input was cut. The state may not list them yet.
    cut_inputs: BTreeSet<InstanceId>,
    addresses: AddressAllocator,
    /// Status of the firewall, or `None` before its first report.
    isolation: Option<Result<(), Fault>>,
    mtu: u16,
    /// Volumes whose creation or removal is not in the replicated state yet.
    volumes: BTreeMap<String, VolumeReport>,
    /// The container addresses that were last published; `None` if a predecessor did that.
    local_addresses: Option<BTreeMap<InstanceId, BTreeMap<String, String>>>,
    lease: Lease,
    holds: Holds,
    /// The watchdog's list as it was set last.
    kill_list: Option<BTreeMap<String, Mono>>,
}

impl RuntimeCore {
    /// Creates a core without a state or an engine. `seed` determines the jitter of back-offs.
    pub fn new(host: Host, settings: Settings, seed: u64) -> RuntimeCore {
        RuntimeCore {
            node: NodeMonitor::new(seed),
            outage: OutageMonitor::default(),
            reporter: Reporter::new(seed),
            host,
            settings,
            seed,
            state: None,
            tasks: BTreeMap::new(),
            orphans: Orphans::default(),
            resources: Resources::default(),
            ops: Operations::default(),
            input_count: 0,
            timers_handled_at: None,
            needs_gc: false,
            may_be_stale: false,
            clients: BTreeSet::new(),
            cut_inputs: BTreeSet::new(),
            addresses: AddressAllocator::default(),
            isolation: None,
            mtu: DEFAULT_MTU,
            volumes: BTreeMap::new(),
            local_addresses: Some(BTreeMap::new()),
            lease: Lease::default(),
            holds: Holds::default(),
            kill_list: None,
        }
    }

    fn handle_input(&mut self, now: Now, input: Input) {
        match input {
            Input::StateChanged(state) => self.state_changed(now, state),
            Input::StateMayBeStale(may_be_stale) => self.may_be_stale = may_be_stale,
            Input::Isolation(result) => {
                self.node.set_condition(Condition::IsolationUnavailable, result.is_err());
                self.isolation = Some(result);
            }
            Input::HostAddresses(own, others) => self.node.location = Some((own, others)),
            Input::Mesh(mesh) => self.node.set_mesh(mesh),
            Input::Condition(condition, is_set) => self.node.set_condition(condition, is_set),
            Input::DiskSampled { used, available } => self.node.disk_sampled(used, available),
            Input::Client { instance, is_waiting: true } => _ = self.clients.insert(instance),
            Input::Client { instance, is_waiting: false } => _ = self.clients.remove(&instance),
            Input::InputCut(instance) => _ = self.cut_inputs.insert(instance),
            Input::Hold { hold, request } => {
                self.holds.request(hold, request, &mut self.tasks, now)
            }
            Input::Mtu(mtu) => self.mtu = mtu,
            Input::EngineUp(facts) => {
                // Events may have been missed before this connection.
                self.forget_engine_state();
                self.outage.had_live_restore = facts.has_live_restore;
                self.node.engine_up(now.mono, facts);
            }
            Input::EngineDown { reason } => self.handle_engine_down(now, &reason),
            Input::Event { container, event } => self.handle_event(now, &container, &event),
            Input::Proposed { op, result: _ } => match self.ops.complete(op) {
                Some(Subject::Report) => self.reporter.proposed(now.mono, op),
                Some(Subject::NodeReport) => self.node.reported(now.mono, op),
                _ => {}
            },
            Input::LeaseRenewed { op, is_current } => self.lease_renewed(op, is_current),
            Input::Observed { op, result } => self.observed(now, op, result.ok()),
            Input::ProcessesFound { op, result } => self.processes_found(now, op, result),
            Input::Pulled { op, result } => {
                self.complete(now, op, |t, cx| t.pulled(op, result, cx))
            }
            Input::Created { op, result } => {
                self.complete(now, op, |task, cx| task.created(op, result, cx));
            }
            Input::WritersListed { op, result } => {
                self.complete(now, op, |task, cx| task.writers_listed(result, cx));
            }
            Input::Inspected { op, result } => {
                self.complete(now, op, |task, cx| task.inspected(op, result, cx));
            }
            Input::Executed { op, result } => {
                self.complete(now, op, |task, cx| task.executed(op, result, cx));
            }
            Input::Probed { op, result } => {
                self.complete(now, op, |task, cx| task.probed(op, result, cx.now));
            }
            Input::PortsListed { op, result } => {
                self.complete(now, op, |task, cx| task.ports_listed(op, result, cx));
            }
            Input::Counted { op, result } => {
                self.complete(now, op, |task, cx| task.counted(op, &result, cx));
            }
            Input::Finished { op, result } => self.finished(now, op, result),
        }
    }

    fn finished(&mut self, now: Now, op: OpId, result: Result<(), EngineFault>) {
        match self.ops.complete(op) {
            Some(Subject::Network(name)) => {
                self.resources.network_finished(&name, op, result);
            }
            Some(Subject::Volume(name)) => self.resources.volume_finished(&name, op, result),
            Some(Subject::Orphan(id)) => {
                self.needs_gc |= self.orphans.finished(now.mono, &id, op, &result);
            }
            Some(subject) => self.deliver(now, &subject, |t, cx| t.finished(op, result, cx)),
            None => {}
        }
    }

    fn lease_renewed(&mut self, op: OpId, is_current: bool) {
        let Some(Subject::Lease(requested_at)) = self.ops.complete(op) else { return };
        let node = self.state.as_ref().and_then(|state| state.nodes.get(&self.host.node));
        // The replicas of a node that is declared down may already run elsewhere.
        if is_current && node.is_some_and(|node| node.status != NodeStatus::Down) {
            self.lease.confirm(requested_at);
        }
    }

    /// Completes an operation and passes its result to the task that issued it.
    fn complete(&mut self, now: Now, op: OpId, handle: impl FnOnce(&mut Task, &mut Context<'_>)) {
        if let Some(subject) = self.ops.complete(op) {
            self.deliver(now, &subject, handle);
        }
    }

    fn deliver(
        &mut self,
        now: Now,
        subject: &Subject,
        handle: impl FnOnce(&mut Task, &mut Context<'_>),
    ) {
        let (Subject::Pull(id) | Subject::Launch(id) | Subject::Task(id)) = subject else { return };
        let id = id.clone();
        self.with_task(now, &id, handle);
    }

    fn with_task(
        &mut self,
        now: Now,
        id: &InstanceId,
        handle: impl FnOnce(&mut Task, &mut Context<'_>),
    ) {
        let Some(state) = self.state.clone() else { return };
        let input_count = self.input_count;
        let (tasks, mut cx) = self.context(now, &state);
        let Some(task) = tasks.get_mut(id) else { return };
        task.changed_at = input_count;
        handle(task, &mut cx);
    }

    /// Lends out the tasks and their context. The sets that only [`Task::advance`] reads are empty.
    fn context<'a>(
        &'a mut self,
        now: Now,
        state: &'a State,
    ) -> (&'a mut BTreeMap<InstanceId, Task>, Context<'a>) {
        let cx = Context {
            now,
            host: &self.host,
            settings: &self.settings,
            state,
            may_be_stale: self.may_be_stale,
            clients: &self.clients,
            cut_inputs: &self.cut_inputs,
            engine: self.node.engine(),
            namespaces: NamespaceHosts::of(&self.tasks),
            bridge_config: self.bridge_config(),
            isolation_fault: self.isolation_fault(),
            ops: &mut self.ops,
            resources: &mut self.resources,
            addresses: &mut self.addresses,
            lease: self.lease,
            holds: &self.holds,
            attached: BTreeSet::new(),
            active: BTreeSet::new(),
            orphan_names: BTreeSet::new(),
            restart_budgets: BTreeMap::new(),
        };
        (&mut self.tasks, cx)
    }

    fn handle_event(&mut self, now: Now, container: &str, event: &EngineEvent) {
        let has = |task: &&Task| task.container.as_ref().is_some_and(|c| c.id == container);
        let Some(id) = self.tasks.values().find(has).map(|task| task.id().clone()) else { return };
        self.with_task(now, &id, |task, cx| task.handle_event(event, cx));
    }

    fn handle_engine_down(&mut self, now: Now, reason: &str) {
        self.forget_engine_state();
        self.node.engine_down(now.mono);
        let lacks_descriptors = reason.contains(EngineFault::NO_DESCRIPTORS)
            && self.state.as_ref().is_some_and(|state| state.feature_level() >= level::OPEN_FILES);
        self.node.set_condition(Condition::OpenFilesExhausted, lacks_descriptors);
    }

    /// Discards the pending engine operations and everything observed of the engine.
    fn forget_engine_state(&mut self) {
        self.ops.forget_engine();
        self.resources.forget();
        self.orphans.forget();
        self.outage.forget();
        for task in self.tasks.values_mut() {
            task.mark_unknown();
        }
    }

    /// Returns true if the state belongs to this cluster and contains this node. An empty state,
    /// before log replay or `cluster init`, must not turn containers into orphans.
    fn is_member(&self) -> bool {
        self.state.as_ref().is_some_and(|state| {
            let ours = state.cluster.as_ref().is_some_and(|c| c.cluster_id == self.host.cluster);
            ours && state.nodes.contains_key(&self.host.node)
        })
    }

    /// Takes all steps that are currently possible and returns their effects.
    fn advance(&mut self, now: Now) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.node.start_outage_timer(now.mono);
        let held = self.tasks.values().flat_map(|task| task.reserved_addresses.iter().copied());
        self.addresses.update(now.mono, held.collect());
        if let Some(state) = self.state.clone().filter(|_| self.is_member()) {
            self.node.observe(now.mono, self.input_count, &mut self.ops);
            self.outage.search(now.mono, self.node.down_since(), &self.tasks, &mut self.ops);
            self.tasks.values_mut().for_each(|task| task.update_lease_policy(&state, self.lease));
            let needs_lease = self.tasks.values().any(|task| task.lease_term.is_some());
            self.lease.renew(now.mono, needs_lease, &mut self.ops);
            if self.node.is_engine_observed() {
                self.orphans.advance(now.mono, &mut self.ops);
                for _ in 0..MAX_PASSES {
                    if !self.advance_all(now, &state) {
                        break;
                    }
                }
                self.collect_garbage(&state);
            }
            let gone = |task: &Task| !task.listed && matches!(task.phase, Phase::Gone);
            self.cut_inputs.retain(|id| !self.tasks.get(id).is_some_and(gone));
            self.tasks.retain(|_, task| !gone(task));
            self.report(now, &state);
            effects.extend(self.publish_addresses(&state));
            // The watchdog must have a container on its list before the container starts.
            effects.extend(self.update_kill_list());
        }
        let (lease, is_engine_observed) = (self.lease, self.node.is_engine_observed());
        let around = Surroundings { now: now.mono, lease, ops: &self.ops, is_engine_observed };
        effects.extend(self.holds.advance(&mut self.tasks, around));
        self.timers_handled_at = Some(now.mono);
        effects.append(&mut self.ops.take());
        effects
    }

    fn update_kill_list(&mut self) -> Option<Effect> {
        let list = self.lease.kill_list(&self.tasks)?;
        if self.may_be_stale || self.kill_list.as_ref() == Some(&list) {
            return None;
        }
        self.kill_list = Some(list.clone());
        Some(Effect::SetKillList(list))
    }

    /// Publishes the container addresses if they have changed.
    fn publish_addresses(&mut self, state: &State) -> Option<Effect> {
        let local_addresses = |task: &Task| {
            Some((task.id().clone(), task.local_addresses(state)))
                .filter(|(_, local_addresses)| !local_addresses.is_empty())
        };
        let local_addresses: BTreeMap<_, _> =
            self.tasks.values().filter_map(local_addresses).collect();
        // The addresses of a predecessor stay in force until this core has seen the containers.
        let is_early = self.local_addresses.is_none() && !self.node.is_engine_observed();
        if is_early || self.local_addresses.as_ref() == Some(&local_addresses) {
            return None;
        }
        self.local_addresses = Some(local_addresses.clone());
        Some(Effect::LocalAddresses(local_addresses))
    }

    fn advance_all(&mut self, now: Now, state: &State) -> bool {
        let restart_budgets = restart_budget::remaining(&self.tasks, state, &self.host.node);
        let orphan_names = self.orphans.names();
        // The networks of orphans are not tracked, so any network may be in use.
        let has_orphans = !self.orphans.is_empty();
        let attached = self.tasks.values().filter(|task| has_orphans || task.is_attached());
        let attached = attached.flat_map(Task::resource_names).collect();
        let active = self.tasks.values().filter(|task| task.is_wanted() || task.is_attached());
        let active = active.map(|task| task.id().clone()).collect();
        let input_count = self.input_count;
        let (tasks, cx) = self.context(now, state);
        let mut cx = Context { attached, active, orphan_names, restart_budgets, ..cx };
        let (mut moved, mut has_gone) = (false, false);
        for task in tasks.values_mut() {
            if task.advance(&mut cx) {
                task.changed_at = input_count;
                has_gone |= matches!(task.phase, Phase::Gone);
                moved = true;
            }
        }
        self.needs_gc |= has_gone;
        garbage_collect::mark_stale_networks(&mut self.tasks, &self.resources.take_replaced());
        moved
    }

    fn bridge_config(&self) -> BridgeConfig {
        BridgeConfig {
            engine: self.node.engine_version().to_owned(),
            mtu: self.mtu,
            has_firewall: self.settings.needs_isolation,
        }
    }

    /// Returns a fault while the firewall is not ready, which blocks creates and starts.
    fn isolation_fault(&self) -> Option<Fault> {
        let cause = match &self.isolation {
            None if self.settings.needs_isolation => None,
            None | Some(Ok(())) => return None,
            Some(Err(fault)) => Some(fault),
        };
        let message = "the firewall of this node is not in place";
        let fault = Fault::new(ErrorCode::IsolationUnavailable, message);
        Some(match cause {
            None => fault,
            Some(cause) if cause.code == ErrorCode::IsolationUnavailable => cause.clone(),
            Some(cause) => fault.with("reason", &cause.message),
        })
    }

    fn report(&mut self, now: Now, state: &State) {
        self.reporter.track_instances(now, self.tasks.values());
        if self.node.is_engine_observed() {
            self.volumes = garbage_collect::unreported_volumes(
                &self.tasks,
                state,
                &self.host.node,
                &self.resources,
            );
        }
        self.reporter.track_volumes(now, &self.volumes);
        self.reporter.flush(
            now,
            &self.host.node,
            &self.tasks,
            &self.volumes,
            &self.settings,
            &mut self.ops,
        );
        self.node.report(now.mono, state, &self.host, &self.settings, &mut self.ops);
    }
}

impl Core for RuntimeCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        self.input_count += 1;
        self.handle_input(now, input);
        self.advance(now)
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.advance(now)
    }

    /// Skips timers that were already handled: their owners are waiting for an input instead.
    fn deadline(&self) -> Option<Mono> {
        if !self.is_member() {
            return None;
        }
        let tasks = self.tasks.values().filter(|_| self.node.is_engine_observed());
        let tasks = tasks.filter_map(|task| task.deadline(&self.settings));
        let orphans = self.orphans.deadline().filter(|_| self.node.is_engine_observed());
        self.node
            .deadlines(&self.settings)
            .chain(tasks)
            .chain(orphans)
            .chain(self.outage.deadline())
            .chain(self.lease.deadline())
            .chain(self.reporter.deadline(&self.settings))
            .filter(|at| {
                self.timers_handled_at.is_none_or(|timers_handled_at| *at > timers_handled_at)
            })
            .min()
    }

    fn check_invariants(&self) {
        let mut owners: BTreeMap<&str, &InstanceId> = BTreeMap::new();
        for (id, task) in &self.tasks {
            debug_assert_eq!(id, task.id(), "a task is stored under its own id");
            let Some(container) = &task.container else { continue };
            let other = owners.insert(&container.id, id);
            debug_assert!(other.is_none(), "{} belongs to {id} and {other:?}", container.id);
        }
        if !self.node.is_engine_observed() {
            let unseen = |task: &Task| matches!(task.phase, Phase::Unseen { .. } | Phase::Gone);
            debug_assert!(
                self.tasks.values().all(unseen),
                "tasks are unseen until the engine is observed"
            );
        }
    }
}

impl Restart for RuntimeCore {
    fn resume(&mut self, _: Now, epoch: u32) {
        self.ops = Operations::of_epoch(epoch);
        self.local_addresses = None;
    }
}
