//! [`RuntimeCore`]: dispatches inputs, advances every instance, and reports the changes.
//!
//! Tested by `tests/runtime/golden.rs` (scripts in `tests/testdata`) and `tests/runtime/random.rs`.

use crate::address_allocator::AddressAllocator;
use crate::arrivals;
use crate::context::Context;
use crate::copies::removed_originals;
use crate::engine_outage::OutageMonitor;
use crate::garbage_collect::{self, GarbageCollector};
use crate::hold::{Holds, Surroundings};
use crate::host_network::HostNetwork;
use crate::job::Clients;
use crate::lease::Lease;
use crate::networks_volumes::{Doubt, Resources};
use crate::node_status::{Condition, NodeMonitor};
use crate::operations::{Operations, Subject};
use crate::orphans::Orphans;
use crate::published::Published;
use crate::report::Reporter;
use crate::restart_budget::RestartBudgets;
use crate::shared_namespaces::NamespaceHosts;
use crate::task::Task;
use crate::tasks::{Progress, Tasks};
use crate::{ContainerFacts, Effect, EngineFault, Host, Input, Observation, Processes, Settings};
use jaco_kit_core::{Core, Mono, Now, OpId, Restart};
use jaco_model::entity::NodeStatus;
use jaco_model::{Fault, InstanceId, NodeId};
use jaco_state::State;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Maximum number of passes over all tasks in one step. Remaining work waits for the next step.
const MAX_PASSES: usize = 16;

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
    state: Option<Arc<State>>,
    may_be_stale: bool,
    /// Timers up to this time have been handled.
    timers_handled_at: Option<Mono>,
    ops: Operations,
    node: NodeMonitor,
    outage: OutageMonitor,
    network: HostNetwork,
    tasks: Tasks,
    orphans: Orphans,
    resources: Resources,
    garbage: GarbageCollector,
    addresses: AddressAllocator,
    clients: Clients,
    lease: Lease,
    holds: Holds,
    reporter: Reporter,
    published: Published,
}

impl RuntimeCore {
    /// Creates a core without a state or an engine. `seed` determines the jitter of back-offs.
    pub fn new(host: Host, settings: Settings, seed: u64) -> RuntimeCore {
        RuntimeCore {
            host,
            settings,
            state: None,
            may_be_stale: false,
            timers_handled_at: None,
            ops: Operations::default(),
            node: NodeMonitor::new(seed),
            outage: OutageMonitor::default(),
            network: HostNetwork::default(),
            tasks: Tasks::new(seed),
            orphans: Orphans::new(seed),
            resources: Resources::default(),
            garbage: GarbageCollector::default(),
            addresses: AddressAllocator::default(),
            clients: Clients::default(),
            lease: Lease::default(),
            holds: Holds::default(),
            reporter: Reporter::new(seed),
            published: Published::new(),
        }
    }

    fn handle_input(&mut self, now: Now, input: Input) {
        match input {
            Input::StateChanged(state) => self.state_changed(now, state),
            Input::StateMayBeStale(may_be_stale) => self.may_be_stale = may_be_stale,
            Input::Isolation(status) => self.isolation_changed(status),
            Input::DaemonPlan(plan) => self.lease.set_plan(plan),
            Input::StandbyConfirmed { record, asked_at } => {
                self.tasks.iter_mut().for_each(|task| task.standby_confirmed(record, asked_at));
            }
            Input::Mtu(mtu) => self.network.set_mtu(mtu),
            Input::HostAddresses(endpoints, others) => self.node.set_addresses(endpoints, others),
            Input::Mesh(mesh) => self.node.set_mesh(mesh),
            Input::Condition(condition, is_set) => self.node.set_condition(condition, is_set),
            Input::DiskSampled { used, available } => self.node.disk_sampled(used, available),
            Input::Client { instance, is_waiting } => {
                self.clients.set_waiting(instance, is_waiting)
            }
            Input::InputCut(instance) => self.clients.cut_input(instance),
            Input::Hold { hold, request } => {
                self.holds.request(hold, request, &mut self.tasks, now);
            }
            Input::EngineUp(facts) => {
                // Events may have been missed before this connection.
                self.forget_engine_state();
                self.outage.engine_up(&facts);
                self.node.engine_up(now.mono, facts);
            }
            Input::EngineDown { lacks_descriptors, .. } => self.engine_down(now, lacks_descriptors),
            Input::Event { container, event } => {
                if let Some(id) = self.tasks.owner_of(&container) {
                    self.with_task(now, &id, |task, cx| task.handle_event(&event, cx));
                }
            }
            Input::Proposed { op, result: _ } => self.proposed(now, op),
            Input::LeaseRenewed { op, is_current } => self.lease_renewed(op, is_current),
            Input::Observed { op, result } => self.observed(now, op, result.ok()),
            Input::ProcessesFound { op, result } => self.processes_found(now, op, result),
            Input::Pulled { op, result } => {
                self.complete(now, op, |task, _| task.pulled(op, result, now));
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
                self.complete(now, op, |task, _| task.probed(op, result, now));
            }
            Input::PortsListed { op, result } => {
                self.complete(now, op, |task, cx| task.ports_listed(op, result, cx));
            }
            Input::PortsTried { op, trial } => {
                self.complete(now, op, |task, _| task.ports_tried(op, trial, now));
            }
            Input::Counted { op, result } => {
                self.complete(now, op, |task, cx| task.counted(op, result, cx));
            }
            Input::Quiesced { op, answers } => {
                self.complete(now, op, |task, _| task.quiesced(op, answers, now));
            }
            Input::Finished { op, result } => self.finished(now, op, result),
        }
    }

