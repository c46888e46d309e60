//! [`EffectRouter`]: applies committed entries, publishes the state, and routes the effects of the
//! raft, scheduler, runtime and liveness cores.

use crate::acme::AcmeState;
use crate::borrowed_state::BorrowedState;
use crate::cluster_time::{ClockSettings, ClusterClock};
use crate::divergence::Checkpoints;
use crate::entry_core::EntryState;
use crate::floor::at_floor;
use crate::health::{HealthState, reports_failed_start};
use crate::network::NetworkState;
use crate::propose::Origin;
use crate::reads::{CatchUp, LEADER_WAIT, Reader};
use crate::snapshot::decode_state;
use crate::step::{Delivery, Error, Io, ProposalResult, Step};
use jaco_codec::entry::decode;
use jaco_kit_core::{Mono, Now, OpId, OpIds};
use jaco_model::NodeId;
use jaco_model::event::Event;
use jaco_model::load::NodeLoad;
use jaco_raft_core::{Committed, Members, Payload, Role, Status};
use jaco_runtime_core::Condition;
use jaco_state::{Applied, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The ids of this node.
#[derive(Clone, Debug)]
pub struct LocalMember {
    /// Identity in the replicated state.
    pub node: NodeId,
    /// Identity in the raft group.
    pub raft_id: u64,
}

/// Initial state of an [`EffectRouter`], loaded from disk.
#[derive(Debug)]
pub struct RouterInit {
    /// State from the latest snapshot; the default for a joining node.
    pub state: State,
    /// The term of that snapshot.
    pub term: u64,
    /// The member list of that snapshot.
    pub members: Members,
    /// Index of the last non-empty log entry.
    pub last_index: u64,
    /// True if this is the only voter according to the whole log, not just the snapshot.
    pub is_only_voter: bool,
    /// Random per start.
    pub session: u64,
    pub clock: ClockSettings,
}

/// Owns a daemon's state machine and routes effects between its cores.
///
/// The host passes each effect to the matching `from_*` method and runs the returned steps in
/// order. It calls `wake` when `deadline` has passed.
#[derive(Debug)]
pub struct EffectRouter {
    pub(crate) me: LocalMember,
    pub(crate) state: State,
    /// The term of the last applied entry.
    applied_term: u64,
    /// The member list of the raft group at the last applied entry.
    pub(crate) members: Members,
    /// The nodes that vote according to the state.
    pub(crate) voters: Vec<NodeId>,
    pub(crate) ops: OpIds,
    pub(crate) pending: BTreeMap<OpId, Origin>,
    /// Replies from the leader, by log index, held until that index is applied locally.
    pub(crate) held_replies: BTreeMap<u64, Vec<(Origin, ProposalResult)>>,
    pub(crate) reads: BTreeMap<OpId, Reader>,
    /// Reads, by read index, held until that index is applied locally.
    pub(crate) held_reads: BTreeMap<u64, Vec<Reader>>,
    /// Upper half of the request ids of this process's own commands.
    pub(crate) session: u64,
    pub(crate) leads: bool,
    /// True once a state has had a followed image.
    pub(crate) follows_images: bool,
    /// The leader's raft id.
    pub(crate) leader: Option<u64>,
    pub(crate) leaderless_since: Option<Mono>,
    /// Stale state is not published: readers would miss acknowledged writes, and the runtime would
    /// treat newer containers as orphans.
    pub(crate) catch_up: CatchUp,
    /// The state is published although it may lack acknowledged writes.
    pub(crate) is_stale: bool,
    pub(crate) started: Mono,
    pub(crate) suspects: BTreeSet<NodeId>,
    /// Nodes with a removal step in flight.
    pub(crate) removing: BTreeSet<NodeId>,
    /// This node was removed. Its log may end before the entry that removes its instances.
    pub(crate) is_removed: bool,
    /// Another lineage supersedes this one, so raft's effects are dropped until the daemon exits.
    pub(crate) has_yielded: bool,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) certificates: AcmeState,
    pub(crate) network: NetworkState,
    pub(crate) entry: EntryState,
    pub(crate) health: HealthState,
    pub(crate) borrowed: BorrowedState,
    pub(crate) clock: ClusterClock,
    /// A `SetClockBack` proposal is in flight.
    pub(crate) is_setting_back: bool,
    /// This node's last load sample, and its time.
    pub(crate) load: Option<(NodeLoad, Mono)>,
    /// The keys that the members have announced, including this node's.
    pub(crate) keys: BTreeMap<NodeId, String>,
    /// The earliest time for the next proposal of the raise to the floor.
    pub(crate) next_raise: Mono,
    pub(crate) reports_entries: bool,
}

