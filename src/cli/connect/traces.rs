//! The span of a command, and the `traceparent` of its requests.
//!
//! Without `JACO_OTLP_ENDPOINT`, the requests carry a pipeline's `TRACEPARENT` or nothing. In the
//! second case the daemon records the command's span.

use crate::{Failure, Globals, logging};
use jaco_kit::error_chain;
use jaco_model::TraceContext;
use jaco_traces::{Collector, Error, Settings, Span, SpanType, Tracer};
use std::sync::OnceLock;
use std::time::Duration;

/// The longest that a collector delays the exit.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

/// The parent of the daemon's spans.
static PARENT: OnceLock<TraceContext> = OnceLock::new();

/// The span of a command that this process exports.
pub(crate) struct CommandTrace {
    tracer: Tracer,
    span: Span,
}

impl CommandTrace {
    /// Starts the span of a command that may change a cluster, if a collector is configured.
    pub(crate) fn start(globals: &Globals) -> Option<CommandTrace> {
        let command = &globals.access.command;
        if !command.may_change() || command.is_on_this_host() {
            return None;
        }
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let pipeline = variable("TRACEPARENT").and_then(|text| TraceContext::parse(&text));
        let is_sampled = pipeline.is_none_or(|parent| parent.is_sampled);
        let endpoint = if is_sampled { variable("JACO_OTLP_ENDPOINT") } else { None };
        let trace = endpoint.and_then(|endpoint| {
            let tracer =
                start_tracer(&endpoint).map_err(|error| warn(&error_chain(&error))).ok()?;
            let span = tracer.span(SpanType::Cli, &command.0.replace(' ', "."), pipeline);
            Some(CommandTrace { tracer, span })
        });
        if let Some(parent) = trace.as_ref().map(|trace| trace.span.context()).or(pipeline) {
            logging::info(format_args!("trace {}", hex::encode(parent.trace_id)));
            PARENT.get_or_init(|| parent);
        }
        trace
    }

    /// Ends the span and sends it. A failure to send does not fail the command.
    pub(crate) fn finish(self, failure: Option<&Failure>) {
        let CommandTrace { tracer, mut span } = self;
        if let Some(failure) = failure {
            span.fail(failure.fault().map_or("failed", |fault| fault.code.as_str()));
        }
        drop(span);
        if let Err(reason) = tracer.flush(FLUSH_LIMIT) {
            warn(&reason);
        }
    }
}

/// Returns the header line for all requests of the command, which may be empty.
pub(crate) fn header_line() -> String {
    PARENT.get().map(|parent| format!("{}: {parent}\r\n", TraceContext::HEADER)).unwrap_or_default()
}

fn start_tracer(endpoint: &str) -> Result<Tracer, Error> {
    let collector = Collector::at(endpoint)?;
    let version = jaco_release::VERSION;
    Tracer::start(Settings { collector, service: "jaco", version, sample: 1.0, metrics: None })
}

fn warn(reason: &str) {
    logging::warn(format_args!("cannot export the span to JACO_OTLP_ENDPOINT: {reason}"));
}
