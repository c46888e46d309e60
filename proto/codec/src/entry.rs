//! Encodes commands as log entries and decodes them.

use jaco_model::command::{ApplyDeployment, Command, Envelope, Receipt};
use jaco_model::{Identity, RequestId, TokenId, TraceContext, WallMs};
use jaco_wire::{EntryHeader, decode_entry, encode_entry};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// The size of the largest entry that Raft takes.
pub const ENTRY_MAX: usize = 1 << 20;

/// The body of an entry; the rest of the envelope is its header.
#[derive(Serialize, Deserialize)]
struct Body<'a, C> {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    os_user: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    token: Option<Cow<'a, TokenId>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    receipt: Option<Cow<'a, Receipt>>,
    /// A `traceparent`. It needs no feature level, because a member that ignores it has the same state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    trace: Option<String>,
    command: C,
}

/// Has the encoding of [`Command::Apply`], and only borrows its payload.
#[derive(Serialize)]
#[serde(rename_all = "snake_case", tag = "type")]
enum BorrowedCommand<'a> {
    Apply(&'a ApplyDeployment),
}

/// Encodes an envelope in the format of the feature level `level`.
///
/// # Errors
/// If the command cannot be serialised, which would be a bug.
pub fn encode(envelope: &Envelope, level: u32) -> Result<Vec<u8>, jaco_wire::Error> {
    encode_at(envelope, envelope.at, level)
}

/// Like [`encode`], with the timestamp `at`.
pub fn encode_at(
    envelope: &Envelope,
    at: WallMs,
    mut level: u32,
) -> Result<Vec<u8>, jaco_wire::Error> {
    // Write a level raise in the new format, so that older binaries stop at this entry.
    if let Command::RaiseFeatureLevel { level: next, .. } = envelope.command {
        level = level.max(next);
    }
    let header = EntryHeader {
        request_id: envelope.request_id.0.to_be_bytes(),
        at_ms: at.0,
        identity: envelope.identity.to_string(),
    };
    let body = Body {
        os_user: envelope.os_user.as_deref().map(Cow::Borrowed),
        token: envelope.token.as_ref().map(Cow::Borrowed),
        receipt: envelope.receipt.as_ref().map(Cow::Borrowed),
        trace: envelope.trace.as_ref().map(TraceContext::to_string),
        command: &envelope.command,
    };
    encode_entry(&header, &body, level)
}

/// Returns the least size of an entry with this apply. Its envelope adds a few hundred bytes.
///
/// # Errors
/// As for [`encode`].
pub fn least_size(apply: &ApplyDeployment) -> Result<usize, jaco_wire::Error> {
    let header = EntryHeader { request_id: [0; 16], at_ms: 0, identity: String::new() };
    let command = BorrowedCommand::Apply(apply);
    let body = Body { os_user: None, token: None, receipt: None, trace: None, command };
    Ok(encode_entry(&header, &body, 0)?.len())
}

/// Decodes a log entry.
///
/// # Errors
/// If the entry is malformed or has an unknown format.
pub fn decode(bytes: &[u8]) -> Result<Envelope, jaco_wire::Error> {
    let (header, body): (EntryHeader, Body<'_, Command>) = decode_entry(bytes)?;
    Ok(Envelope {
        request_id: RequestId(u128::from_be_bytes(header.request_id)),
        at: WallMs(header.at_ms),
        identity: Identity::new(header.identity),
        os_user: body.os_user.map(Cow::into_owned),
        token: body.token.map(Cow::into_owned),
        receipt: body.receipt.map(Cow::into_owned),
        trace: body.trace.as_deref().and_then(TraceContext::parse),
        command: body.command,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::DeploymentName;

    #[test]
    fn an_envelope_survives_a_round_trip() {
        let envelope = Envelope {
            request_id: RequestId(7),
            at: WallMs(1_795_424_959_999),
            identity: Identity::from("local"),
            os_user: Some("1000 (anna)".to_owned()),
            token: Some(TokenId::from("0f")),
            receipt: Some(Receipt { digest: "ab".to_owned(), response: "[]".to_owned() }),
            trace: Some(TraceContext { trace_id: [1; 16], span_id: [2; 8], is_sampled: true }),
            command: Command::Delete {
                deployment: DeploymentName::from("shop"),
                volumes: true,
                purge: false,
            },
        };
        assert_eq!(decode(&encode(&envelope, 1).unwrap()).unwrap(), envelope);
    }
}
