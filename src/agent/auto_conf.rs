//! Keeps the setting of `sync` out of backups, restores and moves (ADR 0101).
//!
//! `ALTER SYSTEM` copies it into the data for a moment. A server that started with it would wait for
//! a standby that it does not have.

use jaco_postgres::files::AUTO_SETTINGS;
use rustic_core::repofile::Node;
use std::ffi::OsStr;

/// No server has written a larger file of that name.
pub(crate) const BYTES_MAX: u64 = 1 << 20;

pub(crate) fn may_have_setting(node: &Node) -> bool {
    node.is_file() && node.name() == OsStr::new(AUTO_SETTINGS) && node.meta.size <= BYTES_MAX
}

/// Returns `None` for a file without the setting. The result has the same size, so one write replaces it.
pub(crate) fn cleaned_in_place(bytes: &[u8]) -> Option<Vec<u8>> {
    if bytes.len() as u64 > BYTES_MAX {
        return None;
    }
    let mut cleaned = jaco_wal::without_sync_setting(bytes)?;
    cleaned.resize(bytes.len() - 1, b' ');
    cleaned.push(b'\n');
    Some(cleaned)
}
