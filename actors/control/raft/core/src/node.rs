//! [`RaftCore`]: feeds inputs to raft-rs and turns its `Ready` into effects, one batch at a time.
//!
//! ```text
//!  inputs ─▶ queue ─▶ raft node ─▶ ready ─▶ Persist ──(Persisted)──▶ advance ─▶ Send, Apply ─┐
//!               ▲                                                                            │
//!               └─────────── the node is paused while a batch is in flight ◀─────────────────┘
//! ```

mod handle_input;
mod members;
mod reads;
mod ready;
mod stall;
mod status;

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use jaco_kit_core::{Core, Mono, Now};
use raft::{RawNode, ReadOnlyOption, Ready};
use slog::o;
use status::status_of;

use crate::batch::Batch;
use crate::config::Config;
use crate::durable::{DurableLog, Members, Position, SnapshotMeta};
use crate::effect::{Effect, Rejection, Role, Status};
use crate::election_timeout::{ELECTION_TICKS, ElectionTimeouts};
use crate::error::Error;
use crate::input::Input;
use crate::input_queue::Queue;
use crate::membership::tracker::MemberTracker;
use crate::proposals::Proposals;
use crate::reads::Reads;
use crate::snapshot_policy::Snapshots;
use crate::storage::Log;

/// One member of the raft group.
///
/// The initial deadline is zero, and the first call of `step` or `wake` starts the member.
pub struct RaftCore {
    config: Config,
    node: RawNode<Log>,
    timeouts: ElectionTimeouts,
    election_timeout: usize,
    status: Status,
    /// True if this member was leader at the last `Ready`. Only then may messages be sent before
    /// the disk write completes.
    led_last_ready: bool,
    members: Members,
    /// Index of the entry that set `members`, until the list is persisted.
    members_unsaved: Option<u64>,
    applied: Position,
    proposals: Proposals,
    reads: Reads,
    tracker: MemberTracker,
    snapshots: Snapshots,
    queue: Queue,
    in_flight: Option<InFlight>,
    batches: u64,
    persisted_at: Mono,
    /// The commit index on the disk. The log in memory may have a later one.
    saved_commit: u64,
    /// Time of the current call.
    now: Now,
    next_tick: Mono,
    tick_due: bool,
    /// The used part of the budget for missed ticks (see `stall`).
    stalled_for: Duration,
    /// The end of [`Config::campaign_delay`], while it lasts.
    waits_until: Option<Mono>,
    is_started: bool,
    is_halted: bool,
}

/// A batch being written, and the `Ready` that waits for it.
struct InFlight {
    batch: Arc<Batch>,
    /// None for a batch that only carries a local snapshot.
    ready: Option<Ready>,
}

impl RaftCore {
    /// Creates a member from its durable state.
    ///
    /// The state machine must already be at `durable.snapshot`: later entries come as `Apply`.
    ///
    /// # Errors
    /// [`Error::StorageCorrupt`] if `durable` is inconsistent, [`Error::Config`] if raft-rs rejects
    /// the settings.
    pub fn new(config: Config, durable: DurableLog) -> Result<RaftCore, Error> {
        if config.raft_id == 0 {
            return Err(Error::Config("the raft id must not be zero".into()));
        }
        durable.validate()?;
        let settings = raft::Config {
            id: config.raft_id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: 1,
            applied: durable.snapshot.at.index,
            max_size_per_msg: config.limits.message_max,
            max_inflight_msgs: config.limits.inflight_messages_max,
            check_quorum: true,
            pre_vote: true,
            // Leases depend on clocks; a paused leader would serve stale reads.
            read_only_option: ReadOnlyOption::Safe,
            max_uncommitted_size: config.limits.uncommitted_max,
            max_committed_size_per_ready: config.limits.committed_per_ready_max,
            ..raft::Config::default()
        };
        let members = durable.snapshot.members.clone();
        let applied = durable.snapshot.at;
        let saved_commit = durable.hard_state.commit;
        let logger = slog::Logger::root(slog::Discard, o!());
        let node = RawNode::new(&settings, Log::new(durable), &logger)
            .map_err(|error| Error::Config(error.to_string()))?;
        let mut timeouts = ElectionTimeouts::new(config.seed);
        let election_timeout = timeouts.draw();
        // The nonce keeps read contexts distinct across restarts.
        let reads = Reads::new(ElectionTimeouts::new(!config.seed).random());
        let tracker = MemberTracker::new(
            config.tick.saturating_mul(u32::try_from(ELECTION_TICKS).unwrap_or(u32::MAX)),
        );
        let status = status_of(&node);
        let snapshots = Snapshots::new(config.snapshots.clone());
        let mut core = RaftCore {
            config,
            node,
            timeouts,
            election_timeout,
            status,
            led_last_ready: false,
            members,
            members_unsaved: None,
            applied,
            proposals: Proposals::default(),
            reads,
            tracker,
            snapshots,
            queue: Queue::default(),
            in_flight: None,
            batches: 0,
            persisted_at: Mono(0),
            saved_commit,
            now: Now::default(),
            next_tick: Mono(0),
            tick_due: false,
            stalled_for: Duration::ZERO,
            waits_until: None,
            is_started: false,
            is_halted: false,
        };
        core.node.raft.set_randomized_election_timeout(core.election_timeout);
        Ok(core)
    }

