//! [`RunningCheck`]: takes the apply of a follow's agent, and skips, compares or performs it.

use crate::access::caller::Caller;
use crate::deploy::apply::act;
use crate::deploy::apply::gather::{self, Goal};
use crate::server::cluster_handle::Cluster;
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_api_core::{Approved, Options, files, follows};
use jaco_endpoints::follow_agent::Task;
use jaco_endpoints::view::{AppliedView, ApplyRequest, DocumentsRequest, FollowValues};
use jaco_model::command::{FollowCheck, FollowFinding, FollowedCommit};
use jaco_model::entity::{Follow, Origin, RevisionRecord};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{State, being_deleted};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// A check whose agent runs.
#[derive(Debug)]
pub(crate) struct RunningCheck {
    check: FollowCheck,
    values: FollowValues,
    route_risks: Mutex<Vec<String>>,
    outcome: Mutex<Outcome>,
    finished: Notify,
}

/// The daemon's answer to the agent's last apply.
#[derive(Debug, Default)]
struct Outcome {
    finding: Option<FollowFinding>,
    /// The code of its error, and the digest of what was refused.
    refused: Option<(ErrorCode, String)>,
}

impl RunningCheck {
    pub(super) async fn new(cluster: &Cluster, check: FollowCheck) -> Result<RunningCheck, Fault> {
        let values = cluster.read_follow_secret(&check.follow.settings.values).await?;
        Ok(RunningCheck {
            check,
            values,
            route_risks: Mutex::default(),
            outcome: Mutex::default(),
            finished: Notify::new(),
        })
    }

    pub(super) fn caller(&self) -> Caller {
        let Follow { deployment, settings, .. } = &*self.check.follow;
        let identity = Follow::identity_of(deployment);
        Caller { os_user: None, token: None, identity, rights: settings.rights.clone() }
    }

    pub(super) fn task(&self) -> Task {
        let Follow { deployment, settings, .. } = &*self.check.follow;
        Task {
            deployment: deployment.to_string(),
            url: settings.source.url.clone(),
            commit: self.check.commit.clone(),
            project: settings.project.clone(),
            values: self.values.clone(),
        }
    }

    /// Handles the agent's apply. Its flags are ignored, because only an approval answers a question.
    pub(crate) async fn apply(
        &self,
        cluster: &Cluster,
        request: ApplyRequest,
    ) -> ApiResult<AppliedView> {
        let documents = follows::confine(request.documents);
        let result = digest(&*cluster.state()?, &documents);
        let origin = Origin {
            directory: String::new(),
            user: self.caller().identity.to_string(),
            repository: request.origin.repository,
        };
        let outcome = self.decide(cluster, documents, origin, result.clone()).await;
        *self.outcome() = match &outcome {
            Ok(finding) => Outcome { finding: finding.clone(), refused: None },
            // The result is incomplete. The agent sends the file next, or says why it cannot.
            Err(error) if files::asks_for_upload(error.first_fault()) => Outcome::default(),
            Err(error) => {
                Outcome { finding: None, refused: Some((error.first_fault().code, result)) }
            }
        };
        let deployment = self.check.follow.deployment.to_string();
        outcome.map(|_| AppliedView { deployment, ..AppliedView::default() })
    }

    async fn decide(
        &self,
        cluster: &Cluster,
        mut documents: DocumentsRequest,
        origin: Origin,
        result: String,
    ) -> ApiResult<Option<FollowFinding>> {
        let FollowCheck { follow, basis, commit } = self.check.clone();
        let state = cluster.state()?;
        state.checked_follow(&follow.deployment, basis, cluster.backend.cluster_time())?;
        let project = documents.project.clone().unwrap_or_default();
        if follow.hold.is_none() && follow.tried.as_ref() == Some(&result) {
            let unfollowed = follows::unfollowed_paths(&project, &self.current(&state)?.spec);
            return Ok(Some(follows::repeated_finding(&follow, result, unfollowed)));
        }
        let is_held = state.is_follow_held(&follow.deployment);
        let approval = follow.approval_of(&result);
        let approved = Approved::new(&approval);
        if !is_held {
            approved.check_routes(&self.route_risks())?;
        }
        if let Some(project) = &mut documents.project {
            project.followed = true;
            project.volumes = follows::volume_choice(&approval);
        }
        let options = Options { origin, ..follows::options(&approval, is_held) };
        let rights = approval.widen(&follow.settings.rights);
        let request = RequestContext::new(Caller { rights, ..self.caller() })?;
        let decided = gather::decide(cluster, &request.caller, documents, options, Goal::Act).await;
        let (facts, mut decision) = decided.map_err(|mut error| {
            error.faults_mut().for_each(|fault| approved.offer_additions(fault));
            error
        })?;
        let current = self.current(&facts.state)?;
        let unfollowed = follows::unfollowed_paths(&project, &decision.command.spec);
        if is_held && follows::changes_nothing(current, &decision.command) {
            return Ok(Some(FollowFinding::Matches { result, unfollowed }));
        }
        if is_held {
            let after = cluster.checked_preview(&decision.settled_command())?;
            return Ok(Some(FollowFinding::of_difference(&follows::difference(
                current,
                self.current(&after)?,
            ))));
        }
        approved.check_reach(&facts.state, &follow.settings.rights, &decision.command)?;
        approved.check_privileges(&facts.state, &follow.settings.rights, &decision.command)?;
        approved.check_guards_and_sharing(&decision)?;
        decision.objections.check()?;
        approved.check_data(&decision)?;
        if let Some(delay) = follows::await_backups(&facts, &follow, &decision.command) {
            return Ok(Some(delay));
        }
        decision.command.followed = Some(FollowedCommit { basis, commit, result, unfollowed });
        let (command, _) = act::stage(cluster, &request, &facts.state, decision).await?;
        cluster.commit(None, cluster.envelope(&request, command)).await?;
        Ok(None)
    }

    fn current<'a>(&self, state: &'a State) -> Result<&'a RevisionRecord, Fault> {
        let name = &self.check.follow.deployment;
        state.current(name).map(AsRef::as_ref).ok_or_else(|| being_deleted(name))
    }

    /// Ends the check. An error has the agent's words, because only the agent knows the decrypted
    /// values that they must not quote.
    pub(super) fn finish(&self, error: Option<Fault>) {
        if let Some(error) = error {
            let mut outcome = self.outcome();
            let (code, result) = outcome.refused.take().unzip();
            let error = Fault { code: code.unwrap_or(error.code), ..error };
            outcome.finding = Some(FollowFinding::of_error(&error, result));
        }
        self.finished.notify_one();
    }

    pub(super) async fn finished(&self) -> Option<FollowFinding> {
        self.finished.notified().await;
        self.outcome().finding.take()
    }

    pub(super) fn route_risks(&self) -> MutexGuard<'_, Vec<String>> {
        self.route_risks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn outcome(&self) -> MutexGuard<'_, Outcome> {
        self.outcome.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Identifies the documents and uploads. It is keyed, because they contain secrets.
fn digest(state: &State, documents: &DocumentsRequest) -> String {
    let key = state.cluster.as_ref().map_or("", |cluster| &cluster.hash_key);
    let json = serde_json::to_vec(&(key, documents)).expect("they were parsed from JSON");
    hex::encode(blake3::derive_key("jaco follow result 1", &json))
}
