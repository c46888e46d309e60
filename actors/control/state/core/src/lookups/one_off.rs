//! Hides the errors of one-off runs from callers who could not have started them, and the causes of
//! alerts from callers who may not read all deployments.
//!
//! The engine's errors quote the program, user and directory that a person has typed.

use crate::State;
use jaco_model::access::Rights;
use jaco_model::entity::{ClusterEvent, EventType, Instance, Run, Trigger};
use jaco_model::{ErrorCode, Fault};
use std::sync::Arc;

/// Replaces the text of an engine's error.
const WITHHELD: &str =
    "the reason can quote the command, so only a token that deploys the service can read it";

impl State {
    /// Returns an event as a caller with `rights` may see it.
    pub fn shown_event(&self, rights: &Rights, event: &ClusterEvent) -> ClusterEvent {
        let mut shown = event.clone();
        // The leader has worded the problem from the whole state, so it may name anything.
        if let Some(kind) = event.alert
            && event.to == ClusterEvent::FIRING
            && !rights.reads_all()
        {
            shown.message = format!("{} began", kind.as_str());
        }
        let is_deployer = event.deployment.as_ref().is_some_and(|name| rights.deploys(name));
        let may_quote_engine =
            matches!(event.code, Some(ErrorCode::DockerError | ErrorCode::RunMissed));
        if is_deployer || event.kind != EventType::Run || !may_quote_engine {
            return shown;
        }
        // An event outlives its run, and then counts as that of a one-off run.
        let id = event.run_id();
        if self.runs.get(id).is_none_or(|run| run.trigger == Trigger::Command) {
            shown.message = format!("{id} {}: {WITHHELD}", event.to);
        }
        shown
    }

    /// Removes the engine's texts from the one-off runs that `rights` do not deploy.
    pub(crate) fn hide_one_off_errors(&mut self, rights: &Rights) {
        for (id, run) in self.runs.clone() {
            if run.trigger != Trigger::Command || rights.deploys(&run.deployment) {
                continue;
            }
            if let Some(instance) = run.instance.as_ref().and_then(|id| self.instances.get(id)) {
                let instance = without_engine_texts(instance);
                self.instances.insert(instance.id.clone(), Arc::new(instance));
            }
            if run.fault.as_ref().is_some_and(quotes_engine) {
                let fault = run.fault.as_ref().map(withheld);
                self.runs.insert(id, Arc::new(Run { fault, ..Run::clone(&run) }));
            }
        }
    }
}

fn without_engine_texts(instance: &Instance) -> Instance {
    let mut instance = instance.clone();
    let status = &mut instance.status;
    let earlier = status.history.iter_mut().filter_map(|transition| transition.fault.as_mut());
    for fault in earlier.chain(&mut status.fault) {
        if quotes_engine(fault) {
            *fault = withheld(fault);
        }
    }
    instance
}

/// The error of a missed run keeps the text and the details of the error that held it up.
fn quotes_engine(fault: &Fault) -> bool {
    fault.code == ErrorCode::DockerError || fault.engine_operation().is_some()
}

fn withheld(fault: &Fault) -> Fault {
    Fault::new(fault.code, WITHHELD)
}