    /// Common prologue of `step_all` and `wake`.
    fn begin(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.now = now;
        self.tracker.advance(now.mono);
        self.expire_reads(out);
        self.start(out);
    }

    /// Starts the member on the first call. A sole voter campaigns as soon as it may.
    fn start(&mut self, out: &mut Vec<Effect>) {
        if mem::replace(&mut self.is_started, true) {
            return;
        }
        self.next_tick = self.now.mono.plus(self.config.tick);
        out.push(Effect::RoleChanged(self.status));
        self.waits_until = Some(self.now.mono.plus(self.config.campaign_delay));
        // Apply committed entries first, because a pending membership change blocks campaigning.
        self.pump(out);
        if self.config.campaign_delay.is_zero() {
            self.admit(Input::AllowCampaign, out);
            self.pump(out);
        }
    }

    fn allow_campaign(&mut self) {
        if self.waits_until.take().is_some() && self.is_sole_voter() {
            // On failure the election timeout triggers another attempt.
            drop(self.node.campaign());
        }
    }

    fn tick(&mut self) {
        match self.waits_until {
            Some(until) if self.now.mono >= until => self.allow_campaign(),
            // A leadership transfer elects a member that still waits.
            Some(_) if self.status.role == Role::Follower => {}
            Some(_) | None => drop(self.node.tick()),
        }
    }

    fn is_sole_voter(&self) -> bool {
        self.members.voters == [self.config.raft_id]
    }

    fn is_alone(&self) -> bool {
        self.is_sole_voter() && self.members.learners.is_empty()
    }

    /// Returns false for a leader without peers, and for a new member without a member list.
    fn needs_ticks(&self) -> bool {
        let is_settled = self.is_alone() && self.status.role == Role::Leader;
        !is_settled && !self.members.voters.is_empty()
    }

    /// Queues an input, or rejects it if the queue is full.
    fn admit(&mut self, input: Input, out: &mut Vec<Effect>) {
        let Err(refused) = self.queue.push(input, &self.config.limits) else { return };
        if let Some(op) = refused.op() {
            out.push(Effect::Failed { op, why: Rejection::Overloaded });
        }
    }

    /// Drives raft-rs until a batch is in flight or nothing is left to do.
    fn pump(&mut self, out: &mut Vec<Effect>) {
        while self.in_flight.is_none() && !self.is_halted {
            if mem::take(&mut self.tick_due) {
                self.tick();
                self.sync_status(out);
                self.sample_members();
            }
            while let Some(input) = self.queue.pop() {
                self.handle_input(input, out);
                if self.is_halted {
                    return;
                }
                self.sync_status(out);
            }
            self.reconcile_members();
            self.submit_reads();
            // Without this an idle member would never reply, which is not the bug to inject.
            if self.has_bug(crate::injected_bugs::InjectedBug::LeaseReads) {
                self.complete_reads(out);
            }
            if self.node.has_ready() {
                self.begin_ready(out);
            } else if self.is_write_due() {
                let batch = Arc::new(self.batch(None));
                out.push(Effect::Persist(batch.clone()));
                self.in_flight = Some(InFlight { batch, ready: None });
            } else {
                break;
            }
        }
        self.serve_snapshots(out);
    }

    /// Handles changes of role, term and leader. Call it after each mutation of the raft node.
    fn sync_status(&mut self, out: &mut Vec<Effect>) {
        let status = status_of(&self.node);
        if (status.role, status.term) != (self.status.role, self.status.term) {
            self.election_timeout = self.timeouts.draw();
            for op in self.proposals.drain() {
                out.push(Effect::Failed { op, why: Rejection::Unknown });
            }
            // Reads have no side effects, so they can safely be retried on the new leader.
            let why = Rejection::NotLeader { leader: status.leader };
            out.extend(
                self.reads.take_unconfirmed().into_iter().map(|op| Effect::Failed { op, why }),
            );
            if status.role == Role::Leader || self.status.role == Role::Leader {
                self.tracker.restart(self.now.mono, status.role == Role::Leader);
            }
        }
        // raft-rs picks a timeout from a global RNG on every reset; override it for determinism.
        self.node.raft.set_randomized_election_timeout(self.election_timeout);
        if status != self.status {
            self.status = status;
            out.push(Effect::RoleChanged(status));
        }
    }

