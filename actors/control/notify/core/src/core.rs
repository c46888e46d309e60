//! [`NotifyCore`]: stores each input, then derives the proposals and alerts that are due.

use crate::channel::{AlertKey, Channel};
use crate::consequences::{Consequences, is_folded};
use crate::heartbeat::{Heartbeat, Outcome};
use crate::leader_losses::LeaderLosses;
use crate::leaderless::Leaderless;
use crate::promises::Promises;
use crate::settings::{GIVE_UP, PROPOSAL_RETRY, STARTUP};
use crate::tracker::Tracker;
use crate::{Alert, Audience, Effect, Input, Leader};
use jaco_kit_core::{Core, Mono, Now, OpId, OpIds, Restart};
use jaco_model::command::IncidentChange;
use jaco_model::entity::{Incident, Node};
use jaco_model::{Millis, NodeId, WallMs, level};
use jaco_queries::cluster_channels;
use jaco_state::State;
use std::cell::LazyCell;
use std::sync::Arc;

/// Raises the alerts of one member.
#[derive(Debug)]
pub struct NotifyCore {
    me: NodeId,
    seed: u64,
    speed: u32,
    ops: OpIds,
    started: Option<Mono>,
    state: Option<Arc<State>>,
    /// The names in this node's file.
    own_channels: Vec<(String, Audience)>,
    channels: Vec<Channel>,
    leader: Leader,
    term: Term,
    leaderless: Leaderless,
    leader_losses: LeaderLosses,
    heartbeat: Heartbeat,
    deadline: Option<Mono>,
}

/// The memory of a leader that its term ends.
#[derive(Debug, Default)]
struct Term {
    tracker: Tracker,
    consequences: Consequences,
    promises: Promises,
    /// If its proposal fails, the next call brings another.
    heartbeat_outcome: Option<Outcome>,
    /// A command of this term was applied, so the state has the deliveries of all earlier leaders.
    is_current: bool,
    proposal: Option<OpId>,
    /// The earliest time of the next proposal.
    not_before: Mono,
}

impl NotifyCore {
    pub fn new(me: NodeId, seed: u64) -> NotifyCore {
        NotifyCore {
            me,
            seed,
            speed: 1,
            ops: OpIds::default(),
            started: None,
            state: None,
            own_channels: Vec::new(),
            channels: Vec::new(),
            leader: Leader::Unknown,
            term: Term::default(),
            leaderless: Leaderless::default(),
            leader_losses: LeaderLosses::default(),
            heartbeat: Heartbeat::default(),
            deadline: None,
        }
    }

    /// Divides the leader's hold times, so that a short simulation has many incidents.
    #[must_use]
    pub fn sped_up(self, speed: u32) -> NotifyCore {
        NotifyCore { speed, ..self }
    }

    /// Returns the leader of the last input. Raft may be ahead of it.
    pub fn leader(&self) -> Leader {
        self.leader
    }

    fn store(&mut self, now: Mono, input: Input) {
        match input {
            Input::Channels(names) => {
                self.own_channels = names;
                self.update_channels();
            }
            Input::StateChanged(state) => {
                self.state = Some(state);
                self.term.tracker.state_changed();
                self.term.promises.state_changed();
                self.update_channels();
            }
            Input::LeaderChanged(leader) => {
                if std::mem::replace(&mut self.leader, leader) != leader {
                    self.term = Term::default();
                }
                self.leaderless.observe(now, leader != Leader::Unknown);
            }
            Input::Stalled(cause) => {
                self.leaderless.stall = cause;
                self.leaderless.observe(now, self.leader != Leader::Unknown);
            }
            Input::Proposed { op, result } => {
                self.leader_losses.finish(now, op, result.is_ok());
                if self.term.proposal.take_if(|pending| *pending == op).is_some() {
                    match result {
                        Ok(()) => self.term.is_current = true,
                        Err(_) => self.term.not_before = now.plus(PROPOSAL_RETRY),
                    }
                }
            }
            Input::Surveyed { op, survey } => self.term.promises.finish(op, survey),
            Input::HeartbeatCalled { op, result } => {
                if let Some(outcome) = self.heartbeat.finish(op, result) {
                    self.term.heartbeat_outcome = Some(outcome);
                }
            }
            Input::Sent { op, result } => {
                for channel in &mut self.channels {
                    let Some((id, phase)) = channel.finish(now, op, result.is_ok()) else {
                        continue;
                    };
                    match self.leaderless.incidents.iter_mut().find(|incident| incident.id == id) {
                        Some(own) => own.record_delivery(&channel.name, phase),
                        None => channel.unrecorded = Some((id, phase)),
                    }
                }
            }
        }
    }

