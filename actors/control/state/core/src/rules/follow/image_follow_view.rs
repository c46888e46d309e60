//! The row of a followed tag in `follow ls`. It is a rule because an approval reads these rows.

use super::conditions::approve_advice;
use super::image_follow::{FollowedImage, TagStatus};
use jaco_model::entity::Follow;
use jaco_model::image::{familiar, short_digest};
use jaco_model::view::{FollowState, FollowView};
use jaco_model::{ErrorCode, Fault, Revision, WallMs};

const APPLY_ADVICE: &str = "to update it, run `jaco apply` in the project";

impl FollowedImage<'_> {
    pub(crate) fn view(&self, now: WallMs) -> FollowView {
        let status = self.status(now);
        let (state, mut reason) = self.shown_state(&status);
        if let Some(reason) = &mut reason {
            reason.message = reason.message.replace(char::is_control, " ");
            let next = reason.details.entry("next".to_owned());
            next.or_insert_with(|| {
                format!("to look it up and update now: jaco follow resume {}", self.deployment())
            });
        }
        let head = self.tag.head.as_deref();
        // Of services that differ, one that lags is shown.
        let digests = self.record.digests_of(self.reference).into_values();
        let running = digests.min_by_key(|digest| Some(*digest) == head);
        FollowView {
            deployment: self.deployment().to_string(),
            source: familiar(self.reference).to_owned(),
            git: None,
            running: running.map(str::to_owned),
            head: head.or(running).map(str::to_owned),
            state,
            reason,
            checked_at: Some(self.tag.checked_at.to_string()),
            pending: self.tag.due.is_some()
                && matches!(status, TagStatus::Waiting | TagStatus::Ready(_)),
            stuck: self.is_stuck(&status, now),
            revision: self.shown_revision(&status).map(|revision| revision.0),
            operation: None,
        }
    }

    fn shown_state(&self, status: &TagStatus<'_>) -> (FollowState, Option<Fault>) {
        let is_own_revision = self.tag.revision == Some(self.record.number);
        match status {
            TagStatus::Paused(cause) => {
                (FollowState::Paused, Some(Fault::new(ErrorCode::Stopped, *cause)))
            }
            TagStatus::Retrying(fault) => (FollowState::Retrying, Some(Fault::clone(fault))),
            TagStatus::Current
                if is_own_revision && self.state.is_rolling_out(self.deployment()) =>
            {
                (FollowState::Applying, None)
            }
            TagStatus::Current => (FollowState::Current, None),
            TagStatus::Skipped(skipped) if self.has_failed() => {
                (FollowState::Failed, Some(self.with_approval_advice(&skipped.reason)))
            }
            TagStatus::Skipped(skipped) => {
                (FollowState::Held, Some(self.with_approval_advice(&skipped.reason)))
            }
            TagStatus::Outdated => {
                let message = "the tag has a new image, and follow_image only notifies";
                let reason = Fault::new(ErrorCode::RevisionConflict, message);
                (FollowState::Held, Some(reason.with("next", APPLY_ADVICE)))
            }
            TagStatus::Held(reason) => (FollowState::Held, Some(reason.clone())),
            TagStatus::Blocked(fault) => {
                (FollowState::Blocked, Some(fault.clone().with("next", APPLY_ADVICE)))
            }
            TagStatus::Unapproved(fault) => {
                (FollowState::Blocked, Some(self.with_approval_advice(fault)))
            }
            TagStatus::Waiting | TagStatus::Ready(_) => (FollowState::Applying, None),
        }
    }

    fn with_approval_advice(&self, reason: &Fault) -> Fault {
        let id = short_digest(self.tag.head.as_deref().unwrap_or_default());
        reason.clone().with("next", approve_advice(self.deployment(), id))
    }

    /// Returns the revision whose rollout decides the outcome of `follow resume`.
    fn shown_revision(&self, status: &TagStatus<'_>) -> Option<Revision> {
        match status {
            TagStatus::Current => self.tag.revision.filter(|own| *own == self.record.number),
            TagStatus::Outdated => Some(self.record.number),
            _ => None,
        }
    }

    fn has_failed(&self) -> bool {
        !self.setting.notify && self.tag.skipped_head().is_some_and(|skipped| skipped.has_failed)
    }

    /// A failure counts during an outage and during the next attempt too, so that neither ends its alert.
    fn is_stuck(&self, status: &TagStatus<'_>, now: WallMs) -> bool {
        let has_lasted = |since: WallMs| since.after(Follow::STUCK_AFTER) <= now;
        let mut failures = self.tag.outage.iter().chain(&self.tag.update_failure);
        match status {
            TagStatus::Paused(_) => false,
            TagStatus::Blocked(_) | TagStatus::Unapproved(_) => true,
            TagStatus::Held(_) => self.tag.behind_since.is_some_and(has_lasted),
            _ => self.has_failed() || failures.any(|failure| has_lasted(failure.since)),
        }
    }
}
