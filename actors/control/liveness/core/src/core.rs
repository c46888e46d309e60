//! [`LivenessCore`]: handles inputs, sends probes and reports changes.
//!
//! Each step checks for a stall, expires overdue probes, handles the input, sends the probes that
//! are due, and finally reports changed suspects and proposes liveness changes. While there is a
//! peer, a probe is always scheduled, so no other timer is needed. A single node has no timer.
//!
//! A voter probes all nodes, so a step must not visit them all, or its cost would be quadratic.
//!
//! Tested in `tests/liveness/single_core.rs` and by the scripts in `tests/testdata/`.

use crate::failure_detector::FailureDetector;
use crate::heartbeat::SUSPECTS_MAX;
use crate::observers::Membership;
use crate::paths::Paths;
use crate::probes::Probes;
use crate::proposals::Proposals;
use crate::reports::Reports;
use crate::stall::StallDetector;
use crate::witness::Witness;
use crate::{Effect, Heartbeat, Input, Peer, PeerView, Settings};
use jaco_kit_core::{Core, Mono, Now, OpIds, Restart};
use jaco_model::command::Command;
use jaco_model::{NodeId, NodeName};
use std::collections::{BTreeMap, BTreeSet};

/// Tracks which nodes are reachable. It runs on every node, but only the leader's core declares
/// nodes down or up.
#[derive(Debug)]
pub struct LivenessCore {
    settings: Settings,
    now: Mono,
    leading_since: Option<Mono>,
    applied: u64,
    pausing_since: Option<Mono>,
    is_leaving: bool,
    witness: Witness,
    membership: Membership,
    probes: Probes,
    paths: Paths,
    reports: Reports,
    stall: StallDetector,
    /// The set from the last `Effect::Suspects`.
    reported_suspects: BTreeSet<NodeId>,
    /// The set from the last `Effect::Restarting`.
    reported_restarting: BTreeSet<NodeId>,
    /// The time at which a rebuilt core has probed enough to replace its predecessor's reports.
    report_at: Option<Mono>,
    proposals: Proposals,
    ops: OpIds,
}

impl LivenessCore {
    /// Creates a core without members. `seed` staggers the probes and should differ between nodes.
    pub fn new(me: NodeId, settings: Settings, seed: u64) -> LivenessCore {
        LivenessCore {
            settings,
            now: Mono(0),
            leading_since: None,
            applied: 0,
            pausing_since: None,
            is_leaving: false,
            witness: Witness::default(),
            membership: Membership::new(me),
            probes: Probes::new(seed),
            paths: Paths::default(),
            reports: Reports::default(),
            stall: StallDetector::default(),
            reported_suspects: BTreeSet::new(),
            reported_restarting: BTreeSet::new(),
            report_at: None,
            proposals: Proposals::default(),
            ops: OpIds::default(),
        }
    }

    /// Returns this node's heartbeat as of the last step.
    pub fn heartbeat(&self) -> Heartbeat {
        let detector = self.detector();
        let suspects = || self.paths.suspects().take(SUSPECTS_MAX);
        Heartbeat {
            epoch: self.membership.own().map_or(0, |own| own.peer.epoch),
            impaired: detector.is_impaired(),
            pausing: self.is_pausing(),
            suspects: suspects().cloned().collect(),
            silent: suspects().filter(|peer| detector.is_silent(peer)).cloned().collect(),
            applied_index: self.applied,
            leaving: self.is_leaving,
            ..Heartbeat::default()
        }
    }

    /// Returns the status of each peer as of the last step.
    pub fn view(&self) -> BTreeMap<NodeId, PeerView> {
        let peers = self.membership.peers().map(|member| {
            let node = &member.peer.node;
            let report = self.reports.get(node);
            let view = PeerView {
                suspect: self.reported_suspects.contains(node),
                last_contact: report.map(|report| report.received_at),
                impaired: report.is_some_and(|report| report.impaired),
                applied_index: report.map_or(0, |report| report.applied_index),
            };
            (node.clone(), view)
        });
        peers.collect()
    }

    fn is_pausing(&self) -> bool {
        self.pausing_since.is_some_and(|since| self.now.since(since) <= self.settings.pause_max)
    }

