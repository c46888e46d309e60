//! State transitions of ACME orders (RFC 8555).
//!
//! Each step identifies its order, so a late or duplicate step changes nothing. Steps of a deposed
//! leader are rejected by their raft term.

mod account;
mod exposed;
mod finish;

pub(in crate::apply) use exposed::expose_keys;

use crate::apply::Tx;
use crate::rules::traffic::acme::wants_certificate;
use crate::rules::traffic::acme_budget::order_allowed_at;
use jaco_model::command::{AcmeChange, AcmeStep, Reply};
use jaco_model::entity::{
    AcmeOrder, Certificate, ChallengeRecord, ChallengeToken, IssuedCertificate, OrderState,
    RenewalAdvice,
};
use jaco_model::event::Event;
use jaco_model::spec::Challenge;
use jaco_model::{ErrorCode, Fault, Millis};

/// Retention of a certificate that no route uses.
pub(crate) const UNUSED_KEPT: Millis = Millis::secs(7 * 86_400);

pub(in crate::apply) fn step(tx: &mut Tx<'_>, step: &AcmeStep) -> Result<Reply, Fault> {
    let term = step.term;
    match &step.change {
        AcmeChange::Account { .. }
        | AcmeChange::AccountFailed { .. }
        | AcmeChange::AccountLost { .. }
        | AcmeChange::Clock { .. }
        | AcmeChange::Hold { .. } => account::step(tx, term, &step.change)?,
        AcmeChange::KeyChange { directory, contact, step } => {
            exposed::change_key(tx, &(directory.clone(), contact.clone()), step)?;
        }
        AcmeChange::Revocation(step) => exposed::revoke(tx, step)?,
        AcmeChange::Sweep => finish::sweep(tx),
        AcmeChange::Begin { domain, .. } => begin_order(tx, term, domain, &step.change)?,
        AcmeChange::Advice { domain, advice } => store_renewal_info(tx, term, domain, advice)?,
        AcmeChange::RecordRemoved { domain, token } => {
            let key = (domain.clone(), token.clone());
            let known = tx.state.challenge_tokens.get(&key);
            if known.is_none_or(|known| known.record.is_none() || known.expires_at.is_none()) {
                return Err(stale(format!("{domain} has no such record that ended")));
            }
            tx.state.take::<ChallengeToken>(&key);
            emit_changed(tx, domain);
        }
        AcmeChange::Failed { domain, order, class, detail, retry_at } => {
            let old = current_order(tx, domain, order.as_deref(), term)?;
            finish::fail(tx, &old, class, detail, *retry_at);
        }
        AcmeChange::Preflighted { .. }
        | AcmeChange::NotReplacing { .. }
        | AcmeChange::Wait { .. }
        | AcmeChange::Ordered { .. }
        | AcmeChange::Challenge { .. }
        | AcmeChange::Validating { .. }
        | AcmeChange::Finalizing { .. }
        | AcmeChange::Issued { .. } => advance_order(tx, term, &step.change)?,
    }
    Ok(Reply::Done)
}

fn stale(message: String) -> Fault {
    Fault::new(ErrorCode::Conflict, message).with("operation", "acme")
}

fn emit_changed(tx: &mut Tx<'_>, domain: &str) {
    tx.events.push(Event::CertificateChanged { domain: domain.to_owned() });
}

/// Returns the domain's order if it has this URL and was not written in a later term.
fn current_order(
    tx: &Tx<'_>,
    domain: &str,
    url: Option<&str>,
    term: u64,
) -> Result<AcmeOrder, Fault> {
    let order = tx.state.acme_orders.get(domain);
    let order = order.ok_or_else(|| stale(format!("{domain} has no order")))?;
    if order.url.as_deref() != url {
        return Err(stale(format!("the order of {domain} is another one now")));
    }
    if order.term > term {
        return Err(stale(format!("a later leader has the order of {domain}")));
    }
    Ok(order.as_ref().clone())
}

fn certificate_or_default(tx: &Tx<'_>, domain: &str) -> Certificate {
    let known = tx.state.certificates.get(domain).map(|known| known.as_ref().clone());
    known.unwrap_or_else(|| Certificate { domain: domain.to_owned(), ..Certificate::default() })
}

fn begin_order(tx: &mut Tx<'_>, term: u64, domain: &str, change: &AcmeChange) -> Result<(), Fault> {
    let AcmeChange::Begin {
        directory, contact, kind, challenge, replaces, preflight, counted, ..
    } = change
    else {
        return Ok(());
    };
    let certificate = certificate_or_default(tx, domain);
    if tx.state.acme_orders.contains_key(domain) {
        return Err(stale(format!("{domain} has an order already")));
    }
    if certificate.term > term {
        return Err(stale(format!("a later leader has written about {domain}")));
    }
    if !wants_certificate(tx.state, domain) {
        return Err(stale(format!("no route asks for a certificate of {domain}")));
    }
    if *counted {
        let account = (directory.clone(), contact.clone());
        let from = order_allowed_at(tx.state, &account, domain, *kind, tx.now);
        if from > tx.now {
            return Err(stale(format!("the limits of {directory} are used up for {domain}")));
        }
        // An order with a preflight is counted once that passes: otherwise it never reaches the CA.
        if !preflight {
            account::count(tx, term, account);
        }
    }
    let attempt = certificate.failure.as_ref().map_or(1, |failure| failure.attempts + 1);
    tx.state.put(Certificate { term, unused_since: None, ..certificate });
    tx.state.put(AcmeOrder {
        domain: domain.to_owned(),
        directory: directory.clone(),
        contact: contact.clone(),
        kind: *kind,
        challenge: challenge.clone(),
        replaces: replaces.clone(),
        counted: *counted,
        state: if *preflight { OrderState::Preflight } else { OrderState::Ordering },
        url: None,
        challenge_url: None,
        token: None,
        not_before: None,
        attempt,
        started_at: tx.now,
        term,
    });
    emit_changed(tx, domain);
    Ok(())
}

