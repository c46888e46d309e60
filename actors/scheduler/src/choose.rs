//! The choice of a node for one slot: filters, then a lexicographic score, lower wins.

use crate::addresses::Demand;
use crate::board::{Board, NodeIndex, Room};
use crate::filter::{self, Freed, Reason};
use crate::ledger::Claims;
use crate::need::{Amounts, Weight};
use crate::pin::{Pin, pin};
use jaco_model::entity::{Instance, Slot};
use jaco_model::spec::{PlacementPolicy, ServiceSpec, VolumeSpec};
use jaco_model::{DeploymentName, NodeName, WallMs};
use sha2::{Digest, Sha256};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Failures of one slot on one node that count against the node, and how long they do.
const FAILURES_TO_AVOID: u32 = 3;
const FAILURE_WINDOW_MS: u64 = 600_000;

/// Equally good nodes that a hash decides between. In a large cluster thousands are equal, and the
/// others get their turn as these fill.
const TIES_MAX: usize = 8;

/// What the replicas of one service have in common when a node is chosen for one of them.
#[derive(Debug)]
pub(crate) struct Site<'a> {
    deployment: &'a DeploymentName,
    pub(crate) claims: Claims,
    pub(crate) spec: &'a ServiceSpec,
    /// Whether there is to be one replica.
    pub(crate) is_alone: bool,
    pub(crate) has_anonymous_volumes: bool,
    pub(crate) volumes: Vec<&'a VolumeSpec>,
    /// Filters 3 to 6, as far as they do not look at what a node carries; empty for a service that
    /// takes any node.
    refused: Vec<Option<Reason>>,
    /// The service's instances that are meant to stay, by node.
    load: Vec<u32>,
    /// Nodes of the service's slots, to give each slot a volume of its own.
    pub(crate) homes: BTreeMap<Slot, NodeIndex>,
}

/// One slot that looks for a node.
#[derive(Debug)]
pub(crate) struct Seeker<'a> {
    pub(crate) slot: &'a Slot,
    /// Where its instances that stay until the new one is ready are.
    pub(crate) own: Vec<NodeIndex>,
    /// What it gives back first.
    pub(crate) freed: Freed<'a>,
    /// The node to stay on if it fits.
    pub(crate) prefer: Option<NodeIndex>,
    /// The bytes it needs of a node's measured free memory.
    pub(crate) footprint: u64,
    /// The only node to look at.
    pub(crate) only: Option<NodeIndex>,
    /// Ended instances, for nodes where it failed again and again.
    pub(crate) past: &'a [Instance],
    /// Cluster time.
    pub(crate) at: WallMs,
}

/// Why no node fits, by node.
pub(crate) type Refusals<'a> = Vec<(&'a NodeName, Reason)>;

