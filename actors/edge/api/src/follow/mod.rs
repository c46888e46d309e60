//! Handlers that list, pause, resume and remove follows, and approve their heads.
//!
//! `add` begins a follow, and `agent` and `check` serve the agent that reads a commit.

mod add;
mod agent;
mod check;

pub use agent::serve_follow_agent;
pub(crate) use check::RunningCheck;

use crate::server::backend::Membership;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_endpoints::view::{FollowPoll, FollowState, FollowView, RemovedView, TagChecks};
use jaco_endpoints::{ApproveFollow, ListFollows, PauseFollow, RemoveFollow, ResumeFollow};
use jaco_model::command::{Command, FollowChange};
use jaco_model::image::canonical_reference;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_queries::is_backing_up_for;
use jaco_state::State;
use std::sync::Arc;

impl Handle for ListFollows {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<FollowView>> {
        let state = api.state()?;
        let now = api.backend.cluster_time();
        let names = state.deployments.keys();
        let mut views = Vec::from_iter(names.flat_map(|name| state.follow_views(name, now)));
        let membership = api.membership.borrow().clone();
        if let Membership::Member { leader: Some(leader), .. } = membership
            && !views.is_empty()
        {
            // The list is useful without the polls, most of all when the leader is away.
            let polls = api.backend.follow_polls(&leader).await.unwrap_or_default();
            for view in &mut views {
                if view.git.is_none() {
                    add_lookup(view, &polls.tags);
                } else if let Some(poll) = polls.branches.get(view.deployment.as_str()) {
                    add_poll(view, poll);
                }
            }
        }
        for view in views.iter_mut().filter(|view| view.state == FollowState::Applying) {
            view.reason = reason_for_wait(&state, view);
        }
        Ok(views)
    }
}

/// Any other state keeps the head that its reason is about, until the new one is checked.
fn add_poll(view: &mut FollowView, poll: &FollowPoll) {
    view.checked_at = Some(poll.at.to_string());
    let has_news = poll.head.is_some() && poll.head != view.head;
    if has_news && matches!(view.state, FollowState::Current | FollowState::Applying) {
        view.head.clone_from(&poll.head);
        view.state = FollowState::Applying;
    }
}

/// Says what a follow that is `applying` waits for, if that can take long.
fn reason_for_wait(state: &State, view: &FollowView) -> Option<Fault> {
    let name = DeploymentName::new(&view.deployment);
    let branch = if view.git.is_some() { state.follows.get(&name) } else { None };
    if branch.is_some_and(|follow| is_backing_up_for(state, follow)) {
        return Some(Fault::new(ErrorCode::Conflict, "the head waits for a backup of the data"));
    }
    if !state.is_rolling_out(&name) {
        return None;
    }
    let revision = state.current(&name)?.number;
    let is_unchecked = branch.is_some_and(|follow| follow.head != view.head);
    if is_unchecked && !view.pending {
        let message = format!("the head waits for the rollout of revision {revision}");
        let next = format!("to apply the head now: jaco follow resume {name}");
        return Some(Fault::new(ErrorCode::Conflict, message).with("next", next));
    }
    let message = format!("revision {revision} is being rolled out");
    let next = format!("to see what it waits for: jaco why {name}");
    Some(Fault::new(ErrorCode::Conflict, message).with("next", next))
}

/// The state may have a later time, from an apply or from another leader.
fn add_lookup(view: &mut FollowView, checks: &TagChecks) {
    let tags = checks.get(view.deployment.as_str());
    let time = tags.and_then(|tags| tags.get(&canonical_reference(&view.source)));
    view.checked_at = view.checked_at.take().max(time.map(ToString::to_string));
}

impl Handle for PauseFollow {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<FollowView>> {
        change(&api, &request, &self.name, FollowChange::Pause).await
    }
}

impl Handle for ResumeFollow {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<FollowView>> {
        change(&api, &request, &self.name, FollowChange::Resume).await
    }
}

impl Handle for ApproveFollow {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<FollowView>> {
        let approval = FollowChange::Approve { id: self.body.id, choice: self.body.choice };
        change(&api, &request, &self.name, approval).await
    }
}

impl Handle for RemoveFollow {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RemovedView> {
        change(&api, &request, &self.name, FollowChange::Remove).await?;
        Ok(RemovedView { name: self.name })
    }
}

async fn change(
    api: &Api,
    request: &RequestContext,
    name: &str,
    change: FollowChange,
) -> ApiResult<Vec<FollowView>> {
    let deployment = DeploymentName::new(name);
    let command = Command::ChangeFollow { deployment: deployment.clone(), change };
    api.write(request, async { Ok((command, ())) }).await?;
    Ok(api.state()?.follow_views(&deployment, api.backend.cluster_time()))
}
