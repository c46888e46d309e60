//! The state of a follow, and the conditions under which it may act.

use crate::State;
use crate::rules::deploy::deployment_status::{DeploymentStatus, deployment_status};
use jaco_kit_core::shell_quote;
use jaco_model::access::Rights;
use jaco_model::command::FollowBasis;
use jaco_model::entity::{
    Approval, Consent, DataChoice, Follow, FollowDuty, FollowHold, Refusal, RolloutState,
};
use jaco_model::view::{FollowState, FollowView, GitFollowView};
use jaco_model::{DeploymentName, ErrorCode, Fault, WallMs};
use std::sync::Arc;

/// Fails if an admin with the rights `caller` may not give a follow the rights `wanted`.
pub fn check_follow_rights(caller: &Rights, wanted: &Rights) -> Result<(), Fault> {
    if wanted.privileged && !caller.privileged {
        let message = "this token may not run privileged services, so its follow may not either";
        let hint = "add the follow on a node, or with a token that has --allow-privileged";
        return Err(Fault::new(ErrorCode::PrivilegedRequired, message).with("hint", hint));
    }
    Ok(())
}

impl State {
    /// Returns the basis of a check that begins now, or `None` if the follow may not act.
    pub fn follow_basis(&self, name: &DeploymentName, now: WallMs) -> Option<FollowBasis> {
        let follow = self.follows.get(name)?;
        if follow.pause.is_some() || self.lost_rights(follow, now).is_some() {
            return None;
        }
        Some(FollowBasis {
            version: follow.version,
            revision: self.deployments.get(name)?.revision,
        })
    }

    /// Returns the follow, unless a check with this basis is void.
    pub fn checked_follow(
        &self,
        name: &DeploymentName,
        basis: FollowBasis,
        now: WallMs,
    ) -> Result<&Arc<Follow>, Fault> {
        match self.follows.get(name) {
            Some(follow) if self.follow_basis(name, now) == Some(basis) => Ok(follow),
            Some(_) | None => {
                let message = format!("\"{name}\" or its follow has changed during the check");
                Err(Fault::new(ErrorCode::RevisionConflict, message).with_deployment(name))
            }
        }
    }

    /// Returns true if the deployment follows a branch, but only compares its commits.
    pub fn is_follow_held(&self, name: &DeploymentName) -> bool {
        self.follows.get(name).is_some_and(|follow| {
            let is_resumed = follow.due == Some(FollowDuty::Apply);
            follow.hold.is_some() || (!is_resumed && self.has_rollout(name, RolloutState::Paused))
        })
    }

    /// Returns true while the current revision is being rolled out.
    pub fn is_rolling_out(&self, name: &DeploymentName) -> bool {
        let Some(deployment) = self.deployments.get(name) else { return false };
        self.has_rollout(name, RolloutState::InProgress)
            || deployment_status(self, deployment).status == DeploymentStatus::Updating
    }

    /// Returns a row for each thing that a deployment follows.
    pub fn follow_views(&self, name: &DeploymentName, now: WallMs) -> Vec<FollowView> {
        let branch = self.follows.get(name).map(|follow| self.branch_view(follow, now));
        let images = self.followed_images(name).into_iter().map(|image| image.view(now));
        branch.into_iter().chain(images).collect()
    }

    fn branch_view(&self, follow: &Follow, now: WallMs) -> FollowView {
        let Follow { deployment, settings, .. } = follow;
        let (state, reason) = self.follow_state(follow, now);
        let may_act = self.follow_basis(deployment, now).is_some();
        FollowView {
            deployment: deployment.to_string(),
            source: settings.source.url.clone(),
            git: Some(GitFollowView {
                branch: settings.source.branch.clone(),
                path: settings.project.path.clone(),
                every_seconds: settings.every.std().as_secs(),
                scopes: settings.rights.scope_names(),
                allows_privileged: settings.rights.privileged,
            }),
            running: self.current(deployment).and_then(|record| record.commit.clone()),
            head: follow.head.clone(),
            state,
            reason,
            checked_at: None,
            pending: may_act && follow.due.is_some() && follow.outage.is_none(),
            stuck: follow.pause.is_none() && (!may_act || is_stuck(follow, now)),
            revision: follow.revision.map(|revision| revision.0),
            operation: self.followed_upgrade(deployment),
        }
    }

