//! A standby that keeps its first part of an earlier one, and fills the second.

use super::{PARTS, path};
use crate::memory::{Disk, Messages, Standby};
use crate::{Destination, EntryPath, History, HistoryFiles, Ledger};
use crate::{SourceSide, StandbySide, WorkFile};
use jaco_model::{Fault, WallMs};
use jaco_wire::agent::{Finding, StandbyState};
use std::assert_matches;

/// Returns a source and its copies, whose standby has ended with WAL that is `lead` counts ahead.
fn handed_over(lead: u64) -> Result<(Disk, Disk), Fault> {
    let mut source = Disk::new(1, &PARTS);
    let mut copy = Disk::new(2, &PARTS);
    source.write(&path("rows"), 0, b"old")?;
    Standby::connect(&mut source, &mut copy, 7)?.hold(&mut source, &mut copy, WallMs(1))?;
    let mut covered_by_wal = History::stored(&source)?;
    covered_by_wal[0].count += lead;
    Ledger::settle(&mut copy, None)?.hand_over(&[0], &covered_by_wal, &mut copy)?;
    copy.remove_work(WorkFile::Ledger)?;
    copy.remove_work(WorkFile::Index)?;
    Ok((source, copy))
}

fn connect(source: &mut Disk, copy: &mut Disk) -> Result<Standby, Fault> {
    let pipe = Messages::default();
    let mut standby_side = StandbySide::open(copy, [3; 32], None)?;
    standby_side.keep(&[0], copy)?;
    let source_side = SourceSide::greet(source, 70, &pipe)?;
    let mut agents = Standby { source_side, standby_side, pipe };
    agents.exchange(copy)?;
    Ok(agents)
}

#[test]
fn a_kept_part_changes_only_with_the_first_point() {
    let (mut source, mut copy) = handed_over(0).unwrap();
    // A restore gives the second part another history.
    source.replace_history(1, b"").unwrap();
    let upload = EntryPath::new(1, b"upload").unwrap();
    for file in [&path("rows"), &path("added"), &upload] {
        source.write(file, 0, b"new").unwrap();
    }
    let mut agents = connect(&mut source, &mut copy).unwrap();
    for now in [2, 3] {
        assert_eq!(agents.scan(&mut source, &mut copy, WallMs(now)), Ok(Finding::Filled));
        assert_eq!(copy.read(&upload).unwrap(), b"new");
        assert_eq!(copy.read(&path("rows")).unwrap(), b"old");
        assert_eq!(copy.read(&path("added")), None);
    }
    agents.hold(&mut source, &mut copy, WallMs(4)).unwrap();
    assert!(copy.contents() == source.contents());
}

#[test]
fn neither_an_emptied_nor_an_older_source_overwrites_a_kept_part() {
    let emptied = (Disk::new(3, &PARTS), handed_over(0).unwrap().1);
    let older = handed_over(1).unwrap();
    for (mut source, mut copy) in [emptied, older] {
        connect(&mut source, &mut copy).unwrap_err();
        let state = Ledger::settle(&mut copy, None).unwrap().state();
        assert_matches!(state, StandbyState::Diverged { .. });
    }
}