impl EffectRouter {
    /// Creates the router from durable state.
    ///
    /// A sole voter is caught up once it has replayed its log. Other members need the leader's read
    /// index.
    pub fn new(now: Now, me: LocalMember, start: RouterInit) -> EffectRouter {
        let RouterInit { state, term, members, last_index, is_only_voter, session, clock } = start;
        let clock = ClusterClock::new(now, clock, state.cluster_time());
        let catch_up = if is_only_voter {
            CatchUp::Until(last_index)
        } else {
            CatchUp::Requesting { in_flight: false, at: now.mono.plus(LEADER_WAIT) }
        };
        let mut router = EffectRouter {
            me,
            state,
            applied_term: term,
            members,
            voters: Vec::new(),
            ops: OpIds::default(),
            pending: BTreeMap::new(),
            held_replies: BTreeMap::new(),
            reads: BTreeMap::new(),
            held_reads: BTreeMap::new(),
            session,
            leads: false,
            follows_images: false,
            leader: None,
            leaderless_since: Some(now.mono),
            catch_up,
            is_stale: false,
            started: now.mono,
            suspects: BTreeSet::new(),
            removing: BTreeSet::new(),
            is_removed: false,
            has_yielded: false,
            checkpoints: Checkpoints::default(),
            certificates: AcmeState::default(),
            network: NetworkState::default(),
            entry: EntryState::default(),
            health: HealthState::default(),
            borrowed: BorrowedState::default(),
            clock,
            is_setting_back: false,
            keys: BTreeMap::new(),
            load: None,
            next_raise: now.mono,
            reports_entries: false,
        };
        router.update_members();
        router
    }

    /// Returns true if the state may be published: it has all writes acknowledged before startup,
    /// or the wait for a leader timed out.
    pub fn has_caught_up(&self) -> bool {
        if self.is_stale {
            return true;
        }
        match self.catch_up {
            CatchUp::Until(index) => self.state.applied_index >= index,
            CatchUp::Requesting { .. } => false,
            CatchUp::Done => true,
        }
    }

    /// The state as of the last applied entry.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The term of the last applied entry.
    pub fn applied_term(&self) -> u64 {
        self.applied_term
    }

    /// Sends the state to all cores, at startup or after it was replaced. The member list is sent
    /// even if the state is stale, because catching up needs the peers.
    pub fn publish_all(&mut self) -> Vec<Step> {
        let applied = jaco_liveness_core::Input::Applied(self.state.applied_index);
        let mut steps = vec![self.send_view(), deliver(Delivery::Liveness(applied))];
        steps.extend(self.publish(vec![Event::ClusterChanged]));
        if !self.state.nodes.is_empty() {
            steps.extend(self.publish_members());
        }
        steps
    }

    /// Asserts the invariants of the state machine.
    pub fn check_invariants(&self) {
        debug_assert!(self.state.check().is_ok(), "{:?}", self.state.check());
    }

    /// Routes an effect of the scheduler.
    pub fn from_scheduler(&mut self, now: Now, effect: jaco_scheduler::Effect) -> Vec<Step> {
        let jaco_scheduler::Effect::Propose { op, command } = effect;
        let reply =
            |op, result| Delivery::Scheduler(jaco_scheduler::Input::Proposed { op, result });
        self.propose_own(now, Origin::Core(op, reply), command)
    }

    /// Routes an effect of the runtime core.
    pub fn from_runtime(&mut self, now: Now, effect: jaco_runtime_core::Effect) -> Vec<Step> {
        match effect {
            jaco_runtime_core::Effect::Propose { op, command } => {
                let reply = |op, result| {
                    Delivery::Runtime(jaco_runtime_core::Input::Proposed { op, result })
                };
                let has_failed_start = reports_failed_start(&command);
                let mut steps = self.propose_own(now, Origin::Core(op, reply), *command);
                if has_failed_start {
                    steps.extend(self.doubt_starts(now));
                }
                steps
            }
            jaco_runtime_core::Effect::LocalAddresses(addresses) => {
                Self::send_addresses(&addresses).into()
            }
            jaco_runtime_core::Effect::RenewLease { op } => {
                self.request_read_index(now, Reader::Lease(op))
            }
            jaco_runtime_core::Effect::SetKillList(list) => vec![Step::Io(Io::SetKillList(list))],
            jaco_runtime_core::Effect::AmendKillList(list) => {
                vec![Step::Io(Io::AmendKillList(list))]
            }
            other => vec![Step::Io(Io::Runtime(other))],
        }
    }