    /// Returns the id of the upgrade for whose switch a followed commit waits.
    fn followed_upgrade(&self, name: &DeploymentName) -> Option<u64> {
        let operation = self.operation_before_revision(name)?;
        let apply = operation.tied_revision()?.pending_apply()?;
        apply.followed.is_some().then_some(operation.id)
    }

    /// The first condition that applies gives the state.
    fn follow_state(&self, follow: &Follow, now: WallMs) -> (FollowState, Option<Fault>) {
        let name = &follow.deployment;
        if let Some(cause) = &follow.pause {
            let reason = Fault::new(ErrorCode::Stopped, cause).with("next", resume_advice(name));
            return (FollowState::Paused, Some(reason));
        }
        if let Some(fault) = self.lost_rights(follow, now) {
            return (FollowState::Blocked, Some(fault));
        }
        if let Some(outage) = &follow.outage {
            return (FollowState::Retrying, Some(outage.fault.clone()));
        }
        if self.is_follow_held(name) {
            let reason = hold_reason(follow.hold.as_ref()).with("next", resume_advice(name));
            return (FollowState::Held, Some(reason));
        }
        let is_own = follow.revision == self.current(name).map(|record| record.number);
        let is_upgrading = self.followed_upgrade(name).is_some();
        match &follow.refusal {
            Some(Refusal::Failed(fault)) => {
                let next = format!("push a correction, or try again: jaco follow resume {name}");
                (FollowState::Failed, Some(fault.clone().with("next", next)))
            }
            Some(Refusal::Blocked(fault)) => {
                (FollowState::Blocked, Some(self.with_way_on(follow, fault.clone())))
            }
            None if follow.due.is_some()
                || is_upgrading
                || (is_own && self.is_rolling_out(name)) =>
            {
                (FollowState::Applying, None)
            }
            None => (FollowState::Current, unfollowed_reason(&follow.unfollowed)),
        }
    }

    fn with_way_on(&self, follow: &Follow, mut refusal: Fault) -> Fault {
        refusal.remove_approvable_items();
        if follow.tried.is_none() {
            return refusal.with("next", apply_advice(follow));
        }
        let asks_consent = Consent::asked_by(&refusal).is_some();
        if let Some(advice) = approval_advice(follow) {
            if asks_consent {
                // It names `--yes`, or the ways of an apply to more rights.
                refusal.details.remove("hint");
            }
            return refusal.with("next", advice);
        }
        if asks_consent || !DataChoice::offered_by(&refusal).is_empty() {
            return refusal.with("next", apply_advice(follow));
        }
        let name = &follow.deployment;
        let next =
            format!("push a correction, or remove the cause and run: jaco follow resume {name}");
        refusal.with("next", next)
    }

    /// Returns the reason if the token that has added the follow has ended.
    fn lost_rights(&self, follow: &Follow, now: WallMs) -> Option<Fault> {
        let (code, end) = match self.tokens.get(follow.token.as_ref()?) {
            Some(token) if token.is_live(now) => return None,
            Some(token) if token.revoked_at.is_some() => (ErrorCode::TokenRevoked, "was revoked"),
            Some(_) => (ErrorCode::TokenExpired, "has expired"),
            None => (ErrorCode::TokenInvalid, "is no longer valid"),
        };
        let fault = Fault::new(code, format!("the token that added the follow {end}"));
        Some(fault.with("next", "repeat `jaco follow add` as an admin"))
    }

    /// Returns true if a service that is not stopped has such a rollout to the current revision.
    pub(crate) fn has_rollout(&self, name: &DeploymentName, wanted: RolloutState) -> bool {
        let Some(current) = self.current(name) else { return false };
        let services = current.spec.services.keys();
        services
            .filter(|service| !self.is_stopped(name, service))
            .filter_map(|service| self.rollouts.get(&(name.clone(), service.clone())))
            .any(|rollout| rollout.to == current.number && rollout.state == wanted)
    }
}

