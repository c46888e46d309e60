//! The rebalancer: moves one stateless replica per cycle off a node under sustained pressure.
//!
//! A move places a second instance of the slot on another node. The old instance serves until the
//! new one is ready, and stays if the new one fails.
//!
//! Tested by `tests/testdata/23_pressure.txt`.

use crate::capacity::NodeIndex;
use crate::node_load::{DESTINATION_CAP, PERCENT, Pressure, Usage};
use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::timers::LocalState;
use jaco_kit_core::Mono;
use jaco_model::NodeId;
use jaco_model::command::{Command, NodeEvent};
use jaco_model::entity::{Instance, Node};
use jaco_model::spec::PlacementPolicy;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

const CYCLE: Duration = Duration::from_secs(30);

/// Minimum pressure difference between the source and the least loaded node.
const IMBALANCE_MIN: u64 = 25 * PERCENT;
/// Minimum pressure that a move must take off the source.
const RELIEF_MIN: u64 = 10 * PERCENT;

/// Minimum age of an instance before it can be moved.
const REPLICA_COOLDOWN_MS: u64 = 600_000;
/// Minimum time between two moves to the same node.
const NODE_COOLDOWN: Duration = Duration::from_secs(120);

/// The time between two audit events for the same node and reason.
const SKIP_AUDIT_EVERY: Duration = Duration::from_secs(600);

/// Reasons for skipping a move, in the order in which they are checked. The audit log records the
/// furthest check that any replica reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SkipReason {
    Busy,
    NoCandidate,
    ReliefFloor,
    CooldownReplica,
    NoEligibleDst,
    AntiAffinity,
    DstCap,
    CooldownNode,
}

impl SkipReason {
    fn as_str(self) -> &'static str {
        match self {
            SkipReason::Busy => "busy",
            SkipReason::NoCandidate => "no_candidate",
            SkipReason::ReliefFloor => "relief_floor",
            SkipReason::CooldownReplica => "cooldown_replica",
            SkipReason::NoEligibleDst => "no_eligible_dst",
            SkipReason::AntiAffinity => "anti_affinity",
            SkipReason::DstCap => "dst_cap",
            SkipReason::CooldownNode => "cooldown_node",
        }
    }
}

/// Cycle timer and cooldowns. Cycles run only while a node is overloaded.
#[derive(Debug, Default)]
pub(crate) struct Rebalancer {
    next_cycle: Option<Mono>,
    /// The nodes that were overloaded at the last cycle.
    overloaded: Vec<NodeId>,
    received: BTreeMap<NodeId, Mono>,
    skipped: BTreeMap<(NodeId, SkipReason), Mono>,
}

impl Rebalancer {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.next_cycle
    }

    /// Starts the cycles if a node has become overloaded.
    pub(crate) fn watch(&mut self, pressure: &Pressure, now: Mono) {
        if self.next_cycle.is_none() {
            self.cycle(pressure, now);
        }
    }

    /// Returns the nodes that are overloaded for the second cycle in a row.
    fn cycle(&mut self, pressure: &Pressure, now: Mono) -> Vec<NodeId> {
        self.received.retain(|_, at| now.since(*at) < NODE_COOLDOWN);
        self.skipped.retain(|_, at| now.since(*at) < SKIP_AUDIT_EVERY);
        let before = std::mem::replace(&mut self.overloaded, pressure.overloaded(now));
        self.next_cycle = (!self.overloaded.is_empty()).then(|| now.plus(CYCLE));
        self.overloaded.iter().filter(|node| before.contains(node)).cloned().collect()
    }
}

