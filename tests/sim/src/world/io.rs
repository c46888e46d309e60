//! Executes the I/O requested by a daemon's wiring.

use super::World;
use crate::event::{Attempt, Call, Event, HostId, Incarnation, Response, Return};
use crate::host::Caller;
use crate::queue::{MILLI, Micros, SECOND};
use crate::unfit::Ailment;
use jaco_kit_core::{Now, OpId};
use jaco_liveness_core::Heartbeat;
use jaco_model::{Fault, NodeId};
use jaco_raft_core::{Error as RaftError, Input};
use jaco_state::State;
use jaco_wiring::{CallId, Delivery, Error, Io, ProposalResult, encode_state};
use std::sync::Arc;

impl World {
    pub(crate) fn io(&mut self, host: HostId, now: Now, io: Io) {
        let incarnation = self.host(host).current_incarnation();
        match io {
            Io::Persist(batch) => {
                let begun = self.host_mut(host).disk.as_mut().map(|disk| disk.begin(batch));
                self.require(begun.unwrap_or_else(|| Err("a daemon without a disk".to_owned())));
                let delay = self.disk_delay(host);
                self.after(delay, Event::Durable(incarnation));
            }
            Io::Send(messages) => self.send(host, messages),
            Io::EncodeSnapshot { at, members, state } => {
                let input = match encode_state(&state, at, &members) {
                    Ok(data) => Input::SnapshotTaken { at, data: Arc::new(data) },
                    Err(_) => Input::SnapshotFailed { at },
                };
                let delay = self.random.between(MILLI, 200 * MILLI);
                self.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Raft(input))));
            }
            Io::LoadSnapshot(at) => {
                let data = self.host(host).disk.as_ref().and_then(|disk| disk.snapshot(at));
                let input = Input::SnapshotLoaded { at, data };
                let delay = self.random.between(100, 50 * MILLI);
                self.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Raft(input))));
            }
            Io::Runtime(effect) => self.send_engine_op(incarnation, effect),
            Io::SetKillList(list) => self.set_kill_list(host, now, list),
            Io::Reply { call_id, index, result } => self.answer(host, call_id, index, result),
            Io::ReplyToRead { call_id, result } => self.answer_read(host, call_id, result),
            Io::Forward { op, to, data } => self.forward(incarnation, op, &to, data),
            Io::RequestReadIndex { op, to } => self.call(incarnation, op, &to, Call::Read),
            Io::Probe { op, to, heartbeat: word } => {
                let word = self
                    .process_mut(host)
                    .map_or_else(Heartbeat::default, |p| p.outgoing_heartbeat(now, word));
                self.call(incarnation, op, &to, Call::Probe(word));
            }
            Io::NotifyRemoved(node) => self.send_removal_notice(host, node),
            Io::Firewall(effect) => self.firewall_effect(incarnation, effect),
            Io::Dns(effect) => self.dns_effect(incarnation, effect),
            Io::Acme { op, at, call } => self.send_acme_request(incarnation, op, at, call),
            Io::Notify { op, channel, alert } => self.send_alert(incarnation, op, &channel, &alert),
            Io::Ingress(effect) => self.ingress_effect(incarnation, effect),
            Io::Entry(effect) => self.entry_effect(incarnation, effect),
            Io::Follow(effect) => self.follow_effect(incarnation, effect),
            Io::LookUpTag { op, .. } => self.send_digest(incarnation, op),
            Io::Netmesh(effect) => self.mesh_effect(incarnation, effect),
            Io::Applied(_)
            | Io::PublishTagChecks(_)
            | Io::PublishSuspects(_)
            | Io::PublishHealth(_)
            | Io::ProbeWitness => {}
            Io::Check(check) => self.run_check(host, check),
            Io::BorrowState(peer) => self.borrow_state(host, &peer),
            Io::Membership(effect) => self.membership_effect(incarnation, effect),
            Io::Publish { state, .. } => self.publish_state(host, state),
            Io::PublishLeader(leader) => {
                if let Some(process) = self.process_mut(host) {
                    process.leader = leader;
                }
            }
            Io::Violation { from, what } => {
                self.violate(format!("{host} accuses raft id {from}: {what}"));
            }
            Io::Diverged { index, .. } => {
                self.violate(format!("{host} has another state at index {index}"));
            }
            Io::Fatal(error) => self.fatal(host, now, &error),
        }
    }

    fn publish_state(&mut self, host: HostId, state: Arc<State>) {
        let index = state.applied_index;
        self.check_publication(host, &state);
        if let Some(process) = self.process_mut(host) {
            process.published = Some(state);
            let input = jaco_liveness_core::Input::Applied(index);
            process.cores.push(Delivery::Liveness(input));
        }
    }

    fn forward(&mut self, incarnation: Incarnation, op: OpId, to: &NodeId, data: Vec<u8>) {
        self.check_sent_entry(incarnation.host, to, &data);
        self.call(incarnation, op, to, Call::Forward(data));
    }

    fn send_removal_notice(&mut self, host: HostId, node: NodeId) {
        let incarnation = self.host(host).current_incarnation();
        let mut timeout = SECOND;
        if let Some(to) = self.host_of(&node)
            && self.passes(host, to)
        {
            let (delay, incarnation) = (self.delay(), self.host(to).current_incarnation());
            self.after(delay, Event::Removed { incarnation, by: host });
            timeout = 2 * delay;
        }
        self.after(timeout, Event::RemovalNotified(incarnation, node));
    }

    /// Restarts a daemon after a fatal error. Any cause other than a failed write is a violation.
    fn fatal(&mut self, host: HostId, _now: Now, error: &Error) {
        if !matches!(error, Error::Raft(RaftError::StorageFailed(_))) {
            self.violate(format!("{host} stops: {error}: {error:?}"));
        }
        // On a disk that stays full, the daemon goes on without raft.
        if self.ailment(host) == Some(Ailment::FullDisk) {
            return;
        }
        self.kill(host);
        self.boot_later(host);
    }

    /// Completes a disk write and reports the result to the raft core after a short delay.
    pub(crate) fn batch_done(&mut self, incarnation: Incarnation) {
        if self.ailment(incarnation.host) == Some(Ailment::HangingDisk) {
            self.after(SECOND, Event::Durable(incarnation));
            return;
        }
        let World { hosts, random, .. } = self;
        let disk = hosts[incarnation.host.0].disk.as_mut();
        let Some((batch, result)) = disk.and_then(|disk| disk.finish(random)) else { return };
        if result.is_ok() {
            self.became_durable(incarnation.host, &batch);
        }
        let input = Input::Persisted { seq: batch.seq, result };
        let delay = self.random.between(1, 300);
        self.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Raft(input))));
    }

    fn disk_delay(&mut self, host: HostId) -> Micros {
        let (low, high) = self.plan.disk;
        let delay = self.random.between(low, high);
        if self.host(host).is_slow { delay + self.random.between(0, SECOND) } else { delay }
    }

    fn answer(&mut self, host: HostId, call_id: CallId, index: u64, answer: ProposalResult) {
        let Some(process) = self.process_mut(host) else { return };
        let Some(caller) = process.callers.remove(&call_id) else {
            return self.violate(format!("{host} answers {call_id:?} a second time"));
        };
        match caller {
            Caller::Peer { incarnation, op } => {
                let outcome = Return::Forwarded(Ok((index, answer)));
                self.reply(host, incarnation, op, outcome);
            }
            Caller::Client(attempt) => {
                self.check_answer(host, index);
                self.respond(attempt, Response::Command(answer));
            }
        }
    }

    fn answer_read(&mut self, host: HostId, call_id: CallId, result: Result<u64, Fault>) {
        let Some(process) = self.process_mut(host) else { return };
        let Some(caller) = process.callers.remove(&call_id) else {
            return self.violate(format!("{host} answers {call_id:?} a second time"));
        };
        match caller {
            Caller::Peer { incarnation, op } => {
                self.reply(host, incarnation, op, Return::Read(result))
            }
            Caller::Client(attempt) => {
                if let Ok(index) = result {
                    self.check_answer(host, index);
                }
                let seen = result.map(|_| self.look_up(host, attempt));
                self.respond(attempt, Response::Read(seen));
            }
        }
    }

    pub(crate) fn respond(&mut self, attempt: Attempt, response: Response) {
        let delay = self.random.between(100, 3 * MILLI);
        self.after(delay, Event::ResponseArrives { attempt, response: Box::new(response) });
    }
}
