//! The envelope of one replicated log entry.

use jaco_model::level;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Error;
use crate::pb::log::LogEntry;

/// The newest supported entry format. Members write the format of the cluster's feature level, so
/// an older binary stops at the first entry that it might misread.
pub const ENTRY_FORMAT: u32 = level::NEWEST;

/// Metadata of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryHeader {
    /// Chosen by the client: a command with the same id takes effect once.
    pub request_id: [u8; 16],
    /// Cluster time of the proposal, milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The requester: a token name, `local(<uid>)`, `bootstrap` or `system`.
    pub identity: String,
}

/// Encodes a command as a log entry in the format of a feature level.
///
/// # Errors
/// [`Error::Body`] if the command cannot be serialised as JSON.
pub fn encode_entry<T: Serialize>(
    header: &EntryHeader,
    command: &T,
    level: u32,
) -> Result<Vec<u8>, Error> {
    let entry = LogEntry {
        format: level,
        request_id: header.request_id.to_vec(),
        at_ms: header.at_ms,
        identity: header.identity.clone(),
        body: serde_json::to_vec(command).map_err(Error::Body)?,
        needs: needs(level),
    };
    Ok(entry.encode_to_vec())
}

/// Decodes a log entry.
///
/// # Errors
/// [`Error::UnknownFormat`] for a newer format. The caller must then stop applying, because
/// skipping an entry would make members diverge. Any other error means corruption.
pub fn decode_entry<T: DeserializeOwned>(bytes: &[u8]) -> Result<(EntryHeader, T), Error> {
    let entry =
        LogEntry::decode(bytes).map_err(|source| Error::Envelope { what: "log entry", source })?;
    if !(1..=ENTRY_FORMAT).contains(&entry.format) {
        return Err(Error::UnknownFormat {
            what: "log entry",
            found: entry.format,
            supported: ENTRY_FORMAT,
            needs: entry.needs,
        });
    }
    let header = EntryHeader {
        request_id: fixed("request_id", &entry.request_id)?,
        at_ms: entry.at_ms,
        identity: entry.identity,
    };
    let command = serde_json::from_slice(&entry.body).map_err(Error::Body)?;
    Ok((header, command))
}

/// Returns the first jaco version that reads `format`. Format 1 does not have this field.
pub(crate) fn needs(format: u32) -> String {
    if format > 1 { level::first_version(format) } else { String::new() }
}

/// Converts a field that must have exactly `N` bytes.
pub(crate) fn fixed<const N: usize>(field: &'static str, bytes: &[u8]) -> Result<[u8; N], Error> {
    bytes.try_into().map_err(|_| Error::FieldSize { field, found: bytes.len(), expected: N })
}
