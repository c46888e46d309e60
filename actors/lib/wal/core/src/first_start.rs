//! Changes the settings of a copy whose source had `sync`, before its server first starts (ADR 0100).
//!
//! New files get owners as the copy lists them, so the copy must shift no ids. The server can start
//! after a failure at any step, and repeating a call is harmless.

use crate::files::{below, read};
use crate::timeline::{self, Entries, list_entries, replace, settings_file};
use crate::{StreamedPoint, without_sync_setting};
use jaco_model::Fault;
use jaco_postgres::files::{AUTO_SETTINGS, FIRST_START_SETTINGS, SNAPSHOTS, VERSION};
use jaco_postgres::version;
use jaco_refresh::{Destination, EntryPath, data_directory_of};

/// By default a recovery syncs each file on its own, which takes seconds with many tables.
const SYNCFS: &[u8] = b"recovery_init_sync_method = syncfs\n";

const VERSION_BYTES_MAX: u64 = 16;

/// Keeps the servers of a copy from waiting for a WAL receiver that they do not have.
pub fn remove_sync_setting(copy: &mut dyn Destination) -> Result<(), Fault> {
    let entries = list_entries(&*copy)?;
    for data in entries.keys().filter_map(data_directory_of) {
        let Some(auto) = settings_file(&entries, &data, AUTO_SETTINGS) else { continue };
        if let Some(text) = without_sync_setting(&read(&*copy, &auto.path, 0, auto.size)?) {
            replace(copy, &data, AUTO_SETTINGS, &text, &auto.metadata)?;
        }
    }
    Ok(())
}

/// Like [`crate::request_new_timeline`], for a base backup with its WAL. It also shortens the start.
pub fn prepare_base_backup(copy: &mut dyn Destination, point: &StreamedPoint) -> Result<(), Fault> {
    let Some(data) = point.data_directory() else { return Ok(()) };
    let mut entries = list_entries(&*copy)?;
    request_syncfs(copy, &mut entries, &data)?;
    timeline::prepare_with_own_marks(copy, entries, &data)
}

fn request_syncfs(
    copy: &mut dyn Destination,
    entries: &mut Entries,
    data: &EntryPath,
) -> Result<(), Fault> {
    let text = read(&*copy, &below(data, VERSION), 0, VERSION_BYTES_MAX)?;
    let major = version::of_file(&String::from_utf8_lossy(&text));
    if !major.is_some_and(version::has_syncfs) || !entries.contains_key(&below(data, SNAPSHOTS)) {
        return Ok(());
    }
    let Some(mut auto) = settings_file(entries, data, AUTO_SETTINGS).cloned() else {
        return Ok(());
    };
    replace(copy, data, FIRST_START_SETTINGS, SYNCFS, &auto.metadata)?;
    let include = format!("\ninclude_if_exists = '{FIRST_START_SETTINGS}'\n");
    let mut text = read(&*copy, &auto.path, 0, auto.size)?;
    if String::from_utf8_lossy(&text).contains(&include) {
        return Ok(());
    }
    text.extend_from_slice(include.as_bytes());
    replace(copy, data, AUTO_SETTINGS, &text, &auto.metadata)?;
    auto.size = text.len() as u64;
    entries.insert(auto.path.clone(), auto);
    Ok(())
}
