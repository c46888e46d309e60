//! [`FollowCore`]: keeps a checker for each follow that may act, and a branch for each source.

use crate::branch::{Branch, Demand};
use crate::checker::Checker;
use crate::settings::CHECKS_MAX;
use crate::turn::Turn;
use crate::{Effect, Input};
use jaco_kit_core::{Core, Mono, Now, OpId, OpIds, Restart};
use jaco_model::command::FollowFinding;
use jaco_model::entity::FollowSource;
use jaco_model::{DeploymentName, ErrorCode};
use jaco_state::State;
use jaco_views::FollowPolls;
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

/// The core of the follows of git branches.
#[derive(Debug, Default)]
pub struct FollowCore {
    state: Arc<State>,
    leads: bool,
    checkers: BTreeMap<DeploymentName, Checker>,
    branches: BTreeMap<FollowSource, Branch>,
    published: FollowPolls,
    turn: Turn,
}

impl Core for FollowCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        self.turn.now = now;
        match input {
            Input::StateChanged(state) => self.state = state,
            Input::Leadership(leads) => self.leads = leads,
            Input::Answered { op, head } => {
                for branch in self.branches.values_mut() {
                    branch.receive(&mut self.turn, op, &head);
                }
            }
            Input::Checked { op, finding } => self.finish_check(op, finding),
        }
        self.wake(now)
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.turn.now = now;
        self.turn.deadline = None;
        let void = self.remove_void_checkers();
        if self.leads {
            self.add_checkers(void);
        }
        self.advance();
        self.publish();
        mem::take(&mut self.turn.effects)
    }

    fn deadline(&self) -> Option<Mono> {
        self.turn.deadline
    }

    fn check_invariants(&self) {
        assert!(self.leads || self.branches.is_empty(), "only the leader polls");
        assert!(self.n_checks() <= CHECKS_MAX, "too many agents run");
    }
}

impl Restart for FollowCore {
    fn resume(&mut self, _: Now, epoch: u32) {
        self.turn.ops = OpIds::of_epoch(epoch);
        self.turn.effects = vec![Effect::ReleaseAll, Effect::Publish(FollowPolls::new())];
    }
}

impl FollowCore {
    fn finish_check(&mut self, op: OpId, finding: Option<FollowFinding>) {
        let mut checkers = self.checkers.values_mut();
        let Some(checker) = checkers.find(|checker| checker.running_check() == Some(op)) else {
            return;
        };
        // Only the agent can tell that a pack is damaged.
        if let Some(FollowFinding::Delayed(fault)) = &finding
            && fault.code == ErrorCode::RepositoryUnavailable
            && let Some(branch) = self.branches.get_mut(checker.source())
        {
            branch.release_pack(&mut self.turn);
        }
        checker.finish(&mut self.turn, finding);
    }

    /// Removes the checkers whose outcomes the state machine would refuse, and ends their agents.
    fn remove_void_checkers(&mut self) -> BTreeMap<DeploymentName, Checker> {
        let now = self.turn.cluster_time();
        let (kept, void): (BTreeMap<_, _>, _) =
            mem::take(&mut self.checkers).into_iter().partition(|(name, checker)| {
                self.leads && self.state.follow_basis(name, now) == Some(checker.basis())
            });
        self.checkers = kept;
        for op in void.values().filter_map(Checker::running_check) {
            self.turn.release(op);
        }
        void
    }

    fn add_checkers(&mut self, mut void: BTreeMap<DeploymentName, Checker>) {
        for (name, follow) in &self.state.follows {
            if self.checkers.contains_key(name) {
                continue;
            }
            let Some(basis) = self.state.follow_basis(name, self.turn.cluster_time()) else {
                continue;
            };
            let mut checker = Checker::new(follow.clone(), basis);
            if let Some(earlier) = void.remove(name) {
                checker.succeed(earlier);
            }
            let branch = self.branches.entry(checker.source().clone()).or_default();
            // The person who has caused this check may have pushed just before.
            if follow.due.is_some() && follow.outage.is_none() {
                branch.reset(&mut self.turn);
            }
            self.checkers.insert(name.clone(), checker);
        }
    }

    fn advance(&mut self) {
        let mut room = CHECKS_MAX.saturating_sub(self.n_checks());
        let FollowCore { state, checkers, branches, turn, .. } = self;
        branches.retain(|source, branch| {
            let own =
                Vec::from_iter(checkers.values_mut().filter(|checker| checker.source() == source));
            let Some(every) = own.iter().map(|checker| checker.every()).min() else {
                branch.reset(turn);
                return false;
            };
            let mut demand = Demand::None;
            for checker in own {
                demand = demand.max(checker.advance(turn, state, branch, &mut room));
            }
            branch.advance(turn, source, every, demand);
            true
        });
    }

    fn n_checks(&self) -> usize {
        self.checkers.values().filter_map(Checker::running_check).count()
    }

    fn publish(&mut self) {
        let polls = FollowPolls::from_iter(self.checkers.iter().filter_map(|(name, checker)| {
            Some((name.clone(), self.branches.get(checker.source())?.last_poll()?))
        }));
        if polls != self.published {
            self.published.clone_from(&polls);
            self.turn.effects.push(Effect::Publish(polls));
        }
    }
}
