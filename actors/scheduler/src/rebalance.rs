//! The rebalancer: moves one stateless replica per cycle off a node under sustained pressure.
//!
//! A move is a second instance of the slot on another node. The old one serves until the new one is
//! ready, and stays if that never happens.

use crate::board::NodeIndex;
use crate::memory::Memory;
use crate::pass::Pass;
use crate::pressure::{DESTINATION_CAP, PERCENT, Pressure, Usage};
use crate::service::Service;
use jaco_kit_core::Mono;
use jaco_model::NodeId;
use jaco_model::command::{Command, Sight};
use jaco_model::entity::{Instance, Node};
use jaco_model::spec::PlacementPolicy;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

const CYCLE: Duration = Duration::from_secs(30);

/// The least difference to the coolest node, and the least gain of a move.
const IMBALANCE_MIN: u64 = 25 * PERCENT;
const RELIEF_MIN: u64 = 10 * PERCENT;

/// The time a replica stays where it is, and the time between two moves to one node.
const REPLICA_COOLDOWN_MS: u64 = 600_000;
const NODE_COOLDOWN: Duration = Duration::from_secs(120);

/// The time between two audit events for the same node and reason.
const SKIP_AUDIT_EVERY: Duration = Duration::from_secs(600);

/// The gates of a move, in the order in which they are checked. The audit log names the last one
/// that any replica reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Skip {
    Busy,
    NoCandidate,
    ReliefFloor,
    CooldownReplica,
    NoEligibleDst,
    AntiAffinity,
    DstCap,
    CooldownNode,
}

impl Skip {
    fn as_str(self) -> &'static str {
        match self {
            Skip::Busy => "busy",
            Skip::NoCandidate => "no_candidate",
            Skip::ReliefFloor => "relief_floor",
            Skip::CooldownReplica => "cooldown_replica",
            Skip::NoEligibleDst => "no_eligible_dst",
            Skip::AntiAffinity => "anti_affinity",
            Skip::DstCap => "dst_cap",
            Skip::CooldownNode => "cooldown_node",
        }
    }
}

/// The leader's cycles and cooldowns. There are cycles only while a node is overloaded.
#[derive(Debug, Default)]
pub(crate) struct Rebalancer {
    next_cycle: Option<Mono>,
    /// The nodes that were overloaded at the last cycle.
    overloaded: Vec<NodeId>,
    received: BTreeMap<NodeId, Mono>,
    skipped: BTreeMap<(NodeId, Skip), Mono>,
}

