//! Finds out that the cluster goes on in another lineage, after a rescue (ADR 0049).
//!
//! A peer is asked at the start, and again while it is down or absent or this node has no leader.
//! The hello of a peer with a higher epoch has the same effect as its report.
//!
//! | the peer's lineage | this node |
//! |---|---|
//! | is this node's, or an earlier one | goes on |
//! | continues this node's | yields |
//! | is neither, and has a higher [`rank`] | yields |
//! | is neither, and has a lower one | goes on, because the peer yields |

use crate::messages::{LineageReport, PeerRecord, Standing};
use crate::{Effect, Notice, View};
use jaco_kit_core::Mono;
use jaco_model::NodeId;
use jaco_model::entity::{Lineage, NodeStatus, Recovery};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest time for which a starting voter waits for the reports before it campaigns. The
/// restart of a sole voter must stay well below the lease of its singletons.
pub const CAMPAIGN_DELAY: Duration = Duration::from_secs(2);

/// Pause between two questions to one peer.
const PAUSE: Duration = Duration::from_secs(2);

/// A node that has had no state for this long asks the peers in its file, because the lineage that
/// it has joined may have yielded meanwhile.
const STATE_TIMEOUT: Duration = Duration::from_secs(15);

/// Orders lineages: by epoch, then by the log that each continued, then by chance.
pub fn rank(recovery: Option<&Recovery>) -> impl Ord + use<> {
    recovery.map(|recovery| (recovery.lineage.epoch, recovery.from.last(), recovery.lineage.id))
}

/// Returns true if a node of the lineage `own` must yield to the reporting one. `state` may be
/// empty, if the node has not received a snapshot yet.
pub fn is_superseded(own: Lineage, state: &State, report: &LineageReport) -> bool {
    match state.last_recovery().filter(|recovery| recovery.lineage == own) {
        Some(own) => rank(report.recoveries.last()) > rank(Some(own)),
        // Without a state the node has no rank, and nothing to lose.
        None => report.lineage().epoch >= own.epoch && report.lineage() != own,
    }
}

/// Returns the recovery with which the reporting lineage has continued `own`, if it has.
pub fn continuation(own: Lineage, report: &LineageReport) -> Option<&Recovery> {
    let before = [Lineage::FIRST]
        .into_iter()
        .chain(report.recoveries.iter().map(|recovery| recovery.lineage));
    before.zip(&report.recoveries).find(|(before, _)| *before == own).map(|(_, next)| next)
}

/// Asks the peers, and decides on their reports.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    own: Option<Lineage>,
    /// The members in the peers file. The state may not list them yet.
    expected: Vec<PeerRecord>,
    started_at: Option<Mono>,
    in_flight: BTreeSet<NodeId>,
    /// The time of the last result, by peer.
    answered: BTreeMap<NodeId, Mono>,
    reports: Vec<LineageReport>,
    highest_epoch: u64,
    has_allowed_campaign: bool,
    has_yielded: bool,
    has_warned: bool,
    deadline: Option<Mono>,
}

impl Watch {
    pub(crate) fn start(&mut self, own: Lineage) {
        self.own = Some(own);
    }

    pub(crate) fn expect(&mut self, stored: &[PeerRecord]) {
        self.expected = stored.to_vec();
    }

    pub(crate) fn reported(&mut self, now: Mono, node: NodeId, report: Option<LineageReport>) {
        self.in_flight.remove(&node);
        // Another node at the peer's address, such as a restored copy, has no say.
        self.reports.extend(report.filter(|report| report.node == node));
        self.answered.insert(node, now);
    }

    pub(crate) fn epoch_seen(&mut self, epoch: u64) {
        self.highest_epoch = self.highest_epoch.max(epoch);
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    pub(crate) fn advance(&mut self, now: Mono, view: &View, effects: &mut Vec<Effect>) {
        self.deadline = None;
        if self.has_yielded {
            return;
        }
        let Some(own) = self.own else { return };
        let has_removed = |report: &LineageReport| {
            report.lineage() != own && report.standing == Standing::Removed
        };
        let is_ignored = self.reports.iter().any(has_removed);
        let mut reports = std::mem::take(&mut self.reports);
        reports.retain(|report| is_superseded(own, &view.state, report));
        let seen = Some(self.highest_epoch).filter(|epoch| *epoch > own.epoch);
        if let Some(epoch) = reports.iter().map(|report| report.lineage().epoch).chain(seen).max() {
            self.has_yielded = true;
            return effects
                .push(Effect::Yield { epoch, is_removed: reports.iter().any(has_removed) });
        }
        if is_ignored && !std::mem::replace(&mut self.has_warned, true) {
            effects.push(Effect::Log(Notice::Ignored));
        }
        for node in view.others() {
            let is_apart =
                !view.is_current() || node.status == NodeStatus::Down || view.state.is_absent(node);
            if is_apart || !self.has_answered(&node.id) {
                self.ask_if_due(now, now, PeerRecord::of(node), effects);
            }
        }
        let from = self.started_at.get_or_insert(now).plus(STATE_TIMEOUT);
        if view.state.cluster.is_none() && own != Lineage::FIRST {
            let peers = self.expected.clone().into_iter().filter(|peer| peer.node != view.me);
            peers.for_each(|peer| self.ask_if_due(now, from, peer, effects));
        }
        let mut all = self.expected.iter().map(|peer| &peer.node).chain(view.state.nodes.keys());
        if !self.has_allowed_campaign && all.all(|node| *node == view.me || self.has_answered(node))
        {
            self.has_allowed_campaign = true;
            effects.push(Effect::AllowCampaign);
        }
    }

    fn has_answered(&self, node: &NodeId) -> bool {
        self.answered.contains_key(node)
    }

    /// Asks a peer, but not before `from`.
    fn ask_if_due(&mut self, now: Mono, from: Mono, peer: PeerRecord, effects: &mut Vec<Effect>) {
        if self.in_flight.contains(&peer.node) {
            return;
        }
        let due = self.answered.get(&peer.node).map_or(from, |at| at.plus(PAUSE).max(from));
        if due > now {
            self.deadline = Some(self.deadline.map_or(due, |other| other.min(due)));
        } else {
            self.in_flight.insert(peer.node.clone());
            effects.push(Effect::QueryLineage(peer));
        }
    }
}
