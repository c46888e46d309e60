//! Carries the progress of PostgreSQL's archiver, which the WAL lacks, to a promoted copy.
//!
//! The server archives each segment that has no `.done` mark. The usual `archive_command` refuses a
//! segment that the archive has, and is repeated for ever. A mark too many leaves a gap in the
//! archive instead, so a segment is marked only after the source has finished with it.

use crate::Source;
use crate::files::below;
use crate::geometry::Geometry;
use crate::layout::Owner;
use crate::message::Beginning;
use jaco_model::Fault;
use jaco_postgres::files::{ARCHIVE_STATUS, has_names_of_segments};
use jaco_refresh::{Change, Destination, EntryPath, Kind, Metadata};
use std::collections::BTreeSet;

pub(crate) const SEGMENT_NAME_BYTES: usize = 24;

/// Returns the LSN before which the server has archived or removed all segments. A failed read
/// returns `None`, which marks no segment and does not stop WAL shipping.
pub(crate) fn progress(source: &dyn Source, geometry: Geometry, wal: &EntryPath) -> Option<u64> {
    // In this order, a segment that is recycled in between only lowers the result.
    let names = source.names(wal).ok()?;
    if !names.iter().any(|name| name == ARCHIVE_STATUS) {
        return None;
    }
    let marks = BTreeSet::from_iter(source.names(&below(wal, ARCHIVE_STATUS)).ok()?);
    let waiting = names.iter().filter(|name| !marks.contains(&format!("{name}.done")));
    let lsn = |name: &String| lsn_of(geometry, name.as_bytes());
    let last = names.iter().filter_map(lsn).max()?;
    // After a switch, an idle server may have no further segment yet.
    waiting.filter_map(lsn).min().or(last.checked_add(geometry.segment_bytes))
}

/// Marks the copy's segments before `end` as archived.
pub(crate) fn mark(
    copy: &mut dyn Destination,
    beginning: &Beginning,
    wal: &EntryPath,
    end: u64,
) -> Result<(), Fault> {
    let geometry = beginning.geometry;
    let marks = below(wal, ARCHIVE_STATUS);
    let mut segments = Vec::new();
    let mut has_marks = false;
    let mut has_archive = false;
    copy.list(&mut |listed| {
        has_marks |= listed.path == marks && listed.kind == Kind::Directory;
        if listed.path.parent().as_ref() == Some(wal) {
            segments.extend(listed.path.name().and_then(|name| lsn_of(geometry, name)));
        } else {
            has_archive |= is_archived_segment(geometry, &listed.path);
        }
        Ok(())
    })?;
    // An archive in the copy is as old as the recovery point, so the marks of the point are right for it.
    if has_archive || !has_marks {
        return Ok(());
    }
    let Owner { uid, gid, mode } = beginning.owner;
    for lsn in segments.into_iter().filter(|lsn| *lsn < end) {
        let name = geometry.name(lsn);
        let done = below(&marks, &format!("{name}.done"));
        copy.apply(&done, &Change::Create(Kind::File))?;
        copy.apply(&done, &Change::Describe(Metadata { mode, uid, gid, ..Metadata::default() }))?;
        copy.apply(&below(&marks, &format!("{name}.ready")), &Change::Remove)?;
    }
    Ok(())
}

/// Archivers keep the name of a segment, and may append a checksum or an extension.
fn is_archived_segment(geometry: Geometry, path: &EntryPath) -> bool {
    let start = path.name().and_then(|name| name.get(..SEGMENT_NAME_BYTES));
    !is_of_server(path) && start.is_some_and(|start| lsn_of(geometry, start).is_some())
}

/// Returns true in the directories where the server itself names files after segments.
pub(crate) fn is_of_server(path: &EntryPath) -> bool {
    path.parent().is_some_and(|parent| parent.name().is_some_and(has_names_of_segments))
}

/// Returns the first LSN of a segment of the present timeline.
fn lsn_of(geometry: Geometry, name: &[u8]) -> Option<u64> {
    let (timeline, lsn) = geometry.parse(str::from_utf8(name).ok()?)?;
    (timeline == geometry.timeline).then_some(lsn)
}