impl<'a> Site<'a> {
    pub(crate) fn new(board: &Board<'a>, weight: Weight<'a>, n_wanted: u32) -> Site<'a> {
        let drivers = weight.volume_drivers();
        let refuse = |room: &Room<'_>| {
            filter::fits_for_good(room.node, weight.spec)
                .or_else(|| filter::of_drivers(room.node, &drivers))
        };
        let takes_any = filter::takes_any(weight.spec, &drivers);
        let choosy = board.rooms().iter().filter(|_| !takes_any);
        Site {
            deployment: &weight.deployment.name,
            spec: weight.spec,
            is_alone: n_wanted <= 1,
            has_anonymous_volumes: false,
            claims: Claims::of(&weight),
            volumes: weight.local_volumes(),
            refused: choosy.map(refuse).collect(),
            load: vec![0; board.rooms().len()],
            homes: BTreeMap::new(),
        }
    }

    /// Counts an instance that is there already.
    pub(crate) fn count(&mut self, slot: &Slot, node: NodeIndex) {
        self.load[node] += 1;
        self.homes.insert(slot.clone(), node);
    }

    /// Remembers where a slot was, though nothing of it counts there now.
    pub(crate) fn remember(&mut self, slot: &Slot, node: NodeIndex) {
        self.homes.entry(slot.clone()).or_insert(node);
    }

    /// The best node, or why none fits. A node is asked whether it fits only if it would be the best
    /// so far: of many that are alike, that are few.
    pub(crate) fn choose(
        &self,
        board: &Board<'a>,
        seeker: &Seeker<'_>,
    ) -> Result<NodeIndex, Refusals<'a>> {
        let nodes = match seeker.only {
            Some(only) => only..only + 1,
            None => 0..board.rooms().len(),
        };
        let pin = pin(self, board, seeker);
        let mut demand = board.demand(&self.claims.scopes);
        let mut refusal = |node| self.refusal(board, seeker, &pin, &mut demand, node);
        let last = seeker.prefer.filter(|node| nodes.contains(node));
        if let Some(last) = last.filter(|node| !self.failed_here(board, seeker, *node))
            && refusal(last).is_none()
        {
            return Ok(last);
        }
        let zones = self.zones(board, seeker);
        let (mut best, mut ties) = (None, Vec::new());
        let spreads = zones.is_empty() && self.spec.placement.policy != PlacementPolicy::Pack;
        let any = board.emptiest_first().take_while(|_| seeker.only.is_none());
        for node in any.chain(seeker.only) {
            // Once a node without a replica of the service fits, no fuller one can beat it.
            if let Some((false, _, ModeScore(0, fewest, _))) = best
                && spreads
                && (ties.len() == TIES_MAX
                    || i64::from(board.rooms()[node].carried.n_instances) > fewest)
            {
                break;
            }
            let score = self.score(board, seeker, &zones, node);
            match best.as_ref().map_or(Ordering::Less, |best| score.cmp(best)) {
                Ordering::Less if refusal(node).is_none() => {
                    (best, ties) = (Some(score), vec![node])
                }
                Ordering::Equal if ties.len() < TIES_MAX && refusal(node).is_none() => {
                    ties.push(node)
                }
                _ => {}
            }
        }
        let best =
            ties.into_iter().min_by_key(|node| self.tie_break(seeker.slot, &board.rooms()[*node]));
        let refused = |node: NodeIndex| Some((&board.rooms()[node].node.name, refusal(node)?));
        best.ok_or_else(|| nodes.filter_map(refused).collect())
    }

    /// Why one node does not fit, by the order of the filters.
    fn refusal(
        &self,
        board: &Board<'a>,
        seeker: &Seeker<'_>,
        pin: &Option<Pin>,
        demand: &mut Demand<'_>,
        node: NodeIndex,
    ) -> Option<Reason> {
        let room = &board.rooms()[node];
        if let Some(reason) = room.refusal.as_ref().or_else(|| self.refused.get(node)?.as_ref()) {
            return Some(reason.clone());
        }
        if let Some(pin) = pin.as_ref().filter(|pin| !pin.nodes.contains(&node)) {
            return Some(pin.reason.clone());
        }
        let freed = if seeker.freed.node == Some(node) { Some(&seeker.freed) } else { None };
        let nothing = Amounts::default();
        filter::of_amounts(
            room,
            &self.claims.amounts,
            freed.map_or(&nothing, |freed| &freed.amounts),
        )
        .or_else(|| {
            board.lacks_memory(node, seeker.footprint).then(|| filter::too_heavy(seeker.footprint))
        })
        .or_else(|| {
            filter::of_ports(room, &self.claims.ports, freed.and_then(|freed| freed.replica))
        })
        .or_else(|| self.too_many(seeker, node))
        .or_else(|| {
            let own = freed.and_then(|freed| freed.replica);
            board.addresses.refusal(demand, node, &room.carried, own)
        })
        .or_else(|| {
            // A nearly full disk must not block the update that would free it.
            let has_no_choice = seeker.prefer == Some(node) || board.rooms().len() == 1;
            room.engine.clone().filter(|reason| !(reason.code == "disk_pressure" && has_no_choice))
        })
    }

    /// Filter 9; the slot's own instances do not count against it.
    fn too_many(&self, seeker: &Seeker<'_>, node: NodeIndex) -> Option<Reason> {
        let limit = self.spec.placement.max_per_node.filter(|limit| *limit > 0)?;
        let full = self.others_on(seeker, node) >= limit;
        full.then(|| Reason::with("max_replicas_per_node", limit.to_string()))
    }

    fn others_on(&self, seeker: &Seeker<'_>, node: NodeIndex) -> u32 {
        let own = seeker.own.iter().filter(|own| **own == node).count();
        self.load[node].saturating_sub(u32::try_from(own).unwrap_or(u32::MAX))
    }

    /// Lower is better.
    fn score(
        &self,
        board: &Board<'a>,
        seeker: &Seeker<'_>,
        zones: &[BTreeMap<&'a str, u32>],
        node: NodeIndex,
    ) -> (bool, Vec<u32>, ModeScore<'a>) {
        let room = &board.rooms()[node];
        let preferences = self.spec.placement.preferences.iter().zip(zones);
        let zone = preferences.map(|(by, counts)| counts.get(room.node.label(&by.label)).copied());
        let avoided = room.is_unsteady || self.failed_here(board, seeker, node);
        let zone = zone.map(Option::unwrap_or_default).collect();
        (avoided, zone, self.mode_score(board, seeker, node))
    }

    /// Replicas of the service by value of each preferred label, without the slot's own.
    fn zones(&self, board: &Board<'a>, seeker: &Seeker<'_>) -> Vec<BTreeMap<&'a str, u32>> {
        let count = |label: &str| {
            let mut counts = BTreeMap::new();
            for (node, room) in board.rooms().iter().enumerate() {
                let zone = room.node.label(label);
                *counts.entry(zone).or_insert(0) += self.others_on(seeker, node);
            }
            counts
        };
        self.spec.placement.preferences.iter().map(|by| count(&by.label)).collect()
    }

    fn mode_score(&self, board: &Board<'a>, seeker: &Seeker<'_>, node: NodeIndex) -> ModeScore<'a> {
        let room = &board.rooms()[node];
        let all = i64::from(room.carried.n_instances);
        match self.spec.placement.policy {
            PlacementPolicy::Spread | PlacementPolicy::Hosts | PlacementPolicy::Global => {
                ModeScore(i64::from(self.others_on(seeker, node)), all, "")
            }
            PlacementPolicy::Pack => {
                ModeScore(-reserved_share(room), -all, room.node.name.as_str())
            }
        }
    }

    /// Whether the slot failed here again and again a short while ago.
    fn failed_here(&self, board: &Board<'a>, seeker: &Seeker<'_>, node: NodeIndex) -> bool {
        let id = &board.rooms()[node].node.id;
        let recent = |ended: &&Instance| {
            ended.node == *id && ended.status.since.0 + FAILURE_WINDOW_MS > seeker.at.0
        };
        let failures = |ended: &Instance| {
            ended.status.restarts.saturating_add(u32::from(ended.status.fault.is_some()))
        };
        let count: u32 =
            seeker.past.iter().filter(recent).map(failures).fold(0, u32::saturating_add);
        count >= FAILURES_TO_AVOID
    }

    /// Decides between equals: another node for each slot, the same on every leader.
    fn tie_break(&self, slot: &Slot, room: &Room<'_>) -> [u8; 32] {
        let index = match slot {
            Slot::Index(index) => index.to_string(),
            Slot::Node(name) => name.to_string(),
        };
        let parts =
            [self.deployment.as_str(), self.spec.name.as_str(), &index, room.node.id.as_str()];
        Sha256::digest(parts.join("\0")).into()
    }
}

/// The part of the score that depends on the placement mode.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ModeScore<'a>(i64, i64, &'a str);

/// The larger reserved share of cpu and memory, in parts per million.
fn reserved_share(room: &Room<'_>) -> i64 {
    let (capacity, kept) = (&room.node.facts.capacity, &room.node.facts.reserved);
    let share = |used: u64, total: u64, kept: u64| {
        let usable = u128::from(total.saturating_sub(kept).max(1));
        i64::try_from(u128::from(used) * 1_000_000 / usable).unwrap_or(i64::MAX)
    };
    let cpu = share(room.carried.used.cpu_milli, capacity.cpu_milli, kept.cpu_milli);
    cpu.max(share(room.carried.used.memory, capacity.memory, kept.memory))
}
