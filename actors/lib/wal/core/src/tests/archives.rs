//! The marks of archived segments after a promotion.

use super::{Pair, server, write};
use crate::memory::server::{GEOMETRY, path};
use jaco_model::Fault;
use jaco_refresh::{Change, EntryPath, Kind};

fn mark(number: u64, state: &str) -> EntryPath {
    let name = GEOMETRY.name(number * GEOMETRY.segment_bytes);
    path(&format!("pg_wal/archive_status/{name}.{state}"))
}

/// Returns the segments that are done and ready in a promoted copy. Its point has `file`, and
/// segment 1 ready. The source then ends the segments 2 and 3, and archives those up to `last`.
fn marks_after(file: &str, last: u64) -> Result<[Vec<u64>; 2], Fault> {
    let mut server = server();
    server.disk.change(&path("pg_wal/archive_status"), &Change::Create(Kind::Directory))?;
    server.disk.write(&mark(1, "ready"), 0, &[])?;
    server.disk.write(&path(file), 0, &[])?;
    let mut pair = Pair::new();
    pair.make_point(&server)?;
    let mut copy = server.disk.clone();
    for _ in 0..2 {
        write(&mut server, 3)?;
        server.switch()?;
    }
    pair.catch_up(&server)?;
    for number in 1..=last {
        server.disk.write(&mark(number, "done"), 0, &[])?;
    }
    pair.catch_up(&server)?;
    for _ in 0..2 {
        pair.store.write_wal(&pair.name, &pair.pieces, &mut copy)?;
    }
    let marked = |state: &str| {
        Vec::from_iter((1..5).filter(|number| copy.read(&mark(*number, state)).is_some()))
    };
    Ok([marked("done"), marked("ready")])
}

#[test]
fn only_the_segments_that_the_source_has_archived_are_marked() {
    assert_eq!(marks_after("other", 0), Ok([vec![], vec![1]]));
    assert_eq!(marks_after("other", 2), Ok([vec![1, 2], vec![]]));
}

#[test]
fn the_last_segment_of_an_idle_server_is_marked() {
    assert_eq!(marks_after("other", 3), Ok([vec![1, 2, 3], vec![]]));
}

#[test]
fn an_archive_in_the_copy_keeps_the_marks_of_the_point() {
    assert_eq!(marks_after("000000010000000000000000.gz", 2), Ok([vec![], vec![1]]));
}
