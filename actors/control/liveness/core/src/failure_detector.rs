//! Combines the reports of all observers to decide whether a node is suspect, down or up again.
//!
//! A node is down once a quorum of its observers, with the leader among them, agrees on either:
//!
//! - It has been *suspect* for 1.5 s. An observer that has just stalled has no vote on this.
//! - It is *silent*. Every observer votes, so recurring stalls cannot put it off (ADR 0128).
//!
//! Tested in `tests/liveness/`: `detection_times.rs`, `stalls.rs` and `single_core.rs`.

use crate::Settings;
use crate::observers::{Member, Membership};
use crate::paths::Paths;
use crate::reports::{Report, Reports};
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
    /// The peers that this node probes.
    pub(crate) targets: &'a BTreeSet<NodeId>,
    pub(crate) paths: &'a Paths,
    pub(crate) reports: &'a Reports,
    pub(crate) witness: &'a Witness,
    /// This node has stalled within `impaired_for`.
    pub(crate) has_stalled: bool,
}

/// The votes on one node, from those observers that have one.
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

fn tally<'a>(
    observers: impl Iterator<Item = &'a NodeId>,
    vote: impl Fn(&NodeId) -> Option<bool>,
) -> Tally<'a> {
    let mut tally = Tally::default();
    for observer in observers {
        let Some(suspects) = vote(observer) else { continue };
        tally.counted += 1;
        if suspects {
            tally.suspecting.push(observer);
        }
    }
    tally
}

impl<'a> FailureDetector<'a> {
    /// Returns the peers that this node or a quorum of observers cannot reach. A failing local path
    /// is enough, regardless of other reports.
    pub(crate) fn suspects(&self) -> BTreeSet<NodeId> {
        let own: BTreeSet<&NodeId> = self.paths.suspects().collect();
        let named: BTreeSet<&NodeId> = self.reports.suspects().chain(own.iter().copied()).collect();
        let suspect = |of: &&NodeId| {
            let vote = |observer: &NodeId| self.vote_on_suspicion(observer, of, Duration::ZERO);
            own.contains(*of) || tally(self.membership.observers_of(of), vote).is_quorum()
        };
        let peers = named.into_iter().filter(|of| self.membership.is_peer(of));
        peers.filter(suspect).cloned().collect()
    }

    /// Returns true if a peer has not replied to this node for so long that no stall explains it.
    pub(crate) fn is_silent(&self, peer: &NodeId) -> bool {
        self.has_failed_for(peer, self.settings.silent_after) && !self.is_cut_off()
    }

    /// Returns true if this node's suspicions are unreliable, because it stalled or is cut off.
    pub(crate) fn is_impaired(&self) -> bool {
        self.has_stalled || self.is_cut_off()
    }

    /// Returns true if there are at least two paths and each has failed this often, which suggests
    /// a local fault. Peers in a grace period are not counted.
    pub(crate) fn all_paths_fail(&self, failures: u32) -> bool {
        let counted = || self.targets.iter().filter(|peer| !self.is_in_grace_period(peer));
        counted().all(|peer| self.paths.failures(peer) >= failures) && counted().count() >= 2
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
        if self.fresh_report(of).is_some_and(|report| report.leaving) {
            return Some(self.names([of]));
        }
        self.paths.suspect_since(of)?;
        if !self.may_decide() {
            return None;
        }
        if self.membership.len() == 2 {
            return self.is_down_alone(of).then(|| self.names([self.membership.me()]));
        }
        let confirm_after = self.settings.confirm_after;
        self.agreement(of, |observer| self.vote_on_suspicion(observer, of, confirm_after))
            .or_else(|| self.agreement(of, |observer| self.vote_on_silence(observer, of)))
    }

    /// Returns the evidence if a down node replies steadily and has caught up with the log.
    pub(crate) fn confirm_up(&self, member: &Member) -> Option<Vec<NodeName>> {
        let node = &member.peer.node;
        let streak = self.paths.streak(node)?;
        let report = self.fresh_report(node)?;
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

    /// Returns false if this node is cut off or lacks fresh heartbeats from a majority of voters,
    /// because it may then have lost leadership.
    fn may_decide(&self) -> bool {
        let is_reachable =
            |node: &NodeId| node == self.membership.me() || self.fresh_report(node).is_some();
        !self.is_cut_off() && self.membership.is_majority(is_reachable)
    }

    fn is_cut_off(&self) -> bool {
        self.all_paths_fail(self.settings.isolated_after)
    }

    fn has_failed_for(&self, peer: &NodeId, time: Duration) -> bool {
        self.paths.has_failed_for(self.now, peer, time, self.settings)
    }

    fn fresh_report(&self, node: &NodeId) -> Option<&'a Report> {
        self.reports.get(node).filter(|report| report.is_fresh(self.now, self.settings))
    }

    /// With two nodes there is no second observer, so wait longer and consult the witness.
    fn is_down_alone(&self, of: &NodeId) -> bool {
        let Settings { silent_after, confirm_alone_after, .. } = *self.settings;
        let wait = if self.has_stalled { silent_after } else { confirm_alone_after };
        self.has_failed_for(of, wait) && !self.witness.indicates_isolation(self.now)
    }

    /// Returns the observers that vote against a node, if they are a quorum with the leader in it.
    fn agreement(
        &self,
        of: &NodeId,
        vote: impl Fn(&NodeId) -> Option<bool>,
    ) -> Option<Vec<NodeName>> {
        let me = self.membership.me();
        // The leader probes every node, so its vote counts even if it is not an assigned observer.
        let leader = (!self.membership.observes(me, of)).then_some(me);
        let tally = tally(self.membership.observers_of(of).chain(leader), vote);
        (tally.is_quorum() && tally.suspecting.contains(&me)).then(|| self.names(tally.suspecting))
    }

    /// Tells whether an observer has suspected a node for `at_least`. An impaired one has no vote.
    fn vote_on_suspicion(
        &self,
        observer: &NodeId,
        of: &NodeId,
        at_least: Duration,
    ) -> Option<bool> {
        let since = if observer == self.membership.me() {
            (!self.is_impaired()).then(|| self.paths.suspect_since(of))?
        } else {
            self.fresh_report(observer).filter(|report| !report.impaired)?.suspects_since(of)
        };
        Some(since.is_some_and(|since| self.now.since(since) >= at_least))
    }

    /// Tells whether a node is silent for an observer. Each observer times that itself, so neither
    /// an election nor a gap in the heartbeats restarts the wait.
    fn vote_on_silence(&self, observer: &NodeId, of: &NodeId) -> Option<bool> {
        if observer == self.membership.me() {
            return Some(self.is_silent(of));
        }
        Some(self.fresh_report(observer)?.silent.contains(of))
    }

    fn names(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<NodeName> {
        let members = nodes.into_iter().filter_map(|node| self.membership.get(node));
        members.map(|member| member.peer.name.clone()).collect()
    }
}
