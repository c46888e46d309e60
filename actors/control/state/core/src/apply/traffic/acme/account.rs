//! ACME accounts and per-directory state: registration failures, clock skew and order counts.

use super::stale;
use crate::apply::Tx;
use crate::rules::traffic::acme_budget::ORDERS_WINDOW;
use jaco_model::command::AcmeChange;
use jaco_model::entity::{AccountFailure, AcmeAccount, AcmeDirectoryState, AuditType};
use jaco_model::{Fault, WallMs};

/// Maximum number of order timestamps to keep. It exceeds every order budget.
const ORDERS_KEPT: usize = 300;

type Key = (String, String);

pub(super) fn step(tx: &mut Tx<'_>, term: u64, change: &AcmeChange) -> Result<(), Fault> {
    match change {
        AcmeChange::Account { directory, contact, url, credentials } => {
            let key = (directory.clone(), contact.clone());
            if tx.state.acme_accounts.contains_key(&key) {
                return Err(stale(format!("there is an account at {directory} already")));
            }
            tx.state.put(AcmeAccount {
                directory: directory.clone(),
                contact: contact.clone(),
                url: url.clone(),
                credentials: credentials.clone(),
                held_until: None,
                key_change: None,
                term,
            });
            if let Some(record) = tx.state.acme_directories.get(&key).cloned() {
                put_directory_state(
                    tx,
                    AcmeDirectoryState { failure: None, term, ..record.as_ref().clone() },
                );
            }
        }
        AcmeChange::AccountFailed { directory, contact, detail, retry_at } => {
            let key = (directory.clone(), contact.clone());
            if tx.state.acme_accounts.contains_key(&key) {
                return Err(stale(format!("there is an account at {directory} already")));
            }
            let record = load_directory_state(tx, &key, term)?;
            let failure = next_failure(tx, record.failure.as_ref(), detail, *retry_at);
            put_directory_state(tx, AcmeDirectoryState { failure: Some(failure), term, ..record });
        }
        AcmeChange::Clock { directory, contact, suspicion } => {
            let record = load_directory_state(tx, &(directory.clone(), contact.clone()), term)?;
            if record.clock == *suspicion {
                return Err(stale(format!("nothing is new about the clock of {directory}")));
            }
            if record.clock.is_some() != suspicion.is_some() {
                let facts = [("directory", directory.clone())];
                let is_over = suspicion.is_none();
                tx.audit(
                    if is_over { AuditType::ClockSkewOver } else { AuditType::ClockSkew },
                    &facts,
                );
            }
            put_directory_state(tx, AcmeDirectoryState { clock: *suspicion, term, ..record });
        }
        AcmeChange::AccountLost { directory, contact, url } => {
            let key = (directory.clone(), contact.clone());
            let account = account(tx, &key, term)?;
            if account.url != *url {
                return Err(stale(format!("the account at {directory} is another one now")));
            }
            tx.state.take::<AcmeAccount>(&key);
        }
        AcmeChange::Hold { directory, contact, until } => {
            let account = account(tx, &(directory.clone(), contact.clone()), term)?;
            if account.held_until.is_some_and(|held| held >= *until) {
                return Err(stale(format!("the account at {directory} is on hold for longer")));
            }
            tx.state.put(AcmeAccount { held_until: Some(*until), term, ..account });
        }
        _ => {}
    }
    Ok(())
}

/// Returns the record of a failure that follows `before`.
pub(super) fn next_failure(
    tx: &Tx<'_>,
    before: Option<&AccountFailure>,
    detail: &str,
    retry_at: WallMs,
) -> AccountFailure {
    AccountFailure {
        detail: detail.to_owned(),
        attempts: before.map_or(1, |before| before.attempts.saturating_add(1)),
        since: before.map_or(tx.now, |before| before.since),
        retry_at,
    }
}

/// Counts an order against the CA's rate limits.
pub(super) fn count(tx: &mut Tx<'_>, term: u64, key: Key) {
    let known = tx.state.acme_directories.get(&key).map(|known| known.as_ref().clone());
    let mut record = known.unwrap_or_else(|| empty(&key));
    record.orders.push(tx.now);
    record.term = record.term.max(term);
    put_directory_state(tx, record);
}

/// Returns the account, unless it was written in a later term.
fn account(tx: &Tx<'_>, key: &Key, term: u64) -> Result<AcmeAccount, Fault> {
    let account = tx.state.acme_accounts.get(key);
    let account = account.ok_or_else(|| stale(format!("there is no account at {}", key.0)))?;
    if account.term > term {
        return Err(stale(format!("a later leader has written about the account at {}", key.0)));
    }
    Ok(account.as_ref().clone())
}

fn empty((directory, contact): &Key) -> AcmeDirectoryState {
    let directory = directory.clone();
    let contact = contact.clone();
    AcmeDirectoryState { directory, contact, ..AcmeDirectoryState::default() }
}

/// Returns the directory state, unless it was written in a later term.
fn load_directory_state(tx: &Tx<'_>, key: &Key, term: u64) -> Result<AcmeDirectoryState, Fault> {
    let known = tx.state.acme_directories.get(key).map(|known| known.as_ref().clone());
    let record = known.unwrap_or_else(|| empty(key));
    if record.term > term {
        return Err(stale(format!("a later leader has written about {}", key.0)));
    }
    Ok(record)
}

/// Stores the directory state, dropping orders that have left the rate limit window.
fn put_directory_state(tx: &mut Tx<'_>, mut record: AcmeDirectoryState) {
    let now = tx.now;
    record.orders.retain(|at| now.0.saturating_sub(at.0) < ORDERS_WINDOW.0);
    let n_extra = record.orders.len().saturating_sub(ORDERS_KEPT);
    record.orders.drain(..n_extra);
    tx.state.put(record);
}
