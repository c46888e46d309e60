//! Executes the I/O requested by a daemon's wiring.

use super::alerts::{send_alert, send_survey};
use super::certificates::send_acme_request;
use super::membership::membership_effect;
use super::mesh::mesh_effect;
use super::quiesce::quiesce_proxies;
use super::{World, health, network_drivers};
use crate::check::{self, check_answer, check_publication};
use crate::entry::entry_effect;
use crate::event::{Attempt, Call, Event, HostId, Incarnation, Response, Return};
use crate::follows::{self, follow_effect};
use crate::host::Caller;
use crate::queue::{MILLI, Micros, SECOND};
use crate::unfit::{self, Ailment};
use crate::{rekeys, requests};
use jaco_kit_core::{Now, OpId};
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
                let delay = disk_delay(self, host);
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
            Io::Runtime(effect) => runtime_effect(self, incarnation, effect),
            Io::AmendKillList(list) => self.amend_kill_list(host, now, list),
            Io::SetKillList(list) => self.set_kill_list(host, now, list),
            Io::Reply { call_id, index, result } => answer(self, host, call_id, index, result),
            Io::ReplyToRead { call_id, result } => answer_read(self, host, call_id, result),
            Io::Forward { op, to, data } => forward(self, incarnation, op, &to, data),
            Io::RequestReadIndex { op, to } => self.call(incarnation, op, &to, Call::Read),
            Io::Probe { op, to, heartbeat: beat } => {
                let sent =
                    self.process_mut(host).map(|own| own.member.complete_heartbeat(now, *beat));
                self.call(incarnation, op, &to, Call::Probe(sent.unwrap_or_default()));
            }
            Io::NotifyRemoved(node) => send_removal_notice(self, host, node),
            Io::Firewall(effect) => network_drivers::firewall_effect(self, incarnation, effect),
            Io::Dns(effect) => network_drivers::dns_effect(self, incarnation, effect),
            Io::Acme { op, at, call } => send_acme_request(self, incarnation, op, at, call),
            Io::Notify { op, channel, alert } => {
                send_alert(self, incarnation, op, &channel, &alert)
            }
            Io::Survey { op } => send_survey(self, incarnation, op),
            Io::Ingress(effect) => network_drivers::ingress_effect(self, incarnation, effect),
            Io::Entry(effect) => entry_effect(self, incarnation, effect),
            Io::Follow(effect) => follow_effect(self, incarnation, effect),
            Io::LookUpTag { op, .. } => follows::send_digest(self, incarnation, op),
            Io::Netmesh(effect) => mesh_effect(self, incarnation, effect),
            Io::Applied(_)
            | Io::CallHeartbeat { .. }
            | Io::PublishTagChecks(_)
            | Io::PublishSuspects(_)
            | Io::PublishHealth(_)
            | Io::ProbeWitness => {}
            Io::Check(check) => health::run_check(self, host, check),
            Io::BorrowState(peer) => health::borrow_state(self, host, &peer),
            Io::Membership(effect) => membership_effect(self, incarnation, effect),
            Io::Publish { state, .. } => publish_state(self, host, state),
            Io::PublishLeader(leader) => publish_leader(self, host, leader),
            Io::Violation { from, what } => {
                self.violate(format!("{host} accuses raft id {from}: {what}"));
            }
            Io::Diverged { index, .. } => {
                self.violate(format!("{host} has another state at index {index}"));
            }
            Io::Fatal(error) => fatal(self, host, now, &error),
        }
    }

    /// Completes a disk write and reports the result to the raft core after a short delay.
    pub(crate) fn batch_done(&mut self, incarnation: Incarnation) {
        if unfit::ailment(self, incarnation.host) == Some(Ailment::HangingDisk) {
            self.after(SECOND, Event::Durable(incarnation));
            return;
        }
        let World { hosts, random, .. } = self;
        let disk = hosts[incarnation.host.0].disk.as_mut();
        let Some((batch, result)) = disk.and_then(|disk| disk.finish(random)) else { return };
        if result.is_ok() {
            check::became_durable(self, incarnation.host, &batch);
        }
        let input = Input::Persisted { seq: batch.seq, result };
        let delay = self.random.between(1, 300);
        self.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Raft(input))));
    }

    pub(crate) fn respond(&mut self, attempt: Attempt, response: Response) {
        let delay = self.random.between(100, 3 * MILLI);
        self.after(delay, Event::ResponseArrives { attempt, response: Box::new(response) });
    }
}

