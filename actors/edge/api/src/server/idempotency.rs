//! Gives the retry of a request the response of its first attempt, on any node.
//!
//! A handler must not look at the state before the retry is recognised, because the first attempt
//! has changed that state. It therefore passes all of its checks and preparations to
//! [`Cluster::write`], as a future that yields the command and what it knows of the response.

use crate::access::caller::Caller;
use crate::server::cluster_handle::Cluster;
use crate::server::context::Api;
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_kit::task;
use jaco_model::command::{Command, Envelope, Receipt, Reply};
use jaco_model::{ErrorCode, Fault, RequestId, WallMs};
use jaco_state::{RequestRecord, State};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

/// The last successful request that changed this node's membership. No cluster can store it.
#[derive(Debug, Default)]
pub(crate) struct LastMembershipChange(Mutex<Option<(RequestId, Receipt)>>);

impl Api {
    /// Like [`Cluster::write`], for `cluster init`, `node join` and `node rejoin`.
    pub(crate) async fn change_membership<T: Serialize + DeserializeOwned>(
        &self,
        request: &RequestContext,
        change: impl Future<Output = Result<T, Fault>>,
    ) -> ApiResult<T> {
        let last = &self.last_membership_change.0;
        if let Some((_, first)) = last.lock().await.as_ref().filter(|(id, _)| *id == request.id) {
            return recorded(request, first);
        }
        let response = change.await?;
        *last.lock().await = receipt(request, &response).map(|receipt| (request.id, receipt));
        Ok(response)
    }
}

impl Cluster {
    /// Awaits `prepare` and proposes its command, unless the request is a retry. Returns the reply,
    /// and the value that `prepare` yielded in the first attempt. That value is stored in the state,
    /// so it must hold no secret.
    pub(crate) async fn write<T: Serialize + DeserializeOwned>(
        &self,
        request: &RequestContext,
        prepare: impl Future<Output = ApiResult<(Command, T)>>,
    ) -> ApiResult<(Reply, T)> {
        if let Some(first) = self.first_outcome(request)? {
            return Ok(first);
        }
        let outcome = async {
            let (command, response) = prepare.await?;
            let receipt = receipt(request, &response);
            let envelope = Envelope { receipt, ..self.envelope(request, command) };
            Ok((self.commit(request.trace, envelope).await?, response))
        };
        let outcome = outcome.await;
        // The first attempt may have reached this node's state only now.
        self.first_outcome(request)?.map_or(outcome, Ok)
    }

    /// Returns the time at which an earlier attempt of a request was applied.
    pub(crate) fn applied_at(&self, request: &RequestContext) -> Option<WallMs> {
        let state = self.states.current();
        let record = state.requests.get(&request.id).filter(|record| record.is_kept(self.now()))?;
        Some(record.at)
    }

    /// Returns the state as `command` would leave it, so that a response which describes the result
    /// is known beforehand. A rejected command leaves it unchanged.
    pub(crate) fn preview(&self, command: &Command) -> ApiResult<State> {
        Ok(self.simulation(command)?().0)
    }

    /// Like [`Cluster::preview`], but fails if the command would be rejected.
    pub(crate) fn checked_preview(&self, command: &Command) -> ApiResult<State> {
        let (state, result) = self.simulation(command)?();
        Ok(result.map(|_| state)?)
    }

    /// Like [`Cluster::checked_preview`], on another thread, for a command of any size.
    pub(crate) async fn computed_preview(&self, command: &Command) -> Option<State> {
        let (state, result) = task::blocking(self.simulation(command).ok()?).await;
        result.is_ok().then_some(state)
    }

    /// Returns a function that applies `command` to a copy of the present state.
    fn simulation(
        &self,
        command: &Command,
    ) -> ApiResult<impl FnOnce() -> (State, Result<Reply, Fault>) + use<>> {
        let mut state = State::clone(&*self.unfiltered().state()?);
        let index = state.applied_index + 1;
        let request = RequestContext::new(Caller::local())?;
        let envelope = self.envelope(&request, command.clone());
        Ok(move || {
            let result = jaco_state::apply(&mut state, index, &envelope).result;
            (state, result)
        })
    }

    fn first_outcome<T: DeserializeOwned>(
        &self,
        request: &RequestContext,
    ) -> ApiResult<Option<(Reply, T)>> {
        let state = self.state()?;
        // The state drops old records only when it applies the next command.
        let record = state.requests.get(&request.id).filter(|record| record.is_kept(self.now()));
        let Some((record, first)) =
            record.and_then(|record| Some((record, record.receipt.as_ref()?)))
        else {
            return Ok(None);
        };
        let response = recorded(request, first)?;
        Ok(Some((record.result.clone()?, response)))
    }
}

fn receipt(request: &RequestContext, response: &impl Serialize) -> Option<Receipt> {
    Some(Receipt {
        digest: request.digest.clone()?,
        response: serde_json::to_string(response).ok()?,
    })
}

fn recorded<T: DeserializeOwned>(request: &RequestContext, first: &Receipt) -> ApiResult<T> {
    if request.digest.as_ref() != Some(&first.digest) {
        return Err(RequestRecord::conflict().into());
    }
    serde_json::from_str(&first.response).map_err(|error| {
        Fault::new(ErrorCode::Internal, format!("cannot read the first response: {error}")).into()
    })
}
