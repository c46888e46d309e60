//! The problem `heartbeat_failing`, and its end.

use super::{Search, publishable};
use jaco_model::view::{Problem, ProblemKind};
use jaco_state::State;

const SUBJECT: &str = "cluster";
const HINT: &str = "check the monitor, and that the leader reaches it; \
                    `jaco cluster set heartbeat=URL` replaces the URL";

impl Search<'_> {
    pub(super) fn heartbeat(&mut self) {
        let Some(setting) = self.cx.state.heartbeat() else { return };
        let Some(cause) = &setting.failure else { return };
        let problem = Problem {
            kind: ProblemKind::HeartbeatFailing,
            subject: SUBJECT.to_owned(),
            deployment: None,
            summary: publishable(&format!("the last call of the heartbeat has failed: {cause}")),
            hint: Some(HINT.to_owned()),
            command: "jaco doctor".to_owned(),
        };
        self.found.insert((problem.kind, problem.subject.clone()), problem);
    }
}

pub(super) fn outcome(state: &State) -> Option<&'static str> {
    match state.heartbeat() {
        None => Some("no longer has a heartbeat"),
        Some(setting) => setting.failure.is_none().then_some("has a working heartbeat again"),
    }
}
