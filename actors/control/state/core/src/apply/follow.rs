//! The commands for follows, and the effect of other commands on them.
//!
//! Every change gives the record a new version, which voids the check in progress.
//!
//! Its modules have the other handlers for followed branches and image tags.

pub(super) mod approvals;
pub(super) mod image_follow;
pub(super) mod image_update;

use super::Tx;
use jaco_model::command::{
    FollowChange, FollowFinding, FollowNews, FollowReport, FollowedCommit, Reply,
};
use jaco_model::entity::{
    AuditType, Follow, FollowDuty, FollowHold, FollowOutage, FollowSettings, GroupKey, Refusal,
    RevisionRecord,
};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision, WallMs};

pub(super) fn change(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    change: &FollowChange,
) -> Result<Reply, Fault> {
    tx.live_deployment(name)?;
    let has_branch = tx.state.follows.contains_key(name);
    let has_images = !tx.state.followed_images(name).is_empty();
    let kind = match change {
        FollowChange::Add(settings) => return add(tx, name, settings),
        _ if !has_branch && !has_images => return Err(no_follow(name)),
        FollowChange::Remove if !has_branch => {
            let hint = "to stop following its images, remove follow_image from its files and apply";
            return Err(no_follow(name).with("hint", hint));
        }
        FollowChange::Approve { id, choice } => {
            return approvals::approve(tx, name, id, choice.as_ref());
        }
        FollowChange::Pause => {
            pause(tx, name, format!("paused by {}", tx.identity));
            AuditType::FollowPause
        }
        FollowChange::Resume => {
            update(tx, name, |follow| {
                start_over(follow, FollowDuty::Apply);
                follow.pause = None;
            });
            image_follow::resume(tx, name);
            AuditType::FollowResume
        }
        FollowChange::Remove => {
            tx.state.take::<Follow>(name);
            tx.mark_changed(name);
            AuditType::FollowRemove
        }
    };
    tx.audit(kind, &[("deployment", name.to_string())]);
    Ok(Reply::Done)
}

fn no_follow(name: &DeploymentName) -> Fault {
    Fault::new(ErrorCode::NotFound, format!("deployment \"{name}\" follows no branch"))
        .with("kind", "follow")
        .with_name(name)
        .with("hint", "`jaco follow ls` lists the follows")
}

fn add(tx: &mut Tx<'_>, name: &DeploymentName, settings: &FollowSettings) -> Result<Reply, Fault> {
    crate::check_follow_rights(tx.rights(), &settings.rights)?;
    let follow = Follow {
        deployment: name.clone(),
        settings: settings.clone(),
        token: tx.token().cloned(),
        version: tx.index,
        pause: None,
        hold: Some(new_hold(format!("{} has added the follow", tx.identity), None)),
        head: None,
        due: Some(FollowDuty::Check),
        tried: None,
        refusal: None,
        revision: None,
        outage: None,
        approval: None,
        backups: Vec::new(),
        unfollowed: Vec::new(),
    };
    tx.state.put(follow);
    tx.mark_changed(name);
    let facts = [
        ("deployment", name.to_string()),
        ("url", settings.source.url.clone()),
        ("branch", settings.source.branch.clone()),
        ("scopes", settings.rights.scope_names().join(",")),
        ("allows_privileged", settings.rights.privileged.to_string()),
    ];
    tx.audit(AuditType::FollowAdd, &facts);
    Ok(Reply::Done)
}

fn pause(tx: &mut Tx<'_>, name: &DeploymentName, cause: String) {
    image_follow::pause(tx, name, &cause);
    update(tx, name, |follow| follow.pause = Some(cause));
}

/// Pauses all follows, because their branches and tags may be far ahead of the restored data.
pub(super) fn pause_after_restore(tx: &mut Tx<'_>) {
    for name in tx.state.deployments.clone().keys() {
        pause(tx, name, "the cluster was restored from a backup".to_owned());
    }
}

