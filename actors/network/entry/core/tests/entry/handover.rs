//! The planned handover of the address, while the old holder's proxy still has requests.

use crate::lan::Lan;
use crate::script::run;
use jaco_model::level;
use jaco_model::request_hold::AddressUse::{self, Closing, Holding, Idle};

/// The time in which the next holder takes a free address and reports that.
const TAKEOVER_MS: u64 = 600;

/// Returns a link on which `n0` has the address, and its proxy has this use for it.
fn held_by_n0(usage: Option<AddressUse>) -> Lan {
    let mut lan = Lan::new();
    lan.set_level(level::QUIESCED_STOPS);
    for line in ["set address=192.168.1.50,fd00::50", "wait 5", "quiet"] {
        run(&mut lan, line);
    }
    assert_eq!(lan.answering(), ["n0"]);
    lan.hosts[0].usage = usage;
    lan
}

fn expect_n0_after(lan: &mut Lan, millis: u64) {
    lan.wait(millis);
    assert_eq!(lan.hosts[0].assigned.len(), 2, "{}", lan.take_log());
}

/// Checks that another node has the address by then, and has seen no conflict.
fn expect_move_after(lan: &mut Lan, millis: u64) {
    lan.wait(millis + TAKEOVER_MS);
    let log = lan.take_log();
    let holder = lan.state.entry_holder().unwrap().name.to_string();
    assert_ne!(holder, "n0");
    assert_eq!(lan.answering(), [holder.as_str()], "{log}");
    assert!(!log.contains("Conflict"), "{log}");
}

#[test]
fn the_address_moves_once_the_last_connection_is_closed() {
    let mut lan = held_by_n0(Some(Closing));
    run(&mut lan, "set nodes=n1");
    expect_n0_after(&mut lan, 2_500);
    lan.hosts[0].usage = Some(Idle);
    expect_move_after(&mut lan, 25);
}

#[test]
fn an_endless_request_or_a_silent_proxy_delays_it_by_three_seconds() {
    for usage in [Some(Closing), None] {
        let mut lan = held_by_n0(usage);
        run(&mut lan, "set nodes=n1");
        expect_n0_after(&mut lan, 2_900);
        expect_move_after(&mut lan, 100);
    }
}

#[test]
fn held_requests_get_their_three_seconds_after_their_release() {
    let mut lan = held_by_n0(Some(Holding));
    run(&mut lan, "set nodes=n1");
    expect_n0_after(&mut lan, 20_000);
    lan.hosts[0].usage = Some(Closing);
    expect_n0_after(&mut lan, 2_900);
    expect_move_after(&mut lan, 100);
}

#[test]
fn one_hold_after_another_does_not_keep_the_address() {
    let mut lan = held_by_n0(Some(Holding));
    run(&mut lan, "set nodes=n1");
    expect_n0_after(&mut lan, 32_900);
    expect_move_after(&mut lan, 100);
}

#[test]
fn a_daemon_that_stops_waits_for_one_second() {
    let mut lan = held_by_n0(Some(Holding));
    run(&mut lan, "n0 stopping");
    expect_n0_after(&mut lan, 900);
    expect_move_after(&mut lan, 100);
}

#[test]
fn a_holder_that_is_down_or_cut_off_or_beside_an_earlier_release_does_not_wait() {
    for lines in [&["n0 down"][..], &["n0 cut", "set nodes=n1"]] {
        let mut lan = held_by_n0(Some(Closing));
        lines.iter().for_each(|line| run(&mut lan, line));
        expect_move_after(&mut lan, 0);
    }
    let mut lan = held_by_n0(Some(Closing));
    lan.set_level(level::QUIESCED_STOPS - 1);
    run(&mut lan, "set nodes=n1");
    expect_move_after(&mut lan, 0);
}

#[test]
fn a_handover_that_is_called_off_drops_nothing() {
    let mut lan = held_by_n0(Some(Closing));
    for line in ["set nodes=n1", "wait 1", "set nodes=n0"] {
        run(&mut lan, line);
    }
    expect_n0_after(&mut lan, 10_000);
    let log = lan.take_log();
    assert!(!log.contains("drops"), "{log}");
}
