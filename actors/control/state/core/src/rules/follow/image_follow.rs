//! [`FollowedImage`]: the status of a followed tag, and the next step of its update.
//!
//! The leader asks for a step when the status has one, and the state machine reads the status again.
//! A step that is late or repeated therefore does no harm.
//!
//! Tested by the tests of `jaco_image_follow_core`.

use super::update_backups::UpdateBackups;
use crate::State;
use crate::apply::replay;
use jaco_model::access::Rights;
use jaco_model::data::{mount_tables, path_changes};
use jaco_model::entity::{
    Consent, FollowDuty, FollowedTag, GroupKey, ImagePin, RevisionRecord, RolloutState,
    SkippedDigest,
};
use jaco_model::spec::{FollowImage, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName, WallMs};
use std::collections::{BTreeMap, BTreeSet};

/// A tag that the current revision of a deployment follows.
#[derive(Clone, Copy, Debug)]
pub struct FollowedImage<'a> {
    pub(crate) state: &'a State,
    /// The current revision.
    pub record: &'a RevisionRecord,
    /// In canonical form.
    pub reference: &'a str,
    pub setting: &'a FollowImage,
    pub tag: &'a FollowedTag,
    /// The cause of a pause.
    pub pause: Option<&'a str>,
}

/// The status of a followed tag.
#[derive(Debug)]
pub(crate) enum TagStatus<'a> {
    Paused(&'a str),
    /// The look-up, a backup or a pull has failed.
    Retrying(&'a Fault),
    /// The head runs, or is being rolled out.
    Current,
    Skipped(&'a SkippedDigest),
    /// The head does not run, because of `notify`.
    Outdated,
    Held(Fault),
    Blocked(Fault),
    /// The head would take data from a service.
    Unapproved(Fault),
    /// A look-up, a rollout or an operation on data has yet to end.
    Waiting,
    Ready(UpdateStep),
}

/// The next step of an update.
#[derive(Debug)]
pub(crate) enum UpdateStep {
    BackUp(Vec<GroupKey>),
    /// Give up this attempt, because the backup of a group has failed.
    Fail(Fault),
    /// Make the revision with these new pins.
    Revise(BTreeMap<ServiceName, ImagePin>),
}

impl State {
    /// Returns the tags that a deployment follows.
    pub fn followed_images(&self, name: &DeploymentName) -> Vec<FollowedImage<'_>> {
        let Some(follow) = self.image_follows.get(name) else { return Vec::new() };
        let Some(record) = self.current(name) else { return Vec::new() };
        let settings = record.spec.followed_images();
        let pause = follow.pause.as_deref();
        let followed = follow.tags.iter().filter_map(|(reference, tag)| {
            let setting = *settings.get(reference)?;
            Some(FollowedImage { state: self, record, reference, setting, tag, pause })
        });
        followed.collect()
    }

    /// Finds one of [`State::followed_images`] by its canonical reference.
    pub fn followed_image(
        &self,
        name: &DeploymentName,
        reference: &str,
    ) -> Option<FollowedImage<'_>> {
        self.followed_images(name).into_iter().find(|image| image.reference == reference)
    }
}

