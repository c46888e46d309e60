//! Checks of `docs/invariants.md`, during the run (here and in `ledger`) and after all faults have
//! ended (`convergence`).

mod cluster_network;
mod convergence;
mod dead_engine;
mod ledger;
mod one_shot;
mod one_writer;
mod reserves;
mod stateful;
mod truth;
mod words;

use crate::event::{EngineOp, HostId};
use crate::host::Host;
use crate::world::World;
use jaco_raft_core::eraftpb::{Message, MessageType};
use jaco_raft_core::{Batch, Committed, DurableLog, Effect, Members, Role};
use jaco_runtime_core::Effect as RuntimeEffect;
use jaco_state::State;

pub(crate) use convergence::voter_count;
pub(crate) use ledger::Ledger;
pub(crate) use one_shot::OneShot;
pub(crate) use truth::Doubts;
pub(crate) use words::Words;

/// Log entries between two full consistency checks of a daemon's state.
const CHECK_EVERY: u64 = 100;

impl World {
    /// Checks a raft effect before it is executed.
    pub(crate) fn before_raft_effect(&mut self, host: HostId, effect: &Effect) {
        let running = self.host(host).running();
        let in_term = running.map_or(0, |process| process.cores.raft.core.status().term);
        let check = match effect {
            Effect::RoleChanged(status) if status.role == Role::Leader => {
                self.check_leader(host, status.term)
            }
            Effect::Apply(entries) => self.check_apply(entries, in_term),
            Effect::Restore { at, .. } => self.ledger.commit(at.index, at.term, in_term),
            _ => Ok(()),
        };
        self.require(check);
    }

    fn check_leader(&mut self, host: HostId, term: u64) -> Result<(), String> {
        let Some(process) = self.hosts[host.0].process.as_deref() else { return Ok(()) };
        self.ledger.record_leader(term, process.raft_id)?;
        self.ledger.is_complete(term, process.cores.raft.core.durable())
    }

    /// Returns false for injected durability bugs. These must be detected by their visible result,
    /// a lost acknowledged write, instead of by the internal checks.
    fn checks_internals(&self) -> bool {
        use crate::bug::Bug;
        !matches!(self.plan.bug, Some(Bug::AckBeforeFsync | Bug::MessagesEarly))
    }

    /// Checks that applied entries are committed and durable on a majority.
    fn check_apply(&mut self, entries: &[Committed], in_term: u64) -> Result<(), String> {
        for entry in entries {
            self.ledger.commit(entry.index, entry.term, in_term)?;
        }
        self.ledger.reconfigure(entries)?;
        let Some(last) = entries.last().filter(|last| last.index > self.ledger.durable_index())
        else {
            return Ok(());
        };
        let is_durable = self.ledger.lists_at(last.index).any(|list| self.is_majority(list, last));
        if !is_durable && self.checks_internals() {
            let (index, term) = (last.index, last.term);
            return Err(format!("invariants 3, 4, 9: ({index}, {term}) is applied too early"));
        }
        self.ledger.mark_durable(last.index);
        Ok(())
    }

    fn is_majority(&self, list: &Members, entry: &Committed) -> bool {
        let holds = |raft_id: &&u64| {
            let log = self.log_of(**raft_id);
            log.is_some_and(|log| {
                log.truncated.index >= entry.index || log.term(entry.index) == Some(entry.term)
            })
        };
        list.voters.iter().filter(holds).count() > list.voters.len() / 2
    }

    /// Returns the durable log of a raft ID, even if its disk has been wiped since.
    fn log_of(&self, raft_id: u64) -> Option<&DurableLog> {
        let disks = self.hosts.iter().filter_map(|host| host.disk.as_ref());
        let mut disks = disks.filter(|disk| disk.raft_id == raft_id);
        disks.next().map(|disk| &disk.durable).or_else(|| self.ledger.wiped_log(raft_id))
    }

    /// Checks a batch that has just become durable.
    pub(crate) fn became_durable(&mut self, host: HostId, batch: &Batch) {
        self.with_ledger_of(host, |world| {
            let Some(disk) = &world.hosts[host.0].disk else { return };
            let check = world.ledger.written(batch, &disk.durable, world.true_time());
            world.require(check);
        });
    }