    fn state_changed(&mut self, now: Now, state: Arc<State>) {
        let node = &self.host.node;
        if self.state.is_none() {
            // The quarantine does not survive a restart, so rebuild it from the last reports.
            self.addresses.quarantine(now.mono, reported_addresses(&state, node));
        }
        if let Some(before) = &self.state {
            let removed = removed_originals(before, &state, node);
            self.resources.invalidate(removed.into_iter(), Doubt::Removed);
            self.resources.expect_volumes(garbage_collect::new_removals(before, &state, node));
        }
        self.tasks.assign(&state, node, &self.settings, self.node.is_engine_observed());
        self.garbage.state_changed(self.state.as_deref(), &state, node);
        self.state = Some(state);
    }

    fn isolation_changed(&mut self, status: Result<(), Fault>) {
        self.node.set_condition(Condition::IsolationUnavailable, status.is_err());
        self.network.set_isolation(status);
    }

    fn engine_down(&mut self, now: Now, lacks_descriptors: bool) {
        self.forget_engine_state();
        self.node.engine_down(now.mono);
        self.node.set_condition(Condition::OpenFilesExhausted, lacks_descriptors);
    }

    /// Discards the pending engine operations and everything observed of the engine.
    fn forget_engine_state(&mut self) {
        self.ops.forget_engine();
        self.resources.forget();
        self.orphans.forget();
        self.outage.forget();
        self.tasks.iter_mut().for_each(Task::mark_unknown);
    }

