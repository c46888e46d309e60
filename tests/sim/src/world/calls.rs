//! RPCs between daemons: forwarded commands, read index requests, member lists and probes.

use super::World;
use super::lineages::shares_lineage;
use crate::event::{Call, Event, HostId, Incarnation, OpenCall, Return};
use crate::host::Caller;
use crate::networks::own_address;
use crate::queue::{MILLI, Micros, SECOND};
use jaco_kit_core::{Core, OpId};
use jaco_liveness_core::Heartbeat;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_wiring::Delivery;

const CALL_TIMEOUT: Micros = 2 * SECOND;

/// The error of a call whose outcome is unknown.
fn unknown() -> Fault {
    Fault::new(ErrorCode::NoLeader, "the leader did not answer").with("outcome", "unknown")
}

impl World {
    /// Sends a call to the host of a node.
    pub(crate) fn call(&mut self, incarnation: Incarnation, op: OpId, to: &NodeId, call: Call) {
        if !matches!(call, Call::Probe(_) | Call::Members) {
            let expires = self.after(CALL_TIMEOUT, Event::Expire { incarnation, op });
            let is_read = matches!(call, Call::Read);
            if let Some(process) = self.process_mut(incarnation.host) {
                process.calls.insert(op, OpenCall { expires, is_read });
            }
        }
        let Some(to) = self.host_of(to) else { return };
        if self.passes(incarnation.host, to) {
            let delay = self.delay();
            self.after(delay, Event::Call { from: incarnation, to, op, call });
        }
    }

    /// Dials the hosts of other nodes. A kernel answers with or without a daemon.
    pub(crate) fn dial_peers(&mut self, from: Incarnation, op: OpId, peers: Vec<(NodeId, String)>) {
        use jaco_ingress_core::{Dialed, Input};
        let dial = |node: &NodeId| match self.host_of(node) {
            Some(to) if self.reaches(from.host, to) && self.reaches_back(to, from.host) => {
                Dialed::Answers
            }
            Some(_) => Dialed::Silent,
            None => Dialed::Absent,
        };
        let peers = peers.iter().map(|(node, _)| (node.clone(), dial(node))).collect();
        let delivery = Delivery::Ingress(Input::PeersDialed { op, peers });
        self.after(MILLI, Event::Deliver(from, Box::new(delivery)));
    }

    /// Handles an incoming call. Calls from non-members are rejected.
    pub(crate) fn call_arrives(&mut self, from: Incarnation, to: HostId, op: OpId, call: Call) {
        let sender = self.host(from.host).node.clone();
        let now = self.clock(to);
        let known = self
            .process_mut(to)
            .map(|process| sender.as_ref().is_some_and(|node| process.peers.contains_key(node)));
        let (Some(true), Some(sender)) = (known, sender) else {
            return refuse_call(self, to, from, op, &call);
        };
        if !shares_lineage(self, from.host, to) {
            return refuse_call(self, to, from, op, &call);
        }
        let Some(process) = self.process_mut(to) else { return };
        match call {
            Call::Forward(data) => {
                let call_id = process.call_id(Caller::Peer { incarnation: from, op });
                let steps = process.member.forwarded(now, &sender, call_id, &data);
                self.run_steps(to, now, steps);
                self.run_daemon(to);
            }
            Call::Read => {
                let call_id = process.call_id(Caller::Peer { incarnation: from, op });
                let steps = process.member.read_forwarded(call_id);
                self.run_steps(to, now, steps);
                self.run_daemon(to);
            }
            Call::Members => {
                let view = process.member.view();
                let own = self.networks.is_some().then(|| self.host(to).addresses.peer());
                let members = view.member_list_for(&sender, &own.unwrap_or_default());
                self.reply(to, from, op, Return::Members(members));
                own_address::follow_caller(self, to, from.host, &sender);
            }
            Call::Probe(word) => {
                let mut steps = process.member.heartbeat_received(now, &sender, &word);
                let input =
                    jaco_liveness_core::Input::ProbeReceived { from: sender, heartbeat: word };
                let effects = process.cores.liveness.core.step(now, input);
                let word =
                    process.member.complete_heartbeat(now, process.cores.liveness.core.heartbeat());
                steps.extend(process.cores.liveness.route(&mut process.member, now, effects));
                self.run_steps(to, now, steps);
                self.reply(to, from, op, Return::Probed(word));
                self.run_daemon(to);
            }
        }
    }

