//! The bytes in which a standby stores streamed WAL, which must outlast upgrades and downgrades.

use super::{SECTOR_BYTES, Standby, WallMs, WrittenWal};
use jaco_fixtures::golden;

/// The golden file has a released format, so a change needs a new feature level and a new file.
#[test]
fn the_stored_wal_of_0_8_keeps_its_bytes() {
    let mut standby = Standby::with_point();
    // This record spans two sectors.
    standby.commit(SECTOR_BYTES as u64);
    // A new store continues in a second piece.
    standby.restart();
    standby.send(200);
    standby.beat(7);
    standby.confirm();

    let mut text = format!("point\n{}\n", standby.store.point.as_ref().unwrap().name());
    text += &dump("watermark", &standby.files.watermark);
    for (number, piece) in &standby.files.pieces.files {
        text += &dump(&format!("piece {number}"), piece);
    }
    golden::check("testdata/stream-v8.golden", &text);
    let expected = WrittenWal { end: standby.sent, time: Some(WallMs(7)), is_complete: true };
    assert_eq!(standby.promote(), Some(expected));
}

fn dump(name: &str, bytes: &[u8]) -> String {
    let lines = bytes.chunks(32).map(|line| format!("|{}|\n", line.escape_ascii()));
    format!("\n{name}\n{}", String::from_iter(lines))
}
