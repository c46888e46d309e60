//! The ACME requests (RFC 8555) for accounts, orders, challenges and finalization.

use super::http::Session;
use super::{ari, csr, exposed, recover_order};
use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, CertificateIdentifier, ChallengeStatus,
    ChallengeType, Error, ExternalAccountKey, Identifier, NewAccount, NewOrder, Order, OrderStatus,
    Problem,
};
use jaco_acme_core::{AccountRef, Call, CallResponse};
use jaco_kit_core::doubled;
use jaco_model::spec::SecretText;
use std::time::Duration;

pub(super) const URN: &str = "urn:ietf:params:acme:error:";
/// Number of failed rounds after which back-off starts. `instant_acme` tries three times per round.
const NONCE_ROUNDS: u32 = 2;
/// Initial back-off after `badNonce`; doubles each round.
const NONCE_WAIT: Duration = Duration::from_millis(250);

fn other_error(text: String) -> Error {
    Error::Other(text.into())
}

/// Returns the last part of a problem type's URN.
pub(super) fn kind(problem: &Problem) -> String {
    let urn = problem.r#type.as_deref().unwrap_or_default();
    urn.strip_prefix(URN).unwrap_or(urn).to_owned()
}

/// Repeats a request while it fails with `badNonce`. The driver's call timeout bounds the loop.
pub(super) async fn retry_bad_nonce<T>(
    mut request: impl AsyncFnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    let mut round = 0;
    loop {
        match request().await {
            Err(Error::Api(problem)) if kind(&problem) == "badNonce" => {
                round += 1;
                if round >= NONCE_ROUNDS {
                    let delay = doubled(NONCE_WAIT, round - NONCE_ROUNDS, NONCE_WAIT * 16);
                    tokio::time::sleep(delay).await;
                }
            }
            other => return other,
        }
    }
}

/// Performs a call to the CA. `binding` is used only for new accounts.
pub(super) async fn run(
    session: Session,
    call: Call,
    binding: Option<&ExternalAccountKey>,
) -> Result<CallResponse, Error> {
    let retry_after = || session.last_response().retry_after;
    match call {
        Call::NewKey => csr::new_key().map(CallResponse::Key).map_err(other_error),
        Call::Clock { directory } => session.get(&directory).await.map(|_| CallResponse::Done),
        Call::RenewalInfo { directory, chain } => ari::fetch(&session, &directory, &chain).await,
        Call::NewAccount { directory, contact } => {
            new_account(&session, &directory, &contact, binding).await
        }
        Call::NewOrder { account, account_url, domain, replaces, find_existing } => {
            let listed_by = find_existing.then_some(account_url);
            match find_or_create_order(&session, &account, listed_by, domain, replaces).await {
                Ok(order) => Ok(order),
                Err(error) => Err(exposed::blame_key(&session, &account, error).await),
            }
        }
        Call::ChangeKey { account, next_key } => {
            let outcome = exposed::change_key(&session, &account, &next_key).await?;
            Ok(CallResponse::KeyChangeEnded { next_key, outcome })
        }
        Call::Revoke { directory, chain, key } => {
            exposed::revoke(&session, &directory, &chain, &key).await
        }
        Call::Challenge { account, order, dns } => {
            challenge(&mut fetch_order(&session, &account, &order).await?, dns, false).await
        }
        Call::StartValidation { account, order, dns } => {
            challenge(&mut fetch_order(&session, &account, &order).await?, dns, true).await
        }
        Call::Poll { account, order } => {
            let mut order = fetch_order(&session, &account, &order).await?;
            match order.state().status {
                OrderStatus::Ready | OrderStatus::Processing | OrderStatus::Valid => {
                    Ok(CallResponse::Verified)
                }
                OrderStatus::Pending => Ok(waiting(retry_after())),
                OrderStatus::Invalid => invalid_reason(&mut order).await,
            }
        }
        Call::Finalize { account, order, domain, key } => {
            let mut order = fetch_order(&session, &account, &order).await?;
            // An earlier attempt may already have submitted the CSR.
            if order.state().status == OrderStatus::Ready {
                let request = csr::request(&domain, &key).map_err(other_error)?;
                retry_bad_nonce(async || order.finalize_csr(&request).await).await?;
            }
            match order.state().status {
                OrderStatus::Invalid => invalid_reason(&mut order).await,
                OrderStatus::Valid => {
                    let chain = retry_bad_nonce(async || order.certificate().await).await?;
                    let chain = chain.ok_or(Error::Str("certificate"))?;
                    let verify_chain = csr::verify_chain(chain, &domain, &key);
                    Ok(verify_chain.unwrap_or_else(|detail| CallResponse::Invalid {
                        kind: "mismatch".to_owned(),
                        detail,
                    }))
                }
                _ => Ok(waiting(retry_after())),
            }
        }
        // The driver handles these calls itself.
        Call::Preflight { .. }
        | Call::CheckName { .. }
        | Call::Publish(_)
        | Call::Propagated(_)
        | Call::Unpublish(_) => Err(Error::Str("a call to the CA")),
    }
}

fn waiting(retry_after: Option<Duration>) -> CallResponse {
    CallResponse::Waiting { retry_after, detail: String::new() }
}

