//! The spans of a request that changes the cluster.

use crate::server::backend::BoxFuture;
use crate::server::cluster_handle::Cluster;
use actix_web::HttpRequest;
use jaco_kit::Clock;
use jaco_model::command::{Envelope, Reply};
use jaco_model::{Fault, TraceContext};
use jaco_traces::{Attribute, SpanType, Tracer};

/// The start of a request that is traced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestTrace {
    /// The caller's span.
    parent: Option<TraceContext>,
    began_nanos: u64,
}

impl RequestTrace {
    /// Returns `None` if tracing is off, or if the caller's trace is not sampled.
    pub(crate) fn of(http: &HttpRequest) -> Option<RequestTrace> {
        Tracer::installed()?;
        let header = http.headers().get(TraceContext::HEADER);
        let parent = header.and_then(|value| TraceContext::parse(value.to_str().ok()?));
        let is_sampled = parent.is_none_or(|parent| parent.is_sampled);
        is_sampled.then(|| RequestTrace { parent, began_nanos: Clock::wall_nanos() })
    }
}

impl Cluster {
    /// Proposes a request's command within the span `raft.commit`. For a caller without a span, it
    /// also records `cli.<command>`, so that the trace has a root.
    pub(crate) fn commit(
        &self,
        trace: Option<RequestTrace>,
        mut envelope: Envelope,
    ) -> BoxFuture<Result<Reply, Fault>> {
        let Some((tracer, trace)) = Tracer::installed().zip(trace) else {
            return self.backend.propose(envelope);
        };
        let mut spans = Vec::new();
        let parent = trace.parent.unwrap_or_else(|| {
            let mut root = tracer.span(SpanType::Cli, envelope.command.describe().name, None);
            root.set_start(trace.began_nanos);
            let context = root.context();
            spans.push(root);
            context
        });
        let commit = tracer.span(SpanType::Commit, "", Some(parent));
        envelope.trace = Some(commit.context());
        // Spans end in this order.
        spans.insert(0, commit);
        spans.iter_mut().for_each(|span| span.set_change(&envelope));
        let proposal = self.backend.propose(envelope);
        Box::pin(async move {
            let outcome = proposal.await;
            for mut span in spans {
                match &outcome {
                    Ok(Reply::Revised { revision, .. }) => {
                        span.set_number(Attribute::Revision, revision.0);
                    }
                    Ok(_) => {}
                    Err(fault) => span.fail(fault.code.as_str()),
                }
            }
            outcome
        })
    }
}
