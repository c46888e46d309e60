//! Routes inputs and effects of the core that follows image tags.

use crate::propose::Origin;
use crate::router::{EffectRouter, deliver};
use crate::step::{Delivery, Io, Step};
use jaco_image_follow_core::{Effect, Input};
use jaco_kit_core::Now;
use jaco_model::command::Command;
use jaco_model::entity::Follow;
use jaco_state::State;
use std::sync::Arc;

impl EffectRouter {
    /// Routes an effect of the core.
    pub fn from_image_follow(&mut self, now: Now, effect: Effect) -> Vec<Step> {
        match effect {
            Effect::Propose { op, change } => {
                let reply = |op, result| Delivery::ImageFollow(Input::Proposed { op, result });
                let identity = Follow::identity_of(&change.deployment);
                let command = Command::ChangeFollowedTag { change: Box::new(change) };
                self.propose_as(now, Origin::Core(op, reply), identity, command)
            }
            Effect::LookUp { op, lookup } => vec![Step::Io(Io::LookUpTag { op, lookup })],
            Effect::PublishChecks(checks) => vec![Step::Io(Io::PublishTagChecks(checks))],
        }
    }

    /// The core gets no input before the first state in which an image is followed.
    pub(crate) fn send_image_follow_state(&mut self, state: &Arc<State>) -> Vec<Step> {
        if !self.follows_images && state.image_follows.is_empty() {
            return Vec::new();
        }
        let mut steps = vec![send(Input::StateChanged(state.clone()))];
        if !self.follows_images {
            self.follows_images = true;
            steps.extend(self.send_image_follow_leadership());
        }
        steps
    }

    pub(crate) fn send_image_follow_leadership(&self) -> Option<Step> {
        self.follows_images.then(|| send(Input::Leadership(self.leads)))
    }
}

fn send(input: Input) -> Step {
    deliver(Delivery::ImageFollow(input))
}
