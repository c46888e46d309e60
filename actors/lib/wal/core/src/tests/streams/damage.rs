//! Damage to the streamed WAL, also together with a power cut that takes the last watermarks.

use super::{SECTOR_BYTES, Standby};

/// The WAL of a commit that takes one sector.
const COMMIT_BYTES: u64 = 200;
const LAST_PIECE: u64 = 2;

/// Returns a standby whose last piece has four commits. Its synced watermark has the first of them.
fn busy_standby() -> Standby {
    let mut standby = Standby::with_point();
    while !standby.files.pieces.files.contains_key(&LAST_PIECE) {
        standby.commit(COMMIT_BYTES);
    }
    for _ in 0..3 {
        standby.commit(COMMIT_BYTES);
    }
    standby
}

fn after_power_cut(mut standby: Standby) -> Standby {
    standby.files.crash(0);
    assert!(is_complete(&standby));
    standby
}

fn damaged(sound: &Standby, number: u64, damage: impl FnOnce(&mut Vec<u8>)) -> Standby {
    let mut standby = sound.clone();
    damage(standby.files.pieces.files.get_mut(&number).unwrap());
    standby
}

fn is_complete(standby: &Standby) -> bool {
    standby.promote().is_some_and(|written| written.is_complete)
}

#[test]
fn a_changed_byte_or_a_missing_file_is_noticed_after_a_power_cut() {
    let mut sound = after_power_cut(busy_standby());
    for (&number, piece) in &sound.files.pieces.files {
        // Each place in a sector has its turn.
        for offset in (0..piece.len()).step_by(3) {
            let standby = damaged(&sound, number, |piece| piece[offset] ^= 1);
            assert!(!is_complete(&standby), "{number} {offset}");
        }
        let mut standby = sound.clone();
        standby.files.pieces.files.remove(&number);
        assert!(!is_complete(&standby), "{number}");
    }
    sound.files.watermark.clear();
    assert!(!is_complete(&sound));
}

#[test]
fn a_misplaced_sector_is_noticed_and_a_blank_one_unless_it_may_be_torn() {
    let running = busy_standby();
    let rebooted = after_power_cut(running.clone());
    for (&number, piece) in &running.files.pieces.files {
        for start in (SECTOR_BYTES..piece.len()).step_by(SECTOR_BYTES) {
            let misplace = |piece: &mut Vec<u8>| piece.copy_within(..SECTOR_BYTES, start);
            let blank = |piece: &mut Vec<u8>| piece[start..][..SECTOR_BYTES].fill(0);
            let is_of_last_sync = number == LAST_PIECE && start + SECTOR_BYTES == piece.len();
            assert!(!is_complete(&damaged(&rebooted, number, misplace)));
            assert!(!is_complete(&damaged(&running, number, blank)));
            assert_eq!(is_complete(&damaged(&rebooted, number, blank)), is_of_last_sync);
        }
    }
}

#[test]
fn wal_that_lacks_its_end_lacks_the_time_of_the_last_beat() {
    let mut standby = busy_standby();
    standby.beat(1);
    standby.confirm();
    standby.files.damage();
    assert_eq!(standby.promote().unwrap().time, None);
}

#[test]
fn damage_counts_until_the_source_has_sent_all_again() {
    let sound = after_power_cut(busy_standby());
    for offset in (0..sound.files.pieces.files[&LAST_PIECE].len()).step_by(SECTOR_BYTES) {
        let mut standby = damaged(&sound, LAST_PIECE, |piece| piece[offset] ^= 1);
        standby.restart();
        standby.files.crash(0);
        standby.restart();
        standby.commit(sound.sent - standby.sent - 1);
        assert!(!is_complete(&standby), "{offset}");
        standby.commit(1);
        assert!(is_complete(&standby), "{offset}");
    }
}

#[test]
fn damage_after_the_end_of_an_idle_wal_counts_until_the_next_stream() {
    let mut standby = damaged(&busy_standby(), LAST_PIECE, |piece| piece.extend([1; SECTOR_BYTES]));
    assert!(!is_complete(&standby));
    standby.restart();
    assert!(is_complete(&standby));
}