    /// Routes an effect of the liveness core.
    pub fn from_liveness(&mut self, now: Now, effect: jaco_liveness_core::Effect) -> Vec<Step> {
        match effect {
            jaco_liveness_core::Effect::Probe { op, peer, heartbeat } => {
                let heartbeat = self.complete_heartbeat(now, heartbeat);
                let me = self.me.node.clone();
                self.observe_paths(now, &me, &heartbeat);
                vec![Step::Io(Io::Probe { op, to: peer, heartbeat: Box::new(heartbeat) })]
            }
            jaco_liveness_core::Effect::Suspects(suspects) => {
                self.suspects.clone_from(&suspects);
                let suspected = jaco_netmesh_core::Input::Suspected(suspects.clone());
                let silent = jaco_dns_core::Input::Suspects(suspects.clone());
                let avoided = jaco_ingress_core::Input::Suspects(suspects.clone());
                let redirected = jaco_firewall_core::Input::Suspects(suspects.clone());
                let passed_over = jaco_scheduler::Input::Suspects(suspects.clone());
                vec![
                    deliver(Delivery::Netmesh(suspected)),
                    deliver(Delivery::Firewall(redirected)),
                    deliver(Delivery::Dns(silent)),
                    deliver(Delivery::Ingress(avoided)),
                    deliver(Delivery::Scheduler(passed_over)),
                    Step::Io(Io::PublishSuspects(suspects)),
                ]
            }
            jaco_liveness_core::Effect::Restarting(peers) => {
                vec![deliver(Delivery::Scheduler(jaco_scheduler::Input::Restarting(peers)))]
            }
            jaco_liveness_core::Effect::ProbeWitness => vec![Step::Io(Io::ProbeWitness)],
            jaco_liveness_core::Effect::WitnessMissing(holds) => {
                vec![set_condition(Condition::WitnessMissing, holds)]
            }
            jaco_liveness_core::Effect::Propose { op, command } => {
                let reply = |op, result| {
                    Delivery::Liveness(jaco_liveness_core::Input::Proposed { op, result })
                };
                self.propose_own(now, Origin::Core(op, reply), command)
            }
        }
    }

    /// Routes an effect of the raft core.
    pub fn from_raft(&mut self, now: Now, effect: jaco_raft_core::Effect) -> Vec<Step> {
        use jaco_raft_core::Effect;
        match effect {
            _ if self.has_yielded => Vec::new(),
            Effect::Persist(batch) => vec![Step::Io(Io::Persist(batch))],
            Effect::Send(messages) => vec![Step::Io(Io::Send(messages))],
            Effect::Restore { at, members, data } => {
                self.applied_term = at.term;
                self.restore(now, at.index, members, &data)
            }
            Effect::Apply(entries) => self.apply(now, entries),
            Effect::TakeSnapshot { at, members } => {
                let state = Arc::new(self.state.clone());
                vec![Step::Io(Io::EncodeSnapshot { at, members, state })]
            }
            Effect::LoadSnapshot(at) => vec![Step::Io(Io::LoadSnapshot(at))],
            Effect::Failed { op, why } => self.failed(now, op, why),
            Effect::ReadReady { op, .. } => {
                let mut steps = self.read_confirmed(op);
                // This read may have completed the leader's catch-up, which removals wait for.
                steps.extend(self.advance_removals(now));
                steps
            }
            Effect::RoleChanged(status) => self.role_changed(now, status),
            Effect::PeerViolation { from, what } => vec![Step::Io(Io::Violation { from, what })],
            Effect::Fatal(error) => {
                let mut steps = match &error {
                    jaco_raft_core::Error::StorageFailed(cause) => self.write_failed(cause),
                    _ => Vec::new(),
                };
                steps.push(Step::Io(Io::Fatal(Error::Raft(error))));
                steps
            }
        }
    }

    pub(crate) fn node_of(&self, raft_id: u64) -> Option<&NodeId> {
        self.state.nodes.values().find(|node| node.raft_id == raft_id).map(|node| &node.id)
    }

    fn role_changed(&mut self, now: Now, status: Status) -> Vec<Step> {
        let mut steps = Vec::new();
        let leads = status.role == Role::Leader;
        if leads != self.leads {
            self.leads = leads;
            if leads {
                self.clock.begin_leading(now.mono);
            }
            steps.extend(self.send_leadership());
            steps.extend(self.send_image_follow_leadership());
        }
        steps.extend(self.set_leader_term(leads.then_some(status.term)));
        steps.push(crate::notify::send_leader(&status));
        steps.push(crate::entry_core::send_leader(&status));
        if status.leader != self.leader {
            self.leader = status.leader;
            self.leaderless_since = status.leader.is_none().then_some(now.mono);
        }
        steps.extend(self.request_catch_up(now));
        steps.extend(self.advance_removals(now));
        steps.extend([self.send_view(), Step::Io(Io::PublishLeader(self.leader_node()))]);
        steps
    }

    pub(crate) fn leader_node(&self) -> Option<NodeId> {
        let id = self.leader?;
        if id == self.me.raft_id { Some(&self.me.node) } else { self.node_of(id) }.cloned()
    }

