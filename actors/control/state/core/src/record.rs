//! The entities that only the state machine uses: results for deduplication, audit log entries and
//! counters.

use crate::ServiceKey;
use crate::state_hash::canonical;
use jaco_codec::impl_json;
use jaco_model::command::{Receipt, Reply};
use jaco_model::entity::AuditEvent;
use jaco_model::{
    DeploymentName, ErrorCode, Fault, Generation, Millis, RequestId, ServiceName, WallMs,
};
use serde::{Deserialize, Serialize};

/// The stored result of a user command, which is returned for retries with the same id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRecord {
    /// The request id chosen by the client.
    pub id: RequestId,
    /// BLAKE3 of the command in hex, to detect reuse of the id for another command.
    pub digest: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipt: Option<Receipt>,
    pub result: Result<Reply, Fault>,
    /// Log index at which the command was applied.
    pub index: u64,
    /// Cluster time at which the command was applied.
    pub at: WallMs,
}

impl RequestRecord {
    /// Retention of a result, in cluster time.
    pub(crate) const WINDOW: Millis = Millis::secs(600);

    /// Returns true if a retry at cluster time `now` still gets this result.
    pub fn is_kept(&self, now: WallMs) -> bool {
        now.0.saturating_sub(RequestRecord::WINDOW.0) <= self.at.0
    }

    /// Returns the error for an id that is used again for something else.
    pub fn conflict() -> Fault {
        let message = "this request id was used for another command; send a new one";
        Fault::new(ErrorCode::RequestIdConflict, message)
    }

    /// Returns true for a successful apply or rollback.
    pub(crate) fn is_apply(&self) -> bool {
        matches!(self.result, Ok(Reply::Revised { .. }))
    }
}

/// An entry of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditLine {
    /// Sequence number, incremented for every entry.
    pub number: u64,
    pub event: AuditEvent,
}

impl AuditLine {
    /// Returns the bytes that the entry counts against the size limit of the log.
    pub(crate) fn size(&self) -> u64 {
        let event = &self.event;
        let pairs = event.payload.iter().map(|(key, value)| key.len() + value.len());
        let text = event.kind.as_str().len() + event.identity.as_str().len() + pairs.sum::<usize>();
        text as u64 + AuditLine::FIXED_SIZE
    }

    /// Bytes counted for the sequence number, timestamp and log index.
    const FIXED_SIZE: u64 = 24;
}

/// A number that belongs to a service, and can outlive it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counter<T> {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub value: T,
}

impl<T> Counter<T> {
    pub(crate) fn new((deployment, service): ServiceKey, value: T) -> Counter<T> {
        Counter { deployment, service, value }
    }

    pub(crate) fn service_key(&self) -> ServiceKey {
        (self.deployment.clone(), self.service.clone())
    }
}

impl<T: Serialize> Counter<T> {
    /// Returns the form in the state hash, which differs from that in a snapshot.
    pub(crate) fn hashed_json(&self) -> Vec<u8> {
        canonical(&(self.service_key(), &self.value))
    }
}

impl_json!(RequestRecord, AuditLine, Counter<u32>, Counter<Generation>);