/// Returns the approval with which the blocked head goes on, if it waits for this answer.
pub(crate) fn next_approval(follow: &Follow, choice: Option<&DataChoice>) -> Option<Approval> {
    let Some(Refusal::Blocked(refusal)) = &follow.refusal else { return None };
    let mut approval = follow.approval_of(follow.tried.as_ref()?);
    let Some(choice) = choice else {
        return if approval.grant(refusal) { Some(approval) } else { None };
    };
    let is_excluded = approval.choices.iter().any(|earlier| earlier.excludes(choice));
    if is_excluded || !DataChoice::offered_by(refusal).contains(choice) {
        return None;
    }
    approval.choices.insert(choice.clone());
    Some(approval)
}

/// Names each command that would let the blocked head go on, if there is one.
pub(crate) fn approval_advice(follow: &Follow) -> Option<String> {
    let Some(Refusal::Blocked(refusal)) = &follow.refusal else { return None };
    let name = &follow.deployment;
    let id = Follow::short_commit(follow.head.as_deref()?);
    if next_approval(follow, None).is_some() {
        return Some(approve_advice(name, id));
    }
    let mut commands = Vec::new();
    for choice in DataChoice::offered_by(refusal) {
        if next_approval(follow, Some(&choice)).is_some() {
            commands.push(format!("`jaco follow approve {name} {id} {choice}`"));
        }
    }
    if commands.is_empty() {
        return None;
    }
    Some(format!("to deploy it: {}", commands.join(" or ")))
}

pub(crate) fn approve_advice(name: &DeploymentName, id: &str) -> String {
    format!("to deploy it all the same: jaco follow approve {name} {id}")
}

/// A refusal counts during an outage too, so that the outage does not end its alert.
fn is_stuck(follow: &Follow, now: WallMs) -> bool {
    let has_lasted = |since: WallMs| since.after(Follow::STUCK_AFTER) <= now;
    follow.refusal.is_some()
        || follow.outage.as_ref().is_some_and(|outage| has_lasted(outage.since))
        || follow.hold.as_ref().and_then(|hold| hold.behind_since).is_some_and(has_lasted)
}

fn unfollowed_reason(paths: &[String]) -> Option<Fault> {
    if paths.is_empty() {
        return None;
    }
    let listed = Vec::from_iter(paths.iter().map(|path| format!("./{path}"))).join(", ");
    let message =
        format!("commits to {listed} are not deployed: a writable mount has made that data");
    // A path that has become a volume stays one, even with `:ro`.
    let next = "to deploy such files, move them to another path, and mount that with :ro";
    Some(Fault::new(ErrorCode::BindMountInvalid, message).with("next", next))
}

fn hold_reason(hold: Option<&FollowHold>) -> Fault {
    match hold {
        None => Fault::new(ErrorCode::RolloutFailed, "a rollout is paused"),
        Some(FollowHold { cause, difference: None, .. }) => {
            Fault::new(ErrorCode::RevisionConflict, cause)
        }
        Some(FollowHold { cause, difference: Some(difference), .. }) => {
            Fault { message: format!("{cause}; {}", difference.message), ..difference.clone() }
        }
    }
}

fn resume_advice(name: &DeploymentName) -> String {
    format!("to apply the head: jaco follow resume {name}")
}

/// Returns the command with which a person applies the head as the follow would.
fn apply_advice(follow: &Follow) -> String {
    let project = &follow.settings.project;
    let commit = follow.head.as_deref().unwrap_or_default();
    let mut words = Vec::new();
    if !project.path.is_empty() {
        words.push(project.path.as_str());
    }
    words.extend(["--name", follow.deployment.as_str()]);
    for (flag, values) in [
        ("-f", project.compose.as_slice()),
        ("--jaco", project.jaco.as_slice()),
        ("--profile", project.profiles.as_slice()),
        ("--env-file", project.env_files.as_slice()),
    ] {
        words.extend(values.iter().flat_map(|value| [flag, value.as_str()]));
    }
    if project.routes_from_labels {
        words.push("--routes-from-labels");
    }
    format!(
        "review commit {}, and apply it from the root of a checkout, with any --env of the follow: \
         jaco apply {} --resolve-image changed --env JACO_COMMIT={commit}",
        Follow::short_commit(commit),
        Vec::from_iter(words.into_iter().map(shell_quote)).join(" ")
    )
}