    fn proposed(&mut self, now: Now, op: OpId) {
        match self.ops.complete(op) {
            Some(Subject::Report) => self.reporter.proposed(now.mono, op),
            Some(Subject::NodeReport) => self.node.reported(now.mono, op),
            _ => {}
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

    /// Matches the observed containers with the tasks, and marks the rest as orphans.
    fn observed(&mut self, now: Now, op: OpId, seen: Option<Observation>) {
        self.ops.complete(op);
        let Some(seen) = seen else { return self.node.observation_failed(now.mono, op) };
        let Some(requested_at) = self.node.observed(now.mono, op, &self.settings) else { return };
        let Some(state) = self.member_state().cloned() else { return };
        self.outage.engine_observed();
        self.resources.observe(&seen.networks, &seen.volumes);
        let ownership = self.tasks.find_owners(&seen.containers);
        let orphan_addresses = ownership.orphans.iter().flat_map(|facts| facts.all_addresses());
        self.addresses.observe(orphan_addresses.collect());
        for id in self.tasks.covered_by(&ownership, requested_at, &self.ops) {
            let facts = ownership.owned.get(&id).copied();
            self.with_task(now, &id, |task, cx| task.observed(facts, cx));
        }
        if self.may_be_stale {
            return;
        }
        for facts in ownership.orphans {
            if !self.has_lost_revision(facts, &state) {
                self.orphans.add(facts, &self.settings);
            }
        }
        self.garbage.request();
    }

    /// Returns true for the container of a local instance that has no task. It is not touched.
    fn has_lost_revision(&self, facts: &ContainerFacts, state: &State) -> bool {
        let Some(id) = &facts.instance else { return false };
        let is_local = state.instances.get(id).is_some_and(|found| found.node == self.host.node);
        is_local && self.tasks.get(id).is_none()
    }

    /// Updates the tasks from the kernel's process table while the engine is down.
    fn processes_found(&mut self, now: Now, op: OpId, found: Option<Processes>) {
        self.ops.complete(op);
        let loss_after = self.settings.engine_loss_after;
        let is_long =
            self.node.down_since().is_some_and(|since| now.mono >= since.plus(loss_after));
        let Some(search) = self.outage.found(op, found, is_long) else { return };
        for id in self.tasks.ids() {
            self.with_task(now, &id, |task, cx| task.searched(&search, cx));
        }
    }

    fn finished(&mut self, now: Now, op: OpId, result: Result<(), EngineFault>) {
        match self.ops.complete(op) {
            Some(Subject::Network(name)) => self.resources.network_finished(&name, op, result),
            Some(Subject::Volume(name)) => self.resources.volume_finished(&name, op, result),
            Some(Subject::Orphan(container)) => {
                let is_gone = self.orphans.finished(now.mono, &container, op, &result);
                if is_gone {
                    self.garbage.request();
                }
            }
            Some(Subject::Pull(id) | Subject::Launch(id) | Subject::Task(id)) => {
                self.with_task(now, &id, |task, cx| task.finished(op, result, cx));
            }
            _ => {}
        }
    }

    /// Completes an operation and passes its result to the task that issued it.
    fn complete(&mut self, now: Now, op: OpId, handle: impl FnOnce(&mut Task, &mut Context<'_>)) {
        let subject = self.ops.complete(op);
        if let Some(id) = subject.as_ref().and_then(Subject::instance) {
            self.with_task(now, id, handle);
        }
    }

    fn with_task(
        &mut self,
        now: Now,
        id: &InstanceId,
        handle: impl FnOnce(&mut Task, &mut Context<'_>),
    ) {
        let Some(state) = self.state.clone() else { return };
        let (tasks, mut cx) = self.context(now, &state);
        if let Some(task) = tasks.change(id) {
            handle(task, &mut cx);
        }
    }

    /// Lends out the tasks and their context. The sets that only [`Task::advance`] reads are empty.
    fn context<'a>(&'a mut self, now: Now, state: &'a State) -> (&'a mut Tasks, Context<'a>) {
        let cx = Context {
            now,
            host: &self.host,
            settings: &self.settings,
            state,
            may_be_stale: self.may_be_stale,
            clients: &self.clients,
            engine: self.node.engine(),
            namespaces: NamespaceHosts::of(&self.tasks),
            bridge_config: self.network.bridge_config(self.node.engine_version(), &self.settings),
            isolation_fault: self.network.isolation_fault(&self.settings),
            ops: &mut self.ops,
            resources: &mut self.resources,
            addresses: &mut self.addresses,
            lease: self.lease,
            holds: &self.holds,
            attached: BTreeSet::new(),
            active: BTreeSet::new(),
            orphan_names: BTreeSet::new(),
            restart_budgets: RestartBudgets::default(),
        };
        (&mut self.tasks, cx)
    }

    /// Returns the state if it belongs to this cluster and contains this node. An empty state,
    /// before log replay or `cluster init`, must not turn containers into orphans.
    fn member_state(&self) -> Option<&Arc<State>> {
        self.state.as_ref().filter(|state| {
            let cluster = state.cluster.as_ref();
            cluster.is_some_and(|cluster| cluster.cluster_id == self.host.cluster)
                && state.nodes.contains_key(&self.host.node)
        })
    }

    /// Takes all steps that are currently possible and returns their effects.
    fn advance(&mut self, now: Now) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.node.start_outage_timer(now.mono);
        self.addresses.update(now.mono, self.tasks.reserved_addresses());
        let is_engine_observed = self.node.is_engine_observed();
        if let Some(state) = self.member_state().cloned() {
            self.node.observe(now.mono, self.tasks.input_count(), &mut self.ops);
            self.outage.search(now.mono, self.node.down_since(), &self.tasks, &mut self.ops);
            self.renew_lease(now, &state);
            if is_engine_observed {
                self.orphans.advance(now.mono, &mut self.ops);
                self.advance_tasks(now, &state);
                self.prepare_for_moves(now, &state);
                self.collect_garbage(&state);
            }
            for id in self.tasks.drop_finished() {
                self.clients.forget_input(&id);
            }
            self.report(now, &state);
            effects.extend(self.published.update_addresses(
                &self.tasks,
                &state,
                is_engine_observed,
            ));
            // The watchdog must have a container on its list before the container starts.
            effects.extend(self.update_kill_list());
        }
        let around =
            Surroundings { now: now.mono, lease: self.lease, ops: &self.ops, is_engine_observed };
        effects.extend(self.holds.advance(&mut self.tasks, around));
        self.timers_handled_at = Some(now.mono);
        effects.append(&mut self.ops.take());
        effects
    }

    fn renew_lease(&mut self, now: Now, state: &State) {
        for task in self.tasks.iter_mut() {
            task.update_lease_policy(state, self.lease, self.may_be_stale, now.mono);
        }
        let is_needed = self.tasks.iter().any(|task| task.lease().needs_lease());
        self.lease.renew(now.mono, is_needed, &mut self.ops);
    }

    /// Advances all tasks in turn, until none can take another step.
    fn advance_tasks(&mut self, now: Now, state: &State) {
        for _ in 0..MAX_PASSES {
            let attached = self.tasks.attached_networks(!self.orphans.is_empty());
            let active = self.tasks.active();
            let orphan_names = self.orphans.names();
            let restart_budgets = RestartBudgets::of(&self.tasks, state, &self.host.node);
            let (tasks, cx) = self.context(now, state);
            let mut cx = Context { attached, active, orphan_names, restart_budgets, ..cx };
            let progress = tasks.advance(&mut cx);
            self.tasks.mark_stale_networks(&self.resources.take_replaced());
            match progress {
                Progress::None => break,
                Progress::Advanced => {}
                Progress::Removed => self.garbage.request(),
            }
        }
    }

    /// Creates the networks of the services that are moving to this node, before they stop.
    fn prepare_for_moves(&mut self, now: Now, state: &State) {
        let groups = arrivals::groups(state, &self.host.node);
        if !groups.is_empty() {
            arrivals::create_networks(&groups, &mut self.context(now, state).1);
        }
    }

    fn collect_garbage(&mut self, state: &State) {
        // The removal of the last orphan requests another collection.
        if !self.may_be_stale && self.garbage.take_request() && self.orphans.is_empty() {
            let node = &self.host.node;
            garbage_collect::collect(&self.tasks, state, node, &mut self.resources, &mut self.ops);
        }
    }

    fn report(&mut self, now: Now, state: &State) {
        let node = &self.host.node;
        self.reporter.track_instances(now, &self.tasks, state);
        if self.node.is_engine_observed() {
            let unreported =
                garbage_collect::unreported_volumes(&self.tasks, state, node, &self.resources);
            self.reporter.set_unreported_volumes(unreported);
        }
        self.reporter.track_volumes(now);
        self.reporter.flush(now, node, &self.tasks, &self.settings, &mut self.ops);
        self.node.report(now.mono, state, &self.host, &self.settings, &mut self.ops);
    }

    fn update_kill_list(&mut self) -> Option<Effect> {
        if !self.may_be_stale
            && let Some(list) = self.lease.kill_list(&self.tasks)
        {
            return self.published.update_kill_list(list);
        }
        self.published.amend_kill_list(self.lease.confirmed_deadlines(&self.tasks))
    }
}

impl Core for RuntimeCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        self.tasks.count_input();
        self.handle_input(now, input);
        self.advance(now)
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.advance(now)
    }