    /// Makes a leader send its heartbeats before the next tick. raft-rs retries a member that it
    /// could not serve only on that member's reply.
    fn resume_replication(&mut self) {
        self.node.ping();
    }

    /// Takes or loads a snapshot if the policy or a peer requires one.
    fn serve_snapshots(&mut self, out: &mut Vec<Effect>) {
        if self.is_halted {
            return;
        }
        if self.node.mut_store().take_snapshot_wanted() {
            if !self.node.store().is_snapshot_recent() {
                self.snapshots.demand(self.node.store().snapshot_index_min());
            } else if self.snapshots.loading.is_none() {
                let at = self.durable().snapshot.at;
                self.snapshots.loading = Some(at);
                out.push(Effect::LoadSnapshot(at));
            }
        }
        if self.applied.index <= self.durable().snapshot.at.index {
            self.snapshots.clear_triggers();
        } else if self.snapshots.is_allowed(self.now) {
            let at = self.applied;
            let members = self.members.clone();
            self.snapshots.begin(self.now, SnapshotMeta { at, members: members.clone() });
            out.push(Effect::TakeSnapshot { at, members });
        }
    }

    fn halt(&mut self, error: Error, out: &mut Vec<Effect>) {
        self.is_halted = true;
        for op in self.proposals.drain() {
            out.push(Effect::Failed { op, why: Rejection::Unknown });
        }
        for op in self.reads.drain() {
            out.push(Effect::Failed { op, why: Rejection::NotLeader { leader: None } });
        }
        while let Some(input) = self.queue.pop() {
            if let Some(op) = input.op() {
                out.push(Effect::Failed { op, why: Rejection::NotLeader { leader: None } });
            }
        }
        // The rest of the daemon may keep running and must not act as leader.
        self.status = Status { role: Role::Follower, leader: None, ..self.status };
        out.push(Effect::RoleChanged(self.status));
        out.push(Effect::Fatal(error));
    }
}

impl Core for RaftCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        self.step_all(now, vec![input])
    }

    /// Proposals that arrive together share one batch and one fsync.
    fn step_all(&mut self, now: Now, inputs: Vec<Input>) -> Vec<Effect> {
        let mut out = Vec::new();
        if !self.is_halted {
            self.begin(now, &mut out);
        }
        for input in inputs {
            match input {
                _ if self.is_halted => {
                    let why = Rejection::NotLeader { leader: None };
                    out.extend(input.op().map(|op| Effect::Failed { op, why }));
                }
                Input::Persisted { seq, result } => self.persisted(seq, result, &mut out),
                other => self.admit(other, &mut out),
            }
        }
        if !self.is_halted {
            self.pump(&mut out);
        }
        out
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        let mut out = Vec::new();
        if self.is_halted {
            return out;
        }
        self.begin(now, &mut out);
        if self.needs_ticks() && now.mono >= self.next_tick {
            // Do not make up for missed ticks: after a pause the member must receive its peers'
            // messages before it times out.
            self.queue_tick(&mut out);
            self.next_tick = now.mono.plus(self.config.tick);
        }
        self.pump(&mut out);
        out
    }

    fn deadline(&self) -> Option<Mono> {
        if self.is_halted {
            return None;
        }
        if !self.is_started {
            return Some(Mono(0));
        }
        let tick = self.needs_ticks().then_some(self.next_tick);
        let others = [self.snapshots.deadline(), self.reads.deadline(), self.tracker.deadline()];
        tick.into_iter().chain(others.into_iter().flatten()).min()
    }

    fn check_invariants(&self) {
        let durable = self.durable();
        debug_assert_eq!(durable.validate(), Ok(()), "invariant 5: the durable log is consistent");
        let log = &self.node.raft.raft_log;
        debug_assert!(durable.snapshot.at.index <= self.applied.index, "invariant 5");
        debug_assert!(self.applied.index <= log.committed, "invariant 5: applied ≤ commit");
        debug_assert!(log.committed <= log.last_index(), "invariant 5: commit ≤ last");
    }
}
