//! [`Tracer`]: makes spans and their ids, and decides which requests are sampled.

use crate::exporter::{self, MetricsSource};
use crate::queue::Queue;
use crate::span::text_attribute;
use crate::{Attribute, Collector, Error, Span, SpanType};
use jaco_kit::Entropy;
use jaco_model::TraceContext;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

static INSTALLED: OnceLock<Tracer> = OnceLock::new();

/// The settings of a [`Tracer`].
#[derive(Debug)]
pub struct Settings {
    pub collector: Collector,
    /// The program, as `service.name`.
    pub service: &'static str,
    pub version: &'static str,
    /// The share of ingress requests that are traced, from 0 to 1.
    pub sample: f64,
    pub metrics: Option<MetricsSource>,
}

/// A handle that makes spans, on any thread. No method but [`Tracer::flush`] waits for the collector.
#[derive(Clone)]
pub struct Tracer(Arc<Shared>);

struct Shared {
    queue: Queue,
    sample: f64,
    random: AtomicU64,
    /// The attributes of all spans. A daemon exits before it changes its cluster.
    member: OnceLock<[KeyValue; 2]>,
}

impl Tracer {
    /// Starts the thread that exports.
    ///
    /// # Errors
    /// Fails if the system provides no thread or no random bytes.
    pub fn start(settings: Settings) -> Result<Tracer, Error> {
        let tracer = Tracer::new(settings.sample, Entropy.seed().map_err(Error::Start)?);
        exporter::start(tracer.clone(), settings).map_err(Error::Start)?;
        Ok(tracer)
    }

    /// Returns a tracer whose spans stay in its queue.
    pub fn new(sample: f64, seed: u64) -> Tracer {
        Tracer(Arc::new(Shared {
            queue: Queue::default(),
            sample,
            random: AtomicU64::new(seed),
            member: OnceLock::new(),
        }))
    }

    /// Makes this the daemon's tracer. Only the first call has an effect.
    pub fn install(self) {
        INSTALLED.get_or_init(|| self);
    }

    /// Returns the daemon's tracer, or `None` if tracing is off.
    #[inline]
    pub fn installed() -> Option<&'static Tracer> {
        INSTALLED.get()
    }

    /// Adds the cluster and the node to everything that is exported from now on.
    pub fn set_member(&self, cluster_id: &str, node: &str) {
        let cluster_id = text_attribute(Attribute::ClusterId.name(), cluster_id);
        self.0.member.get_or_init(|| [cluster_id, text_attribute(Attribute::Node.name(), node)]);
    }

    /// Returns true for the configured share of calls. A client's `traceparent` has no influence.
    pub fn samples(&self) -> bool {
        // 53 bits are exact in a float, so a share of 1 is always above them.
        ((self.random() >> 11) as f64) < self.0.sample * (1_u64 << 53) as f64
    }

    /// Starts a span, and without a parent also a trace. `detail` completes the type's name.
    pub fn span(&self, span_type: SpanType, detail: &str, parent: Option<TraceContext>) -> Span {
        let new_trace = || u128::from(self.random()) << 64 | u128::from(self.random());
        let context = TraceContext {
            trace_id: parent.map_or_else(|| new_trace().to_be_bytes(), |parent| parent.trace_id),
            span_id: self.random().max(1).to_be_bytes(),
            is_sampled: true,
        };
        Span::new(self.clone(), span_type, detail, context, parent)
    }

    /// Blocks until the ended spans are sent, for at most `limit`.
    ///
    /// # Errors
    /// Returns the reason if they are not. It does not wait for a collector that is failing.
    pub fn flush(&self, limit: Duration) -> Result<(), String> {
        self.0.queue.flush(limit)
    }

    pub(crate) fn queue(&self) -> &Queue {
        &self.0.queue
    }

    pub(crate) fn member(&self) -> &[KeyValue] {
        self.0.member.get().map_or(&[], |member| member.as_slice())
    }

    /// SplitMix64. Ids must be unique, but need not be secret.
    fn random(&self) -> u64 {
        let mut x = self.0.random.fetch_add(0x9E37_79B9_7F4A_7C15, Ordering::Relaxed);
        x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        x ^ (x >> 31)
    }
}

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracer").finish_non_exhaustive()
    }
}
