//! Servers whose WAL must not be shipped, and stores that must not be believed.

use super::{Pair, server, write};
use crate::geometry::{Geometry, PAGE_LSN, SYSTEM, TIMELINE};
use crate::memory::recover;
use crate::memory::server::{GEOMETRY, path, segment_path};
use crate::tail::Tail;
use crate::{Obstacle, Sender, Source, Store, control};
use jaco_kit_core::Mono;
use jaco_model::WallMs;
use jaco_refresh::{Change, History};
use jaco_wire::agent::ControlQuery;
use std::time::Duration;

#[test]
fn only_a_known_server_in_production_with_a_full_wal_is_accepted() {
    let query = ControlQuery { programs: Vec::new(), directory: String::new(), uid: 0, gid: 0 };
    let output = server().control_data(&query).unwrap();
    let with = |old, new| control::geometry(&output.replace(old, new));
    assert_eq!(with("1300", "1800"), Ok(GEOMETRY));
    assert_eq!(with("replica", "logical"), Ok(GEOMETRY));
    assert_eq!(with("1300", "1201"), Err(Obstacle::UnknownVersion));
    assert_eq!(with("1300", "1900"), Err(Obstacle::UnknownVersion));
    assert_eq!(with("replica", "minimal"), Err(Obstacle::MinimalLevel));
    assert_eq!(
        with("in production", "shut down"),
        Err(Obstacle::NotInProduction("shut down".into()))
    );
    assert_eq!(
        with("WAL block size", "WAL-Blockgröße"),
        Err(Obstacle::UnknownOutput("WAL block size"))
    );
    assert_eq!(with("256", "0"), Err(Obstacle::UnknownOutput("Bytes per WAL segment")));
    assert!(with("pg_control v", "WARNING: Calculated CRC\npg_control v").is_err());
}

#[test]
fn the_program_is_sought_beside_the_server() {
    let beside = |options: &str| control::program_beside_server(options.as_bytes());
    let expected = Some("/opt/my pg/bin/pg_controldata".to_owned());
    assert_eq!(beside("/opt/my pg/bin/postgres \"-D\" \"/data\"\n"), expected);
    assert_eq!(beside("/opt/my pg/bin/postgres\n"), expected);
    assert_eq!(beside("postgres \"-D\" \"/data\"\n"), None);
}

#[test]
fn the_control_file_of_a_server_that_is_starting_is_not_believed() {
    let mut server = server();
    server
        .disk
        .write(&path("postmaster.pid"), 0, b"1\n/data\n1\n5432\n\n*\n0 0\nstarting\n")
        .unwrap();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    assert_eq!(pair.sender.shipped(), Err(Obstacle::NotRunning));
}

#[test]
fn a_timeline_that_no_checkpoint_names_yet_is_not_shipped() {
    let mut server = server();
    server.disk.write(&path("pg_wal/000000020000000000000001"), 0, &[0]).unwrap();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    assert_eq!(pair.sender.shipped(), Err(Obstacle::NewTimeline));
}

#[test]
fn a_final_page_that_changes_ends_the_wal() {
    let mut server = server();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    write(&mut server, 6).unwrap();
    pair.catch_up(&server).unwrap();
    server.disk.write(&segment_path(2 * GEOMETRY.segment_bytes), 40, &[9]).unwrap();
    pair.catch_up(&server).unwrap();
    assert_eq!(pair.sender.shipped(), Err(Obstacle::Gap));
}

#[test]
fn a_server_that_resumes_far_before_its_last_page_ends_the_wal() {
    let geometry = Geometry { page_bytes: 8 << 10, segment_bytes: 1 << 20, ..GEOMETRY };
    let first = geometry.segment_bytes;
    let mut bytes = vec![0; geometry.segment_bytes as usize];
    for (lsn, page) in (first..).step_by(8 << 10).zip(bytes.chunks_mut(8 << 10)).take(100) {
        page[PAGE_LSN].copy_from_slice(&lsn.to_ne_bytes());
        page[SYSTEM].copy_from_slice(&geometry.system.to_ne_bytes());
    }
    let mut server = server();
    let segment = path(&geometry.name(first));
    server.disk.write(&segment, 0, &bytes).unwrap();
    let mut tail = Tail::find(&server, geometry, path("")).unwrap();
    for (byte, expected) in [(0, Ok(())), (0, Ok(())), (9, Err(Obstacle::Gap))] {
        server.disk.tick();
        server.disk.write(&segment, 100, &[byte]).unwrap();
        assert_eq!(tail.advance(&server).map(drop), expected);
    }
}

#[test]
fn wal_of_another_history_is_not_written() {
    let mut server = server();
    write(&mut server, 1).unwrap();
    let mut other = server.clone();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    write(&mut server, 30).unwrap();
    pair.catch_up(&server).unwrap();
    other.write(99).unwrap();
    let before = other.disk.contents();
    assert_eq!(pair.store.write_wal(&pair.name, &pair.pieces, &mut other.disk), Ok(None));
    assert_eq!(other.disk.contents(), before);
}

