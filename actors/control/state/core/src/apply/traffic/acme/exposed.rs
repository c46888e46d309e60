//! The ACME accounts and certificates from before a rekey: their marking, key change and revocation.
//!
//! These steps state facts about a named key or certificate, so those of a deposed leader count too.

use super::account::next_failure;
use super::{certificate_or_default, emit_changed, finish, stale};
use crate::apply::Tx;
use crate::apply::cluster::rekey;
use jaco_model::Fault;
use jaco_model::command::{KeyChangeOutcome, KeyChangeStep, RevocationProgress, RevocationStep};
use jaco_model::entity::{
    AcmeAccount, AuditType, Certificate, ExposedCertificate, KeyChange, RekeyWarning,
};

/// Drops the orders in progress, and marks all accounts and unexpired certificates.
pub(in crate::apply) fn expose_keys(tx: &mut Tx<'_>) {
    let before = tx.state.clone();
    for order in before.acme_orders.values() {
        finish::close_order(tx, order);
    }
    for account in before.acme_accounts.values() {
        let mut change = account.key_change.clone().unwrap_or_default();
        change.is_next_key_exposed = change.next_key.is_some();
        tx.state.put(AcmeAccount { key_change: Some(change), ..AcmeAccount::clone(account) });
    }
    for (domain, stored) in &before.certificates {
        let Some(issued) = &stored.issued else { continue };
        if issued.not_after > tx.now && !before.has_exposed_certificate(domain) {
            tx.state.put(ExposedCertificate {
                domain: domain.clone(),
                rekey: tx.index,
                directory: issued.directory.clone(),
                chain: issued.chain.clone(),
                key: issued.key.clone(),
                not_after: issued.not_after,
                failure: None,
            });
        }
    }
}

pub(super) fn change_key(
    tx: &mut Tx<'_>,
    id: &(String, String),
    step: &KeyChangeStep,
) -> Result<(), Fault> {
    let outdated = || stale(format!("the key of the account at {} is another one now", id.0));
    let mut account = AcmeAccount::clone(tx.state.acme_accounts.get(id).ok_or_else(outdated)?);
    let change = account.key_change.as_mut().ok_or_else(outdated)?;
    match step {
        KeyChangeStep::Prepared { next_key } if change.next_key.is_none() => {
            change.next_key = Some(next_key.clone());
        }
        KeyChangeStep::Failed { detail, retry_at } => {
            change.failure = Some(next_failure(tx, change.failure.as_ref(), detail, *retry_at));
        }
        KeyChangeStep::Ended { next_key, outcome }
            if change.next_key.as_ref() == Some(next_key) =>
        {
            let KeyChangeOutcome::Changed { credentials } = outcome else {
                tx.state.take::<AcmeAccount>(id);
                rekey::warn(tx, warning_of_loss(account.url, outcome));
                return Ok(());
            };
            account.key_change = change.is_next_key_exposed.then(KeyChange::default);
            account.credentials = credentials.clone();
        }
        KeyChangeStep::Prepared { .. } | KeyChangeStep::Ended { .. } => return Err(outdated()),
    }
    tx.state.put(account);
    Ok(())
}

fn warning_of_loss(url: String, outcome: &KeyChangeOutcome) -> RekeyWarning {
    if let KeyChangeOutcome::Lost { detail } = outcome {
        RekeyWarning::AccountLost { url, detail: detail.clone() }
    } else {
        RekeyWarning::AccountDeactivated { url }
    }
}

pub(super) fn revoke(tx: &mut Tx<'_>, step: &RevocationStep) -> Result<(), Fault> {
    let (domain, _) = &step.certificate;
    let exposed = tx.state.exposed_certificates.get(&step.certificate).cloned();
    let exposed = exposed.ok_or_else(|| stale(format!("{domain} has no such old certificate")))?;
    let not_after = exposed.not_after;
    match &step.progress {
        RevocationProgress::Withdrawn => return withdraw(tx, &exposed),
        RevocationProgress::Failed { detail, retry_at } => {
            let failure = Some(next_failure(tx, exposed.failure.as_ref(), detail, *retry_at));
            tx.state.put(ExposedCertificate { failure, ..ExposedCertificate::clone(&exposed) });
            return Ok(());
        }
        RevocationProgress::Revoked => {
            let facts = [("domain", domain.clone()), ("not_after", not_after.to_string())];
            tx.audit(AuditType::CertificateRevoked, &facts);
        }
        RevocationProgress::Refused { detail } => {
            let warning = RekeyWarning::RevocationRefused {
                domain: domain.clone(),
                not_after,
                detail: detail.clone(),
            };
            rekey::warn(tx, warning);
        }
        RevocationProgress::Expired => {}
    }
    tx.state.take::<ExposedCertificate>(&step.certificate);
    Ok(())
}

fn withdraw(tx: &mut Tx<'_>, exposed: &ExposedCertificate) -> Result<(), Fault> {
    let domain = &exposed.domain;
    let is_needed = tx.state.domains_needing_own_certificate(tx.now).contains(domain);
    if is_needed || !tx.state.lacks_successor(exposed) {
        return Err(stale(format!("the certificate of {domain} is in use, or another one now")));
    }
    let certificate = certificate_or_default(tx, domain);
    tx.state.put(Certificate { issued: None, ari: None, ..certificate });
    emit_changed(tx, domain);
    Ok(())
}
