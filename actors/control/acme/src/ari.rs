//! Fetches ACME Renewal Information (ARI, RFC 9773).

use super::ca_requests::kind;
use super::http::Session;
use instant_acme::{CertificateIdentifier, Error, Problem};
use jaco_acme_core::CallResponse;
use jaco_model::WallMs;
use rustls::pki_types::Der;
use serde_json::Value;
use x509_parser::extensions::ParsedExtension;

/// Fetches the suggested renewal window for the leaf of `chain`.
///
/// # Errors
/// Fails if the CA is unreachable or returns an error status.
pub(super) async fn fetch(
    session: &Session,
    directory: &str,
    chain: &str,
) -> Result<CallResponse, Error> {
    let none =
        CallResponse::RenewalInfo { id: None, window: None, explanation: None, retry_after: None };
    let recorded = session.get(directory).await?;
    let endpoints: Value = serde_json::from_slice(&recorded.body)?;
    let Some(base) = endpoints.get("renewalInfo").and_then(Value::as_str) else { return Ok(none) };
    let Some(id) = certificate_id(chain) else { return Ok(none) };
    let recorded = session.get(&format!("{}/{id}", base.trim_end_matches('/'))).await?;
    if !(200..300).contains(&recorded.status) {
        let problem = serde_json::from_slice::<Problem>(&recorded.body);
        tracing::debug!(
            target: "ingress", status = recorded.status,
            kind = problem.as_ref().map(kind).unwrap_or_default(),
            "renewal information request failed"
        );
        return Err(Error::Str("renewal information"));
    }
    // Treat a malformed body as a response without a window.
    let body: Value = serde_json::from_slice(&recorded.body).unwrap_or_default();
    let time = |name: &str| {
        let text = body.get("suggestedWindow")?.get(name)?.as_str()?;
        WallMs::parse_rfc3339(text)
    };
    Ok(CallResponse::RenewalInfo {
        id: Some(id),
        window: time("start").zip(time("end")),
        explanation: body.get("explanationURL").and_then(Value::as_str).map(str::to_owned),
        retry_after: recorded.retry_after,
    })
}

/// Returns the ARI id of the leaf (RFC 9773 §4.1); `None` without an authority key identifier.
fn certificate_id(chain: &str) -> Option<String> {
    let (_, leaf) = x509_parser::pem::parse_x509_pem(chain.as_bytes()).ok()?;
    let leaf = leaf.parse_x509().ok()?;
    let key_id = leaf.iter_extensions().find_map(|one| match one.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(key_id) => {
            key_id.key_identifier.as_ref().map(|id| id.0.to_vec())
        }
        _ => None,
    })?;
    let serial = Der::from_slice(leaf.tbs_certificate.raw_serial());
    Some(CertificateIdentifier::new(Der::from_slice(&key_id), serial).to_string())
}
