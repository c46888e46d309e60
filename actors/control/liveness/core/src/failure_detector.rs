//! Combines the reports of all observers to decide whether a node is suspect, down or up again.
//!
//! Tested in `tests/liveness/detection_times.rs` and `tests/liveness/single_core.rs`.

use crate::Settings;
use crate::observers::{Member, Membership};
use crate::probes::Paths;
use crate::reports::Reports;
use crate::witness::Witness;
use jaco_kit_core::Mono;
use jaco_model::entity::FlapDamping;
use jaco_model::{NodeId, NodeName};
use std::collections::BTreeSet;
use std::time::Duration;

/// A read-only view of all observations at one instant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailureDetector<'a> {
    pub(crate) now: Mono,
    pub(crate) settings: &'a Settings,
    pub(crate) membership: &'a Membership,
    pub(crate) paths: &'a Paths,
    pub(crate) reports: &'a Reports,
    pub(crate) witness: &'a Witness,
    /// This node's own observations are ignored.
    pub(crate) impaired: bool,
}

/// The votes on one node, from those observers that are not impaired and have a fresh report.
#[derive(Debug, Default)]
struct Tally<'a> {
    counted: usize,
    suspecting: Vec<&'a NodeId>,
}

impl Tally<'_> {
    /// Returns true if at least two, and at least half, of the counted observers suspect the node.
    fn is_quorum(&self) -> bool {
        self.suspecting.len() >= 2 && self.suspecting.len() * 2 >= self.counted
    }
}

impl<'a> FailureDetector<'a> {
    /// Returns the peers that this node or a quorum of observers cannot reach. A failing local path
    /// is enough, regardless of other reports.
    pub(crate) fn suspects(&self) -> BTreeSet<NodeId> {
        let own: BTreeSet<&NodeId> = self.paths.suspects().collect();
        let named: BTreeSet<&NodeId> = self.reports.suspects().chain(own.iter().copied()).collect();
        let suspect =
            |of: &&NodeId| own.contains(*of) || self.tally(of, Duration::ZERO, false).is_quorum();
        let peers = named.into_iter().filter(|of| self.membership.is_peer(of));
        peers.filter(suspect).cloned().collect()
    }

    /// Returns the peers that have announced a restart, until they are back or overdue.
    pub(crate) fn restarting(&self) -> BTreeSet<NodeId> {
        self.reports.pausing(self.now, self.settings).cloned().collect()
    }

    /// Returns the agreeing observers if a node can be declared down.
    ///
    /// Call only on the leader, whose own probes of the node must fail too.
    pub(crate) fn confirm_down(&self, of: &'a NodeId) -> Option<Vec<NodeName>> {
        // A node that announces its own shutdown needs no confirmation.
        if self.has_fresh_report(of) && self.reports.get(of)?.leaving {
            return Some(self.names([of]));
        }
        let path = self.paths.get(of)?;
        path.suspect_since()?;
        if !self.may_decide() {
            return None;
        }
        if self.membership.len() == 2 {
            // There is no second observer, so wait longer and consult the witness.
            let failing = path
                .failing_since()
                .filter(|since| self.now.since(*since) >= self.settings.confirm_alone_after);
            if self.witness.indicates_isolation(self.now) {
                return None;
            }
            return failing.map(|_| self.names([self.membership.me()]));
        }
        let tally = self.tally(of, self.settings.confirm_after, true);
        let agreed = tally.is_quorum() && tally.suspecting.contains(&self.membership.me());
        agreed.then(|| self.names(tally.suspecting))
    }

    /// Returns the evidence if a down node replies steadily and has caught up with the log.
    pub(crate) fn confirm_up(&self, member: &Member) -> Option<Vec<NodeName>> {
        let node = &member.peer.node;
        let streak = self.paths.get(node)?.streak()?;
        let report = self.reports.get(node)?;
        let recover_after = if member.peer.is_held_down {
            FlapDamping::STEADY_AFTER.std()
        } else {
            self.settings.recover_after
        };
        let long = self.now.since(streak.since) >= recover_after;
        let caught_up = report.epoch >= member.peer.epoch && report.applied_index >= streak.applied;
        let pausing = report.is_pausing(self.now, self.settings);
        let back = long && caught_up && !pausing && !report.leaving;
        (back && self.may_decide()).then(|| self.names([self.membership.me()]))
    }

    /// Returns the evidence if this node is recorded as down but has been the leader long enough.
    pub(crate) fn confirm_leader_up(&self, leading_since: Mono) -> Option<Vec<NodeName>> {
        self.membership.own().filter(|own| own.peer.is_down)?;
        let long = self.now.since(leading_since) >= self.settings.recover_after;
        (long && self.may_decide()).then(|| self.names([self.membership.me()]))
    }

    /// Returns true if a peer may miss probes, because it announced a restart or has just joined.
    pub(crate) fn is_in_grace_period(&self, peer: &NodeId) -> bool {
        let report = self.reports.get(peer);
        let pausing = report.is_some_and(|report| report.is_pausing(self.now, self.settings));
        let joined_at = self.membership.get(peer).and_then(|member| member.joined_at);
        let joining = report.is_none()
            && joined_at.is_some_and(|at| self.now.since(at) <= self.settings.join_grace);
        pausing || joining
    }

    /// Returns false if this node is impaired or lacks fresh heartbeats from a majority of voters,
    /// because it may then have lost leadership.
    fn may_decide(&self) -> bool {
        let is_reachable =
            |node: &NodeId| *node == *self.membership.me() || self.has_fresh_report(node);
        !self.impaired && self.membership.is_majority(is_reachable)
    }

    fn has_fresh_report(&self, node: &NodeId) -> bool {
        self.reports.get(node).is_some_and(|report| report.is_fresh(self.now, self.settings))
    }

    /// Counts the observers of a node and collects those that have suspected it for `at_least`.
    fn tally(&self, of: &NodeId, at_least: Duration, as_leader: bool) -> Tally<'a> {
        let me = self.membership.me();
        let mut tally = Tally::default();
        // The leader probes every node, so its vote counts even if it is not an assigned observer.
        let leader = (as_leader && !self.membership.observes(me, of)).then_some(me);
        for observer in self.membership.observers_of(of).chain(leader) {
            let since = if observer == me {
                if self.impaired {
                    None
                } else {
                    self.paths.get(of).map(|path| path.suspect_since())
                }
            } else {
                let report = self.reports.get(observer).filter(|report| !report.impaired);
                let report = report.filter(|report| report.is_fresh(self.now, self.settings));
                report.map(|report| report.suspects_since(of))
            };
            let Some(since) = since else { continue };
            tally.counted += 1;
            if since.is_some_and(|since| self.now.since(since) >= at_least) {
                tally.suspecting.push(observer);
            }
        }
        tally
    }

    fn names(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<NodeName> {
        let members = nodes.into_iter().filter_map(|node| self.membership.get(node));
        members.map(|member| member.peer.name.clone()).collect()
    }
}
