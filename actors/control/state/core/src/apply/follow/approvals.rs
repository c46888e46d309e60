//! `jaco follow approve`: lets one commit or image pass the one obstacle that its follow shows.

use super::image_follow::{look_up_now, update_tag};
use crate::Candidate;
use crate::apply::{Tx, follow, replay};
use crate::rules::follow::conditions::{approval_advice, next_approval};
use crate::rules::follow::image_follow::TagStatus;
use jaco_model::access::Rights;
use jaco_model::command::Reply;
use jaco_model::entity::{AuditType, DataChoice, Follow, FollowDuty, ImagePin};
use jaco_model::image::canonical_reference;
use jaco_model::view::{FollowState, FollowView};
use jaco_model::{DeploymentName, ErrorCode, Fault};
use std::collections::BTreeSet;

const OTHER_APPROVER: &str = "approve it on a node, or with a token that has that right";

pub(in crate::apply) fn approve(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    id: &str,
    choice: Option<&DataChoice>,
) -> Result<Reply, Fault> {
    let mut refusal = no_head(name);
    // Two tags can have one digest.
    for view in tx.state.follow_views(name, tx.now).iter().filter(|view| view.has_head(id)) {
        let outcome = match view.git {
            Some(_) => approve_commit(tx, name, view, choice),
            None if choice.is_some() => Err(flag_for_image()),
            None => approve_image(tx, name, view),
        };
        match outcome {
            Ok(()) => {
                let head = view.head.clone().unwrap_or_default();
                let mut facts = vec![("deployment", name.to_string()), ("head", head)];
                facts.extend(choice.map(|choice| ("flag", choice.to_string())));
                tx.audit(AuditType::FollowApprove, &facts);
                return Ok(Reply::Done);
            }
            Err(fault) => refusal = fault,
        }
    }
    Err(refusal)
}

fn approve_commit(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    view: &FollowView,
    choice: Option<&DataChoice>,
) -> Result<(), Fault> {
    let follow: &Follow = &tx.state.follows[name];
    let is_waiting = view.state == FollowState::Blocked
        && follow.due.is_none()
        && tx.state.follow_basis(name, tx.now).is_some();
    let advice = match approval_advice(follow) {
        Some(advice) if is_waiting => advice,
        Some(_) | None => return Err(not_waiting(view)),
    };
    let approval = next_approval(follow, choice).ok_or_else(|| wrong_choice(choice, &advice))?;
    check_lender(tx.rights(), &approval.widen(&Rights::default()))?;
    follow::update(tx, name, |follow| {
        follow::start_over(follow, FollowDuty::Apply);
        follow.approval = Some(approval);
    });
    Ok(())
}

/// Rejects an approval that would give a commit a right which the caller lacks.
fn check_lender(own: &Rights, lent: &Rights) -> Result<(), Fault> {
    let (code, right) = if lent.deploys_all() && !own.deploys_all() {
        (ErrorCode::Forbidden, "the scope `deploy`")
    } else if lent.privileged && !own.privileged {
        (ErrorCode::PrivilegedRequired, "the privileged right")
    } else {
        return Ok(());
    };
    let fault = Fault::new(code, format!("the commit needs {right}, which this token lacks"));
    Err(fault.with("hint", OTHER_APPROVER))
}

fn approve_image(tx: &mut Tx<'_>, name: &DeploymentName, view: &FollowView) -> Result<(), Fault> {
    let reference = canonical_reference(&view.source);
    let image = tx.state.followed_image(name, &reference).ok_or_else(|| no_head(name))?;
    let mut approved = image.tag.clone();
    match image.status(tx.now) {
        TagStatus::Skipped(head) => approved.skipped.retain(|skipped| skipped != head),
        TagStatus::Unapproved(_) => approved.approved.clone_from(&image.tag.head),
        _ => return Err(not_waiting(view)),
    }
    check_image_privilege(tx, name, &reference, image.tag.head.as_deref())?;
    look_up_now(&mut approved, tx.index);
    update_tag(tx, name, &reference, |tag| *tag = approved);
    Ok(())
}

/// Whoever chooses the image of a privileged service runs code with its privileges.
fn check_image_privilege(
    tx: &Tx<'_>,
    name: &DeploymentName,
    reference: &str,
    head: Option<&str>,
) -> Result<(), Fault> {
    if tx.rights().privileged || tx.state.predates(replay::ITEMISED_APPROVALS) {
        return Ok(());
    }
    let Some((current, head)) = tx.state.current(name).zip(head) else { return Ok(()) };
    let mut images = current.images.clone();
    for service in current.digests_of(reference).into_keys() {
        images.insert(service.clone(), ImagePin::registry(reference, head));
    }
    let no_volumes = BTreeSet::new();
    let update =
        Candidate { spec: &current.spec, images: Some(&images), privileged_volumes: &no_volumes };
    let checked = tx.state.check_unprivileged(update);
    checked.map_err(|fault| fault.with("hint", OTHER_APPROVER))
}

fn wrong_choice(choice: Option<&DataChoice>, advice: &str) -> Fault {
    let message = match choice {
        Some(_) => "the commit does not wait for that flag",
        None => "the commit needs a flag that says what becomes of the data",
    };
    Fault::new(ErrorCode::Usage, message).with("next", advice)
}

fn flag_for_image() -> Fault {
    Fault::new(ErrorCode::Usage, "the approval of an image takes no flag about data")
}

fn no_head(name: &DeploymentName) -> Fault {
    let message = format!("that id is not the newest commit or image that {name} follows");
    let hint = format!(
        "`jaco follow ls` shows what waits now; pass at least {} digits of it",
        FollowView::ID_DIGITS_MIN
    );
    Fault::new(ErrorCode::NotFound, message).with("kind", "head").with("hint", hint)
}

fn not_waiting(view: &FollowView) -> Fault {
    let message = format!(
        "the follow of {} is in the state {}, and waits for no approval",
        view.deployment, view.state
    );
    Fault::new(ErrorCode::RevisionConflict, message)
        .with("hint", "`jaco follow ls` says what to do")
}
