//! Exports spans and metrics to an OpenTelemetry collector, as OTLP over HTTP (ADR 0054).
//!
//! A [`Tracer`] makes [`Span`]s, which enter a bounded queue when they are dropped. One thread
//! sends them. Without a tracer there is no thread and no queue.

#![forbid(unsafe_code)]

mod catalog;
mod collector;
mod exporter;
mod metrics;
mod queue;
mod span;
#[cfg(test)]
mod tests;
mod tracer;

pub use catalog::{Attribute, SpanType};
pub use collector::{Collector, Error};
pub use exporter::MetricsSource;
pub use span::{Span, deployment_of};
pub use tracer::{Settings, Tracer};
