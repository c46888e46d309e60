//! [`Span`]: an operation in progress, with attributes of bounded size.

use crate::{Attribute, SpanType, Tracer};
use jaco_kit::Clock;
use jaco_model::command::{Command, Envelope, RestartTarget, RunChange};
use jaco_model::{DeploymentName, InstanceId, TraceContext};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1::{self as otlp, status::StatusCode};
use std::fmt;

/// Maximum length of an attribute's value and of the variable part of a name, in bytes.
pub(crate) const TEXT_MAX: usize = 256;

/// An operation in progress. Dropping it ends and records the span.
pub struct Span(Box<Open>);

struct Open {
    tracer: Tracer,
    span_type: SpanType,
    context: TraceContext,
    message: otlp::Span,
}

impl Span {
    pub(crate) fn new(
        tracer: Tracer,
        span_type: SpanType,
        detail: &str,
        context: TraceContext,
        parent: Option<TraceContext>,
    ) -> Span {
        let name = span_type.name();
        let prefix = name.split_once('<').map_or(name, |(prefix, _)| prefix);
        let message = otlp::Span {
            name: [prefix, shortened(detail)].concat(),
            kind: span_type.kind().into(),
            parent_span_id: parent.map(|parent| parent.span_id.to_vec()).unwrap_or_default(),
            start_time_unix_nano: Clock::wall_nanos(),
            ..Default::default()
        };
        Span(Box::new(Open { tracer, span_type, context, message }))
    }

    /// Returns the parent for the span's children.
    pub fn context(&self) -> TraceContext {
        self.0.context
    }

    /// Starts a span inside this one.
    pub fn child(&self, span_type: SpanType) -> Span {
        self.0.tracer.span(span_type, "", Some(self.context()))
    }

    /// Replaces the random id by one that other nodes can compute.
    pub fn set_context(&mut self, context: TraceContext) {
        self.0.context = context;
    }

    /// Moves the start to an earlier reading of [`Clock::wall_nanos`].
    pub fn set_start(&mut self, nanos: u64) {
        self.0.message.start_time_unix_nano = nanos;
    }

    pub fn set(&mut self, attribute: Attribute, text: &str) {
        self.put(text_attribute(attribute.name(), text));
    }

    pub fn set_number(&mut self, attribute: Attribute, number: u64) {
        let number = i64::try_from(number).unwrap_or(i64::MAX);
        self.put(key_value(attribute.name(), Value::IntValue(number)));
    }

    pub fn set_instance(&mut self, instance: &InstanceId) {
        self.set(Attribute::ReplicaId, instance.replica.as_str());
        self.set_number(Attribute::Generation, instance.generation.0);
    }

    /// Sets the attributes of a change: its type, author, id and deployment.
    pub fn set_change(&mut self, envelope: &Envelope) {
        self.set(Attribute::Command, envelope.command.describe().name);
        self.set(Attribute::Identity, envelope.identity.as_str());
        self.set(Attribute::RequestId, &envelope.request_id.to_string());
        if let Some(deployment) = deployment_of(&envelope.command) {
            self.set(Attribute::Deployment, deployment.as_str());
        }
    }

    /// Marks the span as failed. It takes a code, because a message may quote a secret.
    pub fn fail(&mut self, code: &str) {
        self.set(Attribute::Error, code);
        let status = otlp::Status { code: StatusCode::Error.into(), ..Default::default() };
        self.0.message.status = Some(status);
    }

    fn put(&mut self, attribute: KeyValue) {
        let attributes = &mut self.0.message.attributes;
        match attributes.iter_mut().find(|known| known.key == attribute.key) {
            Some(old) => *old = attribute,
            None => attributes.push(attribute),
        }
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        let Open { tracer, span_type, context, message } = &mut *self.0;
        message.trace_id = context.trace_id.to_vec();
        message.span_id = context.span_id.to_vec();
        // The clock may have been set back.
        message.end_time_unix_nano = Clock::wall_nanos().max(message.start_time_unix_nano);
        tracer.queue().push(std::mem::take(message), span_type.is_traffic());
    }
}

impl fmt::Debug for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message.name)
    }
}

/// Returns the deployment that a user's command names.
pub fn deployment_of(command: &Command) -> Option<&DeploymentName> {
    match command {
        Command::Apply(apply) => Some(&apply.spec.name),
        Command::Rollback(rollback) => Some(&rollback.deployment),
        Command::Delete { deployment, .. }
        | Command::EraseLogs { deployment }
        | Command::Scale { deployment, .. }
        | Command::Stop { deployment, .. }
        | Command::Start { deployment, .. }
        | Command::Restart {
            target:
                RestartTarget::Deployment { deployment } | RestartTarget::Service { deployment, .. },
            ..
        } => Some(deployment),
        Command::ChangeRuns { change } => match &**change {
            RunChange::Start(run) => Some(&run.deployment),
            _ => None,
        },
        _ => None,
    }
}

pub(crate) fn text_attribute(key: &str, text: &str) -> KeyValue {
    key_value(key, Value::StringValue(shortened(text).to_owned()))
}

fn key_value(key: &str, value: Value) -> KeyValue {
    let value = Some(AnyValue { value: Some(value) });
    KeyValue { key: key.to_owned(), value, ..Default::default() }
}

fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_MAX)]
}