    /// Keeps one channel for each name of this node or of the cluster. A channel whose value changes
    /// stays, so it repeats no alert.
    fn update_channels(&mut self) {
        let shared = self.state.iter().flat_map(|state| cluster_channels(state));
        let shared = shared.map(|(name, record)| (name, Audience::of_type(&record.type_name)));
        let own = self.own_channels.iter().map(|(name, audience)| (name.as_str(), *audience));
        let wanted = Vec::from_iter(own.chain(shared));
        self.channels.retain(|channel| wanted.iter().any(|(name, _)| *name == channel.name));
        for (name, audience) in wanted {
            match self.channels.iter_mut().find(|channel| channel.name == name) {
                Some(channel) => channel.audience = audience,
                None => self.channels.push(Channel::new(name.to_owned(), audience, self.seed)),
            }
        }
    }

    /// Returns the time of the core's first call.
    fn started(&mut self, now: Mono) -> Mono {
        *self.started.get_or_insert_with(|| {
            self.leaderless.start(now);
            now
        })
    }

    /// Returns true if this member decides about the cluster's incidents. A paused cluster may be
    /// a trial of a backup, and raises none.
    fn decides(&self, state: &State) -> bool {
        matches!(self.leader, Leader::Me(_)) && !state.is_paused()
    }

    fn wake_at(&mut self, time: Option<Mono>) {
        self.deadline = self.deadline.into_iter().chain(time).min();
    }

    /// Keeps the incident `no_leader`, and reports it for the events once it is over.
    fn watch_leader(&mut self, now: Now, state: &State, me: &Node) -> Option<Effect> {
        if let Some(loss) = self.leaderless.check(now, state, me)
            && state.feature_level() >= level::LEADER_LOSS_EVENTS
        {
            self.leader_losses.add(loss);
        }
        self.wake_at(self.leaderless.deadline());
        if !self.leaderless.has_leader() {
            return None;
        }
        let report = self.leader_losses.report(now.mono, &self.me, &mut self.ops);
        self.wake_at(self.leader_losses.deadline());
        report
    }

    /// Returns the effects that only the leader has.
    fn lead(&mut self, now: Now, state: &Arc<State>) -> Vec<Effect> {
        if !self.decides(state) {
            self.term = Term::default();
            return Vec::new();
        }
        let request = self.term.promises.request(now.mono, state, &mut self.ops);
        self.wake_at(self.term.promises.deadline());
        let call = self.call_heartbeat(now.mono, state);
        request.into_iter().chain(call).chain(self.propose(now, state)).collect()
    }

    /// A leader that is stalled accepts no changes, which the monitor should notice too.
    fn call_heartbeat(&mut self, now: Mono, state: &State) -> Option<Effect> {
        if self.leaderless.stall.is_some() {
            return None;
        }
        let call = self.heartbeat.call(now, state, &mut self.ops);
        self.wake_at(self.heartbeat.deadline());
        call
    }

    /// Proposes the changes that are due, unless a proposal is in flight.
    fn propose(&mut self, now: Now, state: &Arc<State>) -> Option<Effect> {
        if self.term.proposal.is_some() {
            return None;
        }
        if now.mono < self.term.not_before {
            self.wake_at(Some(self.term.not_before));
            return None;
        }
        let mut changes = self.term.promises.take_changes(now, state);
        let outcome = self.term.heartbeat_outcome.take();
        changes.extend(outcome.and_then(|outcome| outcome.into_change(state)));
        let settled = self.started(now.mono).plus(STARTUP / self.speed);
        changes.extend(self.finished(now, state));
        // A new leader may not have applied the last entries. A command, even an empty one, follows
        // them in the log.
        let must_catch_up = !self.term.is_current && !state.incidents.is_empty();
        if !must_catch_up && now.mono >= self.term.tracker.deadline() {
            if now.mono < settled {
                self.term.tracker.time_ends(now, state, settled);
            } else {
                changes.extend(self.term.tracker.check(now, state, self.speed));
                self.term.consequences.check(now.mono, state);
            }
        }
        if changes.is_empty() && !must_catch_up {
            self.wake_at(Some(self.term.tracker.deadline()));
            return None;
        }
        let op = *self.term.proposal.insert(self.ops.next_id());
        Some(Effect::Propose { op, changes })
    }

