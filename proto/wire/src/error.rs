//! Encoding and decoding errors.

/// An invalid log entry, snapshot or peer frame. Offsets count bytes from its start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The protobuf envelope does not parse.
    #[error("cannot parse the {what}")]
    Envelope {
        what: &'static str,
        #[source]
        source: prost::DecodeError,
    },
    /// The version is not one this build can read.
    #[error(
        "this {what} needs {} (it has format {found}, and this version reads up to {supported})",
        newer(needs)
    )]
    UnknownFormat {
        what: &'static str,
        found: u32,
        /// The newest version this build reads.
        supported: u32,
        /// The first jaco version that reads the format; empty if unknown.
        needs: String,
    },
    /// A fixed-size field has the wrong length.
    #[error("field {field} has {found} bytes, not {expected}")]
    FieldSize { field: &'static str, found: usize, expected: usize },
    /// The command inside the entry does not parse or does not serialise.
    #[error("cannot convert the command of a log entry")]
    Body(#[source] serde_json::Error),
    /// The bytes do not start with the magic number of a snapshot.
    #[error("not a snapshot: the magic number is missing")]
    Magic,
    /// The bytes end inside a field, or a length in them points past their end.
    #[error("snapshot ends at byte {len} inside the {what} at byte {offset}")]
    Truncated { what: &'static str, offset: usize, len: usize },
    #[error("checksum of the {what} at byte {offset} does not match")]
    Checksum { what: &'static str, offset: usize },
    /// The checksums match, but the structure is inconsistent.
    #[error("snapshot is malformed at byte {offset}: {reason}")]
    Malformed { offset: usize, reason: &'static str },
    /// A frame of the peer port is empty or too large.
    #[error("a peer frame of {found} bytes; at least one and at most 8 MiB are allowed")]
    FrameSize {
        /// Size without the length prefix.
        found: usize,
    },
    /// A frame is valid protobuf but has an unknown type or outcome.
    #[error("not a peer frame: {reason}")]
    Frame { reason: &'static str },
    /// A section is too large for the format.
    #[error("section {name} is too large for a snapshot")]
    TooLarge { name: String },
}

fn newer(needs: &str) -> String {
    if needs.is_empty() {
        return "a newer version of jaco".to_owned();
    }
    format!("jaco {needs} or newer")
}
