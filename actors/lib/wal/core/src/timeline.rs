//! Makes a promoted server that archives continue on a new timeline (ADR 0073).
//!
//! `recovery.signal` asks for an archive recovery, and also has its settings, which
//! `postgresql.auto.conf` includes. The server removes the signal, so they count for one start.

use crate::archive::{MARKS, SEGMENT_NAME_BYTES, is_of_server};
use crate::files::{below, read};
use crate::geometry::{Geometry, SYSTEM};
use crate::layout::data_directory_of;
use crate::recovery::{self, MARKER};
use crate::settings::{AUTO_FILE, FILE_BYTES_MAX, Settings};
use jaco_model::Fault;
use jaco_refresh::{Change, Destination, EntryPath, Files, Kind, Listed, Metadata};
use std::collections::{BTreeMap, BTreeSet};

const SIGNAL_FILE: &str = "recovery.signal";
const INCLUDE: &[u8] = b"\ninclude_if_exists = 'recovery.signal'\n";

/// The entries of a copy, without most files of tables.
type Entries = BTreeMap<EntryPath, Listed>;

/// Prepares the servers of a copy that may lack the last writes of its source.
///
/// New files get owners as the copy lists them, so `copy` must shift no ids. The server can start
/// after a failure at any step, and repeating the call is harmless.
pub fn request_new_timeline(copy: &mut dyn Destination) -> Result<(), Fault> {
    let mut entries = Entries::new();
    copy.list(&mut |listed| {
        let name = listed.path.name().unwrap_or_default();
        if name.len() >= SEGMENT_NAME_BYTES || !name.iter().all(u8::is_ascii_digit) {
            entries.insert(listed.path.clone(), listed);
        }
        Ok(())
    })?;
    let has = |data: &EntryPath, name: &str| entries.contains_key(&below(data, name));
    let directories = entries.keys().filter_map(data_directory_of);
    // A base backup has no `postmaster.opts`.
    let servers = Vec::from_iter(directories.filter(|data| has(data, "postmaster.opts")));
    for data in &servers {
        let is_in_use = servers.len() == 1 || has(data, "postmaster.pid");
        let signal = read(&*copy, &below(data, SIGNAL_FILE), 0, MARKER.len() as u64)?;
        let is_recovering = has(data, "standby.signal")
            || has(data, "backup_label")
            || (has(data, SIGNAL_FILE) && signal != MARKER.as_bytes());
        if is_in_use && !is_recovering {
            prepare(copy, &entries, data)?;
        }
    }
    Ok(())
}

fn prepare(copy: &mut dyn Destination, entries: &Entries, data: &EntryPath) -> Result<(), Fault> {
    let Some(log) = log_directory(entries, data) else { return Ok(()) };
    let Some(auto) = entries.get(&below(data, AUTO_FILE)) else { return Ok(()) };
    // The server never leaves it empty, so that is a link or a mount point.
    if !(1..FILE_BYTES_MAX).contains(&auto.size) {
        return Ok(());
    }
    let is_config = |path: &&EntryPath| path.name().is_some_and(|name| name.ends_with(b".conf"));
    let configs = BTreeSet::from_iter(entries.keys().filter(is_config).cloned());
    let settings = Settings::read(&*copy, &configs, data)?;
    let control = read(&*copy, &below(data, "global/pg_control"), 0, FILE_BYTES_MAX)?;
    let marks = below(&log, MARKS);
    let has_marks = entries.keys().any(|path| path.parent().as_ref() == Some(&marks));
    let Some(signal) = recovery::plan(&control, &settings, has_marks) else { return Ok(()) };

    // The include comes first, because the server refuses a signal without its settings.
    let mut text = read(&*copy, &auto.path, 0, auto.size)?;
    if !text.ends_with(INCLUDE) {
        text.extend_from_slice(INCLUDE);
        replace(copy, data, AUTO_FILE, &text, &auto.metadata)?;
    }
    // The server opens the signal for writing, as it does `pg_control`.
    let metadata = &entries[&below(data, "global/pg_control")].metadata;
    replace(copy, data, SIGNAL_FILE, signal.as_bytes(), metadata)?;

    // An archive in the copy is as old as the marks. Any other may have each of the segments.
    let mut segments = entries.keys().filter(|path| segment_name(path).is_some());
    if segments.any(|path| !path.is_within(&log) && !is_of_server(path)) {
        return Ok(());
    }
    for listed in entries.values() {
        if let Some(name) = segment_name(&listed.path)
            && listed.path == below(&log, name)
            && has_begun(&*copy, listed, name, &control)?
        {
            let done = below(&marks, &format!("{name}.done"));
            let empty = Metadata { is_allocated: false, ..metadata.clone() };
            copy.apply(&done, &Change::Create(Kind::File))?;
            copy.apply(&done, &Change::Describe(empty))?;
            copy.apply(&below(&marks, &format!("{name}.ready")), &Change::Remove)?;
        }
    }
    copy.sync()
}

/// If `pg_wal` is a link or a mount point, the log is the only other directory with marks.
fn log_directory(entries: &Entries, data: &EntryPath) -> Option<EntryPath> {
    let is_marks = |listed: &&Listed| {
        listed.kind == Kind::Directory && listed.path.name() == Some(MARKS.as_bytes())
    };
    let marks = entries.values().filter(is_marks);
    let mut logs = Vec::from_iter(marks.filter_map(|listed| listed.path.parent()));
    let own = below(data, "pg_wal");
    if logs.contains(&own) {
        return Some(own);
    }
    if logs.len() == 1 { logs.pop() } else { None }
}

/// Writes a file whole and durably, or not at all.
fn replace(
    copy: &mut dyn Destination,
    data: &EntryPath,
    name: &str,
    bytes: &[u8],
    metadata: &Metadata,
) -> Result<(), Fault> {
    let draft = below(data, "jaco-timeline.tmp");
    copy.apply(&draft, &Change::Create(Kind::File))?;
    copy.apply(&draft, &Change::Write { offset: 0, bytes })?;
    copy.apply(&draft, &Change::Describe(metadata.clone()))?;
    copy.sync()?;
    copy.apply(&below(data, name), &Change::RenameFrom(draft))?;
    copy.sync()
}

/// Returns the name of the segment with which the name of a file begins. The zeros of the
/// timeline tell it from a hash.
fn segment_name(path: &EntryPath) -> Option<&str> {
    let start = path.name()?.get(..SEGMENT_NAME_BYTES)?;
    if !start.starts_with(b"00000") || !start.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    str::from_utf8(start).ok()
}

/// Returns false for a segment that the server keeps for later use.
fn has_begun(
    files: &dyn Files,
    segment: &Listed,
    name: &str,
    control: &[u8],
) -> Result<bool, Fault> {
    let Some(system) = control.first_chunk() else { return Ok(false) };
    let system = u64::from_ne_bytes(*system);
    // Neither the timeline nor the size of a page matters for the first header.
    let geometry = Geometry { system, timeline: 0, page_bytes: 64, segment_bytes: segment.size };
    if !geometry.is_valid() {
        return Ok(false);
    }
    let header = read(files, &segment.path, 0, SYSTEM.end as u64)?;
    Ok(geometry.parse(name).is_some_and(|(_, address)| geometry.has_address(&header, address)))
}
