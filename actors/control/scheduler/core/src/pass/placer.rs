//! Finds nodes for slots and places their instances, counting each against the free capacity.

use crate::cluster::{broken_paths, displaced};
use crate::deploy::dependencies;
use crate::pass::decisions::{Decisions, Rollouts};
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::snapshot::Snapshot;
use crate::pass::waiting_reasons;
use crate::placement::allocations::Claims;
use crate::placement::capacity::{ClusterCapacity, NodeIndex};
use crate::placement::filter::Freed;
use crate::placement::group_places::GroupPlaces;
use crate::placement::requirements::Resources;
use crate::placement::select_node::{NodeSelector, PlacementRequest};
use crate::placement::service_selector;
use jaco_model::command::Step;
use jaco_model::entity::{Instance, RolloutState, Slot};
use jaco_model::{ErrorCode, Fault, Generation, ReplicaId, Revision, ServiceName};
use jaco_state::State;

/// The free capacity of the cluster, less the placements of this pass.
#[derive(Debug)]
pub(crate) struct Placer<'a> {
    snapshot: Snapshot<'a>,
    /// Built lazily, because many passes place nothing.
    cluster: Option<ClusterCapacity<'a>>,
    groups: GroupPlaces<'a>,
    /// A slot of the current deployment found the address pool exhausted.
    lacks_addresses: bool,
}

/// State of a slot's old instances at the time the new one starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OldInstance {
    /// Start-first: they keep running and keep their resources.
    Running,
    /// Stop-first: they have stopped and released their resources.
    Gone,
}

impl<'a> Placer<'a> {
    pub(crate) fn new(snapshot: Snapshot<'a>) -> Placer<'a> {
        Placer { snapshot, cluster: None, groups: GroupPlaces::default(), lacks_addresses: false }
    }

    /// Selects the node for the next instance of a slot, or returns the waiting reason.
    pub(crate) fn find_node(
        &mut self,
        service: &mut Service<'a>,
        index: usize,
        old: OldInstance,
    ) -> Result<NodeIndex, Fault> {
        self.with_selector(service, |placer, service, selector| {
            let slot = &service.slots[index];
            let only = required_node(placer.snapshot.state, placer.cluster(), service, &slot.slot)?;
            placer.choose(service, selector, slot, old, only)
        })
    }

    /// Returns true if the slot's next instance fits on `node` while the old one is still running.
    pub(crate) fn fits_start_first(
        &mut self,
        service: &mut Service<'a>,
        index: usize,
        node: NodeIndex,
    ) -> bool {
        self.with_selector(service, |placer, service, selector| {
            let slot = &service.slots[index];
            placer.choose(service, selector, slot, OldInstance::Running, Some(node)).is_ok()
        })
    }

    /// Places the next generation of a slot on a node.
    pub(crate) fn place(
        &mut self,
        service: &mut Service<'a>,
        index: usize,
        node: NodeIndex,
        decisions: &mut Decisions<'_>,
    ) {
        let slot = &service.slots[index];
        let revision = next_revision(self.snapshot.state, decisions.rollouts(), service, slot);
        self.place_revision(service, index, node, revision, decisions);
    }

    pub(crate) fn place_revision(
        &mut self,
        service: &mut Service<'a>,
        index: usize,
        node: NodeIndex,
        revision: Revision,
        decisions: &mut Decisions<'_>,
    ) {
        let slot = &service.slots[index];
        let step = Step::Place {
            replica: slot.id.clone(),
            generation: Generation(slot.generation.0.saturating_add(1)),
            node: self.cluster().nodes()[node].node.id.clone(),
            revision,
        };
        decisions.push(step);
        service.slots[index].placed = true;
        self.with_selector(service, |placer, service, selector| {
            let slot = &service.slots[index];
            selector.count(&slot.slot, node);
            selector.settle_data(node);
            placer.occupy(node, &selector.claims, &slot.id, &slot.slot);
        });
        self.groups.add_placement(self.snapshot.state, &service.key, node);
    }

    /// Takes the resources, volumes and addresses of a new instance or run.
    pub(crate) fn occupy(&mut self, node: NodeIndex, claims: &Claims, id: &ReplicaId, slot: &Slot) {
        self.cluster().place(node, claims, id, slot);
        self.groups.add_volumes(claims.volumes(slot), node);
    }

    /// Places an instance in an empty slot, or returns the waiting reason.
    pub(crate) fn fill(
        &mut self,
        service: &mut Service<'a>,
        index: usize,
        decisions: &mut Decisions<'_>,
    ) -> Result<(), Fault> {
        let node = self.find_node(service, index, OldInstance::Gone)?;
        let footprint = lost_footprint(self.snapshot, service, &service.slots[index]);
        self.cluster().take_memory(node, footprint);
        self.place(service, index, node, decisions);
        Ok(())
    }

    /// Ends the visit of a deployment. If one of its slots lacked addresses, schedules another
    /// visit for the time at which released addresses become free.
    pub(crate) fn await_addresses(&mut self, revisit: &mut Revisit) {
        if std::mem::take(&mut self.lacks_addresses)
            && let Some(free_at) = self.snapshot.state.next_free_at(self.snapshot.timestamp())
        {
            revisit.at_cluster_time(free_at);
        }
    }

    pub(crate) fn cluster(&mut self) -> &mut ClusterCapacity<'a> {
        self.cluster.get_or_insert_with(|| ClusterCapacity::build(self.snapshot))
    }

