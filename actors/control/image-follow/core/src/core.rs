//! [`ImageFollowCore`]: stores each input, then derives the look-ups and the proposal that are due.

use crate::lookups::Lookups;
use crate::settings::{CLOCK_CHECK_INTERVAL, PROPOSAL_RETRY};
use crate::watch::must_record;
use crate::{Effect, Input};
use jaco_kit_core::{Core, Mono, Now, OpId, OpIds, Restart};
use jaco_model::command::{TagChange, TagStep};
use jaco_model::{Millis, WallMs};
use jaco_state::State;
use std::sync::Arc;

/// Follows the image tags of all deployments while this member leads.
#[derive(Debug, Default)]
pub struct ImageFollowCore {
    ops: OpIds,
    state: Arc<State>,
    /// `None` unless this member leads.
    term: Option<Term>,
    deadline: Option<Mono>,
}

/// The memory of a leader that its term ends.
#[derive(Debug, Default)]
struct Term {
    lookups: Lookups,
    proposal: Option<(OpId, TagChange)>,
    /// The time before which nothing is proposed, after a proposal has failed.
    retry_at: Option<Mono>,
}

impl ImageFollowCore {
    fn store(&mut self, now: Now, input: Input) {
        let time = self.cluster_time(now);
        match (input, &mut self.term) {
            (Input::StateChanged(state), term) => {
                let is_same = state.image_follows.ptr_eq(&self.state.image_follows)
                    && state.revisions.ptr_eq(&self.state.revisions)
                    && state.credentials.ptr_eq(&self.state.credentials);
                if let Some(term) = term
                    && !is_same
                {
                    term.lookups.update(&state);
                }
                self.state = state;
            }
            (Input::Leadership(true), term) => {
                term.get_or_insert_default().lookups.update(&self.state);
            }
            (Input::Leadership(false), term) => *term = None,
            (Input::LookedUp { op, result }, Some(term)) => term.lookups.finish(op, result, time),
            (Input::Proposed { op, result }, Some(term)) => {
                term.end_proposal(op, result.is_ok(), now.mono);
            }
            (Input::LookedUp { .. } | Input::Proposed { .. }, None) => {}
        }
    }

    fn cluster_time(&self, now: Now) -> WallMs {
        self.state.cluster_time().max(WallMs(now.wall.0))
    }
}

impl Term {
    /// Keeps the result of a look-up that could not be written, unless there is a newer one.
    fn end_proposal(&mut self, op: OpId, has_succeeded: bool, now: Mono) {
        let Some((_, change)) = self.proposal.take_if(|(pending, _)| *pending == op) else {
            return;
        };
        if has_succeeded {
            return;
        }
        self.retry_at = Some(now.plus(PROPOSAL_RETRY));
        if change.step != TagStep::Advance {
            let key = (change.deployment.clone(), change.reference.clone());
            self.lookups.results.entry(key).or_insert(change);
        }
    }

    /// Results come first, so that an update takes the newest digest.
    fn next_change(&mut self, state: &State, now: WallMs) -> Option<TagChange> {
        while let Some((_, change)) = self.lookups.results.pop_first() {
            let image = state.followed_image(&change.deployment, &change.reference);
            if image.is_some_and(|image| must_record(&image, &change.step, now)) {
                return Some(change);
            }
        }
        next_advance(state, now)
    }
}

fn next_advance(state: &State, now: WallMs) -> Option<TagChange> {
    let follows = state.image_follows.values();
    let behind =
        follows.filter(|follow| follow.tags.values().any(|tag| tag.behind_since.is_some()));
    let images = behind.flat_map(|follow| state.followed_images(&follow.deployment));
    // An update that has its backups goes first, because any other revision would void them.
    let ready = images.filter(|image| image.can_advance(now));
    let image = ready.min_by_key(|image| image.tag.backups.is_empty())?;
    Some(TagChange {
        deployment: image.deployment().clone(),
        reference: image.reference.to_owned(),
        version: image.tag.version,
        step: TagStep::Advance,
    })
}

impl Core for ImageFollowCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        self.step_all(now, vec![input])
    }

    fn step_all(&mut self, now: Now, inputs: Vec<Input>) -> Vec<Effect> {
        for input in inputs {
            self.store(now, input);
        }
        self.wake(now)
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.deadline = None;
        let time = self.cluster_time(now);
        let Some(term) = &mut self.term else { return Vec::new() };
        let mut effects = term.lookups.start_due(time, &mut self.ops);
        term.retry_at.take_if(|retry_at| *retry_at <= now.mono);
        if term.proposal.is_none()
            && term.retry_at.is_none()
            && let Some(change) = term.next_change(&self.state, time)
        {
            let op = self.ops.next_id();
            term.proposal = Some((op, change.clone()));
            effects.push(Effect::Propose { op, change });
        }
        let next_lookup = term.lookups.next_due().map(|(due, _)| {
            let wait = Millis(due.0.saturating_sub(time.0)).std();
            now.mono.plus(wait.min(CLOCK_CHECK_INTERVAL))
        });
        self.deadline = next_lookup.into_iter().chain(term.retry_at).min();
        effects
    }

    fn deadline(&self) -> Option<Mono> {
        self.deadline
    }
}

impl Restart for ImageFollowCore {
    fn resume(&mut self, _now: Now, epoch: u32) {
        self.ops = OpIds::of_epoch(epoch);
    }
}