    /// Skips timers that were already handled: their owners are waiting for an input instead.
    fn deadline(&self) -> Option<Mono> {
        self.member_state()?;
        let mut timers = self.node.deadlines(&self.settings);
        if self.node.is_engine_observed() {
            timers.extend(self.tasks.iter().flat_map(|task| task.deadlines(&self.settings)));
            timers.extend(self.orphans.deadline());
        }
        timers.extend(self.outage.deadline());
        timers.extend(self.lease.deadline());
        timers.extend(self.reporter.deadline(&self.settings));
        let is_ahead = |at: &Mono| self.timers_handled_at.is_none_or(|handled| *at > handled);
        timers.into_iter().filter(is_ahead).min()
    }

    fn check_invariants(&self) {
        self.tasks.check_invariants(self.node.is_engine_observed());
    }
}

impl Restart for RuntimeCore {
    fn resume(&mut self, _: Now, epoch: u32) {
        self.ops = Operations::of_epoch(epoch);
        self.published.inherit_addresses();
    }
}

/// The addresses that were last reported for the instances on `node`.
fn reported_addresses(state: &State, node: &NodeId) -> impl Iterator<Item = Ipv4Addr> {
    let all = state.instances_on(node).flat_map(|instance| instance.status.addresses.values());
    all.filter_map(|address| address.parse().ok())
}