async fn new_account(
    session: &Session,
    directory: &str,
    contact: &str,
    binding: Option<&ExternalAccountKey>,
) -> Result<CallResponse, Error> {
    let mail = format!("mailto:{contact}");
    let contacts = [mail.as_str()];
    let account = NewAccount {
        contact: if contact.is_empty() { &[] } else { &contacts },
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let create = async || {
        let builder = Account::builder_with_http(Box::new(session.clone()));
        builder.create(&account, directory.to_owned(), binding).await
    };
    let (account, credentials) = retry_bad_nonce(create).await?;
    let credentials = SecretText::new(serde_json::to_string(&credentials)?);
    Ok(CallResponse::Account { url: account.id().to_owned(), credentials })
}

async fn load_account(session: &Session, account: &AccountRef) -> Result<Account, Error> {
    let credentials: AccountCredentials = serde_json::from_str(account.credentials.reveal())?;
    let builder = Account::builder_with_http(Box::new(session.clone()));
    builder.from_credentials(credentials).await
}

async fn fetch_order(session: &Session, account: &AccountRef, order: &str) -> Result<Order, Error> {
    let account = load_account(session, account).await?;
    retry_bad_nonce(async || account.order(order.to_owned()).await).await
}

/// Creates an order, unless the account with the URL `listed_by` has an open one.
async fn find_or_create_order(
    session: &Session,
    account: &AccountRef,
    listed_by: Option<String>,
    domain: String,
    replaces: Option<String>,
) -> Result<CallResponse, Error> {
    let account = load_account(session, account).await?;
    if let Some(account_url) = listed_by
        && let Some(url) = recover_order::find(session, &account, &account_url, &domain).await?
    {
        return Ok(CallResponse::Order { url });
    }
    new_order(session, &account, domain, replaces).await
}

async fn new_order(
    session: &Session,
    account: &Account,
    domain: String,
    replaces: Option<String>,
) -> Result<CallResponse, Error> {
    let names = [Identifier::Dns(domain)];
    let id = replaces.as_deref().and_then(|id| id.split_once('.'));
    let submit = async || {
        let mut order = NewOrder::new(&names);
        if let Some((key_id, serial)) = id {
            let authority_key_identifier = key_id.into();
            let serial = serial.into();
            order = order.replaces(CertificateIdentifier { authority_key_identifier, serial });
        }
        account.new_order(&order).await
    };
    match retry_bad_nonce(submit).await {
        Ok(order) => Ok(CallResponse::Order { url: order.url().to_owned() }),
        Err(error) => {
            // `instant_acme` rejects a response that does not echo `replaces`, although the CA has
            // created the order.
            let recorded = session.last_response();
            match (recorded.status, recorded.location) {
                (201, Some(url)) => Ok(CallResponse::Order { url }),
                _ => Err(error),
            }
        }
    }
}

/// Fetches the challenge for the order's only domain. With `set_ready`, also starts validation.
async fn challenge(
    order: &mut Order,
    is_dns: bool,
    set_ready: bool,
) -> Result<CallResponse, Error> {
    if order.state().status == OrderStatus::Invalid {
        return invalid_reason(order).await;
    }
    if order.state().status != OrderStatus::Pending {
        return Ok(CallResponse::Verified);
    }
    retry_bad_nonce(async || match order.authorizations().next().await {
        Some(authorization) => authorization.map(|_| ()),
        None => Err(Error::Str("authorization")),
    })
    .await?;
    // The order has cached the authorisation, so this sends no request.
    let mut authorizations = order.authorizations();
    let authorization = authorizations.next().await;
    let mut authorization = authorization.ok_or(Error::Str("authorization"))??;
    if authorization.status == AuthorizationStatus::Valid {
        return Ok(CallResponse::Verified);
    }
    let kind = if is_dns { ChallengeType::Dns01 } else { ChallengeType::Http01 };
    let name = if is_dns { "DNS-01" } else { "HTTP-01" };
    let challenge = authorization.challenge(kind);
    let mut challenge =
        challenge.ok_or_else(|| other_error(format!("the CA offers no {name} challenge")))?;
    if !set_ready {
        let proof = challenge.key_authorization();
        let record = is_dns.then(|| proof.dns_value());
        let key_authorisation = proof.as_str().to_owned();
        let url = challenge.url.clone();
        let token = challenge.token.clone();
        return Ok(CallResponse::Challenge { url, token, key_authorisation, record });
    }
    // A previous leader may already have started the validation.
    if challenge.status == ChallengeStatus::Pending {
        retry_bad_nonce(async || challenge.set_ready().await).await?;
    }
    Ok(CallResponse::Done)
}

/// Returns the reason why an order is invalid: the challenge's error, or else the order's.
async fn invalid_reason(order: &mut Order) -> Result<CallResponse, Error> {
    let invalid = |problem: &Problem| CallResponse::Invalid {
        kind: kind(problem),
        detail: problem.to_string(),
    };
    let own = order.state().error.as_ref().map(invalid);
    retry_bad_nonce(async || order.authorizations().next().await.transpose().map(|_| ())).await?;
    let mut authorizations = order.authorizations();
    if let Some(authorization) = authorizations.next().await {
        let authorization = authorization?;
        let mut errors = authorization.challenges.iter().filter_map(|one| one.error.as_ref());
        if let Some(error) = errors.next() {
            return Ok(invalid(error));
        }
    }
    Ok(own.unwrap_or_else(|| {
        let detail = "the CA gave no reason".to_owned();
        CallResponse::Invalid { kind: String::new(), detail }
    }))
}
