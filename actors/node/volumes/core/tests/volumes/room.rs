//! The room for the parts of a group.

use jaco_model::ErrorCode;
use jaco_volumes_core::{Need, room_after};

fn need(size: u64, device: u64, room: u64) -> Need {
    Need { path: format!("/disk{device}"), size, device, room }
}

#[test]
fn the_fullest_file_system_counts() {
    assert_eq!(room_after(&[need(600, 1, 1_000), need(600, 2, 700)]), Ok(100));
    assert_eq!(room_after(&[need(600, 1, 1_000), need(400, 1, 1_000)]), Ok(0));
}

#[test]
fn parts_that_fit_alone_may_not_fit_together() {
    let fault = room_after(&[need(1, 2, 9), need(600, 1, 900), need(350, 1, 900)]).unwrap_err();
    assert_eq!(fault.code, ErrorCode::NoSpace);
    assert!(fault.message.contains("needs 950 B in /disk1, which has room for 900 B"), "{fault}");
}
