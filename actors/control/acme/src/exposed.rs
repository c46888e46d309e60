//! The requests that make exposed keys worthless: key change, deactivation and revocation.

use super::ca_requests::{URN, kind};
use super::http::Session;
use super::jws::{Answer, Directory, Signer, encode};
use instant_acme::{AccountCredentials, Error, Problem};
use jaco_acme_core::{AccountRef, CallResponse};
use jaco_model::command::KeyChangeOutcome;
use jaco_model::spec::SecretText;
use serde_json::{Value, json};

/// The reason for a revocation (RFC 5280 §5.3.1).
const KEY_COMPROMISE: u8 = 1;

/// Changes an account's key (RFC 8555 §7.3.5), or else deactivates the account (§7.3.6).
pub(super) async fn change_key(
    session: &Session,
    account: &AccountRef,
    next_key: &SecretText,
) -> Result<KeyChangeOutcome, Error> {
    let ca = Directory::fetch(session, &account.directory).await?;
    let mut credentials: Value = serde_json::from_str(account.credentials.reveal())?;
    let id = credentials["id"].as_str().ok_or(Error::Str("the URL of the account"))?.to_owned();
    let old = signer_of(account)?;
    let next_der = first_block(next_key.reveal())?;
    if roll_over(&ca, &id, &old, &Signer::from_pkcs8(&next_der)?).await? {
        credentials["key_pkcs8"] = json!(encode(next_der));
        let credentials = SecretText::new(credentials.to_string());
        return Ok(KeyChangeOutcome::Changed { credentials });
    }
    let answer = ca.post(&id, &old, Some(&id), r#"{"status":"deactivated"}"#).await?;
    Ok(match refusal_in(answer)? {
        None => KeyChangeOutcome::Deactivated,
        Some(problem) => KeyChangeOutcome::Lost { detail: problem.to_string() },
    })
}

/// Returns true if the account with the URL `id` has the key `next` afterwards.
async fn roll_over(
    ca: &Directory<'_>,
    id: &str,
    old: &Signer,
    next: &Signer,
) -> Result<bool, Error> {
    let Some(url) = ca.url("keyChange") else { return Ok(false) };
    let change = json!({ "account": id, "oldKey": old.jwk() }).to_string();
    let inner = next.sign(None, json!({ "url": url }), &change)?;
    if let Answer::Accepted = ca.post(url, old, Some(id), &inner).await? {
        return Ok(true);
    }
    // An earlier attempt may have succeeded. The next key can then read the account.
    Ok(refusal_in(ca.post(id, next, Some(id), "").await?)?.is_none())
}

/// Revokes a certificate with its own key (RFC 8555 §7.6).
pub(super) async fn revoke(
    session: &Session,
    directory: &str,
    chain: &str,
    key: &SecretText,
) -> Result<CallResponse, Error> {
    let ca = Directory::fetch(session, directory).await?;
    let Some(url) = ca.url("revokeCert") else {
        let detail = "the CA offers no revocation".to_owned();
        return Ok(CallResponse::Invalid { kind: String::new(), detail });
    };
    let signer = Signer::from_pkcs8(&first_block(key.reveal())?)?;
    let certificate = encode(first_block(chain)?);
    let request = json!({ "certificate": certificate, "reason": KEY_COMPROMISE }).to_string();
    Ok(match refusal_in(ca.post(url, &signer, None, &request).await?)? {
        Some(problem) if kind(&problem) != "alreadyRevoked" => {
            CallResponse::Invalid { kind: kind(&problem), detail: problem.to_string() }
        }
        _ => CallResponse::Done,
    })
}

/// Turns the error of a new order into `accountDoesNotExist` if the CA refuses the account's key, as
/// it does in a cluster that was restored from before a rekey. ACME has no error type for that.
pub(super) async fn blame_key(session: &Session, account: &AccountRef, error: Error) -> Error {
    let Error::Api(mut problem) = error else { return error };
    if matches!(kind(&problem).as_str(), "malformed" | "unauthorized") {
        // The first session keeps the response that the error is about.
        let session = Session::new(session.connections.clone(), session.at);
        if is_key_refused(&session, account).await.unwrap_or(false) {
            problem.r#type = Some(format!("{URN}accountDoesNotExist"));
        }
    }
    Error::Api(problem)
}

/// Looks up the account of a key (RFC 8555 §7.3.1). A deactivated one is `unauthorized`.
async fn is_key_refused(session: &Session, account: &AccountRef) -> Result<bool, Error> {
    let ca = Directory::fetch(session, &account.directory).await?;
    let url = ca.url("newAccount").unwrap_or_default();
    let answer = ca.post(url, &signer_of(account)?, None, r#"{"onlyReturnExisting":true}"#).await?;
    let refusal = refusal_in(answer)?.as_ref().map(kind);
    Ok(matches!(refusal.as_deref(), Some("accountDoesNotExist" | "unauthorized")))
}

/// Returns the CA's refusal, if any. One without a problem document may be a proxy's, and is an error.
fn refusal_in(answer: Answer) -> Result<Option<Problem>, Error> {
    match answer {
        Answer::Accepted => Ok(None),
        Answer::Refused(problem) if problem.r#type.is_some() => Ok(Some(problem)),
        Answer::Refused(problem) => Err(Error::Api(problem)),
    }
}

fn signer_of(account: &AccountRef) -> Result<Signer, Error> {
    let credentials: AccountCredentials = serde_json::from_str(account.credentials.reveal())?;
    Signer::from_pkcs8(credentials.private_key().secret_pkcs8_der())
}

/// Returns the DER of the first block in a PEM text.
fn first_block(pem: &str) -> Result<Vec<u8>, Error> {
    let parsed = x509_parser::pem::parse_x509_pem(pem.as_bytes());
    parsed.map(|(_, block)| block.contents).map_err(|_| Error::Str("a block of PEM"))
}