    fn detector(&self) -> FailureDetector<'_> {
        FailureDetector {
            now: self.now,
            settings: &self.settings,
            membership: &self.membership,
            targets: self.probes.targets(),
            paths: &self.paths,
            reports: &self.reports,
            witness: &self.witness,
            has_stalled: self.stall.is_recent(self.now, &self.settings),
        }
    }

    /// Advances time: notes a stall, and fails the probes that timed out.
    fn advance_time(&mut self, now: Mono) {
        self.stall.record(now, self.probes.deadline(), &self.settings);
        self.now = now;
        for peer in self.probes.expire(now) {
            self.record_failure(&peer);
        }
    }

    fn handle_input(&mut self, input: Input) -> Vec<Effect> {
        match input {
            Input::Members(peers) => self.set_members(peers),
            Input::Leadership(leads) => self.set_leadership(leads),
            Input::Applied(index) => self.applied = self.applied.max(index),
            Input::Pausing => {
                self.pausing_since = Some(self.now);
                return self.broadcast_heartbeat();
            }
            Input::Leaving => {
                self.is_leaving = true;
                return self.broadcast_heartbeat();
            }
            Input::WitnessProbed { is_reached } => {
                self.witness.record(self.now, is_reached, self.paths.any_fails())
            }
            Input::ProbeSucceeded { op, from, heartbeat } => {
                self.probes.complete(op);
                self.record_reply(from, heartbeat);
            }
            Input::ProbeFailed { op } => {
                if let Some(peer) = self.probes.complete(op) {
                    self.record_failure(&peer);
                }
            }
            Input::ProbeReceived { from, heartbeat } => self.record_heartbeat(from, heartbeat),
            Input::Proposed { op, result: _ } => {
                // The state shows whether it was accepted. Either way, delay the next proposal.
                self.proposals.end(self.now, op, &self.settings);
            }
        }
        Vec::new()
    }

    fn set_members(&mut self, peers: Vec<Peer>) {
        for newly_down in self.membership.replace(self.now, peers, &self.settings) {
            // Only probes that succeed after the declaration count towards recovery.
            self.paths.reset_streak(&newly_down);
        }
        self.reports.retain(&self.membership);
        self.retarget();
    }

    fn set_leadership(&mut self, leads: bool) {
        if leads != self.leading_since.is_some() {
            self.leading_since = leads.then_some(self.now);
            self.proposals.clear();
            self.retarget();
        }
    }

    fn retarget(&mut self) {
        let targets = self.membership.targets(self.leading_since.is_some());
        self.paths.retain(&targets);
        self.probes.retarget(self.now, targets, &self.settings);
    }

    /// Sends the heartbeat to all peers immediately, because this node may stop before its next
    /// probes are due.
    fn broadcast_heartbeat(&mut self) -> Vec<Effect> {
        let heartbeat = self.heartbeat();
        let peers: Vec<NodeId> =
            self.membership.peers().map(|peer| peer.peer.node.clone()).collect();
        let probe =
            |peer| Effect::Probe { op: self.ops.next_id(), peer, heartbeat: heartbeat.clone() };
        peers.into_iter().map(probe).collect()
    }

    fn record_heartbeat(&mut self, from: NodeId, heartbeat: Heartbeat) {
        self.reports.record(self.now, from, heartbeat, &self.membership, &self.settings);
    }

    /// A late reply counts in full: the peer is slow, or this node is, but both are alive.
    fn record_reply(&mut self, from: NodeId, heartbeat: Heartbeat) {
        if self.probes.targets().contains(&from) {
            self.paths.succeeded(self.now, &from, self.applied);
        }
        if heartbeat.pausing || heartbeat.leaving {
            // A peer that is about to stop must not count as recovering.
            self.paths.reset_streak(&from);
        }
        self.record_heartbeat(from, heartbeat);
    }

    fn record_failure(&mut self, peer: &NodeId) {
        if self.detector().is_in_grace_period(peer) {
            return self.paths.excuse(peer);
        }
        self.paths.failed(self.now, peer, &self.settings);
        // Otherwise, when this node's network is back, the peers that reconnect last would be silent.
        if self.detector().all_paths_fail(self.settings.failures_min) {
            self.paths.restart_outages(self.now);
        }
    }

    /// Appends the probes that are due, a changed set of suspects and the leader's proposals.
    fn finish_step(&mut self, mut effects: Vec<Effect>) -> Vec<Effect> {
        let due = self.probes.send_due(self.now, &mut self.ops, &self.settings);
        if !due.is_empty() {
            let heartbeat = self.heartbeat();
            let probe = |(op, peer)| Effect::Probe { op, peer, heartbeat: heartbeat.clone() };
            effects.extend(due.into_iter().map(probe));
        }
        let leads_two = self.leading_since.is_some() && self.membership.len() == 2;
        effects.extend(self.witness.drive(
            self.now,
            leads_two,
            leads_two && self.paths.any_fails(),
        ));
        let detector = self.detector();
        let suspects = detector.suspects();
        let restarting = detector.restarting();
        let decisions = self.decisions(detector);
        let must_report = self.report_at.take_if(|at| *at <= self.now).is_some();
        if must_report {
            effects.push(Effect::WitnessMissing(self.witness.is_reported_missing));
        }
        if must_report || suspects != self.reported_suspects {
            self.reported_suspects.clone_from(&suspects);
            effects.push(Effect::Suspects(suspects));
        }
        if must_report || restarting != self.reported_restarting {
            self.reported_restarting.clone_from(&restarting);
            effects.push(Effect::Restarting(restarting));
        }
        for (node, up, epoch, evidence) in decisions {
            let op = self.proposals.begin(node.clone(), &mut self.ops);
            let command = Command::SetLiveness { node, up, epoch, evidence };
            effects.push(Effect::Propose { op, command });
        }
        effects
    }

    /// Returns the changes that the leader should propose, as (node, up, epoch, evidence). The
    /// epoch makes a stale proposal ineffective.
    fn decisions(&self, detector: FailureDetector<'_>) -> Vec<(NodeId, bool, u64, Vec<NodeName>)> {
        let Some(since) = self.leading_since else { return Vec::new() };
        let mut decisions = Vec::new();
        let in_question =
            self.paths.suspects().chain(self.reports.leaving()).chain(self.membership.down());
        let in_question = BTreeSet::from_iter(in_question);
        for member in in_question.into_iter().filter_map(|node| self.membership.get(node)) {
            let peer = &member.peer;
            let is_own = peer.node == *self.membership.me();
            let evidence = if !self.proposals.can_propose(self.now, &peer.node) {
                None
            } else if !peer.is_down {
                detector.confirm_down(&peer.node)
            } else if is_own {
                detector.confirm_leader_up(since)
            } else {
                detector.confirm_up(member)
            };
            if let Some(evidence) = evidence {
                let epoch = peer.epoch.saturating_add(1);
                decisions.push((peer.node.clone(), peer.is_down, epoch, evidence));
            }
        }
        decisions
    }
}