    /// Invariant 4: no message is sent before the state behind it is durable.
    pub(crate) fn check_outgoing(&mut self, host: HostId, message: &Message) {
        let Some(disk) = &self.host(host).disk else { return };
        let (log, state) = (&disk.durable, &disk.durable.hard_state);
        let holds = match message.get_msg_type() {
            // With a later term on disk, the node can never vote in this one again.
            _ if message.term < state.term => true,
            MessageType::MsgAppendResponse if !message.reject => message.index <= log.last_index(),
            MessageType::MsgRequestVoteResponse if !message.reject => {
                (state.term, state.vote) == (message.term, message.to)
            }
            _ => true,
        };
        if !holds && self.checks_internals() {
            let words = crate::trace_format::describe_message(message);
            self.violate(format!("invariant 4: {host} sends before it is durable: {words}"));
        }
    }

    /// Checks and traces a daemon's new state.
    pub(crate) fn state_changed(&mut self, host: HostId) {
        self.with_ledger_of(host, |world| world.check_state(host));
        self.check_records();
        self.follow_primaries();
        self.check_no_replaced_instance();
        self.follow_switches();
        self.check_certificates_kept();
    }

    fn check_state(&mut self, host: HostId) {
        // In the scenario of schedules all clocks jump at once, and cluster time follows them.
        let now = self.schedules.is_none().then(|| self.true_time());
        let World { hosts, ledger, trace, .. } = self;
        let Some(process) = hosts[host.0].process.as_deref() else { return };
        let state = process.member.state();
        let mut check = ledger.record_state(state, now);
        if state.applied_index % CHECK_EVERY == 0 && check.is_ok() {
            check = state.check().map_err(|violation| format!("{host}: {violation:?}"));
        }
        let hash = state.hash();
        let short = u64::from_le_bytes(std::array::from_fn(|at| hash[at]));
        let index = state.applied_index;
        trace.note(self.now, &[7, host.number(), index, short], || {
            format!("{host}   state {index} {short:x}")
        });
        self.require(check);
    }

    /// Invariant 107: the published state never moves backwards.
    pub(crate) fn check_publication(&mut self, host: HostId, state: &State) {
        let shown = self.host(host).running().and_then(|process| process.published.as_ref());
        if shown.is_some_and(|shown| shown.applied_index > state.applied_index) {
            let index = state.applied_index;
            self.violate(format!("invariant 107: {host} shows {index} after something newer"));
        }
    }

    /// Checks that a response depends only on entries that are committed and readable on this host.
    pub(crate) fn check_answer(&mut self, host: HostId, index: u64) {
        let shown = self.host(host).running().and_then(|process| process.published.as_ref());
        let shown = shown.map_or(0, |state| state.applied_index);
        if index > shown {
            self.violate(format!("{host} answers from index {index} and shows {shown}"));
        }
        if index > self.ledger_of(self.host(host).lineage).durable_index() {
            self.violate(format!("invariant 4: {host} answers from {index}, which can be lost"));
        }
    }

    /// Invariant 17: an instance never has containers on two members.
    pub(crate) fn check_engine_op(&mut self, operation: &EngineOp) {
        let RuntimeEffect::Create { plan, .. } = &operation.effect else { return };
        // Two lineages give the same names, and a host keeps its containers while it follows.
        if self.rescue.is_some() {
            return;
        }
        let id = &plan.instance;
        // A removed host keeps its containers until it is told, while their names can be used again.
        let members = &self.ledger.newest.nodes;
        let is_member =
            |host: &&Host| host.node.as_ref().is_some_and(|node| members.contains_key(node));
        let elsewhere = self.hosts.iter().filter(is_member).find(|host| {
            host.id != operation.incarnation.host && host.engine.by_instance(id).is_some()
        });
        if let Some(host) = elsewhere {
            let what = format!(
                "invariant 17: {id} is made on {} and {}",
                operation.incarnation.host, host.id
            );
            self.violate(what);
        }
    }

    /// Invariant 7: a raft id belongs to one data directory.
    pub(crate) fn check_identity(&self, host: HostId, raft_id: u64) -> Result<(), String> {
        let other = self.hosts.iter().find(|other| {
            other.id != host && other.disk.as_ref().is_some_and(|disk| disk.raft_id == raft_id)
        });
        if other.is_some() || self.ledger.wiped_log(raft_id).is_some() {
            return Err(format!("invariant 7: raft id {raft_id:x} has two data directories"));
        }
        Ok(())
    }
}
