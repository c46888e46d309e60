//! The session with a run that waits for its client. It opens before the run has a node.

use super::{Admitted, Subject, check_run_privilege, record};
use crate::jobs::runs::{find_run, log_id};
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::states::States;
use jaco_endpoints::frame::{Control, Frame};
use jaco_endpoints::{AttachRun, Opened};
use jaco_model::access::TokenScope;
use jaco_model::command::SessionKind;
use jaco_model::entity::{Instance, Run};
use jaco_model::{ErrorCode, Fault, RunId};
use jaco_sessions::Work;
use jaco_state::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, interval_at};

/// The interval of [`Control::Ping`].
const PING_EVERY: Duration = Duration::from_secs(2);

impl Handle for AttachRun {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Admitted> {
        let id = &self.query.run;
        let caller = &request.caller;
        // The node that has started the run may be ahead of this one.
        let state = api.read(!api.state()?.runs.contains_key(id.as_str())).await?;
        let run = find_run(&state, id)?;
        // The check of the subject has passed a run that it did not find.
        caller.require(&TokenScope::DeployOne(run.deployment.clone()))?;
        let placed = instance_of(&state, run)?;
        let revision = state.revision(&run.deployment, run.revision).ok_or_else(|| {
            Fault::new(ErrorCode::NotFound, format!("the revision of {id} has been removed"))
        })?;
        check_run_privilege(&api, &caller.rights, &revision.spec, &run.service).await?;
        let instance = log_id(run);
        let opened = Opened {
            replica: run.id.to_string(),
            instance: instance.to_string(),
            host: placed
                .map(|instance| jaco_state::host_of(&state, &instance.node))
                .unwrap_or_default(),
            has_own_data: false,
            copy: None,
            warning: record(&api, &request, &run.deployment, &instance, SessionKind::Exec).await?,
        };
        let subject = Subject::Run(run.id.clone());
        let work = Work::Attach(self.body);
        Ok(Admitted { api, subject, work, opened })
    }
}

/// Waits until the run has an instance, and tells the client each reason for the wait.
pub(super) async fn until_placed(
    mut states: States,
    id: &RunId,
    output: &Sender<Vec<u8>>,
) -> Result<Arc<Instance>, Fault> {
    let mut pings = interval_at(Instant::now() + PING_EVERY, PING_EVERY);
    let mut told = None;
    let send = async |control: Control| _ = output.send(Frame::from(control).to_bytes()).await;
    loop {
        let state = states.take_current();
        let run = find_run(&state, id.as_str())?;
        if let Some(instance) = instance_of(&state, run)? {
            return Ok(instance.clone());
        }
        if let Some(reason) = run.fault.as_ref().filter(|fault| told.as_ref() != Some(*fault)) {
            told = Some(reason.clone());
            send(Control::Notice { message: format!("{id} waits: {}", reason.message) }).await;
        }
        drop(state);
        tokio::select! {
            changed = states.changed() => {
                changed.ok_or_else(|| Fault::new(ErrorCode::Unreachable, "the daemon stops"))?;
            }
            _ = pings.tick() => send(Control::Ping).await,
        }
    }
}

/// Returns the instance of a run once it has one. Fails if the run takes no client.
fn instance_of<'s>(state: &'s State, run: &Run) -> Result<Option<&'s Arc<Instance>>, Fault> {
    let refusal = |what: &str| {
        let fault = Fault::new(ErrorCode::Conflict, format!("{} {what}", run.id));
        fault.with("hint", format!("jaco job logs --follow {}", run.id))
    };
    if run.state.has_ended() {
        return Err(run.fault.clone().unwrap_or_else(|| refusal("has ended")).with_run(&run.id));
    }
    let instance = state.instances.get(&log_id(run));
    let own = instance.and_then(|instance| instance.run.as_ref());
    if !own.map_or(run.options.attached, |own| own.attached) {
        return Err(refusal("was started without a client"));
    }
    Ok(instance)
}