fn publish_leader(world: &mut World, host: HostId, leader: Option<NodeId>) {
    if let Some(process) = world.process_mut(host) {
        process.leader = leader;
    }
}

fn publish_state(world: &mut World, host: HostId, state: Arc<State>) {
    let index = state.applied_index;
    check_publication(world, host, &state);
    if let Some(process) = world.process_mut(host) {
        process.published = Some(state);
        let input = jaco_liveness_core::Input::Applied(index);
        process.cores.push(Delivery::Liveness(input));
    }
}

fn forward(world: &mut World, incarnation: Incarnation, op: OpId, to: &NodeId, data: Vec<u8>) {
    rekeys::check_sent_entry(world, incarnation.host, to, &data);
    world.call(incarnation, op, to, Call::Forward(data));
}

fn send_removal_notice(world: &mut World, host: HostId, node: NodeId) {
    let incarnation = world.host(host).current_incarnation();
    let mut timeout = SECOND;
    if let Some(to) = world.host_of(&node)
        && world.passes(host, to)
    {
        let (delay, incarnation) = (world.delay(), world.host(to).current_incarnation());
        world.after(delay, Event::Removed { incarnation, by: host });
        timeout = 2 * delay;
    }
    world.after(timeout, Event::RemovalNotified(incarnation, node));
}

/// Restarts a daemon after a fatal error. Any cause other than a failed write is a violation.
fn fatal(world: &mut World, host: HostId, _now: Now, error: &Error) {
    if !matches!(error, Error::Raft(RaftError::StorageFailed(_))) {
        world.violate(format!("{host} stops: {error}: {error:?}"));
    }
    // On a disk that stays full, the daemon goes on without raft.
    if unfit::ailment(world, host) == Some(Ailment::FullDisk) {
        return;
    }
    world.kill(host);
    world.boot_later(host);
}

fn runtime_effect(world: &mut World, incarnation: Incarnation, effect: jaco_runtime_core::Effect) {
    match effect {
        jaco_runtime_core::Effect::Quiesce { op, nodes, call } => {
            quiesce_proxies(world, incarnation.host, op, &nodes, &call);
        }
        other => world.send_engine_op(incarnation, other),
    }
}

fn disk_delay(world: &mut World, host: HostId) -> Micros {
    let (low, high) = world.plan.disk;
    let delay = world.random.between(low, high);
    if world.host(host).is_slow { delay + world.random.between(0, SECOND) } else { delay }
}

fn answer(world: &mut World, host: HostId, call_id: CallId, index: u64, answer: ProposalResult) {
    let Some(process) = world.process_mut(host) else { return };
    let Some(caller) = process.callers.remove(&call_id) else {
        return world.violate(format!("{host} answers {call_id:?} a second time"));
    };
    match caller {
        Caller::Peer { incarnation, op } => {
            let outcome = Return::Forwarded(Ok((index, answer)));
            world.reply(host, incarnation, op, outcome);
        }
        Caller::Client(attempt) => {
            check_answer(world, host, index);
            world.respond(attempt, Response::Command(answer));
        }
    }
}

fn answer_read(world: &mut World, host: HostId, call_id: CallId, result: Result<u64, Fault>) {
    let Some(process) = world.process_mut(host) else { return };
    let Some(caller) = process.callers.remove(&call_id) else {
        return world.violate(format!("{host} answers {call_id:?} a second time"));
    };
    match caller {
        Caller::Peer { incarnation, op } => {
            world.reply(host, incarnation, op, Return::Read(result))
        }
        Caller::Client(attempt) => {
            if let Ok(index) = result {
                check_answer(world, host, index);
            }
            let seen = result.map(|_| requests::look_up(world, host, attempt));
            world.respond(attempt, Response::Read(seen));
        }
    }
}