/// Lets the revision that a person has just made stand. `deed` completes "NAME has …".
pub(super) fn hold(tx: &mut Tx<'_>, name: &DeploymentName, deed: &str) {
    let cause = format!("{} has {deed}", tx.identity);
    update(tx, name, |follow| {
        let earlier = follow.hold.take();
        start_over(follow, FollowDuty::Check);
        // It was given for a change of the revision before.
        follow.approval = None;
        follow.hold = Some(match earlier {
            Some(earlier) => FollowHold { cause, difference: None, ..earlier },
            None => new_hold(cause, follow.head.clone()),
        });
    });
}

/// Fails the follow if the automatic rollback of the revision `undone` has undone its commit.
pub(super) fn note_rollback(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    undone: Revision,
    cause: &Fault,
) {
    let undone_commit = tx.state.revision(name, undone).map(|record| &record.commit);
    let has_other_commit = tx.state.current(name).map(|record| &record.commit) != undone_commit;
    let cause = cause.message.replace(char::is_control, " ");
    let message = format!("revision {undone} was rolled back: {cause}");
    let fault = Fault::new(ErrorCode::RolledBack, message).with("revision", undone);
    update(tx, name, |follow| {
        if follow.hold.is_some() {
            // The restored revision may be that of the head.
            follow.due = Some(FollowDuty::Check);
        } else if has_other_commit || follow.revision == Some(undone) {
            follow.refusal.get_or_insert(Refusal::Failed(fault));
        }
    });
}

/// Gives an apply the rights of its follow, unless its check is void. Returns true if a person has
/// asked for the apply.
pub(super) fn admit(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    followed: &FollowedCommit,
) -> Result<bool, Fault> {
    let follow = tx.state.checked_follow(name, followed.basis, tx.now)?.clone();
    if tx.state.is_follow_held(name) {
        let message = format!("the follow of \"{name}\" is held");
        return Err(Fault::new(ErrorCode::RevisionConflict, message));
    }
    tx.rights = follow.approval_of(&followed.result).widen(&follow.settings.rights);
    Ok(follow.due == Some(FollowDuty::Apply))
}

pub(super) fn record_applied(tx: &mut Tx<'_>, name: &DeploymentName, followed: &FollowedCommit) {
    record_running(tx, name, &followed.commit, &followed.result, &followed.unfollowed);
}

/// Ends the check of a commit whose revision waits for an upgrade of data.
pub(super) fn await_upgrade(tx: &mut Tx<'_>, name: &DeploymentName, followed: &FollowedCommit) {
    update(tx, name, |follow| {
        end_check(follow, &followed.commit);
        follow.refusal = None;
        follow.approval = None;
        follow.tried = Some(followed.result.clone());
    });
}

/// Fails the follow if it still has the commit whose upgrade has failed. It does not try that again by
/// itself, because each attempt may stop the database.
pub(super) fn note_failed_upgrade(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    followed: &FollowedCommit,
    cause: &Fault,
) {
    let cause = cause.message.replace(char::is_control, " ");
    let message = format!("the upgrade of its data has failed: {cause}");
    update(tx, name, |follow| {
        if follow.tried.as_ref() == Some(&followed.result) {
            follow.refusal =
                Some(Refusal::Failed(Fault::new(ErrorCode::DataUpgradeFailed, message)));
        }
    });
}

/// Records that the current revision has the files of a commit.
fn record_running(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    commit: &str,
    result: &str,
    unfollowed: &[String],
) {
    let Some(current) = tx.state.current(name).cloned() else { return };
    if current.commit.is_none() {
        let commit = Some(commit.to_owned());
        tx.state.put(RevisionRecord { commit, ..RevisionRecord::clone(&current) });
    }
    update(tx, name, |follow| {
        end_check(follow, commit);
        follow.hold = None;
        follow.refusal = None;
        follow.approval = None;
        follow.tried = Some(result.to_owned());
        follow.revision = Some(current.number);
        follow.unfollowed = unfollowed.to_vec();
    });
}

pub(super) fn report(tx: &mut Tx<'_>, report: &FollowReport) -> Result<Reply, Fault> {
    let name = &report.deployment;
    let now = tx.now;
    tx.state.checked_follow(name, report.basis, now)?;
    match &report.news {
        FollowNews::Unreachable(fault) => update(tx, name, |follow| set_outage(follow, fault, now)),
        FollowNews::Reachable => update(tx, name, |follow| follow.outage = None),
        FollowNews::Checked { commit, finding } => record_finding(tx, name, commit, finding),
    }
    Ok(Reply::Done)
}

