//! Request and response of `jaco why`.

use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The subject to explain. The fields that are set determine the kind of question:
///
/// | fields | question |
/// |---|---|
/// | `subject` | a replica, node, domain or deployment of that name, in this order |
/// | `node` | a node |
/// | `name`, `from` | the resolution of a DNS name for a replica |
/// | `route` | the handling of a request for a domain and path |
/// | `cert` | the certificate of a domain |
/// | `to`, `from` | the network path from a replica to a replica or an address |
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WhyQuestion {
    /// A replica, one of its instances, a service `<dep>/<service>`, a node, a domain or a
    /// deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// A node by its hostname.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// A DNS name, as a program would look it up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// A domain, or a domain and a path: `shop.example.com/api`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<String>,
    /// A domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert: Option<String>,
    /// The replica that resolves or connects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// A replica or an IPv4 address, optionally with `:<port>[/tcp|/udp]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// Response to `jaco why`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WhyView {
    /// The full name of the subject.
    pub subject: String,
    pub kind: SubjectKind,
    /// True if every step passed.
    pub ok: bool,
    /// The conclusion in one sentence.
    pub summary: String,
    /// Set if a step has not passed: the summary for a reader who also sees the steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headline: Option<String>,
    /// The summary without its verdict, step and state, if a step has not passed. It is not sent.
    #[serde(skip)]
    pub finding: Option<String>,
    /// Set if a step has not passed: true if it needs only time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<bool>,
    /// The steps in causal order.
    pub chain: Vec<WhyStep>,
    /// For a replica, the failure of its deployment's last rollout, in the format of `history`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failure: BTreeMap<String, String>,
    /// Advice for fixing the first failed step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

impl WhyView {
    /// Returns the summary without the words that a failed step repeats.
    pub fn short_summary(&self) -> &str {
        self.headline.as_deref().unwrap_or(&self.summary)
    }

    /// Returns true if the conclusion is that work is in progress.
    pub fn is_waiting(&self) -> bool {
        self.waiting == Some(true)
    }
}

open_enum! {
    /// The kind of subject that `jaco why` explains.
    pub enum SubjectKind {
        Replica = "replica",
        Service = "service",
        Run = "run",
        Deployment = "deployment",
        Node = "node",
        /// A DNS name.
        Name = "name",
        /// The network path from a replica.
        Path = "path",
        Route = "route",
        Cert = "cert",
    }
}

/// One check in the causal chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WhyStep {
    /// Name of the step, such as `scheduling` or `filter`.
    pub step: String,
    pub ok: bool,
    /// True if the finding needs attention, but stops no service. `ok` may be true or false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub warning: bool,
    /// Time since which the result applies, RFC 3339, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ts: Option<String>,
    /// Machine-readable cause of a failure: an error code, a firewall drop reason, `mesh_…` or
    /// `dns_…`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Human-readable finding.
    pub detail: String,
    /// Origin of the finding: `state`, `dns` (the responding node's resolver), or the hostname of a
    /// node that was queried.
    pub source: String,
}

impl WhyStep {
    /// Returns true if the step has not passed, and is more than a warning.
    pub fn is_broken(&self) -> bool {
        !self.ok && !self.warning
    }
}
