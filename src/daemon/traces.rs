//! Tracing in the daemon: the exporter's start, and the spans that follow from a change.
//!
//! The API records `raft.commit`, whose context travels in the log entry. The cores never see a
//! span: [`ChangeTraces`] derives the rest from the applied entries and the runtime's effects.

mod changes;
mod operations;
mod recent;
#[cfg(test)]
mod tests;

pub(crate) use changes::ChangeTraces;

use crate::config::Config;
use crate::hub::StatusChannels;
use crate::logging::chain;
use jaco_traces::{Collector, Error, MetricsSource, Settings, Tracer};
use std::time::Duration;

/// The longest that a collector delays the exit.
const FLUSH_LIMIT: Duration = Duration::from_millis(500);

/// The default of `OTEL_METRIC_EXPORT_INTERVAL`, and its minimum.
const METRICS_INTERVAL_MS: u64 = 60_000;
const METRICS_INTERVAL_MIN_MS: u64 = 1_000;

/// Starts the exporter if `otlp.endpoint` is set. A daemon with a wrong endpoint runs without it.
pub(crate) fn start(config: &Config, channels: &StatusChannels) {
    if config.otlp.endpoint.is_empty() {
        return;
    }
    match start_tracer(config, channels.clone()) {
        Ok(tracer) => tracer.install(),
        Err(error) => tracing::error!(error = chain(&error), "nothing is exported by otlp"),
    }
}

/// Starts the exporter of the proxy's spans. The daemon logs a wrong endpoint.
pub(crate) fn start_in_proxy(settings: &jaco_proxy::Settings) {
    if settings.otlp_endpoint.is_empty() {
        return;
    }
    let collector = Collector::at(&settings.otlp_endpoint);
    if let Ok(tracer) =
        collector.and_then(|collector| export(collector, settings.otlp_sample, None))
    {
        tracer.install();
    }
}

fn start_tracer(config: &Config, channels: StatusChannels) -> Result<Tracer, Error> {
    let interval =
        std::env::var("OTEL_METRIC_EXPORT_INTERVAL").ok().and_then(|text| text.parse().ok());
    let interval = interval.unwrap_or(METRICS_INTERVAL_MS).max(METRICS_INTERVAL_MIN_MS);
    let metrics = config.otlp.metrics.then(|| MetricsSource {
        render: Box::new(move || crate::metrics::text(&channels)),
        interval: Duration::from_millis(interval),
    });
    if metrics.is_some() && !config.metrics.enabled {
        tracing::warn!("otlp.metrics has no effect, because metrics.enabled is false");
    }
    let collector = Collector::at(&config.otlp.endpoint)?;
    tracing::info!(collector = collector.address(), "traces are exported");
    export(collector, config.otlp.sample, metrics)
}

fn export(
    collector: Collector,
    sample: f64,
    metrics: Option<MetricsSource>,
) -> Result<Tracer, Error> {
    let version = jaco_release::VERSION;
    Tracer::start(Settings { collector, service: "jacod", version, sample, metrics })
}

/// Sends the last spans before the process exits.
pub(crate) fn flush() {
    if let Some(Err(reason)) = Tracer::installed().map(|tracer| tracer.flush(FLUSH_LIMIT)) {
        tracing::debug!(reason, "the last spans were not exported");
    }
}
