//! The steps of an image's update: its backups, and the revision that has only new digests.

use super::image_follow::{continued, update_tag};
use crate::apply::deploy::revisions::{RevisionContent, create_revision};
use crate::apply::deploy::{new_code, restart};
use crate::apply::{Tx, data, jobs};
use crate::rules::follow::image_follow::UpdateStep;
use crate::rules::follow::update_backups::not_backed_up;
use jaco_model::entity::{AuditType, GroupKey, ImagePin, RevisionStatus};
use jaco_model::image::familiar;
use jaco_model::{DeploymentName, Fault, Millis, ServiceName};
use std::collections::BTreeMap;

/// The shortest time between two attempts, each of which may pause the services for its backups.
const RETRY_DELAY: Millis = Millis::secs(300);

pub(in crate::apply) fn take_step(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    reference: &str,
    step: UpdateStep,
) {
    match step {
        UpdateStep::BackUp(groups) => match tx.atomically(|tx| start_backups(tx, &groups)) {
            Ok(backups) => update_tag(tx, name, reference, |tag| tag.backups = backups),
            Err(fault) => fail(tx, name, reference, fault),
        },
        UpdateStep::Fail(fault) => fail(tx, name, reference, fault),
        UpdateStep::Revise(pins) => revise(tx, name, reference, &pins),
    }
}

/// The backups count as requested, so retention does not replace them by those of the next days.
pub(in crate::apply) fn start_backups(
    tx: &mut Tx<'_>,
    groups: &[GroupKey],
) -> Result<Vec<u64>, Fault> {
    let start = |group: &GroupKey| {
        data::start_backup(tx, group).map_err(|cause| not_backed_up(group, &cause))
    };
    groups.iter().map(start).collect()
}

fn fail(tx: &mut Tx<'_>, name: &DeploymentName, reference: &str, fault: Fault) {
    let now = tx.now;
    update_tag(tx, name, reference, |tag| {
        tag.due = None;
        tag.backups.clear();
        tag.update_failure = Some(continued(tag.update_failure.as_ref(), fault, now));
        tag.retry_from = Some(now.after(RETRY_DELAY));
    });
}

fn revise(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    reference: &str,
    pins: &BTreeMap<ServiceName, ImagePin>,
) {
    let Some(before) = tx.state.current(name).cloned() else { return };
    let Some(pin) = pins.values().next() else { return };
    let mut images = before.images.clone();
    images.extend(pins.clone());
    restart::retry(tx, name);
    let content = RevisionContent {
        spec: before.spec.clone(),
        documents: before.documents.clone(),
        images,
        origin: None,
        restored_from: None,
        replaced: RevisionStatus::Superseded,
    };
    let revision = create_revision(tx, content);
    jobs::request_for_update(tx, name, |service| pins.contains_key(service));
    new_code::request_backups(tx, name, false);
    update_tag(tx, name, reference, |tag| tag.revision = Some(revision));
    let facts = [
        ("deployment", name.to_string()),
        ("revision", revision.to_string()),
        ("image", familiar(reference).to_owned()),
        ("digest", pin.digest.clone()),
    ];
    tx.audit(AuditType::Apply, &facts);
}