impl<'a> FollowedImage<'a> {
    pub fn deployment(&self) -> &'a DeploymentName {
        &self.record.spec.name
    }

    /// Returns the services and jobs that have the reference.
    pub fn services(&self) -> Vec<&'a ServiceSpec> {
        self.record.spec.services_with_image(self.reference)
    }

    /// Returns true if all of them have this digest.
    pub fn runs(&self, digest: &str) -> bool {
        self.record.digests_of(self.reference).values().all(|pinned| *pinned == digest)
    }

    /// Returns the digests whose layouts are needed to judge `head`, and are not recorded.
    pub fn unread_digests(&self, head: &str) -> BTreeSet<String> {
        let is_skipped = self.tag.skipped.iter().any(|skipped| skipped.digest == head);
        let mut unread = BTreeSet::new();
        if self.state.predates(replay::APPROVALS) || self.setting.notify || is_skipped {
            return unread;
        }
        for (service, running) in self.record.digests_of(self.reference) {
            if running != head && self.record.has_data(&self.record.spec.services[service]) {
                unread.extend([running.to_owned(), head.to_owned()]);
            }
        }
        unread.retain(|digest| !self.tag.layouts.contains_key(digest));
        unread
    }

    pub(crate) fn next_step(&self, now: WallMs) -> Option<UpdateStep> {
        match self.status(now) {
            TagStatus::Ready(step) => Some(step),
            _ => None,
        }
    }

    /// The first condition that applies gives the status.
    pub(crate) fn status(&self, now: WallMs) -> TagStatus<'a> {
        let tag = self.tag;
        if let Some(cause) = self.pause {
            return TagStatus::Paused(cause);
        }
        if let Some(outage) = &tag.outage {
            return TagStatus::Retrying(&outage.fault);
        }
        if tag.due == Some(FollowDuty::Check) {
            return TagStatus::Waiting;
        }
        let pins = self.new_pins();
        if pins.is_empty() {
            return self.paused_rollout().map_or(TagStatus::Current, TagStatus::Held);
        }
        if let Some(skipped) = tag.skipped_head() {
            return TagStatus::Skipped(skipped);
        }
        if self.setting.notify {
            return TagStatus::Outdated;
        }
        if let Some(reason) = self.hold() {
            return TagStatus::Held(reason);
        }
        if tag.is_confined
            && let Err(fault) = self.state.check_pins(&Rights::default(), self.deployment(), &pins)
        {
            return TagStatus::Blocked(fault);
        }
        if let Some(status) = self.judge_data(&pins) {
            return status;
        }
        if let Some(failure) = &tag.update_failure
            && tag.retry_from.is_some()
        {
            return TagStatus::Retrying(&failure.fault);
        }
        self.step_towards(pins, now).map_or(TagStatus::Waiting, TagStatus::Ready)
    }

    /// Returns `None` if each path keeps its data under the new pins, or a person has approved them.
    fn judge_data(&self, pins: &BTreeMap<ServiceName, ImagePin>) -> Option<TagStatus<'a>> {
        let head = self.tag.head.as_ref()?;
        if self.tag.approved.as_ref() == Some(head) {
            return None;
        }
        if !self.unread_digests(head).is_empty() {
            let message = "the volumes of the new image are compared at the next look-up";
            return Some(TagStatus::Held(Fault::new(ErrorCode::RevisionConflict, message)));
        }
        let RevisionRecord { spec, images, .. } = self.record;
        let layout = |pin: Option<&ImagePin>| self.tag.layouts.get(&pin?.digest);
        let before = mount_tables(spec, |service| layout(images.get(service)));
        let after = mount_tables(spec, |service| layout(pins.get(service).or(images.get(service))));
        let mut changes =
            Vec::from_iter(path_changes(&before, &after).iter().map(ToString::to_string));
        for (name, pin) in pins {
            if spec.services.get(name).is_some_and(|service| self.record.has_data(service))
                && let Some((old, new)) = layout(images.get(name)).zip(layout(Some(pin)))
            {
                changes.extend(old.collation_change(new, name));
            }
        }
        if changes.is_empty() {
            return None;
        }
        Some(TagStatus::Unapproved(Consent::ask_about_data("the new image", &changes)))
    }

    /// Returns the head for each service that has another digest.
    fn new_pins(&self) -> BTreeMap<ServiceName, ImagePin> {
        let Some(head) = &self.tag.head else { return BTreeMap::new() };
        let changed = self.services().into_iter().filter_map(|service| {
            let old = self.record.images.get(&service.name).filter(|pin| pin.digest != *head)?;
            Some((service.name.clone(), ImagePin::registry(&old.reference, head)))
        });
        changed.collect()
    }

    fn hold(&self) -> Option<Fault> {
        let held = |cause: &str| Fault::new(ErrorCode::RevisionConflict, cause);
        if self.state.is_paused() {
            return Some(held("the cluster is paused").with("next", "jaco cluster resume"));
        }
        if self.tag.due.is_none()
            && let Some(reason) = self.paused_rollout()
        {
            return Some(reason);
        }
        if self.state.is_follow_held(self.deployment()) {
            return Some(held("the follow of the branch is held"));
        }
        None
    }

    fn paused_rollout(&self) -> Option<Fault> {
        let name = self.deployment();
        if !self.state.has_rollout(name, RolloutState::Paused) {
            return None;
        }
        let reason = Fault::new(ErrorCode::RolloutFailed, "a rollout is paused");
        Some(reason.with("next", self.state.ways_after_paused_rollout(name)))
    }

    fn step_towards(
        &self,
        pins: BTreeMap<ServiceName, ImagePin>,
        now: WallMs,
    ) -> Option<UpdateStep> {
        if self.is_deployment_busy() {
            return None;
        }
        let updated = Vec::from_iter(self.services().into_iter().map(|service| &service.name));
        match self.state.update_backups(&self.record.spec, &updated, &self.tag.backups, now) {
            UpdateBackups::Needed(groups) => Some(UpdateStep::BackUp(groups)),
            UpdateBackups::Busy(_) => None,
            UpdateBackups::Failed(fault) => Some(UpdateStep::Fail(fault)),
            UpdateBackups::Done => Some(UpdateStep::Revise(pins)),
        }
    }

    /// Returns true during a rollout that can end by itself, and during a restore or a move.
    fn is_deployment_busy(&self) -> bool {
        let name = self.deployment();
        let mut operations = self.state.open_operations();
        (self.state.is_rolling_out(name) && self.paused_rollout().is_none())
            || operations.any(|open| open.group.deployment == *name && open.replaces_data())
    }
}
