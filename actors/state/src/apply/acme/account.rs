//! ACME accounts and per-directory state: registration failures, clock skew and order counts.

use super::stale;
use crate::apply::Tx;
use crate::query::ORDERS_WINDOW;
use jaco_model::Fault;
use jaco_model::command::AcmeChange;
use jaco_model::entity::{AccountFailure, AcmeAccount, AcmeStanding};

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
                term,
            });
            if let Some(directory_state) = tx.state.acme_standings.get(&key).cloned() {
                put_directory_state(
                    tx,
                    AcmeStanding { failure: None, term, ..directory_state.as_ref().clone() },
                );
            }
        }
        AcmeChange::AccountFailed { directory, contact, detail, retry_at } => {
            let key = (directory.clone(), contact.clone());
            if tx.state.acme_accounts.contains_key(&key) {
                return Err(stale(format!("there is an account at {directory} already")));
            }
            let directory_state = load_directory_state(tx, &key, term)?;
            let before = directory_state.failure.as_ref();
            let failure = AccountFailure {
                detail: detail.clone(),
                attempts: before.map_or(1, |before| before.attempts.saturating_add(1)),
                since: before.map_or(tx.now, |before| before.since),
                retry_at: *retry_at,
            };
            put_directory_state(
                tx,
                AcmeStanding { failure: Some(failure), term, ..directory_state },
            );
        }
        AcmeChange::Clock { directory, contact, suspicion } => {
            let directory_state =
                load_directory_state(tx, &(directory.clone(), contact.clone()), term)?;
            if directory_state.clock == *suspicion {
                return Err(stale(format!("nothing is new about the clock of {directory}")));
            }
            if directory_state.clock.is_some() != suspicion.is_some() {
                let facts = [("directory", directory.clone())];
                let is_over = suspicion.is_none();
                tx.audit(if is_over { "clock_skew_over" } else { "clock_skew" }, &facts);
            }
            put_directory_state(tx, AcmeStanding { clock: *suspicion, term, ..directory_state });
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

/// Counts an order against the CA's rate limits.
pub(super) fn count(tx: &mut Tx<'_>, term: u64, key: Key) {
    let known = tx.state.acme_standings.get(&key).map(|known| known.as_ref().clone());
    let mut directory_state = known.unwrap_or_else(|| empty(&key));
    directory_state.orders.push(tx.now);
    directory_state.term = directory_state.term.max(term);
    put_directory_state(tx, directory_state);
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

fn empty((directory, contact): &Key) -> AcmeStanding {
    let (directory, contact) = (directory.clone(), contact.clone());
    AcmeStanding { directory, contact, ..AcmeStanding::default() }
}

/// Returns the directory state, unless it was written in a later term.
fn load_directory_state(tx: &Tx<'_>, key: &Key, term: u64) -> Result<AcmeStanding, Fault> {
    let known = tx.state.acme_standings.get(key).map(|known| known.as_ref().clone());
    let directory_state = known.unwrap_or_else(|| empty(key));
    if directory_state.term > term {
        return Err(stale(format!("a later leader has written about {}", key.0)));
    }
    Ok(directory_state)
}

/// Stores the directory state, dropping orders that have left the rate limit window.
fn put_directory_state(tx: &mut Tx<'_>, mut directory_state: AcmeStanding) {
    let now = tx.now;
    directory_state.orders.retain(|at| now.0.saturating_sub(at.0) < ORDERS_WINDOW.0);
    let n_extra = directory_state.orders.len().saturating_sub(ORDERS_KEPT);
    directory_state.orders.drain(..n_extra);
    tx.state.put(directory_state);
}
