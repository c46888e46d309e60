//! Gathers the inputs of `jaco why`: facts from this node and its peers, and DNS lookups.

use crate::listeners::{check_listeners, responsive_nodes};
use futures_util::future::join_all;
use jaco_dns_providers::Resolvers;
use jaco_endpoints::view::{WhyQuestion, WhyView};
use jaco_model::pem_bundle::PemBundle;
use jaco_model::spec::TlsMode;
use jaco_model::{Fault, NodeId, WallMs};
use jaco_peers::rpc::{Call, Method, Rpc};
use jaco_state::{State, domain_owner, routes_of_host};
use jaco_why::{Diagnosis, Facts, FactsRequest, Observations, Resolved};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Timeout of each lookup. A timeout appears as a step of the explanation, not as an error.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Asks a node for its live facts. [`crate::FactSources::collect`] answers.
#[derive(Debug, Serialize, Deserialize)]
pub struct CollectFacts(pub FactsRequest);

impl Call for CollectFacts {
    const METHOD: Method = Method::Look;
    const TIMEOUT: Duration = TIMEOUT;
    type Reply = Facts;
}

/// Answers a question from the state and from live facts of the nodes involved.
pub async fn why(
    rpc: Rpc,
    resolvers: Resolvers,
    state: Arc<State>,
    suspects: BTreeSet<NodeId>,
    now: WallMs,
    question: WhyQuestion,
) -> Result<WhyView, Fault> {
    let case = Diagnosis::new(state.clone(), &question)?;
    let facts =
        join_all(case.requests().into_iter().map(|(node, request)| facts_of(&rpc, node, request)));
    let nodes = responsive_nodes(&state, &suspects);
    let listeners = check_listeners(rpc.clone(), nodes, case.ports().listeners());
    let (facts, listeners, resolved) =
        tokio::join!(facts, listeners, resolve(&resolvers, case.host()));
    let facts = facts.into_iter().collect();
    let own_certificate = case.host().and_then(|host| custom_certificate_expiry(&state, host));
    Ok(case.explain(&Observations { facts, listeners, suspects, resolved, own_certificate, now }))
}

/// Returns the expiry time of the custom certificate for `host`, or its parse error. Returns `None`
/// if the host has no custom certificate.
fn custom_certificate_expiry(state: &State, host: &str) -> Option<Result<WallMs, String>> {
    let (owner, route) = domain_owner(&routes_of_host(state, host))?;
    let TlsMode::Own(secret) = &route.tls else { return None };
    Some(PemBundle::read(owner.secrets.get(secret)?.reveal()).map(|bundle| bundle.leaf.not_after))
}

/// Returns a node's facts, or the reason why they are missing.
async fn facts_of(rpc: &Rpc, node: NodeId, look: FactsRequest) -> (NodeId, Result<Facts, String>) {
    // The explanation names the host itself.
    let reason = |fault: Fault| {
        let host = format!("{}: ", fault.host().unwrap_or_default());
        fault.message.trim_start_matches(&host).to_owned()
    };
    // This node's own engine may hang too.
    let facts = match tokio::time::timeout(TIMEOUT, rpc.call(&node, CollectFacts(look))).await {
        Ok(facts) => facts.map_err(reason),
        Err(_) => Err("the node did not respond in time".to_owned()),
    };
    (node, facts)
}

/// Resolves a hostname with the ACME resolvers, falling back to the system resolver. Returns `None`
/// for wildcards.
async fn resolve(resolvers: &Resolvers, host: Option<&str>) -> Option<Resolved> {
    let host = host.filter(|host| !host.starts_with('*'))?;
    let response = match tokio::time::timeout(TIMEOUT, resolvers.resolve(host)).await {
        Ok(found) => found.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no answer within {} s", TIMEOUT.as_secs())),
    };
    if response.as_ref().is_ok_and(|found| !found.is_empty()) {
        return Some(response);
    }
    // Test domains may exist only in /etc/hosts.
    let own = tokio::time::timeout(TIMEOUT, tokio::net::lookup_host((host, 0))).await;
    let own: BTreeSet<_> = own.into_iter().flatten().flatten().map(|found| found.ip()).collect();
    Some(if own.is_empty() { response } else { Ok(own) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_peers::rpc::Payload;

    #[test]
    fn a_request_may_omit_fields() {
        let CollectFacts(look) = CollectFacts::decode(br#"{"container":"c"}"#.to_vec()).unwrap();
        assert_eq!(look, FactsRequest { container: Some("c".into()), ..FactsRequest::default() });
        assert_eq!(CollectFacts::METHOD.number(), 12);
    }

    #[tokio::test]
    async fn the_reason_for_missing_facts_does_not_repeat_the_host() {
        let rpc = Rpc::new(|_| "a".to_owned());
        let (_, facts) = facts_of(&rpc, "n".into(), FactsRequest::default()).await;
        assert_eq!(facts, Err("the node cannot be reached".to_owned()));
    }
}
