//! Direct writes that land after their settled file was read, and leave its stamp as it is.

use super::standbys::{Group, finish_move, move_to_standby, write};
use super::{PARTS, path};
use crate::memory::{Disk, Standby};
use crate::{Listing, Timing};
use jaco_model::WallMs;
use jaco_wire::agent::{Finding, PassKind};

const NOW: WallMs = WallMs(1_000);

/// Returns a standby whose point has read `table` and `undo` while a write could land in them.
fn stalling_group() -> Group {
    let mut source = Disk::new(1, &PARTS);
    for name in ["table", "undo"] {
        write(&mut source, name, b"old");
        source.stalling.insert(path(name));
    }
    source.tick();
    let mut group = Group::of(source, Disk::new(2, &PARTS)).expect("the copies are empty");
    assert_eq!(group.scan(NOW), Ok(Finding::Quiescent));
    group
}

fn land(source: &mut Disk) {
    source.land(&path("table"), 0, b"new").expect("the file exists");
}

#[test]
fn a_point_with_a_later_write_has_the_stalled_one_also_in_a_new_stream() {
    for (is_held, is_new_stream) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut group = stalling_group();
        group.hold(NOW).unwrap();
        land(&mut group.source);
        write(&mut group.source, "log", b"later");
        group.source.tick_briefly();
        if is_new_stream {
            group = Group::of(group.source, group.copy).unwrap();
        }
        if is_held {
            group.hold(NOW).unwrap();
        } else {
            assert_eq!(group.scan(NOW), Ok(Finding::Quiescent));
        }
        assert!(group.is_equal(), "held: {is_held}, new stream: {is_new_stream}");
    }
}

#[test]
fn an_idle_group_gets_one_point_when_no_write_can_land_any_more() {
    let mut group = stalling_group();
    land(&mut group.source);
    for name in ["table", "undo"] {
        assert_eq!(group.scan(NOW), Ok(Finding::Unchanged));
        group.source.stalling.remove(&path(name));
    }
    group.agents.source_side.abort(&group.agents.pipe).unwrap();
    assert_eq!(group.scan(NOW), Ok(Finding::Quiescent));
    assert!(group.is_equal());
    assert_eq!(group.scan(NOW), Ok(Finding::Unchanged));
}

#[test]
fn a_provisional_stamp_needs_no_pause_and_its_file_can_be_read_after_one() {
    let mut group = stalling_group();
    group.agents.prepare(&mut group.copy, NOW).unwrap();
    let Standby { source_side, pipe, .. } = &mut group.agents;
    let mut point = source_side.begin_paused(Listing::of(&group.source).unwrap(), 0).unwrap();
    assert!(source_side.rehearse(&mut point, &group.source, false).unwrap().is_equal);
    let spooled = source_side.read_paused(point, &group.source, true, pipe).unwrap();
    land(&mut group.source);
    let verified = spooled.verify(&group.source).unwrap().unwrap();
    source_side.send_deferred(verified, &group.source, pipe).unwrap();
    source_side.seal(Timing::at(NOW), None, &mut group.source, pipe).unwrap();
    group.agents.exchange(&mut group.copy).unwrap();
    assert!(group.is_equal());
}

#[test]
fn the_last_pass_of_a_move_to_the_standby_has_a_stalled_write() {
    let group = stalling_group();
    let mut pair = move_to_standby(group.source, group.copy);
    pair.pass(PassKind::Live).unwrap();
    land(&mut pair.source);
    finish_move(&mut pair).unwrap();
    assert!(pair.is_equal());
}