impl Core for LivenessCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        self.advance_time(now.mono);
        let effects = self.handle_input(input);
        self.finish_step(effects)
    }

    /// Failure detection runs once for the whole batch of inputs.
    fn step_all(&mut self, now: Now, inputs: Vec<Input>) -> Vec<Effect> {
        self.advance_time(now.mono);
        let effects = inputs.into_iter().flat_map(|input| self.handle_input(input)).collect();
        self.finish_step(effects)
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.advance_time(now.mono);
        self.finish_step(Vec::new())
    }

    fn deadline(&self) -> Option<Mono> {
        self.probes.deadline()
    }

    fn check_invariants(&self) {
        let leads = self.leading_since.is_some();
        debug_assert!(leads || self.proposals.is_idle(), "a follower declared something");
        let targets = self.probes.targets();
        debug_assert!(!targets.contains(self.membership.me()), "a node probes itself");
        debug_assert!(self.paths.suspects().all(|peer| targets.contains(peer)), "a stale path");
        debug_assert!(
            self.reported_suspects.iter().all(|peer| self.membership.is_peer(peer)),
            "{:?}",
            self.reported_suspects
        );
        debug_assert_eq!(
            self.deadline().is_some(),
            self.membership.len() > 1,
            "a timer without peers"
        );
        debug_assert!(self.deadline().is_none_or(|at| at > self.now), "a timer in the past");
        let heartbeat = self.heartbeat();
        debug_assert!(heartbeat.suspects.len() <= SUSPECTS_MAX, "too many suspects");
    }
}

impl Restart for LivenessCore {
    fn resume(&mut self, now: Now, epoch: u32) {
        self.ops = OpIds::of_epoch(epoch);
        let Settings { probe_every, suspect_after, .. } = self.settings;
        self.report_at = Some(now.mono.plus(probe_every * 2 * suspect_after));
    }
}
