//! [`Schedule`]: the last outcome of each name and the time of its next comparison.

use crate::settings::{NAMES_FIRST_REPEAT, NAMES_REPEAT, NAMES_RETRY_MAX, NAMES_RETRY_MIN};
use jaco_kit_core::{Backoff, Mono};
use jaco_model::command::EntryChange;
use jaco_model::entity::EntryRecords;
use jaco_model::{ErrorCode, Fault, prose};
use std::collections::{BTreeMap, BTreeSet};

/// The number of foreign records of one name that a conflict quotes. It goes into the log.
const QUOTED_MAX: usize = 4;

/// The comparisons for one set of wanted records. A name that fails does not hold up the others.
#[derive(Debug)]
pub(super) struct Schedule(BTreeMap<String, Check>);

#[derive(Debug)]
struct Check {
    due: Mono,
    retries: Backoff,
    was_right: bool,
    outcome: Option<Outcome>,
}

/// The end of a name's comparison, with its changes.
#[derive(Debug)]
pub(super) enum Outcome {
    Right,
    Foreign(Vec<String>),
    Failed(String),
}

impl Schedule {
    pub(super) fn new(names: &BTreeSet<String>, now: Mono, seed: u64) -> Schedule {
        let check = || Check {
            due: now,
            retries: Backoff::new(NAMES_RETRY_MIN, NAMES_RETRY_MAX, seed),
            was_right: false,
            outcome: None,
        };
        Schedule(names.iter().map(|name| (name.clone(), check())).collect())
    }

    pub(super) fn first_due(&self) -> Option<(String, Mono)> {
        let (name, check) = self.0.iter().min_by_key(|(_, check)| check.due)?;
        Some((name.clone(), check.due))
    }

    pub(super) fn postpone(&mut self, name: &str, until: Mono) {
        if let Some(check) = self.0.get_mut(name) {
            check.due = until;
        }
    }

    pub(super) fn finish(&mut self, name: &str, now: Mono, outcome: Outcome) {
        let Some(check) = self.0.get_mut(name) else { return };
        let pause = match outcome {
            Outcome::Right => {
                check.retries.reset();
                let is_first = !std::mem::replace(&mut check.was_right, true);
                if is_first { NAMES_FIRST_REPEAT } else { NAMES_REPEAT }
            }
            // A user who has been told of a conflict soon deletes the records.
            Outcome::Foreign(_) | Outcome::Failed(_) => {
                check.retries.next_delay().clamp(NAMES_RETRY_MIN, NAMES_RETRY_MAX)
            }
        };
        check.due = now.plus(pause);
        check.outcome = Some(outcome);
    }

    /// Returns the first failure, or else the confirmation once each name has been compared.
    pub(super) fn report(&self, records: &EntryRecords) -> Option<EntryChange> {
        let mut conflicts = Vec::new();
        for (name, check) in &self.0 {
            match &check.outcome {
                Some(Outcome::Failed(error)) => {
                    return Some(EntryChange::Fail { fault: failure(name, error) });
                }
                Some(Outcome::Foreign(foreign)) => conflicts.push(quote(name, foreign)),
                Some(Outcome::Right) | None => {}
            }
        }
        if self.0.values().any(|check| check.outcome.is_none()) {
            return None;
        }
        Some(EntryChange::Confirm { records: records.clone(), conflict: conflict(&conflicts) })
    }
}

fn failure(name: &str, error: &str) -> Fault {
    let message = format!("the records of {name} cannot be kept: {error}");
    let hint = "check the provider in acme_dns and the permissions of its credential; JACO tries \
                again within 5 minutes";
    Fault::new(ErrorCode::DnsProviderFailed, message).with_name(name).with("hint", hint)
}

fn quote(name: &str, foreign: &[String]) -> String {
    let mut quoted = Vec::from_iter(foreign.iter().take(QUOTED_MAX).cloned());
    if foreign.len() > QUOTED_MAX {
        quoted.push(format!("{} more", foreign.len() - QUOTED_MAX));
    }
    format!("{name} has {}", prose::list(quoted))
}

fn conflict(quotes: &[String]) -> Option<Fault> {
    if quotes.is_empty() {
        return None;
    }
    let message = format!("JACO does not touch a name with foreign records: {}", quotes.join("; "));
    let hint = "delete these records at the DNS provider, and JACO writes its own within 5 \
                minutes; or remove the name from entry.names";
    Some(Fault::new(ErrorCode::EntryConflict, message).with("hint", hint))
}