fn record_finding(tx: &mut Tx<'_>, name: &DeploymentName, commit: &str, finding: &FollowFinding) {
    let now = tx.now;
    match finding {
        FollowFinding::Tried => update(tx, name, |follow| end_check(follow, commit)),
        FollowFinding::Matches { result, unfollowed } => {
            record_running(tx, name, commit, result, unfollowed);
        }
        FollowFinding::Differs(difference) => {
            update(tx, name, |follow| record_difference(follow, commit, difference, now));
        }
        FollowFinding::Refused { refusal, .. } if tx.state.is_follow_held(name) => {
            let (Refusal::Failed(difference) | Refusal::Blocked(difference)) = refusal;
            update(tx, name, |follow| record_difference(follow, commit, difference, now));
        }
        FollowFinding::Refused { result, refusal } => update(tx, name, |follow| {
            end_check(follow, commit);
            follow.tried.clone_from(result);
            follow.refusal = Some(refusal.clone());
        }),
        FollowFinding::Delayed(fault) => update(tx, name, |follow| {
            postpone_check(follow, commit);
            set_outage(follow, fault, now);
        }),
        FollowFinding::NeedsBackups(groups) => start_backups(tx, name, commit, groups),
    }
}

/// The failure of earlier backups stays, so that it raises an alert if it lasts.
fn start_backups(tx: &mut Tx<'_>, name: &DeploymentName, commit: &str, groups: &[GroupKey]) {
    let now = tx.now;
    let started = tx.atomically(|tx| image_update::start_backups(tx, groups));
    update(tx, name, |follow| {
        postpone_check(follow, commit);
        follow.tried = None;
        follow.refusal = None;
        match started {
            Ok(backups) => {
                follow.backups = backups;
                follow.outage.take_if(|outage| outage.fault.code != ErrorCode::BackupFailed);
            }
            Err(fault) => set_outage(follow, &fault, now),
        }
    });
}

fn postpone_check(follow: &mut Follow, commit: &str) {
    follow.head = Some(commit.to_owned());
    follow.due.get_or_insert(FollowDuty::Check);
    follow.backups.clear();
}

/// A hold for a paused rollout is stored from now on, so that the commit still waits for a person
/// once the rollout goes on.
fn record_difference(follow: &mut Follow, commit: &str, difference: &Fault, now: WallMs) {
    let head = follow.head.clone();
    let hold = follow.hold.get_or_insert_with(|| new_hold("a rollout was paused".to_owned(), head));
    hold.difference = Some(difference.clone());
    if hold.head.as_deref() != Some(commit) {
        hold.behind_since.get_or_insert(now);
    }
    end_check(follow, commit);
}

fn new_hold(cause: String, head: Option<String>) -> FollowHold {
    FollowHold { cause, head, difference: None, behind_since: None }
}

/// Forgets the outcome of all earlier checks.
pub(super) fn start_over(follow: &mut Follow, duty: FollowDuty) {
    follow.due = Some(duty);
    follow.hold = None;
    follow.tried = None;
    follow.refusal = None;
    follow.revision = None;
    follow.outage = None;
    follow.backups.clear();
}

fn end_check(follow: &mut Follow, commit: &str) {
    follow.head = Some(commit.to_owned());
    follow.due = None;
    follow.backups.clear();
    follow.outage = None;
}

fn set_outage(follow: &mut Follow, fault: &Fault, now: WallMs) {
    let since = follow.outage.as_ref().map_or(now, |outage| outage.since);
    follow.outage = Some(FollowOutage { fault: fault.clone(), since });
}

/// Changes the follow of a deployment, if it has one.
pub(super) fn update(tx: &mut Tx<'_>, name: &DeploymentName, change: impl FnOnce(&mut Follow)) {
    let Some(stored) = tx.state.follows.get(name) else { return };
    let mut follow = Follow { version: tx.index, ..Follow::clone(stored) };
    change(&mut follow);
    tx.state.put(follow);
    tx.mark_changed(name);
}
