//! The cut of the WAL at the instant of the other files.

use super::{Pair, server, write};
use crate::memory::recover;
use jaco_model::{Fault, Millis, WallMs};
use jaco_wire::agent::WalCutoff;

/// Returns the time of a copy whose WAL is cut twice, and the number of its writes.
fn cut_at(pair: &Pair, cutoff: u64) -> Result<(Option<WallMs>, usize), Fault> {
    let mut copy = pair.copy.clone().expect("the standby has a point");
    pair.store.write_wal_up_to(&pair.name, cutoff, &pair.pieces, &mut copy)?;
    let time = pair.store.write_wal_up_to(&pair.name, cutoff, &pair.pieces, &mut copy)?;
    Ok((time, recover(&copy).expect("the copy is not corrupt").len()))
}

#[test]
fn a_cut_has_exactly_the_writes_before_its_cutoff_wherever_the_batches_end() {
    for writes_per_batch in [1, 3, 50] {
        let mut server = server();
        let mut pair = Pair::new();
        pair.make_point(&server).unwrap();
        let mut marks = Vec::new();
        for count in 1..=40_usize {
            write(&mut server, 1).unwrap();
            if count == 21 {
                server.switch().unwrap();
            }
            marks.push((count, pair.sender.cutoff(&server, pair.now).unwrap()));
            if count.is_multiple_of(writes_per_batch) {
                pair.catch_up(&server).unwrap();
            }
        }
        pair.catch_up(&server).unwrap();
        for (count, cutoff) in marks {
            assert_eq!(cut_at(&pair, cutoff), Ok((Some(WallMs(40)), count)), "{writes_per_batch}");
        }
    }
}

#[test]
fn no_cut_is_before_the_point_of_the_data_directory() {
    let mut server = server();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    write(&mut server, 1).unwrap();
    let early = pair.sender.cutoff(&server, pair.now).unwrap();
    write(&mut server, 2).unwrap();
    pair.make_point(&server).unwrap();
    write(&mut server, 20).unwrap();
    pair.catch_up(&server).unwrap();
    for cutoff in [0, early] {
        assert_eq!(cut_at(&pair, cutoff), Ok((None, 3)));
    }
}

#[test]
fn all_wal_is_used_without_a_limit_or_for_files_that_are_older() {
    let mut server = server();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    write(&mut server, 12).unwrap();
    pair.catch_up(&server).unwrap();
    let cut = |cut_within| pair.store.cut(&pair.name, WalCutoff { lsn: 7, cut_within }, WallMs(2));
    assert_eq!([Some(Millis(10)), Some(Millis(9)), None].map(cut), [Some(7), None, None]);
}

#[test]
fn wal_without_a_point_has_no_cutoff() {
    let server = server();
    let mut pair = Pair::new();
    pair.begin_point(&server).unwrap();
    assert_eq!(pair.sender.cutoff(&server, pair.now), None);
}
