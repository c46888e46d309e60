//! Waits for the check that a command has caused, and for its rollout.

use crate::connect::client::Client;
use crate::output::{notice, print};
use crate::wait::progress::{self, is_target_stopped, wait_for};
use crate::wait::{self, Pace, Waiter, upgrades};
use crate::{Failure, Format, Globals, Outcome};
use jaco_endpoints::view::{FollowState, FollowView, WaitFor};
use jaco_endpoints::{GetDeployment, GetOperation, ListFollows};
use jaco_model::{ErrorCode, Fault, Millis};

const PACE: Pace = Pace::every_ms(200);

const GOES_ON: &str = "the check continues; `jaco follow ls` shows its result";

/// The waits of one command, which share its `--timeout`.
pub(super) struct Waits<'a> {
    globals: &'a Globals,
    client: &'a Client,
    waiter: Waiter,
}

impl<'a> Waits<'a> {
    pub(super) fn new(globals: &'a Globals, client: &'a Client, limit: Millis) -> Waits<'a> {
        Waits { globals, client, waiter: Waiter::new(PACE, limit) }
    }

    /// Returns the follows of a deployment once none of them owes a check.
    pub(super) fn check(&self, name: &str) -> Result<Vec<FollowView>, Failure> {
        wait::or_leave(self.client, self.poll(name), &format!("Interrupted; {GOES_ON}"))
    }

    async fn poll(&self, name: &str) -> Result<Vec<FollowView>, Failure> {
        let mut waiter = self.waiter.clone();
        loop {
            let outcome = self.client.request(ListFollows {}).await;
            if let Some(mut follows) = waiter.answer(outcome)? {
                follows.retain(|follow| follow.deployment == name);
                if follows.is_empty() {
                    return Err(removed(name));
                }
                if !follows.iter().any(|follow| follow.pending) {
                    return Ok(follows);
                }
            }
            if waiter.is_late() {
                let message = format!("the follow of {name} has not finished its check yet");
                return Err(Fault::new(ErrorCode::WaitTimeout, message)
                    .with("now", GOES_ON)
                    .into());
            }
            waiter.pause().await;
        }
    }

    /// Fails unless each of the checked `follows` has applied its head, and shows the rollout.
    pub(super) fn update(
        &self,
        name: &str,
        follows: &[FollowView],
        revision_before: Option<u64>,
    ) -> Outcome {
        follows.iter().try_for_each(require_applied)?;
        if let Some(id) = follows.iter().find_map(|follow| follow.operation) {
            let time_left = self.time_left();
            let mut upgrade = self.client.call(GetOperation { id: id.to_string() })?;
            let revision = upgrades::await_switch(self.globals, self.client, &mut upgrade)?;
            let restarted = Waits::new(self.globals, self.client, time_left);
            return restarted.rollout(name, revision, &format!("Applied revision: {revision}"));
        }
        let newest = follows.iter().filter_map(|follow| follow.revision).max();
        let Some(revision) = newest.max(revision_before) else { return Ok(()) };
        if newest > revision_before {
            self.rollout(name, revision, &format!("Applied revision: {revision}"))
        } else {
            self.rollout(name, revision, "No changes")
        }
    }

    /// Shows the rollout of a revision as `apply` does. A stopped deployment stays stopped.
    pub(super) fn rollout(&self, name: &str, revision: u64, headline: &str) -> Outcome {
        let is_table = self.globals.output == Format::Table;
        if is_table {
            print(&format!("{headline}\n"));
        }
        let wanted = wait_for(name, WaitFor::Active, Some(revision), self.time_left());
        let ended = progress::watch(self.globals, self.client, &wanted)?;
        if let Some(error) = ended.error.filter(|error| !is_target_stopped(error)) {
            return Err(error.into());
        }
        if is_table {
            notice(self.globals, &format!("Status: {}", ended.status));
        }
        Ok(())
    }

    pub(super) fn time_left(&self) -> Millis {
        self.waiter.time_left()
    }
}

/// Returns the error for a follow that has gone during the wait.
pub(super) fn removed(name: &str) -> Failure {
    Fault::new(ErrorCode::NotFound, format!("the follow of {name} was removed meanwhile")).into()
}

/// Returns the current revision, or `None` if the deployment does not exist.
pub(super) fn current_revision(client: &Client, name: &str) -> Result<Option<u64>, Failure> {
    match client.call(GetDeployment { name: name.to_owned(), query: Default::default() }) {
        Ok(deployment) => Ok(Some(deployment.applied_revision)),
        Err(failure) if failure.is(ErrorCode::DeploymentNotFound) => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Fails with the reason of a follow that has not applied its head.
pub(super) fn require_applied(follow: &FollowView) -> Outcome {
    if follow.state == FollowState::Applying {
        return Ok(());
    }
    let (None, Some(reason)) = (follow.revision, &follow.reason) else { return Ok(()) };
    let now = format!("the follow of {} is in the state {}", follow.deployment, follow.state);
    Err(reason.clone().with("now", now).with_exit_status(1).into())
}