    pub(crate) fn new_selector(&mut self, service: &Service<'a>) -> NodeSelector<'a> {
        let cluster = self.cluster.get_or_insert_with(|| ClusterCapacity::build(self.snapshot));
        service_selector::build(self.snapshot.state, cluster, &mut self.groups, service)
    }

    /// Lends the service's node selector to `action`, building it on first use.
    fn with_selector<T>(
        &mut self,
        service: &mut Service<'a>,
        action: impl FnOnce(&mut Self, &Service<'a>, &mut NodeSelector<'a>) -> T,
    ) -> T {
        let mut selector = service.selector.take().unwrap_or_else(|| self.new_selector(service));
        let result = action(self, service, &mut selector);
        service.selector = Some(selector);
        result
    }

    fn choose(
        &mut self,
        service: &Service<'a>,
        selector: &NodeSelector<'a>,
        slot: &SlotView<'a>,
        old: OldInstance,
        only: Option<NodeIndex>,
    ) -> Result<NodeIndex, Fault> {
        let snapshot @ Snapshot { state, pressure, now, .. } = self.snapshot;
        let cluster = self.cluster();
        let footprint = lost_footprint(snapshot, service, slot);
        if footprint > 0 {
            cluster.measure(|node| pressure.free_memory(state, node, now.mono));
        }
        let source = state.source_of_move(&slot.id);
        if source.is_none() {
            cluster.release(&slot.id);
        }
        // Anonymous volumes alone would not keep a slot on a drained node until its switch.
        let required = source.filter(|source| state.can_act(source));
        let home = source.or(slot.replica.and_then(|replica| replica.restored_on.as_ref()));
        let kept_on = home.filter(|home| state.is_kept_on(&slot.id, home));
        let last = slot.outdated.last().copied().or(slot.last_ended());
        let prefer = last.and_then(|instance| cluster.index_of(&instance.node));
        let is_leaving =
            last.is_some_and(|last| broken_paths::should_leave(snapshot, service, last));
        let stay_on = if is_leaving { None } else { prefer };
        let request = PlacementRequest {
            slot: &slot.slot,
            own: slot.active().filter_map(|instance| cluster.index_of(&instance.node)).collect(),
            freed: match old {
                OldInstance::Running => Freed::default(),
                OldInstance::Gone => freed_by(state, slot, prefer),
            },
            prefer: former_home(cluster, service, slot, prefer).or(stay_on),
            footprint,
            only: only.or(required.and_then(|node| cluster.index_of(node))),
            kept_on: kept_on.and_then(|node| cluster.index_of(node)),
            past: slot.replica.map_or(&[][..], |replica| &replica.past),
            at: snapshot.timestamp(),
        };
        let fault = match selector.choose(cluster, &request) {
            Ok(node) => return Ok(node),
            Err(rejections) => waiting_reasons::unplaced(service.spec, cluster, &rejections),
        };
        self.lacks_addresses |= fault.code == ErrorCode::SubnetPoolExhausted;
        Err(fault)
    }
}

/// Returns the node on which a slot has left anonymous volumes, if the slot is new or its placement
/// excludes its `last` node.
fn former_home(
    cluster: &ClusterCapacity<'_>,
    service: &Service<'_>,
    slot: &SlotView<'_>,
    last: Option<NodeIndex>,
) -> Option<NodeIndex> {
    let homes = service.deployment.former_homes.get(&slot.id)?;
    let is_admitted = |node: NodeIndex| service.spec.placement.admits(cluster.nodes()[node].node);
    if slot.current.is_some() || !slot.lost.is_empty() || last.is_some_and(is_admitted) {
        return None;
    }
    homes.iter().filter_map(|home| cluster.index_of(&home.node)).rfind(|node| is_admitted(*node))
}

/// Returns the required node of a slot that belongs to a global service or joins the namespaces of
/// another service.
fn required_node(
    state: &State,
    cluster: &ClusterCapacity<'_>,
    service: &Service<'_>,
    slot: &Slot,
) -> Result<Option<NodeIndex>, Fault> {
    let mut required = None;
    for owner in service.spec.namespace_owners() {
        let instance = dependencies::instance_in_slot(state, service.deployment, owner, slot);
        let Some(node) = instance.and_then(|instance| cluster.index_of(&instance.node)) else {
            return Err(missing_namespace_owner(owner, "absent"));
        };
        if required.is_some_and(|required| required != node) {
            return Err(missing_namespace_owner(owner, "on another node"));
        }
        required = Some(node);
    }
    match (required, slot) {
        (None, Slot::Node(name)) => Ok(cluster.index_of_name(name)),
        _ => Ok(required),
    }
}

fn missing_namespace_owner(owner: &ServiceName, state: &str) -> Fault {
    waiting_reasons::awaits_namespace_owner(owner).with_dependency_state(state)
}

/// Returns the measured memory use of the slot's lost instance, so that failover does not overload
/// the next node. Returns 0 after a restart or change by a user, which is how users override this
/// check.
fn lost_footprint(snapshot: Snapshot<'_>, service: &Service<'_>, slot: &SlotView<'_>) -> u64 {
    let Some(lost) = slot.last_lost() else { return 0 };
    if dependencies::apply_to(service, slot) {
        return 0;
    }
    snapshot.pressure.footprint(snapshot.state, lost).map_or(0, |footprint| footprint.memory)
}

/// Returns the resources that the slot's old instances release on their node.
fn freed_by<'s>(state: &State, slot: &'s SlotView<'_>, node: Option<NodeIndex>) -> Freed<'s> {
    let mut resources = Resources::default();
    if let Some(last) = slot.outdated.last() {
        let on_its_node = slot.active().filter(|instance| instance.node == last.node);
        for spec in on_its_node.filter_map(|instance| state.spec_of(instance)) {
            resources.add(&Resources::of(spec));
        }
    }
    Freed { node, resources, replica: Some(&slot.id) }
}

/// Returns the revision for the slot's next instance.
fn next_revision<'a>(
    state: &State,
    rollouts: &Rollouts<'_>,
    service: &Service<'a>,
    slot: &SlotView<'a>,
) -> Revision {
    match predecessor_to_repeat(state, rollouts, service, slot) {
        Some(old) if state.revision(&service.deployment.name, old.revision).is_some() => {
            old.revision
        }
        Some(_) | None => service.record.number,
    }
}

/// Returns the instance whose revision the next one keeps: it is lost during a paused rollout, or
/// has to leave its node while the rollout waits for a dependency.
fn predecessor_to_repeat<'a>(
    state: &State,
    rollouts: &Rollouts<'_>,
    service: &Service<'a>,
    slot: &SlotView<'a>,
) -> Option<&'a Instance> {
    if service.job.is_none()
        && rollouts.is_in(&service.key, RolloutState::Paused)
        && let Some(lost) = slot.last_lost()
    {
        return Some(lost);
    }
    let displaced = displaced::instance(state, rollouts, service, slot);
    displaced.filter(|instance| instance.spec_hash != service.wanted.hash)
}