/// Stores renewal information (ARI, RFC 9773), unless the certificate has been replaced since.
fn store_renewal_info(
    tx: &mut Tx<'_>,
    term: u64,
    domain: &str,
    advice: &RenewalAdvice,
) -> Result<(), Fault> {
    let certificate = certificate_or_default(tx, domain);
    if certificate.term > term {
        return Err(stale(format!("a later leader has written about {domain}")));
    }
    if certificate.issued.as_ref().is_none_or(|issued| issued.issued_at != advice.of) {
        return Err(stale(format!("the certificate of {domain} is another one now")));
    }
    tx.state.put(Certificate { ari: Some(advice.clone()), term, ..certificate });
    emit_changed(tx, domain);
    Ok(())
}

/// Turns a renewal into a new order after the CA rejected `replaces`. The order then counts against
/// the rate limits.
fn clear_replaces(tx: &mut Tx<'_>, term: u64, domain: &str) -> Result<(), Fault> {
    let old = current_order(tx, domain, None, term)?;
    if old.replaces.is_none() {
        return Err(stale(format!("the order of {domain} replaces nothing")));
    }
    if !old.counted {
        account::count(tx, term, (old.directory.clone(), old.contact.clone()));
    }
    put_order(tx, AcmeOrder { replaces: None, counted: true, term, ..old });
    Ok(())
}

fn advance_order(tx: &mut Tx<'_>, term: u64, change: &AcmeChange) -> Result<(), Fault> {
    match change {
        AcmeChange::Preflighted { domain } => {
            let old = current_order(tx, domain, None, term)?;
            expect_state(&old, old.state == OrderState::Preflight)?;
            if old.counted {
                account::count(tx, term, (old.directory.clone(), old.contact.clone()));
            }
            put_order(tx, AcmeOrder { state: OrderState::Ordering, term, ..old });
        }
        AcmeChange::Wait { domain, order, until } => {
            let old = current_order(tx, domain, order.as_deref(), term)?;
            put_order(tx, AcmeOrder { not_before: Some(*until), term, ..old });
        }
        AcmeChange::NotReplacing { domain } => clear_replaces(tx, term, domain)?,
        AcmeChange::Ordered { domain, url } => {
            let old = current_order(tx, domain, None, term)?;
            expect_state(&old, old.state == OrderState::Ordering)?;
            put_order(tx, AcmeOrder { url: Some(url.clone()), term, ..old });
        }
        AcmeChange::Challenge { domain, order, url, token, key_authorisation, record } => {
            let old = current_order(tx, domain, Some(order), term)?;
            expect_state(&old, old.state == OrderState::Ordering)?;
            tx.state.put(ChallengeToken {
                domain: domain.clone(),
                token: token.clone(),
                key_authorisation: key_authorisation.clone(),
                record: dns_record(&old, record.as_deref())?,
                index: tx.index,
                expires_at: None,
            });
            let challenge_url = Some(url.clone());
            let token = Some(token.clone());
            let state = OrderState::ChallengeReady;
            put_order(tx, AcmeOrder { state, challenge_url, token, term, ..old });
        }
        AcmeChange::Validating { domain, order } => {
            let old = current_order(tx, domain, Some(order), term)?;
            expect_state(
                &old,
                matches!(old.state, OrderState::Ordering | OrderState::ChallengeReady),
            )?;
            put_order(tx, AcmeOrder { state: OrderState::Validating, term, ..old });
        }
        AcmeChange::Finalizing { domain, order, key } => {
            let old = current_order(tx, domain, Some(order), term)?;
            // Never replace the key: the CA may already have issued a certificate for it.
            expect_state(&old, old.state == OrderState::Validating)?;
            let state = OrderState::Finalizing { key: key.clone() };
            put_order(tx, AcmeOrder { state, term, ..old });
        }
        AcmeChange::Issued { domain, order, chain, not_before, not_after } => {
            // Skip the term check: a certificate obtained by a deposed leader is still valid.
            let old = current_order(tx, domain, Some(order), u64::MAX)?;
            let OrderState::Finalizing { key } = &old.state else {
                return expect_state(&old, false);
            };
            let issued = IssuedCertificate {
                chain: chain.clone(),
                key: key.clone(),
                not_before: *not_before,
                not_after: *not_after,
                issued_at: tx.now,
                environment: old.kind,
                directory: old.directory.clone(),
            };
            finish::succeed(tx, &old, issued);
        }
        _ => {}
    }
    Ok(())
}

fn expect_state(order: &AcmeOrder, is_expected: bool) -> Result<(), Fault> {
    if is_expected {
        return Ok(());
    }
    Err(stale(format!("the order of {} is {}", order.domain, order.state.as_str())))
}

/// Returns the TXT record of a DNS-01 order, or `None` for HTTP-01.
fn dns_record(order: &AcmeOrder, value: Option<&str>) -> Result<Option<ChallengeRecord>, Fault> {
    match (&order.challenge, value) {
        (Challenge::Http, None) => Ok(None),
        (Challenge::Dns(provider), Some(value)) => {
            Ok(Some(ChallengeRecord { provider: provider.clone(), value: value.to_owned() }))
        }
        _ => Err(stale(format!("the order of {} is by another challenge", order.domain))),
    }
}

fn put_order(tx: &mut Tx<'_>, order: AcmeOrder) {
    let domain = order.domain.clone();
    tx.state.put(order);
    emit_changed(tx, &domain);
}