/// The payload of an audit event.
type Facts = Vec<(&'static str, String)>;

impl<'a> Pass<'a> {
    /// Runs a cycle if one is due, and returns its audit events.
    pub(crate) fn rebalance(&mut self) -> Vec<Command> {
        let (state, now) = (self.state, self.now.mono);
        let LocalState { rebalancer, pressure, .. } = &mut *self.local;
        if rebalancer.next_cycle.is_none_or(|cycle| cycle > now) {
            return Vec::new();
        }
        let gauges = state.nodes.keys().filter_map(|node| pressure.gauge(node, now));
        let coolest = gauges.map(|gauge| gauge.average.pressure()).min().unwrap_or_default();
        let mut events = Vec::new();
        // A node without movable replicas, such as a database host, must not block the others.
        for id in rebalancer.cycle(pressure, now) {
            let usage = self.local.pressure.gauge(&id, now).map(|gauge| gauge.average);
            let usage =
                usage.filter(|usage| usage.pressure().saturating_sub(coolest) >= IMBALANCE_MIN);
            let (Some(source), Some(usage)) = (state.nodes.get(&id), usage) else { continue };
            match self.relieve(source, usage) {
                Ok(facts) => {
                    events.push(audit_event(source, usage, NodeEvent::RebalanceMoved, facts));
                    break;
                }
                Err(skip) => {
                    // Audit each node and reason only once per `SKIP_AUDIT_EVERY`.
                    if *self.local.rebalancer.skipped.entry((id, skip)).or_insert(now) == now {
                        let facts = vec![("reason", skip.as_str().to_owned())];
                        events.push(audit_event(source, usage, NodeEvent::RebalanceSkipped, facts));
                    }
                }
            }
        }
        events
    }

    /// Moves the replica that lowers the node's pressure most and passes all checks.
    fn relieve(&mut self, source: &'a Node, usage: Usage) -> Result<Facts, SkipReason> {
        if self.is_busy() {
            return Err(SkipReason::Busy);
        }
        let relief =
            |instance| usage.pressure() - usage.minus(self.usage_on(instance, source)).pressure();
        let instances = self.state.instances_on(&source.id);
        let mut candidates: Vec<_> =
            instances.map(|instance| (relief(instance), instance)).collect();
        candidates.sort_by_key(|(relief, _)| Reverse(*relief));
        let mut skip = SkipReason::NoCandidate;
        for (relief, instance) in candidates {
            match self.try_move(instance, relief) {
                Ok(mut facts) => {
                    facts.push(("src_pressure_after", fraction(usage.pressure() - relief)));
                    return Ok(facts);
                }
                Err(outcome) => skip = skip.max(outcome),
            }
        }
        Err(skip)
    }

    fn try_move(&mut self, instance: &'a Instance, relief: u64) -> Result<Facts, SkipReason> {
        let (mut service, slot) = self.movable_slot(instance).ok_or(SkipReason::NoCandidate)?;
        if relief < RELIEF_MIN {
            return Err(SkipReason::ReliefFloor);
        }
        if self.timestamp().0 < instance.created_at.0.saturating_add(REPLICA_COOLDOWN_MS) {
            return Err(SkipReason::CooldownReplica);
        }
        let nodes = 0..self.state.nodes.len();
        let checked: Vec<_> =
            nodes.map(|node| self.check_destination(&mut service, slot, instance, node)).collect();
        let skip = checked
            .iter()
            .filter_map(|outcome| outcome.err())
            .max()
            .unwrap_or(SkipReason::NoEligibleDst);
        let (after, before, index) = checked.into_iter().flatten().min().ok_or(skip)?;
        self.place(&mut service, slot, index);
        let destination = self.cluster().nodes()[index].node;
        self.local.rebalancer.received.insert(destination.id.clone(), self.now.mono);
        Ok(vec![
            ("replica_id", instance.id.replica.to_string()),
            ("deployment", instance.deployment.to_string()),
            ("service", instance.service.to_string()),
            ("relief", fraction(relief)),
            ("dst", destination.name.to_string()),
            ("dst_pressure_before", fraction(before)),
            ("dst_pressure_after", fraction(after)),
        ])
    }

    fn movable_slot(&self, instance: &Instance) -> Option<(Service<'a>, usize)> {
        let deployment = self.state.deployments.get(&instance.deployment)?;
        let record =
            self.state.current(&deployment.name).filter(|_| deployment.deleting.is_none())?;
        let service = Service::from_state(
            self,
            deployment,
            record,
            record.spec.services.get(&instance.service)?,
        );
        let slot = service.slots.iter().position(|slot| slot.id == instance.id.replica)?;
        (self.may_move(&service) && !self.has_data(instance)).then_some((service, slot))
    }

    /// Checks a destination. Returns (pressure after, pressure before, node), so that the best
    /// destination sorts first.
    fn check_destination(
        &mut self,
        service: &mut Service<'a>,
        slot: usize,
        instance: &Instance,
        index: NodeIndex,
    ) -> Result<(u64, u64, NodeIndex), SkipReason> {
        let candidate = &self.cluster().nodes()[index];
        let node = candidate.node;
        if candidate.is_flapping
            || node.id == instance.node
            || !self.fits_start_first(service, slot, index)
        {
            return Err(SkipReason::NoEligibleDst);
        }
        let gauge =
            self.local.pressure.gauge(&node.id, self.now.mono).ok_or(SkipReason::NoEligibleDst)?;
        let mut siblings = service.slots.iter().filter_map(|slot| slot.current);
        if service.spec.placement.policy != PlacementPolicy::Pack
            && siblings.any(|sibling| sibling.node == node.id)
        {
            return Err(SkipReason::AntiAffinity);
        }
        if self.would_overload(instance, node) {
            return Err(SkipReason::DstCap);
        }
        if self.local.rebalancer.received.contains_key(&node.id) {
            return Err(SkipReason::CooldownNode);
        }
        Ok((gauge.with(self.usage_on(instance, node)), gauge.average.pressure(), index))
    }

    /// Returns true if the instance would raise the node's measured pressure to
    /// [`DESTINATION_CAP`].
    pub(crate) fn would_overload(&self, instance: &Instance, node: &Node) -> bool {
        let gauge = self.local.pressure.gauge(&node.id, self.now.mono);
        gauge.is_some_and(|gauge| gauge.with(self.usage_on(instance, node)) >= DESTINATION_CAP)
    }

    /// Returns true if the instance has data in a written file or an undeclared volume.
    pub(crate) fn has_data(&self, instance: &Instance) -> bool {
        self.local.pressure.footprint(self.state, instance).is_some_and(|of| of.has_data)
            || self.state.written_file_of(instance).is_some()
    }

    /// Returns the instance's share of `node`. An unmeasured replica counts as zero, so the
    /// rebalancer never moves it.
    fn usage_on(&self, instance: &Instance, node: &Node) -> Usage {
        Usage::of(self.local.pressure.footprint(self.state, instance).unwrap_or_default(), node)
    }
}

fn audit_event(source: &Node, usage: Usage, kind: NodeEvent, mut facts: Facts) -> Command {
    let dominant = if usage.cpu >= usage.memory { "cpu" } else { "memory" };
    facts.extend([
        ("src", source.name.to_string()),
        ("dominant", dominant.to_owned()),
        ("src_pressure_before", fraction(usage.pressure())),
    ]);
    let facts = facts.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    Command::Witness { node: source.id.clone(), sight: kind, facts }
}

/// Formats a share such as `0.85`.
fn fraction(share: u64) -> String {
    let percent = share / PERCENT;
    format!("{}.{:02}", percent / 100, percent % 100)
}
