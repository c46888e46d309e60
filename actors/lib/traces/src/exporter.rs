//! The thread that sends batches of spans and, at an interval, the metrics.

use crate::collector::{METRICS_PATH, TRACES_PATH};
use crate::span::text_attribute;
use crate::{Error, Settings, Tracer, metrics};
use bytes::Bytes;
use jaco_kit::{Branch, Clock, error_chain, task};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::metrics::v1::{ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use prost::Message;
use std::fmt;
use std::time::Duration;
use tokio::time::sleep;

/// The pause before a batch is sent again.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The metrics to export.
pub struct MetricsSource {
    /// Returns all series in the Prometheus text format. It may block.
    pub render: Box<dyn Fn() -> Option<String> + Send>,
    pub interval: Duration,
}

impl fmt::Debug for MetricsSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetricsSource").finish_non_exhaustive()
    }
}

pub(crate) fn start(tracer: Tracer, settings: Settings) -> std::io::Result<()> {
    task::event_loop(Branch::Root, "otlp", move || async move {
        let exporter = Exporter { tracer, settings, started_nanos: Clock::wall_nanos() };
        let run = || async {
            tokio::join!(exporter.export_spans(), exporter.export_metrics());
        };
        task::restarting(Branch::Root, "otlp-export", run).await;
    })
}

struct Exporter {
    tracer: Tracer,
    settings: Settings,
    started_nanos: u64,
}

impl Exporter {
    async fn export_spans(&self) {
        let queue = self.tracer.queue();
        let mut is_failing = false;
        loop {
            let body = self.encode_spans(queue.next_batch().await);
            loop {
                let outcome = self.post(TRACES_PATH, body.clone(), &mut is_failing).await;
                queue.report(outcome.as_ref().err().map(|error| error_chain(error)));
                if !outcome.is_err_and(|error| error.is_retryable()) {
                    break;
                }
                sleep(RETRY_AFTER).await;
            }
            if !is_failing && let Some(count) = queue.take_new_loss() {
                tracing::warn!(count, "spans were dropped, because their queue was full");
            }
        }
    }

    async fn export_metrics(&self) {
        let Some(source) = &self.settings.metrics else { return };
        let mut is_failing = false;
        loop {
            sleep(source.interval).await;
            // Without its node, a series could not be told from those of other daemons.
            if self.tracer.member().is_empty() {
                continue;
            }
            if let Some(body) = (source.render)().map(|text| self.encode_metrics(&text)) {
                // The values are cumulative, so the next export makes up for a failure.
                let _ = self.post(METRICS_PATH, body, &mut is_failing).await;
            }
        }
    }

    /// Sends a message, and logs the start and the end of a run of failures.
    async fn post(&self, path: &str, body: Bytes, is_failing: &mut bool) -> Result<(), Error> {
        let outcome = self.settings.collector.post(path, body).await;
        let collector = self.settings.collector.address();
        match (&outcome, std::mem::replace(is_failing, outcome.is_err())) {
            (Err(error), false) => {
                let error = error_chain(error);
                tracing::warn!(collector, path, error, "cannot export to the collector");
            }
            (Ok(()), true) => tracing::info!(collector, path, "the collector accepts data again"),
            _ => {}
        }
        outcome
    }

    fn encode_spans(&self, mut spans: Vec<Span>) -> Bytes {
        for span in &mut spans {
            span.attributes.extend_from_slice(self.tracer.member());
        }
        let scope_spans = vec![ScopeSpans { scope: scope(), spans, ..Default::default() }];
        let all = ResourceSpans { resource: self.resource(), scope_spans, ..Default::default() };
        ExportTraceServiceRequest { resource_spans: vec![all] }.encode_to_vec().into()
    }

    fn encode_metrics(&self, text: &str) -> Bytes {
        let metrics = metrics::convert(text, self.started_nanos, Clock::wall_nanos());
        let scope_metrics = vec![ScopeMetrics { scope: scope(), metrics, ..Default::default() }];
        let all =
            ResourceMetrics { resource: self.resource(), scope_metrics, ..Default::default() };
        ExportMetricsServiceRequest { resource_metrics: vec![all] }.encode_to_vec().into()
    }

    fn resource(&self) -> Option<Resource> {
        let mut attributes = vec![
            text_attribute("service.name", self.settings.service),
            text_attribute("service.version", self.settings.version),
        ];
        if let member @ [_, node] = self.tracer.member() {
            attributes.extend_from_slice(member);
            // Prometheus makes its label `instance` from this.
            let mut instance = node.clone();
            instance.key = "service.instance.id".to_owned();
            attributes.push(instance);
        }
        Some(Resource { attributes, ..Default::default() })
    }
}

fn scope() -> Option<InstrumentationScope> {
    Some(InstrumentationScope { name: "jaco".to_owned(), ..Default::default() })
}
