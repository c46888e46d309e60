//! The rebalancer: moves one stateless replica per cycle off a node under sustained pressure.
//!
//! A move places a second instance of the slot on another node. The old instance serves until the
//! new one is ready, and stays if the new one fails.
//!
//! Tested by `tests/testdata/23_pressure.txt`.

use crate::cluster::broken_paths::is_avoided_by;
use crate::cluster::node_load::{PERCENT, Pressure, Usage};
use crate::cluster::optional_moves::{has_data, is_busy, may_move, usage_on, would_overload};
use crate::pass::awaited;
use crate::pass::decisions::{Decisions, Rollouts};
use crate::pass::placer::Placer;
use crate::pass::service::Service;
use crate::pass::snapshot::Snapshot;
use crate::placement::capacity::NodeIndex;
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
const NODE_COOLDOWN: Duration = Duration::from_mins(2);

/// The time between two audit events for the same node and reason.
const SKIP_AUDIT_EVERY: Duration = Duration::from_mins(10);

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

/// The payload of an audit event.
type Facts = Vec<(&'static str, String)>;

/// A replica that the rebalancer may move.
struct Candidate<'a> {
    service: Service<'a>,
    index: usize,
    instance: &'a Instance,
}

/// A node that can take a replica. The best one sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Destination {
    pressure_after: u64,
    pressure_before: u64,
    node: NodeIndex,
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

    /// Runs a cycle if one is due, and returns its audit events.
    pub(crate) fn rebalance<'a>(
        &mut self,
        snapshot: Snapshot<'a>,
        placer: &mut Placer<'a>,
        decisions: &mut Decisions<'_>,
    ) -> Vec<Command> {
        let Snapshot { state, pressure, .. } = snapshot;
        let now = snapshot.now.mono;
        let mut events = Vec::new();
        if self.next_cycle.is_none_or(|cycle| cycle > now) {
            return events;
        }
        let gauges = state.nodes.keys().filter_map(|node| pressure.gauge(node, now));
        let lowest = gauges.map(|gauge| gauge.average.pressure()).min().unwrap_or_default();
        // A node without movable replicas, such as a database host, must not block the others.
        for id in self.cycle(pressure, now) {
            let Some(source) = state.nodes.get(&id) else { continue };
            let Some(usage) = pressure.gauge(&id, now).map(|gauge| gauge.average) else { continue };
            if usage.pressure().saturating_sub(lowest) < IMBALANCE_MIN {
                continue;
            }
            let skip = match self.relieve(snapshot, source, usage, placer, decisions) {
                Ok(facts) => {
                    events.push(audit_event(source, usage, NodeEvent::RebalanceMoved, facts));
                    break;
                }
                Err(skip) => skip,
            };
            // Audit each node and reason only once per `SKIP_AUDIT_EVERY`.
            let audited_at = *self.skipped.entry((id, skip)).or_insert(now);
            if audited_at == now {
                let facts = vec![("reason", skip.as_str().to_owned())];
                events.push(audit_event(source, usage, NodeEvent::RebalanceSkipped, facts));
            }
        }
        events
    }

    /// Returns the nodes that are overloaded for the second cycle in a row.
    fn cycle(&mut self, pressure: &Pressure, now: Mono) -> Vec<NodeId> {
        self.received.retain(|_, at| now.since(*at) < NODE_COOLDOWN);
        self.skipped.retain(|_, at| now.since(*at) < SKIP_AUDIT_EVERY);
        let before = std::mem::replace(&mut self.overloaded, pressure.overloaded(now));
        self.next_cycle = if self.overloaded.is_empty() { None } else { Some(now.plus(CYCLE)) };
        self.overloaded.iter().filter(|node| before.contains(node)).cloned().collect()
    }

    /// Moves the replica that lowers the node's pressure most and passes all checks.
    fn relieve<'a>(
        &mut self,
        snapshot: Snapshot<'a>,
        source: &Node,
        usage: Usage,
        placer: &mut Placer<'a>,
        decisions: &mut Decisions<'_>,
    ) -> Result<Facts, SkipReason> {
        if is_busy(snapshot, decisions) {
            return Err(SkipReason::Busy);
        }
        let relief = |instance| {
            usage.pressure() - usage.minus(usage_on(snapshot, instance, source)).pressure()
        };
        let instances = snapshot.state.instances_on(&source.id);
        let mut by_relief: Vec<_> =
            instances.map(|instance| (relief(instance), instance)).collect();
        by_relief.sort_by_key(|(relief, _)| Reverse(*relief));
        let mut furthest = SkipReason::NoCandidate;
        for (relief, instance) in by_relief {
            match self.try_move(snapshot, instance, relief, placer, decisions) {
                Ok(mut facts) => {
                    facts.push(("src_pressure_after", fraction(usage.pressure() - relief)));
                    return Ok(facts);
                }
                Err(skip) => furthest = furthest.max(skip),
            }
        }
        Err(furthest)
    }

    fn try_move<'a>(
        &mut self,
        snapshot: Snapshot<'a>,
        instance: &'a Instance,
        relief: u64,
        placer: &mut Placer<'a>,
        decisions: &mut Decisions<'_>,
    ) -> Result<Facts, SkipReason> {
        let Some(mut candidate) = candidate(snapshot, decisions.rollouts(), instance) else {
            return Err(SkipReason::NoCandidate);
        };
        if relief < RELIEF_MIN {
            return Err(SkipReason::ReliefFloor);
        }
        if snapshot.timestamp().0 < instance.created_at.0.saturating_add(REPLICA_COOLDOWN_MS) {
            return Err(SkipReason::CooldownReplica);
        }
        let destination = self.best_destination(snapshot, &mut candidate, placer)?;
        placer.place(&mut candidate.service, candidate.index, destination.node, decisions);
        let node = placer.cluster().nodes()[destination.node].node;
        self.received.insert(node.id.clone(), snapshot.now.mono);
        Ok(vec![
            ("replica_id", instance.id.replica.to_string()),
            ("deployment", instance.deployment.to_string()),
            ("service", instance.service.to_string()),
            ("relief", fraction(relief)),
            ("dst", node.name.to_string()),
            ("dst_pressure_before", fraction(destination.pressure_before)),
            ("dst_pressure_after", fraction(destination.pressure_after)),
        ])
    }

    fn best_destination<'a>(
        &self,
        snapshot: Snapshot<'_>,
        candidate: &mut Candidate<'a>,
        placer: &mut Placer<'a>,
    ) -> Result<Destination, SkipReason> {
        let mut destinations = Vec::new();
        let mut furthest = SkipReason::NoEligibleDst;
        for node in 0..snapshot.state.nodes.len() {
            match self.check_destination(snapshot, candidate, node, placer) {
                Ok(destination) => destinations.push(destination),
                Err(skip) => furthest = furthest.max(skip),
            }
        }
        destinations.into_iter().min().ok_or(furthest)
    }

    fn check_destination<'a>(
        &self,
        snapshot: Snapshot<'_>,
        candidate: &mut Candidate<'a>,
        node_index: NodeIndex,
        placer: &mut Placer<'a>,
    ) -> Result<Destination, SkipReason> {
        let Candidate { service, index, instance } = candidate;
        let capacity = &placer.cluster().nodes()[node_index];
        let node = capacity.node;
        if capacity.is_flapping
            || is_avoided_by(snapshot.state, &instance.deployment, node)
            || node.id == instance.node
            || !placer.fits_start_first(service, *index, node_index)
        {
            return Err(SkipReason::NoEligibleDst);
        }
        let Some(gauge) = snapshot.pressure.gauge(&node.id, snapshot.now.mono) else {
            return Err(SkipReason::NoEligibleDst);
        };
        let mut replicas = service.slots.iter().filter_map(|slot| slot.current);
        if service.spec.placement.policy != PlacementPolicy::Pack
            && replicas.any(|replica| replica.node == node.id)
        {
            return Err(SkipReason::AntiAffinity);
        }
        if would_overload(snapshot, instance, node) {
            return Err(SkipReason::DstCap);
        }
        if self.received.contains_key(&node.id) {
            return Err(SkipReason::CooldownNode);
        }
        Ok(Destination {
            pressure_after: gauge.with(usage_on(snapshot, instance, node)),
            pressure_before: gauge.average.pressure(),
            node: node_index,
        })
    }
}

fn candidate<'a>(
    snapshot: Snapshot<'a>,
    rollouts: &Rollouts<'_>,
    instance: &'a Instance,
) -> Option<Candidate<'a>> {
    let state = snapshot.state;
    let deployment = state.deployments.get(&instance.deployment)?;
    if deployment.deleting.is_some() {
        return None;
    }
    let record = state.current(&deployment.name)?;
    let spec = record.spec.services.get(&instance.service)?;
    let service = Service::from_state(state, rollouts, deployment, record, spec);
    let index = service.slots.iter().position(|slot| slot.id == instance.id.replica)?;
    let is_tied = has_data(snapshot, instance) || awaited::delays_move(state, instance);
    if is_tied || !may_move(snapshot, rollouts, &service) {
        return None;
    }
    Some(Candidate { service, index, instance })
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
