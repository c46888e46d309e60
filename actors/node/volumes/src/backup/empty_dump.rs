//! Recognises a dump without contents.
//!
//! `pg_dumpall | gzip` exits with the code of `gzip`. If the first program fails, the only trace is
//! that the compressed stream holds nothing.

use bytes::{Bytes, BytesMut};
use jaco_model::entity::Backup;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::CommandOutput;

/// The magic number of each format, and the length of a stream that holds nothing.
const EMPTY_STREAMS: [(&[u8], usize); 5] = [
    (b"\x1f\x8b", 20),         // gzip
    (b"\x28\xb5\x2f\xfd", 13), // zstd
    (b"\xfd7zXZ\0", 32),       // xz
    (b"BZh", 14),              // bzip2
    (b"\x04\x22\x4d\x18", 15), // lz4
];

/// Output of more bytes is never empty.
const EMPTY_MAX: usize = 32;

/// Returns the first bytes of a dump, or the fault of an empty one as the inner error.
pub(super) async fn first_bytes(output: &mut CommandOutput) -> Result<Result<Bytes, Fault>, Fault> {
    let mut start = BytesMut::new();
    while start.len() <= EMPTY_MAX
        && let Some(piece) = output.next().await?
    {
        start.extend_from_slice(&piece);
    }
    if !is_empty(&start) {
        return Ok(Ok(start.freeze()));
    }
    let fault = Fault::new(ErrorCode::BackupFailed, "the dump is empty")
        .with("hint", "`backup.dump.command` must print it to its standard output");
    Ok(Err(match output.last_errors() {
        Some(text) => fault.with_output(text.to_owned()),
        None => fault,
    }))
}

fn is_empty(dump: &[u8]) -> bool {
    let is_empty_stream =
        |(magic, length): &(&[u8], usize)| dump.starts_with(magic) && dump.len() <= *length;
    dump.is_empty() || EMPTY_STREAMS.iter().any(is_empty_stream)
}

/// Adds the backup that has the files all the same.
pub(super) fn beside_files(fault: Fault, backup: &Backup) -> Fault {
    Fault {
        message: format!("{}; the files are in backup {:.8}", fault.message, backup.id),
        ..fault
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_each_compressor_for_no_input_is_empty() {
        let streams: [&[u8]; 6] = [
            b"",
            b"\x1f\x8b\x08\0\0\0\0\0\0\x03\x03\0\0\0\0\0\0\0\0\0",
            b"\x28\xb5\x2f\xfd\x24\0\x01\0\0\x99\xe9\xd8\x51",
            b"\xfd7zXZ\0\0\x04\xe6\xd6\xb4\x46\0\0\0\0\x1c\xdf\x44\x21\x1f\xb6\xf3\x7d\x01\0\0\0\0\x04YZ",
            b"BZh9\x17\x72\x45\x38\x50\x90\0\0\0\0",
            b"\x04\x22\x4d\x18\x64\x40\xa7\0\0\0\0\x05\x5d\xcc\x02",
        ];
        for stream in streams {
            assert!(is_empty(stream) && stream.len() <= EMPTY_MAX, "{stream:x?}");
            assert!(!is_empty(&[stream, b"1"].concat()), "{stream:x?}");
        }
    }
}