#[test]
fn damage_at_any_byte_of_the_store_only_loses_time() {
    let mut server = server();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    for _ in 0..3 {
        write(&mut server, 7).unwrap();
        pair.catch_up(&server).unwrap();
    }
    assert_eq!(pair.promote().unwrap().0, Some(WallMs(21)));
    for position in 0..pair.pieces.files[&0].len() {
        let mut pieces = pair.pieces.clone();
        pieces.files.get_mut(&0).unwrap()[position] ^= 1;
        let mut copy = pair.copy.clone().unwrap();
        let time =
            Store::open(&mut pieces).unwrap().write_wal(&pair.name, &pieces, &mut copy).unwrap();
        let writes = recover(&copy).unwrap();
        assert!(server.writes.starts_with(&writes) && writes.len() < 21, "byte {position}");
        assert!(time <= Some(WallMs(writes.len() as u64)), "byte {position}");
    }
}

#[test]
fn the_count_of_the_last_pages_outlasts_a_power_cut() {
    let mut server = server();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    write(&mut server, 1).unwrap();
    pair.catch_up(&server).unwrap();
    let count = pair.counts;
    pair.catch_up(&server).unwrap();
    pair.restart(0).unwrap();
    assert_eq!(pair.store.histories(&pair.name), [History { id: 1, count }]);
}

#[test]
fn the_time_of_an_idle_server_outlasts_a_power_cut() {
    let server = server();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    pair.catch_up(&server).unwrap();
    for time in [1_000, 2_000, 3_000] {
        pair.batch(&server, WallMs(time)).unwrap();
    }
    pair.restart(0).unwrap();
    assert_eq!(pair.store.time(&pair.name), Some(WallMs(3_000)));
}

#[test]
fn a_point_removes_the_wal_before_it() {
    let server = server();
    let mut pair = Pair::new();
    for _ in 0..3 {
        pair.make_point(&server).unwrap();
    }
    assert_eq!(Vec::from_iter(pair.pieces.files.keys()), [&2]);
}

#[test]
fn chains_that_keep_ending_ask_for_points_less_and_less_often() {
    let mut server = server();
    let mut pair = Pair::new();
    let mut waits = Vec::new();
    for _ in 0..9 {
        pair.make_point(&server).unwrap();
        server.restart().unwrap();
        pair.catch_up(&server).unwrap();
        let ended = pair.now;
        while !pair.sender.wants_listing(pair.now) {
            pair.now = pair.now.plus(Duration::from_secs(1));
        }
        waits.push(pair.now.since(ended).as_secs());
    }
    assert_eq!(waits, [0, 5, 10, 20, 40, 80, 160, 300, 300]);
}

#[test]
fn the_first_point_after_failed_ones_has_wal() {
    let server = server();
    let mut pair = Pair::new();
    for _ in 0..9 {
        pair.begin_point(&server).unwrap();
        pair.sender.point_failed(pair.now);
    }
    pair.make_point(&server).unwrap();
    assert!(pair.sender.shipped().is_ok());
}

#[test]
fn a_run_that_was_refused_is_asked_less_and_less_often_and_a_new_one_at_once() {
    let mut server = server();
    let mut sender = Sender::new(1);
    let mut asked_at = Vec::new();
    for second in (0..200).step_by(5) {
        // The obstacle shows whether the server was asked while it had this state.
        server.state =
            if asked_at.len().is_multiple_of(2) { "shut down" } else { "in archive recovery" };
        sender.examine(&server, server.layout(), Mono(second * 1_000));
        if sender.shipped() == Err(Obstacle::NotInProduction(server.state.to_owned())) {
            asked_at.push(second);
        }
    }
    assert_eq!(asked_at, [0, 5, 15, 35, 75, 135, 195]);
    server.state = "in production";
    server.restart().unwrap();
    sender.examine(&server, server.layout(), Mono(200_000));
    assert_eq!(sender.shipped(), Err(Obstacle::AwaitsPoint));
}

#[test]
fn a_recycled_segment_of_another_timeline_is_not_read() {
    let mut server = server();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    write(&mut server, 20).unwrap();
    let [unread, future] = [2, 9].map(|number| segment_path(number * GEOMETRY.segment_bytes));
    server.disk.change(&future, &Change::RenameFrom(unread)).unwrap();
    server.disk.write(&future, TIMELINE.start as u64, &0_u32.to_ne_bytes()).unwrap();
    pair.catch_up(&server).unwrap();
    assert_eq!(pair.sender.shipped(), Err(Obstacle::Gap));
}

#[test]
fn a_server_that_is_ready_again_is_found_at_once() {
    let mut server = server();
    let mut pair = Pair::new();
    pair.make_point(&server).unwrap();
    server.disk.change(&path("postmaster.pid"), &Change::Remove).unwrap();
    pair.catch_up(&server).unwrap();
    let Pair { mut sender, now, .. } = pair;
    sender.examine(&server, server.layout(), now);
    assert!(!sender.seek_server(&server, now) && !sender.wants_listing(now));

    server.restart().unwrap();
    assert!(sender.seek_server(&server, now));
    assert!(!sender.seek_server(&server, now));
    sender.examine(&server, server.layout(), now);
    assert!(sender.is_point_due(now));
}