impl Rebalancer {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.next_cycle
    }

    /// Begins the cycles when a node has become overloaded.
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
        let Memory { rebalancer, pressure, .. } = &mut *self.memory;
        if rebalancer.next_cycle.is_none_or(|cycle| cycle > now) {
            return Vec::new();
        }
        let gauges = state.nodes.keys().filter_map(|node| pressure.gauge(node, now));
        let coolest = gauges.map(|gauge| gauge.average.pressure()).min().unwrap_or_default();
        let mut events = Vec::new();
        // A node where nothing can move, such as that of a database, does not block the next one.
        for id in rebalancer.cycle(pressure, now) {
            let usage = self.memory.pressure.gauge(&id, now).map(|gauge| gauge.average);
            let usage =
                usage.filter(|usage| usage.pressure().saturating_sub(coolest) >= IMBALANCE_MIN);
            let (Some(source), Some(usage)) = (state.nodes.get(&id), usage) else { continue };
            match self.relieve(source, usage) {
                Ok(facts) => {
                    events.push(audit_event(source, usage, Sight::RebalanceMoved, facts));
                    break;
                }
                Err(skip) => {
                    if *self.memory.rebalancer.skipped.entry((id, skip)).or_insert(now) == now {
                        let facts = vec![("reason", skip.as_str().to_owned())];
                        events.push(audit_event(source, usage, Sight::RebalanceSkipped, facts));
                    }
                }
            }
        }
        events
    }

    /// Moves the replica that relieves a node most, of those that pass every gate.
    fn relieve(&mut self, source: &'a Node, usage: Usage) -> Result<Facts, Skip> {
        if self.is_busy() {
            return Err(Skip::Busy);
        }
        let relief =
            |instance| usage.pressure() - usage.minus(self.usage_on(instance, source)).pressure();
        let instances = self.state.instances_on(&source.id);
        let mut candidates: Vec<_> =
            instances.map(|instance| (relief(instance), instance)).collect();
        candidates.sort_by_key(|(relief, _)| Reverse(*relief));
        let mut skip = Skip::NoCandidate;
        for (relief, instance) in candidates {
            match self.try_move(instance, relief) {
                Ok(mut facts) => {
                    facts.push(("src_pressure_after", fraction(usage.pressure() - relief)));
                    return Ok(facts);
                }
                Err(gate) => skip = skip.max(gate),
            }
        }
        Err(skip)
    }

    fn try_move(&mut self, instance: &'a Instance, relief: u64) -> Result<Facts, Skip> {
        let (mut service, slot) = self.movable_slot(instance).ok_or(Skip::NoCandidate)?;
        if relief < RELIEF_MIN {
            return Err(Skip::ReliefFloor);
        }
        if self.stamp().0 < instance.created_at.0.saturating_add(REPLICA_COOLDOWN_MS) {
            return Err(Skip::CooldownReplica);
        }
        let nodes = 0..self.state.nodes.len();
        let gated: Vec<_> =
            nodes.map(|node| self.admit(&mut service, slot, instance, node)).collect();
        let skip = gated.iter().filter_map(|gate| gate.err()).max().unwrap_or(Skip::NoEligibleDst);
        let (after, before, index) = gated.into_iter().flatten().min().ok_or(skip)?;
        self.place(&mut service, slot, index);
        let destination = self.board().rooms()[index].node;
        self.memory.rebalancer.received.insert(destination.id.clone(), self.now.mono);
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
        let service =
            Service::look(self, deployment, record, record.spec.services.get(&instance.service)?);
        let slot = service.slots.iter().position(|slot| slot.id == instance.id.replica)?;
        (self.may_move(&service) && !self.has_data(instance)).then_some((service, slot))
    }

    /// Checks one destination; returns it behind its pressure after and before the move.
    fn admit(
        &mut self,
        service: &mut Service<'a>,
        slot: usize,
        instance: &Instance,
        index: NodeIndex,
    ) -> Result<(u64, u64, NodeIndex), Skip> {
        let room = &self.board().rooms()[index];
        let node = room.node;
        if room.is_unsteady || node.id == instance.node || !self.fits_beside(service, slot, index) {
            return Err(Skip::NoEligibleDst);
        }
        let gauge =
            self.memory.pressure.gauge(&node.id, self.now.mono).ok_or(Skip::NoEligibleDst)?;
        let mut siblings = service.slots.iter().filter_map(|slot| slot.current);
        if service.spec.placement.policy != PlacementPolicy::Pack
            && siblings.any(|sibling| sibling.node == node.id)
        {
            return Err(Skip::AntiAffinity);
        }
        if self.would_overload(instance, node) {
            return Err(Skip::DstCap);
        }
        if self.memory.rebalancer.received.contains_key(&node.id) {
            return Err(Skip::CooldownNode);
        }
        Ok((gauge.with(self.usage_on(instance, node)), gauge.average.pressure(), index))
    }

    /// Returns whether a node is known to be too busy for an instance.
    pub(crate) fn would_overload(&self, instance: &Instance, node: &Node) -> bool {
        let gauge = self.memory.pressure.gauge(&node.id, self.now.mono);
        gauge.is_some_and(|gauge| gauge.with(self.usage_on(instance, node)) >= DESTINATION_CAP)
    }

    /// Returns whether an instance keeps data in a volume that no manifest names.
    pub(crate) fn has_data(&self, instance: &Instance) -> bool {
        self.memory.pressure.footprint(self.state, instance).is_some_and(|of| of.has_data)
    }

    /// A replica that was never measured counts as nothing, so a guess moves none.
    fn usage_on(&self, instance: &Instance, node: &Node) -> Usage {
        Usage::of(self.memory.pressure.footprint(self.state, instance).unwrap_or_default(), node)
    }
}

fn audit_event(source: &Node, usage: Usage, sight: Sight, mut facts: Facts) -> Command {
    let dominant = if usage.cpu >= usage.memory { "cpu" } else { "memory" };
    facts.extend([
        ("src", source.name.to_string()),
        ("dominant", dominant.to_owned()),
        ("src_pressure_before", fraction(usage.pressure())),
    ]);
    let facts = facts.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    Command::Witness { node: source.id.clone(), sight, facts }
}

/// Formats a share such as `0.85`.
fn fraction(share: u64) -> String {
    let percent = share / PERCENT;
    format!("{}.{:02}", percent / 100, percent % 100)
}
