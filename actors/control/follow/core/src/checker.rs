//! [`Checker`]: takes one follow from the head of its branch to a recorded outcome.
//!
//! | phase | event | next phase |
//! |---|---|---|
//! | idle | the head needs a check, nothing delays it, and its pack is there | checking |
//! | idle | the branch has gone away or come back; the fetch has failed | recording |
//! | checking | the agent ends | recording; idle if the state has that error already |
//! | recording | the outcome is lost | idle |
//! | any | the follow or its deployment changes | idle |

use crate::Effect;
use crate::branch::{Branch, Demand};
use crate::settings::{RECORD_WAIT, ROLLOUT_WAIT, retry_delay};
use crate::turn::Turn;
use jaco_kit_core::{Mono, OpId};
use jaco_model::Fault;
use jaco_model::command::{FollowBasis, FollowCheck, FollowFinding, FollowNews, FollowReport};
use jaco_model::entity::{Follow, FollowDuty, FollowSource};
use jaco_queries::is_backing_up_for;
use jaco_state::State;
use std::sync::Arc;
use std::time::Duration;

/// The leader's work for one follow.
#[derive(Debug)]
pub(crate) struct Checker {
    follow: Arc<Follow>,
    basis: FollowBasis,
    phase: Phase,
    /// The time since which a commit waits for its check.
    behind_since: Option<Mono>,
    retry: Option<Retry>,
}

#[derive(Debug)]
enum Phase {
    Idle,
    Checking { op: OpId, commit: String },
    Recording { until: Mono },
}

/// The back-off of one commit. Another commit does not wait for it.
#[derive(Debug)]
struct Retry {
    commit: String,
    failures: u32,
    at: Mono,
}

impl Checker {
    pub(crate) fn new(follow: Arc<Follow>, basis: FollowBasis) -> Checker {
        Checker { follow, basis, phase: Phase::Idle, behind_since: None, retry: None }
    }

    /// Takes over the timers of the checker of an earlier basis, unless the head has its outcome.
    pub(crate) fn succeed(&mut self, earlier: Checker) {
        if self.follow.outage.is_some() || !self.follow.backups.is_empty() {
            self.behind_since = earlier.behind_since;
        }
        if self.follow.outage.is_some() {
            self.retry = earlier.retry;
        }
    }

    pub(crate) fn basis(&self) -> FollowBasis {
        self.basis
    }

    pub(crate) fn source(&self) -> &FollowSource {
        &self.follow.settings.source
    }

    pub(crate) fn every(&self) -> Duration {
        self.follow.settings.every.std()
    }

    pub(crate) fn running_check(&self) -> Option<OpId> {
        match self.phase {
            Phase::Checking { op, .. } => Some(op),
            Phase::Idle | Phase::Recording { .. } => None,
        }
    }

    /// Takes the next step. `room` is the number of agents that may still start.
    pub(crate) fn advance(
        &mut self,
        turn: &mut Turn,
        state: &State,
        branch: &Branch,
        room: &mut usize,
    ) -> Demand {
        match self.phase {
            Phase::Checking { .. } => return Demand::Keep,
            Phase::Recording { until } if turn.waits_until(until) => return Demand::Keep,
            Phase::Idle | Phase::Recording { .. } => self.phase = Phase::Idle,
        }
        let Some(commit) = self.commit_to_check(turn, branch) else { return Demand::None };
        if self.is_delayed(turn, state, &commit) {
            return Demand::Keep;
        }
        match branch.pack() {
            None => return Demand::Fetch,
            Some(Err(fault)) => self.conclude(turn, commit, FollowFinding::of_error(fault, None)),
            Some(Ok(_)) if *room == 0 => {}
            Some(Ok(pack)) => {
                *room -= 1;
                let check = FollowCheck {
                    follow: self.follow.clone(),
                    basis: self.basis,
                    commit: commit.clone(),
                };
                let op = turn.start(|op| Effect::Check { op, pack: *pack, check });
                self.phase = Phase::Checking { op, commit };
            }
        }
        Demand::Keep
    }

    /// Reports a branch that has gone away or come back, or else returns a head that needs a check.
    fn commit_to_check(&mut self, turn: &mut Turn, branch: &Branch) -> Option<String> {
        match branch.head()? {
            Err(fault) => {
                let news = FollowNews::unreachable(fault);
                if self.outage().map(FollowNews::unreachable).as_ref() != Some(&news) {
                    self.report(turn, news);
                }
            }
            Ok(head) if self.follow.due.is_some() => return Some(head.clone()),
            Ok(_) if self.outage().is_some() => self.report(turn, FollowNews::Reachable),
            Ok(head) if self.follow.head.as_ref() != Some(head) => return Some(head.clone()),
            Ok(_) => self.behind_since = None,
        }
        None
    }

    fn is_delayed(&mut self, turn: &mut Turn, state: &State, commit: &str) -> bool {
        let behind_since = *self.behind_since.get_or_insert(turn.now.mono);
        if let Some(retry) = &self.retry
            && retry.commit == commit
            && turn.waits_until(retry.at)
        {
            return true;
        }
        if is_backing_up_for(state, &self.follow) {
            return true;
        }
        let name = &self.follow.deployment;
        // A comparison disturbs no rollout, and a person's `resume` means now.
        if state.is_follow_held(name) || self.follow.due == Some(FollowDuty::Apply) {
            return false;
        }
        state.is_rolling_out(name) && turn.waits_until(behind_since.plus(ROLLOUT_WAIT))
    }

    /// Takes the result of the running check.
    pub(crate) fn finish(&mut self, turn: &mut Turn, finding: Option<FollowFinding>) {
        let Phase::Checking { commit, .. } = std::mem::replace(&mut self.phase, Phase::Idle) else {
            return;
        };
        match finding {
            Some(finding) => self.conclude(turn, commit, finding),
            None => self.await_record(turn),
        }
    }

    fn conclude(&mut self, turn: &mut Turn, commit: String, finding: FollowFinding) {
        // Backups that cannot start are a failure too, which only the state machine finds.
        if matches!(finding, FollowFinding::Delayed(_) | FollowFinding::NeedsBackups(_)) {
            let earlier = self.retry.take().filter(|retry| retry.commit == commit);
            let failures = earlier.map_or(1, |retry| retry.failures.saturating_add(1));
            let at = turn.now.mono.plus(retry_delay(self.every(), failures));
            turn.waits_until(at);
            self.retry = Some(Retry { commit: commit.clone(), failures, at });
        }
        if let FollowFinding::Delayed(fault) = &finding
            && self.outage() == Some(fault)
            && self.follow.head.as_ref() == Some(&commit)
            && self.follow.backups.is_empty()
        {
            return;
        }
        self.report(turn, FollowNews::Checked { commit, finding });
    }

    fn outage(&self) -> Option<&Fault> {
        self.follow.outage.as_ref().map(|outage| &outage.fault)
    }

    fn report(&mut self, turn: &mut Turn, news: FollowNews) {
        let deployment = self.follow.deployment.clone();
        let report = FollowReport { deployment, basis: self.basis, news };
        turn.effects.push(Effect::Report(Box::new(report)));
        self.await_record(turn);
    }

    fn await_record(&mut self, turn: &mut Turn) {
        let until = turn.now.mono.plus(RECORD_WAIT);
        turn.waits_until(until);
        self.phase = Phase::Recording { until };
    }
}