    /// Returns the deliveries to record, and the incidents to remove.
    fn finished(&self, now: Now, state: &State) -> Vec<IncidentChange> {
        let mut changes = Vec::new();
        for channel in &self.channels {
            if let Some((id, phase)) = channel.unrecorded.clone() {
                changes.push(IncidentChange::Record { id, channel: channel.name.clone(), phase });
            }
        }
        let ended = || state.incidents.values().filter(|incident| incident.end.is_some());
        // The backlog of a dead channel must not keep new incidents from the others.
        let is_full = state.incidents.len() >= Incident::KEPT;
        let displaced = if is_full { ended().min_by_key(|incident| incident.since) } else { None };
        let done = ended().filter(|incident| is_done(incident, &self.channels, now));
        changes.extend(
            done.chain(displaced)
                .map(|incident| IncidentChange::Remove { id: incident.id.clone() }),
        );
        changes
    }

    /// Starts the next alert on each channel that is ready for one.
    fn send(&mut self, now: Now, state: &Arc<State>, effects: &mut Vec<Effect>) {
        let may_send = self.decides(state) && self.term.is_current;
        let problems = LazyCell::new(|| jaco_why::problems(state, WallMs(now.wall.0)));
        for channel in &mut self.channels {
            self.leaderless.skip_beginnings(&channel.name);
            let shared = state.incidents.values().map(AsRef::as_ref);
            let shared = shared.take_while(|_| may_send && channel.unrecorded.is_none());
            let mut incidents: Vec<&Incident> = self.leaderless.to_send().chain(shared).collect();
            let consequences = &self.term.consequences;
            incidents.retain(|incident| !consequences.withholds(now.mono, incident, channel));
            if let Some((incident, phase)) = channel.next(now.mono, &incidents) {
                let op = self.ops.next_id();
                let mut alert = Box::new(Alert::of(incident, phase));
                if alert.ended.is_none() && state.incidents.contains_key(&incident.id) {
                    alert.update_advice(incident, state, &problems);
                }
                channel.start(op, (alert.id.clone(), phase));
                effects.push(Effect::Send { op, channel: channel.name.clone(), alert });
            }
            self.deadline = self.deadline.into_iter().chain(channel.deadline.take()).min();
        }
    }
}

/// Returns true if an incident has ended, and its alerts are delivered or given up.
fn is_done(incident: &Incident, channels: &[Channel], now: Now) -> bool {
    incident.end.as_ref().is_some_and(|(at, _)| {
        let is_old = Millis(now.wall.0.saturating_sub(at.0)).std() >= GIVE_UP;
        channels.iter().all(|channel| {
            incident.due_on(&channel.name).is_none()
                || is_folded(incident, channel)
                || (is_old && channel.is_failing())
        })
    })
}

impl Core for NotifyCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        self.started(now.mono);
        self.store(now.mono, input);
        self.wake(now)
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.started(now.mono);
        self.deadline = None;
        let mut effects = Vec::new();
        let Some(state) = self.state.clone() else { return effects };
        let Some(me) = state.nodes.get(&self.me) else { return effects };
        for channel in &mut self.channels {
            let is_due = |(id, phase): &AlertKey| {
                state.incidents.get(id).and_then(|incident| incident.due_on(&channel.name))
                    == Some(*phase)
            };
            channel.unrecorded = channel.unrecorded.take().filter(is_due);
        }
        self.leaderless.incidents.retain(|incident| !is_done(incident, &self.channels, now));
        if !state.is_paused() {
            effects.extend(self.watch_leader(now, &state, me));
        }
        effects.extend(self.lead(now, &state));
        self.send(now, &state, &mut effects);
        effects
    }

    fn deadline(&self) -> Option<Mono> {
        self.deadline
    }
}

impl Restart for NotifyCore {
    fn resume(&mut self, _now: Now, epoch: u32) {
        self.ops = OpIds::of_epoch(epoch);
    }
}