    pub(crate) fn reply(&mut self, from: HostId, to: Incarnation, op: OpId, answer: Return) {
        if self.passes_back(from, to.host) {
            let delay = self.delay();
            let answer = Box::new(answer);
            self.after(delay, Event::Return { from, incarnation: to, op, answer });
        }
    }

    /// Resets the connections of an exiting daemon. Half of the callers notice; the rest time out.
    pub(crate) fn reset_connections(&mut self, host: HostId) {
        let Some(process) = self.process_mut(host) else { return };
        let callers: Vec<Caller> = std::mem::take(&mut process.callers).into_values().collect();
        for caller in callers {
            if let Caller::Peer { incarnation, op } = caller
                && self.random.chance(500)
            {
                let delay = self.random.between(MILLI, 20 * MILLI);
                let answer = Box::new(Return::Forwarded(Err(unknown())));
                self.after(delay, Event::Return { from: host, incarnation, op, answer });
            }
        }
    }

    pub(crate) fn call_returns(
        &mut self,
        from: HostId,
        incarnation: Incarnation,
        op: OpId,
        answer: Return,
    ) {
        let host = incarnation.host;
        let now = self.clock(host);
        match answer {
            Return::Probed(word) => return probe_answered(self, from, host, op, word),
            Return::ProbeFailed => {
                let input = jaco_liveness_core::Input::ProbeFailed { op };
                return self.deliver(host, Delivery::Liveness(input));
            }
            Return::Members(list) => {
                let Some(peer) = self.host(from).node.clone() else { return };
                let input = jaco_membership_core::Input::MembersReported(peer, Some(list));
                return self.deliver(host, Delivery::Membership(input));
            }
            Return::Forwarded(_) | Return::Read(_) => {}
        }
        let Some(process) = self.process_mut(host) else { return };
        let Some(open) = process.calls.remove(&op) else { return };
        let steps = match answer {
            Return::Forwarded(outcome) if !open.is_read => {
                process.member.forward_completed(op, outcome)
            }
            Return::Read(result) => process.member.read_index_received(now, op, result),
            // A broken connection ends calls of every kind.
            Return::Forwarded(outcome) => {
                let result = outcome.map(|_| 0).map_err(|_| unknown());
                process.member.read_index_received(now, op, result)
            }
            Return::Probed(_) | Return::ProbeFailed | Return::Members(_) => Vec::new(),
        };
        self.queue.cancel(open.expires);
        self.run_steps(host, now, steps);
        self.run_daemon(host);
    }

    /// Reports to the leader that its removal notice was delivered or timed out.
    pub(crate) fn removal_notified(&mut self, host: HostId, node: NodeId) {
        let now = self.clock(host);
        let Some(process) = self.process_mut(host) else { return };
        let steps = process.member.removal_notified(now, node);
        self.run_steps(host, now, steps);
        self.run_daemon(host);
    }

    pub(crate) fn call_expires(&mut self, incarnation: Incarnation, op: OpId) {
        let host = incarnation.host;
        let now = self.clock(host);
        let Some(process) = self.process_mut(host) else { return };
        let Some(open) = process.calls.remove(&op) else { return };
        let steps = if open.is_read {
            process.member.read_index_received(now, op, Err(unknown()))
        } else {
            process.member.forward_completed(op, Err(unknown()))
        };
        self.run_steps(host, now, steps);
        self.run_daemon(host);
    }
}

/// Simulates a refused connection, which the caller detects without a timeout.
fn refuse_call(world: &mut World, by: HostId, caller: Incarnation, op: OpId, call: &Call) {
    let answer = match call {
        Call::Forward(_) => Return::Forwarded(Err(unknown())),
        Call::Read => Return::Read(Err(unknown())),
        Call::Probe(_) => Return::ProbeFailed,
        Call::Members => return,
    };
    world.reply(by, caller, op, answer);
}

fn probe_answered(world: &mut World, from: HostId, host: HostId, op: OpId, word: Heartbeat) {
    let now = world.clock(host);
    let Some(peer) = world.host(from).node.clone() else { return };
    if let Some(process) = world.process_mut(host) {
        let steps = process.member.heartbeat_received(now, &peer, &word);
        world.run_steps(host, now, steps);
    }
    let input = jaco_liveness_core::Input::ProbeSucceeded { op, from: peer, heartbeat: word };
    world.deliver(host, Delivery::Liveness(input));
}