    /// Replaces the whole state by a snapshot of the leader.
    fn restore(&mut self, now: Now, index: u64, members: Members, data: &[u8]) -> Vec<Step> {
        match decode_state(index, data) {
            Ok(state) => {
                self.state = state;
                self.members = members;
                self.update_members();
                self.update_cluster_clock(now);
                let mut steps = self.try_finish_catch_up();
                // Completing the catch-up already publishes everything.
                if steps.is_empty() {
                    steps = self.publish_all();
                }
                // The previous state may not have had a node for the leader's raft id.
                steps.push(Step::Io(Io::PublishLeader(self.leader_node())));
                steps.extend(self.request_catch_up(now));
                steps.extend(self.release_waiters());
                steps
            }
            Err(error) => vec![Step::Io(Io::Fatal(error))],
        }
    }

    /// Applies committed entries, publishes the new state and replies to waiting callers.
    fn apply(&mut self, now: Now, entries: Vec<Committed>) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut replies = Vec::new();
        let mut events = Vec::new();
        let was_caught_up = self.has_caught_up();
        for Committed { index, term, op, payload } in entries {
            self.applied_term = term;
            self.checkpoint_before(index);
            let data = match payload {
                Payload::Command(data) => data,
                Payload::Members(members) => {
                    events.extend(jaco_state::apply_members(
                        &mut self.state,
                        index,
                        &members.voters,
                    ));
                    self.members = members;
                    self.checkpoint_after(index);
                    continue;
                }
            };
            let envelope = match decode(&data) {
                Ok(envelope) => envelope,
                // Skipping an entry would make this member diverge.
                Err(source) => {
                    return vec![Step::Io(Io::Fatal(Error::Decode { index, source }))];
                }
            };
            let Applied { result, events: changed } =
                jaco_state::apply(&mut self.state, index, &envelope);
            events.extend(changed);
            self.checkpoint_after(index);
            if self.reports_entries && was_caught_up {
                let origin = (index, op.is_some());
                steps.push(self.applied_entry(now, origin, envelope, result.clone()));
            }
            if let Some(origin) = op.and_then(|op| self.pending.remove(&op)) {
                replies.extend(self.reply(origin, index, result));
            }
        }
        self.update_members();
        self.update_cluster_clock(now);
        steps.push(self.send_view());
        steps.extend(self.publish_members_after(&events));
        // Events of replayed entries are not published again; the state is published once after the
        // catch-up.
        if was_caught_up {
            steps.extend(self.publish(events));
        }
        steps.extend(self.try_finish_catch_up());
        if self.state.nodes.len() > 1 {
            let index = self.state.applied_index;
            steps.push(deliver(Delivery::Liveness(jaco_liveness_core::Input::Applied(index))));
        }
        // Reply after publishing, so that callers can read their own writes.
        steps.append(&mut replies);
        steps.extend(self.release_waiters());
        steps.extend(self.advance_removals(now));
        steps
    }

    /// Releases the replies and reads whose index has been applied.
    fn release_waiters(&mut self) -> Vec<Step> {
        let later = self.held_replies.split_off(&self.state.applied_index.saturating_add(1));
        let due = std::mem::replace(&mut self.held_replies, later);
        let mut steps = Vec::new();
        for (index, replies) in due {
            for (origin, result) in replies {
                steps.extend(self.reply(origin, index, result));
            }
        }
        steps.extend(self.release_reads());
        steps
    }

    /// Publishes the member list if `events` may affect it. This also happens while the state is
    /// stale, because catching up needs the peers.
    fn publish_members_after(&self, events: &[Event]) -> Vec<Step> {
        let concerned = events
            .iter()
            .any(|event| matches!(event, Event::ClusterChanged | Event::NodeChanged(_)));
        // A draining node's status also depends on its remaining instances.
        let drains = self.state.nodes.values().any(|node| node.leaving.is_some());
        // A hold-down ends with any obstacle to its promotion.
        let holds = self.state.standbys.values().any(|standby| standby.held_down_at.is_some());
        if concerned || drains || holds { self.publish_members() } else { Vec::new() }
    }

    fn publish(&mut self, events: Vec<Event>) -> Vec<Step> {
        if !self.has_caught_up() {
            return Vec::new();
        }
        let state = at_floor(&self.state);
        let inputs = self.send_state(&state, &events);
        let mut steps = self.publish_floor_wait();
        steps.push(Step::Io(Io::Publish { state, events }));
        steps.extend(inputs);
        steps
    }
}

pub(crate) fn deliver(delivery: Delivery) -> Step {
    Step::Deliver(Box::new(delivery))
}

/// Sets or clears a condition of this node through the runtime core.
pub(crate) fn set_condition(condition: Condition, holds: bool) -> Step {
    deliver(Delivery::Runtime(jaco_runtime_core::Input::Condition(condition, holds)))
}
