//! Records the look-ups of followed tags, and keeps the records in step with revisions and rollbacks.
//!
//! Tested by the tests of `jaco_image_follow_core`.

use super::image_update;
use crate::apply::{Tx, replay};
use jaco_model::command::{Reply, TagChange, TagStep};
use jaco_model::entity::{
    FollowDuty, FollowOutage, FollowedTag, ImageFollow, RevisionRecord, SkippedDigest,
};
use jaco_model::error::PullReason;
use jaco_model::image::short_digest;
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, WallMs};
use std::collections::{BTreeMap, BTreeSet};

/// The number of rolled back digests that stay for each tag.
const SKIPPED_KEPT: usize = 16;

/// The wait before another update after a failed pull. Each one may stop services and take backups.
const PULL_RETRY_DELAY: Millis = Millis::secs(3_600);

pub(in crate::apply) fn change(tx: &mut Tx<'_>, change: &TagChange) -> Reply {
    let TagChange { deployment: name, reference, version, step } = change;
    let now = tx.now;
    let image = tx.state.followed_image(name, reference);
    let Some(image) = image.filter(|image| image.tag.version == *version) else {
        return Reply::Done;
    };
    match step {
        TagStep::Found(digest) => {
            let is_running = image.runs(digest);
            update_tag(tx, name, reference, |tag| record_head(tag, digest, is_running, now));
        }
        TagStep::Inspected { digest, layouts } => {
            let is_running = image.runs(digest);
            let running = image.record.digests_of(reference);
            let mut known = image.tag.layouts.clone();
            known.extend(layouts.clone());
            known.retain(|own, _| own == digest || running.values().any(|pinned| pinned == own));
            update_tag(tx, name, reference, |tag| {
                tag.layouts = known;
                record_head(tag, digest, is_running, now);
            });
        }
        TagStep::Failed { fault, limited_until } => update_tag(tx, name, reference, |tag| {
            tag.checked_at = now;
            tag.outage = Some(continued(tag.outage.as_ref(), fault.clone(), now));
            tag.limited_until = *limited_until;
        }),
        TagStep::Advance => {
            if let Some(step) = image.next_step(now) {
                image_update::take_step(tx, name, reference, step);
            }
        }
    }
    Reply::Done
}

fn record_head(tag: &mut FollowedTag, digest: &str, is_running: bool, now: WallMs) {
    tag.checked_at = now;
    tag.head = Some(digest.to_owned());
    tag.outage = None;
    tag.limited_until = None;
    tag.retry_from.take_if(|from| *from <= now);
    if is_running || tag.skipped_head().is_some() {
        tag.due = None;
        end_update(tag);
        return;
    }
    tag.behind_since.get_or_insert(now);
    if tag.due.is_some() {
        tag.due = Some(FollowDuty::Apply);
    }
}

/// Returns an outage with this error, which has lasted since the `earlier` one began.
pub(in crate::apply) fn continued(
    earlier: Option<&FollowOutage>,
    fault: Fault,
    now: WallMs,
) -> FollowOutage {
    FollowOutage { fault, since: earlier.map_or(now, |earlier| earlier.since) }
}

/// Forgets the update that was waiting. Its backups run on as ordinary ones.
fn end_update(tag: &mut FollowedTag) {
    tag.due.take_if(|duty| *duty == FollowDuty::Apply);
    tag.behind_since = None;
    tag.backups.clear();
    tag.update_failure = None;
    tag.retry_from = None;
}

/// Brings the record in line with the revision that has just replaced `before`.
pub(in crate::apply) fn on_revision(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    before: Option<&RevisionRecord>,
) {
    let Some(current) = tx.state.current(name).cloned() else { return };
    let settings = current.spec.followed_images();
    let mut follow = match tx.state.image_follows.get(name) {
        Some(stored) => ImageFollow::clone(stored),
        None if settings.is_empty() => return,
        None => ImageFollow { deployment: name.clone(), pause: None, tags: BTreeMap::new() },
    };
    let earlier_settings = before.map(|record| record.spec.followed_images()).unwrap_or_default();
    for (reference, setting) in &settings {
        let tag = follow.tags.entry(reference.clone()).or_default();
        let earlier_setting = earlier_settings.get(reference);
        tag.is_confined |= earlier_setting.is_none() && !tx.rights().deploys_all();
        // The data may change before the update gets its turn again.
        tag.backups.clear();
        let digests = current.digests_of(reference);
        let is_pinned_anew = before.is_none_or(|record| record.digests_of(reference) != digests);
        let has_only_earlier_digests = before.is_some_and(|record| {
            let earlier = BTreeSet::from_iter(record.digests_of(reference).into_values());
            digests.values().all(|digest| earlier.contains(digest))
        });
        let keeps_skipped_head = has_only_earlier_digests && !tx.state.predates(replay::APPROVALS);
        let is_set_anew = earlier_setting != Some(setting);
        if is_pinned_anew || before.is_some_and(|record| record.spec != current.spec) {
            tag.approved = None;
        }
        if is_set_anew {
            tag.checked_at = tx.now;
        }
        if is_pinned_anew || is_set_anew {
            tag.version = tx.index;
            tag.skipped.retain(|skipped| digests.values().any(|digest| *digest != skipped.digest));
            // The revision may have a newer image than the last look-up has found.
            if !keeps_skipped_head || tag.skipped_head().is_none() {
                tag.head = None;
            }
            end_update(tag);
        }
    }
    // A rollback may bring back a tag, and must find its pause and its skipped digests.
    let records = tx.state.kept_records(name);
    let kept =
        BTreeSet::from_iter(records.flat_map(|record| record.spec.followed_images().into_keys()));
    follow.tags.retain(|reference, _| kept.contains(reference));
    if follow.tags.is_empty() {
        tx.state.take::<ImageFollow>(name);
    } else {
        tx.state.put(follow);
    }
}

