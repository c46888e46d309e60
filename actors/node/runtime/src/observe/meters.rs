//! Records the metrics of the engine: its availability, its requests and failed pulls.

use jaco_kit::Stopwatch;
use jaco_runtime_core::{Effect, Input};
use metrics::{counter, gauge, histogram};

/// Records an input on its way to the core.
pub(crate) fn record(input: &Input) {
    match input {
        Input::EngineUp(_) | Input::EngineDown { .. } => {
            gauge!("jaco_engine_up").set(u8::from(matches!(input, Input::EngineUp(_))));
        }
        Input::Pulled { result: Err(fault), .. } => {
            let reason = fault.reason.as_str();
            counter!("jaco_runtime_pull_failures_total", "reason" => reason).increment(1);
        }
        _ => {}
    }
}

/// An operation in progress.
pub(crate) struct Request {
    /// `None` if the duration says nothing about the engine, as that of a stop or a probe.
    op: Option<&'static str>,
    stopwatch: Stopwatch,
}

impl Request {
    pub(crate) fn of(effect: &Effect) -> Request {
        let op = match effect {
            Effect::Observe { .. } => Some("list"),
            Effect::Inspect { .. } => Some("inspect"),
            Effect::Create { .. } => Some("create"),
            Effect::Start { .. } => Some("start"),
            Effect::Remove { .. } => Some("remove"),
            _ => None,
        };
        Request { op, stopwatch: Stopwatch::start() }
    }

    pub(crate) fn record(self, result: &Input) {
        let Some(op) = self.op else { return };
        histogram!("jaco_engine_request_seconds", "op" => op).record(self.stopwatch.elapsed());
        if op == "start" && matches!(result, Input::Finished { result: Ok(()), .. }) {
            counter!("jaco_runtime_container_starts_total").increment(1);
        }
    }
}
