//! Checks a domain's address and CAA records before an order, so that users get a clear error
//! immediately.

use super::http::{CLIENT_NAME, HttpsClient, error_chain};
use bytes::Bytes;
use hickory_proto::rr::{Name, RData, RecordType};
use http_body_util::{BodyExt, Full, Limited};
use hyper::Request;
use hyper::header::USER_AGENT;
use jaco_acme_core::{
    CaaRecord, CaaRequest, PreflightCause, PreflightFailure, caa_names, caa_permits,
};
use jaco_dns_providers::{LookupError, Resolvers, dns_client};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of the directory document in bytes.
const DIRECTORY_MAX: usize = 64 * 1024;

/// Resolves a domain to at least one address.
///
/// # Errors
/// `NoAddress` or `AddressUnknown`.
pub async fn addresses(
    resolvers: &Resolvers,
    domain: &str,
) -> Result<BTreeSet<IpAddr>, PreflightFailure> {
    let unknown = |error: LookupError| PreflightFailure {
        cause: PreflightCause::AddressUnknown,
        detail: error.to_string(),
    };
    let found = resolvers.resolve(domain).await.map_err(unknown)?;
    if found.is_empty() {
        let detail = format!("{domain} does not resolve: there is no A and no AAAA record");
        return Err(PreflightFailure { cause: PreflightCause::NoAddress, detail });
    }
    Ok(found)
}

/// Checks the request against the closest CAA record set (RFC 8659).
///
/// # Errors
/// `CaaForbids` or `CaaUnknown`.
pub async fn check_caa(
    resolvers: &Resolvers,
    domain: &str,
    request: &CaaRequest<'_>,
) -> Result<(), PreflightFailure> {
    let fail = |cause, detail: String| PreflightFailure { cause, detail };
    let base = domain.strip_prefix("*.").unwrap_or(domain);
    for parent in caa_names(base) {
        let records = match dns_client::name(parent) {
            Ok(name) => caa(resolvers, &name).await,
            Err(error) => Err(error),
        };
        let records = records.map_err(|error| {
            let detail = format!("CAA records cannot be looked up, so no CA will issue: {error}");
            fail(PreflightCause::CaaUnknown, detail)
        })?;
        if !records.is_empty() {
            return caa_permits(&records, request).map_err(|why| {
                let detail = format!("CAA records of {parent} forbid a certificate: {why}");
                fail(PreflightCause::CaaForbids, detail)
            });
        }
    }
    Ok(())
}

async fn caa(resolvers: &Resolvers, name: &Name) -> Result<Vec<CaaRecord>, LookupError> {
    let answer = resolvers.query(name, RecordType::CAA).await?;
    let record = |data: RData| match data {
        RData::CAA(caa) => {
            Some(CaaRecord { critical: caa.issuer_critical, tag: caa.tag, value: caa.value })
        }
        _ => None,
    };
    Ok(answer.answers.into_iter().filter_map(|one| record(one.data)).collect())
}

/// Fetches the CA's `caaIdentities` (RFC 8555 §7.1.1); empty if its directory lists none.
///
/// # Errors
/// Returns a message if the directory cannot be fetched or parsed.
pub async fn caa_identities(directory: &str, client: &HttpsClient) -> Result<Vec<String>, String> {
    let request = Request::get(directory).header(USER_AGENT, CLIENT_NAME).body(Full::default());
    let request = request.map_err(|error| format!("{directory:?}: {error}"))?;
    let fetch = async {
        let answer = client.request(request).await.map_err(|error| error_chain(&error))?;
        if !answer.status().is_success() {
            return Err(answer.status().to_string());
        }
        let body = Limited::new(answer.into_body(), DIRECTORY_MAX).collect().await;
        body.map(http_body_util::Collected::to_bytes).map_err(|error| error.to_string())
    };
    let body: Bytes = timeout(DIRECTORY_TIMEOUT, fetch)
        .await
        .unwrap_or_else(|_| Err("timed out".to_owned()))
        .map_err(|error| format!("the directory {directory} cannot be read: {error}"))?;
    let read = serde_json::from_slice::<serde_json::Value>(&body)
        .map_err(|error| format!("the directory {directory} is not valid JSON: {error}"))?;
    let names = read.pointer("/meta/caaIdentities").and_then(serde_json::Value::as_array);
    let names = names.map_or(&[][..], Vec::as_slice).iter();
    Ok(names.filter_map(|name| name.as_str().map(str::to_owned)).collect())
}
