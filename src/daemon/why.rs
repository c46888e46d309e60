//! Gathers the inputs of `jaco why`: facts from this node and its peers, and DNS lookups.

use crate::daemon::peer_server::decode_fault;
use jaco_acme::Resolvers;
use jaco_api::BoxFuture;
use jaco_model::{Fault, NodeId};
use jaco_peers::transport::{CallError, Peers};
use jaco_why::{Facts, FactsRequest, Resolved};
use jaco_wire::peer::Method;
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout per node. A timeout appears as a step of the explanation, not as an error.
const TIMEOUT: Duration = Duration::from_secs(4);

/// A node's facts, or the reason why they are missing.
type NodeReport = (NodeId, Result<Facts, String>);

/// Awaits this node's facts.
pub(crate) fn local(node: NodeId, own: BoxFuture<Result<Facts, Fault>>) -> BoxFuture<NodeReport> {
    Box::pin(async move {
        let facts = match tokio::time::timeout(TIMEOUT, own).await {
            Ok(facts) => facts.map_err(|fault| fault.message),
            Err(_) => Err("the request timed out".to_owned()),
        };
        (node, facts)
    })
}

/// Requests a peer's facts.
pub(crate) fn remote(
    node: NodeId,
    peers: Option<&Peers>,
    look: &FactsRequest,
) -> BoxFuture<NodeReport> {
    let payload = serde_json::to_vec(look).unwrap_or_default();
    let response = peers.map(|peers| peers.call(&node, Method::Look, payload, TIMEOUT));
    Box::pin(async move {
        let Some(response) = response else {
            return (node, Err("the peer transport is not running".to_owned()));
        };
        let facts = match response.await {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map_err(|error| format!("cannot decode its response: {error}")),
            Err(CallError::Refused(text)) => Err(decode_fault(&text).message),
            Err(error) => Err(error.to_string()),
        };
        (node, facts)
    })
}

/// Resolves a hostname with the ACME resolvers, falling back to the system resolver. Returns `None`
/// for wildcards.
pub(crate) async fn resolve(resolvers: &Resolvers, host: Option<&str>) -> Option<Resolved> {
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