/// Skips the digests that the current revision, a rollback, has replaced. Only an automatic rollback
/// has a `cause`.
pub(in crate::apply) fn note_rollback(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    cause: Option<&Fault>,
) {
    let previous = tx.state.deployments.get(name).and_then(|deployment| deployment.previous);
    let undone = previous.and_then(|number| tx.state.revision(name, number)).cloned();
    let Some((undone, current)) = undone.zip(tx.state.current(name).cloned()) else { return };
    let ending = match cause {
        Some(cause) => format!(": {}", cause.message),
        None => format!(" by {}", tx.identity),
    };
    let now = tx.now;
    let may_pass = !tx.state.predates(replay::APPROVALS) && cause.is_some_and(is_registry_outage);
    for (reference, setting) in &current.spec.followed_images() {
        let restored = BTreeSet::from_iter(current.digests_of(reference).into_values());
        let replaced = BTreeSet::from_iter(undone.digests_of(reference).into_values());
        // A digest that only some services keep would be given to the others again.
        let is_undone = |digest: &&str| restored.iter().any(|other| other != digest);
        if restored == replaced {
            continue;
        }
        for digest in replaced.into_iter().filter(is_undone) {
            let message = format!("image {} was rolled back{ending}", short_digest(digest));
            let reason = Fault::new(ErrorCode::RolledBack, message).with("revision", undone.number);
            if may_pass && !setting.notify {
                update_tag(tx, name, reference, |tag| postpone(tag, digest, reason, now));
                continue;
            }
            let skipped =
                SkippedDigest { digest: digest.to_owned(), has_failed: cause.is_some(), reason };
            update_tag(tx, name, reference, |tag| skip(tag, skipped));
        }
    }
}

/// Returns true if a pull has failed for a cause that says nothing about the image. A pull that has
/// taken too long has no `reason`.
fn is_registry_outage(cause: &Fault) -> bool {
    cause.code == ErrorCode::ImagePullFailed
        && (cause.reason().is_none() || cause.pull_reason().is_some_and(PullReason::is_outage))
}

/// Has the update repeated later, in the same way as one whose backup has failed.
fn postpone(tag: &mut FollowedTag, digest: &str, fault: Fault, now: WallMs) {
    tag.head = Some(digest.to_owned());
    tag.update_failure = Some(FollowOutage { fault, since: now });
    tag.retry_from = Some(now.after(PULL_RETRY_DELAY));
}

fn skip(tag: &mut FollowedTag, skipped: SkippedDigest) {
    tag.head = Some(skipped.digest.clone());
    tag.skipped.retain(|earlier| earlier.digest != skipped.digest);
    tag.skipped.push(skipped);
    if tag.skipped.len() > SKIPPED_KEPT {
        tag.skipped.remove(0);
    }
}

pub(in crate::apply) fn pause(tx: &mut Tx<'_>, name: &DeploymentName, cause: &str) {
    update(tx, name, |follow| follow.pause = Some(cause.to_owned()));
}

/// Ends a pause, and has each tag looked up now.
pub(in crate::apply) fn resume(tx: &mut Tx<'_>, name: &DeploymentName) {
    let version = tx.index;
    let has_approvals = !tx.state.predates(replay::APPROVALS);
    update(tx, name, |follow| {
        follow.pause = None;
        for tag in follow.tags.values_mut() {
            look_up_now(tag, version);
            if !has_approvals {
                tag.skipped.clear();
            }
        }
    });
}

pub(in crate::apply) fn look_up_now(tag: &mut FollowedTag, version: u64) {
    end_update(tag);
    tag.version = version;
    tag.due = Some(FollowDuty::Check);
    tag.outage = None;
}

pub(in crate::apply) fn update_tag(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    reference: &str,
    change: impl FnOnce(&mut FollowedTag),
) {
    update(tx, name, |follow| {
        if let Some(tag) = follow.tags.get_mut(reference) {
            change(tag);
        }
    });
}

fn update(tx: &mut Tx<'_>, name: &DeploymentName, change: impl FnOnce(&mut ImageFollow)) {
    let Some(stored) = tx.state.image_follows.get(name) else { return };
    let mut follow = ImageFollow::clone(stored);
    change(&mut follow);
    tx.put_worded(name, follow);
}
