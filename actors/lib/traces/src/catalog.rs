//! All spans and attributes. The tables in `docs/reference/monitoring.md` are generated from this file.

use opentelemetry_proto::tonic::trace::v1::span::SpanKind;

/// Declares an enum whose variants have a name, and a description for the manual.
macro_rules! catalog {
    ($(#[$doc:meta])* $list:ident { $($variant:ident = $name:literal, $text:literal;)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $list {
            $(#[doc = $text] $variant,)*
        }

        impl $list {
            #[cfg(test)]
            pub(crate) const ALL: &[($list, &str)] = &[$(($list::$variant, $text),)*];

            pub(crate) fn name(self) -> &'static str {
                match self {
                    $($list::$variant => $name,)*
                }
            }
        }
    };
}

catalog! {
    /// The types of spans. The caller supplies the part of a name that is in angle brackets.
    SpanType {
        Cli = "cli.<command>",
            "A command that may change the cluster, such as `cli.apply` or `cli.scale`.";
        Commit = "raft.commit",
            "A change, from its proposal until the node that received it has applied it.";
        Apply = "raft.apply", "The application of that change to the state, once on each node.";
        Reconcile = "scheduler.reconcile.<service>",
            "One decision of the leader about a service, until it is committed. A rollout has several.";
        Runtime = "runtime.<op>",
            "A request to a node's engine: `pull`, `ensure_network`, `ensure_volume`, `create`, \
             `start`, `exec`, `stop` or `remove`.";
        Request = "ingress.request", "An HTTP request, until the end of its response.";
        Attempt = "upstream.attempt",
            "One attempt to send that request to a replica, until the head of the response.";
        Acme = "acme.<step>",
            "A step towards a certificate: `new_account`, `preflight`, `new_order`, `challenge`, \
             `publish`, `propagated`, `validate`, `poll`, `finalize`, `unpublish`, `renewal_info`, \
             `change_key` or `revoke`.";
    }
}

catalog! {
    /// The attributes of spans.
    Attribute {
        ClusterId = "jaco.cluster_id", "The id of the cluster.";
        Node = "jaco.node", "The name of the node that recorded the span.";
        Deployment = "jaco.deployment", "The name of the deployment.";
        Service = "jaco.service", "The name of the service.";
        ReplicaId = "jaco.replica_id", "The replica, such as `shop-web-0`.";
        Generation = "jaco.generation", "The generation of the replica's instance.";
        Revision = "jaco.revision", "The revision of the deployment or instance.";
        Identity = "jaco.identity", "The author of the change, as in the audit log.";
        RequestId = "jaco.request_id", "The id of the change, or the `X-Request-Id` of a request.";
        Command = "jaco.command", "The type of the Raft log entry, such as `apply`.";
        RaftIndex = "jaco.raft_index", "The index of the Raft log entry.";
        Domain = "jaco.domain", "The domain of a certificate.";
        Method = "http.request.method", "The method of the request.";
        Status = "http.response.status_code", "The status of the response.";
        Address = "server.address", "The requested host, or the address of the replica.";
        Path = "url.path", "The path of the request, without its query.";
        Error = "error.type", "The code or reason of a failure. Such a span has the status `ERROR`.";
    }
}

impl SpanType {
    pub(crate) fn kind(self) -> SpanKind {
        match self {
            SpanType::Commit | SpanType::Request => SpanKind::Server,
            SpanType::Apply | SpanType::Reconcile => SpanKind::Internal,
            SpanType::Cli | SpanType::Runtime | SpanType::Attempt | SpanType::Acme => {
                SpanKind::Client
            }
        }
    }

    /// Returns true if outside clients determine the number of these spans.
    pub(crate) fn is_traffic(self) -> bool {
        matches!(self, SpanType::Request | SpanType::Attempt)
    }
}
