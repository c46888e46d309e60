//! [`Watch`]: one tag of one deployment, with the time at which it wants its next look-up.

use crate::settings::{LONG_GAP, NEW_OUTAGE, RETRY_MAX, RETRY_MIN};
use jaco_model::command::TagStep;
use jaco_model::entity::{FollowDuty, FollowedTag};
use jaco_model::error::PullReason;
use jaco_model::image::{HUB, is_under};
use jaco_model::spec::FollowImage;
use jaco_model::timetable::Timetable;
use jaco_model::{ContentId, Millis, WallMs};
use jaco_state::{FollowedImage, State};
use std::collections::BTreeSet;

/// A followed tag that is not paused.
#[derive(Debug)]
pub(crate) struct Watch {
    pub(crate) query: Query,
    pub(crate) tag: FollowedTag,
    setting: FollowImage,
    /// The start of this leader's last look-up.
    asked_at: Option<WallMs>,
    /// The version of the tag at that time.
    asked_version: Option<u64>,
    /// The next time of the schedule.
    scheduled_at: Option<WallMs>,
}

/// The facts that decide the answer of a registry. Watches with equal ones share a look-up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Query {
    pub(crate) reference: String,
    pub(crate) platform: Option<String>,
    /// The user and the secret of each credential.
    logins: BTreeSet<(String, ContentId)>,
}

impl Watch {
    /// Takes over the last look-up of the `earlier` watch, unless that had another setting.
    pub(crate) fn new(state: &State, image: &FollowedImage<'_>, earlier: Option<Watch>) -> Watch {
        let query = Query::of(state, image);
        let tag = image.tag.clone();
        let setting = image.setting.clone();
        match earlier {
            Some(earlier) if earlier.setting == setting && earlier.asked_at.is_some() => {
                Watch { query, tag, ..earlier }
            }
            Some(_) | None => {
                let scheduled_at = next_time(&setting, tag.checked_at);
                Watch { query, tag, setting, asked_at: None, asked_version: None, scheduled_at }
            }
        }
    }

    pub(crate) fn checked_at(&self) -> WallMs {
        self.asked_at.unwrap_or(self.tag.checked_at)
    }

    /// Returns true if a person waits for a look-up that has not begun.
    pub(crate) fn is_requested(&self) -> bool {
        self.tag.due == Some(FollowDuty::Check)
            && self.tag.outage.is_none()
            && self.asked_version != Some(self.tag.version)
    }

    /// Returns true if the look-ups have only just begun to fail, as after one slow answer.
    pub(crate) fn has_new_outage(&self) -> bool {
        let Some(outage) = &self.tag.outage else { return false };
        let may_pass = outage.fault.pull_reason().is_some_and(PullReason::is_outage);
        may_pass && self.checked_at() < outage.since.after(NEW_OUTAGE)
    }

    /// Returns the next time of the schedule, or that of an earlier retry.
    pub(crate) fn wanted_at(&self) -> Option<WallMs> {
        let Some(outage) = &self.tag.outage else { return self.scheduled_at };
        // Waiting for as long as the outage has lasted doubles the delay.
        let lasted = Millis(self.checked_at().0.saturating_sub(outage.since.0));
        let retry_at = self.checked_at().after(lasted.clamp(RETRY_MIN, RETRY_MAX));
        let earliest = self.scheduled_at.map_or(retry_at, |time| time.min(retry_at));
        Some(earliest).max(self.tag.limited_until)
    }

    pub(crate) fn mark_asked(&mut self, now: WallMs) {
        self.asked_at = Some(now);
        self.asked_version = Some(self.tag.version);
        self.scheduled_at = next_time(&self.setting, now);
    }

    /// Moves the last look-up out of the future, after cluster time was set back.
    pub(crate) fn adjust_to_clock(&mut self, now: WallMs) {
        if self.asked_at.is_some_and(|time| time > now.after(RETRY_MIN)) {
            self.asked_at = Some(now);
            self.scheduled_at = next_time(&self.setting, now);
        }
    }
}

fn next_time(setting: &FollowImage, after: WallMs) -> Option<WallMs> {
    Timetable::parse(&setting.schedule, &setting.timezone).ok()?.next_after(after)
}

impl Query {
    fn of(state: &State, image: &FollowedImage<'_>) -> Query {
        let credentials = state.credentials.values().filter(|credential| {
            let owner = credential.key.deployment.as_ref();
            owner.is_none_or(|owner| owner == image.deployment())
                && is_under(image.reference, &credential.key.registry)
        });
        let services = image.services();
        Query {
            reference: image.reference.to_owned(),
            platform: services.iter().find_map(|service| service.container.platform.clone()),
            logins: credentials
                .map(|credential| (credential.username.clone(), credential.content.clone()))
                .collect(),
        }
    }
}

/// Returns the host and port of a canonical reference.
pub(crate) fn registry_of(reference: &str) -> &str {
    reference.split('/').next().unwrap_or(reference)
}

/// Returns true if the result of a look-up is worth a log entry.
pub(crate) fn must_record(image: &FollowedImage<'_>, result: &TagStep, now: WallMs) -> bool {
    let tag = image.tag;
    // The next leader must keep the distance between two requests to Docker Hub.
    if registry_of(image.reference) == HUB {
        return true;
    }
    match (result, &tag.outage) {
        (TagStep::Found(digest), None) => {
            let is_known =
                tag.head.as_ref().map_or_else(|| image.runs(digest), |head| head == digest);
            let is_retry_due = tag.retry_from.is_some_and(|from| from <= now);
            let is_before_gap = next_time(image.setting, now) > Some(now.after(LONG_GAP));
            !is_known || is_before_gap || is_retry_due || tag.due == Some(FollowDuty::Check)
        }
        // The message may differ each time, as it does by the port of a connection.
        (TagStep::Failed { fault, limited_until }, Some(outage)) => {
            fault.reason() != outage.fault.reason() || *limited_until != tag.limited_until
        }
        _ => true,
    }
}
