//! Deduplication by request id: stores results so that a retried command takes effect at most once.
//!
//! The description of a command says if it is tracked. Commands of the scheduler and of nodes are
//! idempotent by design and would only fill the table.

use super::Tx;
use crate::RequestRecord;
use jaco_codec::Json;
use jaco_model::Fault;
use jaco_model::command::{Envelope, Reply};

/// Maximum number of stored results.
const RECORDS_KEPT: usize = 65_536;

/// Result of looking up a command's request id.
pub(super) enum DedupLookup {
    /// This kind of command is not deduplicated.
    Untracked,
    /// The id was seen before: return this result without applying the command.
    Duplicate(Result<Reply, Fault>),
    /// Apply the command, then store its result with this digest.
    New { digest: String },
}

pub(super) fn lookup(tx: &mut Tx<'_>, envelope: &Envelope) -> DedupLookup {
    if !envelope.command.describe().is_deduplicated {
        return DedupLookup::Untracked;
    }
    expire(tx);
    let digest = blake3::hash(&envelope.command.to_json()).to_hex().to_string();
    if crate::injected_bugs::is_injected(crate::InjectedBug::NoDeduplication) {
        return DedupLookup::New { digest };
    }
    let Some(record) = tx.state.requests.get(&envelope.request_id) else {
        return DedupLookup::New { digest };
    };
    let is_retry = match (&record.receipt, &envelope.receipt) {
        (Some(first), Some(again)) => first.digest == again.digest,
        _ => record.digest == digest,
    };
    DedupLookup::Duplicate(if is_retry {
        record.result.clone()
    } else {
        Err(RequestRecord::conflict())
    })
}

pub(super) fn store_result(
    tx: &mut Tx<'_>,
    envelope: &Envelope,
    digest: String,
    result: &Result<Reply, Fault>,
) {
    tx.state.put(RequestRecord {
        id: envelope.request_id,
        digest,
        receipt: envelope.receipt.clone(),
        result: result.clone(),
        index: tx.index,
        at: tx.now,
    });
    while tx.state.requests.len() > RECORDS_KEPT && evict_oldest(tx) {}
}

fn expire(tx: &mut Tx<'_>) {
    let kept_since = tx.now.0.saturating_sub(RequestRecord::WINDOW.0);
    while tx.state.requests_by_age.get_min().is_some_and(|(at, _)| at.0 < kept_since) {
        if !evict_oldest(tx) {
            return;
        }
    }
}

fn evict_oldest(tx: &mut Tx<'_>) -> bool {
    let oldest = tx.state.requests_by_age.get_min().map(|(_, id)| *id);
    oldest.is_some_and(|id| tx.state.take::<RequestRecord>(&id).is_some())
}
