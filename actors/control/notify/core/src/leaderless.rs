//! The incident of a member that has no leader. Nothing can be written then, so it is in memory.

use crate::settings::Delays;
use crate::tracker::wall_time;
use jaco_kit_core::{Mono, Now};
use jaco_model::Fault;
use jaco_model::command::LeaderLoss;
use jaco_model::entity::{Incident, IncidentPhase, Node};
use jaco_model::view::ProblemKind;
use jaco_state::State;
use std::collections::BTreeSet;

/// Times the presence and absence of a leader.
#[derive(Debug, Default)]
pub(crate) struct Leaderless {
    has_leader: bool,
    /// The time of the last change of `has_leader`, or of the core's start.
    since: Mono,
    /// The reason why this member applies no entries, if it does not.
    pub(crate) stall: Option<Fault>,
    /// Oldest first; only the last one can be open.
    pub(crate) incidents: Vec<Incident>,
}

impl Leaderless {
    pub(crate) fn start(&mut self, now: Mono) {
        self.since = now;
    }

    pub(crate) fn observe(&mut self, now: Mono, has_leader: bool) {
        let has_leader = has_leader && self.stall.is_none();
        if has_leader != self.has_leader {
            self.has_leader = has_leader;
            self.since = now;
        }
    }

    /// Returns the time at which an incident begins or ends unless the leader changes.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let is_open = self.incidents.last().is_some_and(|incident| incident.end.is_none());
        let Delays { begin, end } = Delays::of(ProblemKind::NoLeader);
        (is_open == self.has_leader).then(|| self.since.plus(if is_open { end } else { begin }))
    }

    /// Returns the incidents whose alerts may be sent. A member without a leader is often cut off
    /// from the receiver too, and its alarm must not arrive when the leader is back.
    pub(crate) fn to_send(&self) -> impl Iterator<Item = &Incident> {
        self.incidents.iter().filter(|incident| incident.end.is_some() || !self.has_leader)
    }

    /// Lets `channel` get only the end of the incidents that are over.
    pub(crate) fn skip_beginnings(&mut self, channel: &str) {
        for ended in self.incidents.iter_mut().filter(|incident| incident.end.is_some()) {
            ended.record_delivery(channel, IncidentPhase::Beginning);
        }
    }

    /// Begins or ends the incident if that is due. Returns the one that it has ended.
    pub(crate) fn check(&mut self, now: Now, state: &State, me: &Node) -> Option<LeaderLoss> {
        if now.mono < self.deadline()? {
            return None;
        }
        let host = &me.name;
        let at = wall_time(now, self.since);
        if let Some(open) = self.incidents.last_mut().filter(|incident| incident.end.is_none()) {
            let until = at.max(open.since);
            open.end = Some((until, format!("{host} has a leader again")));
            let summary = open.problem.summary.clone();
            return Some(LeaderLoss {
                incident: open.id.clone(),
                summary,
                since: open.since,
                until,
            });
        }
        let problem = match &self.stall {
            Some(cause) => jaco_why::stalled(host.as_str(), cause),
            None => jaco_why::no_leader(state, host.as_str(), &BTreeSet::new()),
        };
        self.incidents.push(Incident::new(format!("{host}-{}", at.0), problem, at));
        None
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.has_leader
    }
}
