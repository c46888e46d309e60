//! Reads the binary file `global/pg_control` of a server that does not run.
//!
//! A standby has the architecture of its primary, so numbers are in the native byte order.

use crate::version::{self, Version};

/// The program that prints the file as text.
pub const PROGRAM: &str = "pg_controldata";

const VERSION_OFFSET: usize = 8;
const STATE_OFFSET: usize = 16;

/// The settings that the file has after `wal_level`, each with its distance from that field.
const LIMITS: [(&str, usize); 5] = [
    ("max_connections", 8),
    ("max_worker_processes", 12),
    ("max_wal_senders", 16),
    ("max_prepared_transactions", 20),
    ("max_locks_per_transaction", 24),
];

/// The control file of a supported version.
#[derive(Debug)]
pub struct ControlFile<'a> {
    bytes: &'a [u8],
    version: &'static Version,
}

impl<'a> ControlFile<'a> {
    /// Returns `None` for any other version, whose fields may be elsewhere.
    pub fn parse(bytes: &'a [u8]) -> Option<ControlFile<'a>> {
        let version = version::of_control(field(bytes, VERSION_OFFSET)?)?;
        Some(ControlFile { bytes, version })
    }

    /// Returns true unless the server was replicating another one or restoring an archive.
    pub fn is_primary(&self) -> bool {
        // The states are: shut down, shutting down, in crash recovery, in production.
        matches!(field(self.bytes, STATE_OFFSET), Some(1 | 3 | 4 | 6))
    }

    /// Returns true if `wal_level` is `replica` or `logical`, as an archive recovery requires.
    pub fn is_above_minimal(&self) -> bool {
        matches!(field(self.bytes, self.version.wal_level_offset), Some(1 | 2))
    }

    /// Returns the limits with which the server has run. A hot standby refuses to start with a lower one.
    pub fn limits(&self) -> Option<Vec<(&'static str, u32)>> {
        let mut limits = Vec::new();
        for (name, distance) in LIMITS {
            limits.push((name, field(self.bytes, self.version.wal_level_offset + distance)?));
        }
        Some(limits)
    }
}

fn field(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file_with(fields: &[(usize, u32)]) -> Vec<u8> {
        let mut bytes = vec![0; 512];
        for (offset, value) in fields {
            bytes[*offset..offset + 4].copy_from_slice(&value.to_ne_bytes());
        }
        bytes
    }

    #[test]
    fn the_settings_follow_the_longer_checkpoint_record_of_version_19() {
        for (control_version, level, connections) in [(1800, 172, 180), (1905, 180, 188)] {
            let bytes = file_with(&[(8, control_version), (16, 6), (level, 1), (connections, 100)]);
            let control = ControlFile::parse(&bytes).unwrap();
            assert!(control.is_primary() && control.is_above_minimal(), "{control_version}");
            assert_eq!(control.limits().unwrap()[0], ("max_connections", 100));
        }
        assert!(ControlFile::parse(&file_with(&[(8, 1900)])).is_none());
    }
}
