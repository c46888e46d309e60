//! Routes the effects of the follow core.

use crate::propose::Origin;
use crate::router::EffectRouter;
use crate::step::{Io, Step};
use jaco_follow_core::Effect;
use jaco_kit_core::Now;
use jaco_model::command::Command;

impl EffectRouter {
    /// Routes an effect of the follow core.
    pub fn from_follow(&mut self, now: Now, effect: Effect) -> Vec<Step> {
        match effect {
            Effect::Report(report) => {
                self.propose_own(now, Origin::Repeated, Command::ReportFollow { report })
            }
            other => vec![Step::Io(Io::Follow(other))],
        }
    }
}
