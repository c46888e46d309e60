//! The span of a call. Each is a trace of its own, because an order outlasts requests and leaders.

use jaco_acme_core::{Call, CallFailure, CallResponse};
use jaco_traces::{Attribute, Span, SpanType, Tracer};

/// Starts `acme.<step>` if tracing is on. Local work and periodic checks have no span.
pub(super) fn start(call: &Call) -> Option<Span> {
    let tracer = Tracer::installed()?;
    let (step, domain) = match call {
        Call::NewAccount { .. } => ("new_account", None),
        Call::Preflight { domain, .. } => ("preflight", Some(domain)),
        Call::NewOrder { domain, .. } => ("new_order", Some(domain)),
        Call::Challenge { .. } => ("challenge", None),
        Call::Publish(_) => ("publish", None),
        Call::Propagated(_) => ("propagated", None),
        Call::StartValidation { .. } => ("validate", None),
        Call::Poll { .. } => ("poll", None),
        Call::Finalize { domain, .. } => ("finalize", Some(domain)),
        Call::Unpublish(_) => ("unpublish", None),
        Call::ChangeKey { .. } => ("change_key", None),
        Call::Revoke { .. } => ("revoke", None),
        Call::RenewalInfo { .. } => ("renewal_info", None),
        Call::Clock { .. } | Call::CheckName { .. } | Call::NewKey => return None,
    };
    let mut span = tracer.span(SpanType::Acme, step, None);
    if let Some(domain) = domain {
        span.set(Attribute::Domain, domain);
    }
    Some(span)
}

pub(super) fn end(span: Option<Span>, result: &Result<CallResponse, CallFailure>) {
    let Some(mut span) = span else { return };
    match result {
        Ok(CallResponse::Invalid { kind, .. }) | Err(CallFailure::Problem { kind, .. }) => {
            span.fail(kind);
        }
        Ok(_) => {}
        Err(CallFailure::Transport { .. }) => span.fail("transport"),
        Err(CallFailure::Clock { .. }) => span.fail("clock"),
        Err(CallFailure::Provider { .. }) => span.fail("provider"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_named_and_local_work_has_no_span() {
        Tracer::new(0.0, 1).install();
        let call = Call::NewAccount { directory: String::new(), contact: String::new() };
        assert_eq!(format!("{:?}", start(&call).unwrap()), "acme.new_account");
        assert!(start(&Call::NewKey).is_none());
    }
}
