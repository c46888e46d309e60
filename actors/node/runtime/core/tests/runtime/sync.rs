//! The lease and the starts of a server under the record of a group with `standby: sync`.

use crate::data_leases::{DB, cluster, count, play, running};
use crate::script::{Script, instance};
use jaco_kit_core::Mono;
use jaco_model::entity::{InstanceState, Standby, SyncRecord};
use jaco_runtime_core::Input;
use std::sync::Arc;

const RECORD: u64 = 7;

fn out_of_sync() -> Script {
    let mut script = cluster("standby=sync");
    script.world.may_stop = true;
    script
}

fn in_sync() -> Script {
    let mut script = out_of_sync();
    set_record(&mut script, Some(SyncRecord { is_held: true, ..new_record() }));
    script
}

fn new_record() -> SyncRecord {
    SyncRecord {
        number: RECORD,
        standby: 1,
        server: instance(DB),
        service: "db".into(),
        is_held: false,
        has_last_point: false,
        has_fresh_files: false,
        has_old_files: false,
    }
}

fn set_record(script: &mut Script, record: Option<SyncRecord>) {
    let world = &mut script.world;
    let mut standby = Standby::clone(world.state.standbys.values().next().expect("a standby"));
    standby.sync.record = record;
    world.state.standbys.insert(standby.group.clone(), Arc::new(standby));
    world.deliver(Input::StateChanged(Arc::new(world.state.clone())));
}

fn kill_time(script: &Script) -> Mono {
    *script.world.kill_list.values().next().expect("a watched container")
}

fn confirm_for(script: &mut Script, record: u64, seconds: u32) {
    for _ in 0..seconds {
        let asked_at = Mono(script.world.now);
        script.world.deliver(Input::StandbyConfirmed { record, asked_at });
        play(script, "run 1");
    }
}

#[test]
fn a_server_stops_ten_seconds_after_the_majority_and_its_own_standby_have_gone() {
    let mut script = in_sync();
    play(&mut script, "run 2; fail lease 999");
    assert!(count(&script.world, "in 14990 ms") > 0);
    confirm_for(&mut script, RECORD - 1, 8);
    assert_eq!(running(&script.world).len(), 1);
    confirm_for(&mut script, RECORD - 1, 3);
    assert!(running(&script.world).is_empty());
}

#[test]
fn a_record_that_arrives_before_an_overdue_renewal_has_a_whole_term() {
    for outage in [9, 12, 20, 28] {
        let mut script = out_of_sync();
        play(&mut script, &format!("fail lease 999; run {outage}"));
        set_record(&mut script, Some(new_record()));
        let kill_after = kill_time(&script).0.saturating_sub(script.world.now);
        assert!((14_000..=15_000).contains(&kill_after), "{outage}: {kill_after}");
        play(&mut script, "run 8");
        assert_eq!(count(&script.world, "stop ctr"), 0, "{outage}");
        play(&mut script, "run 3");
        assert!(running(&script.world).is_empty(), "{outage}");
    }
}

#[test]
fn no_series_of_records_puts_off_the_kill_of_the_longer_lease() {
    for outage in [28, 33] {
        let mut script = cluster("standby=sync grace=600");
        script.world.may_stop = true;
        play(&mut script, &format!("fail stubborn 1; fail lease 999; run {outage}"));
        let promised = kill_time(&script);
        set_record(&mut script, Some(new_record()));
        if outage < 30 {
            play(&mut script, "run 5");
            set_record(&mut script, Some(SyncRecord { number: RECORD + 1, ..new_record() }));
        }
        assert!(kill_time(&script) <= promised, "{outage}");
    }
}

#[test]
fn a_record_that_is_already_held_renews_nothing() {
    let mut script = out_of_sync();
    play(&mut script, "fail lease 999; run 8");
    set_record(&mut script, Some(SyncRecord { is_held: true, ..new_record() }));
    play(&mut script, "run 3");
    assert!(running(&script.world).is_empty());
}

#[test]
fn confirmations_renew_the_lease_and_outlast_the_record() {
    let mut script = in_sync();
    play(&mut script, "fail lease 999");
    confirm_for(&mut script, RECORD, 60);
    assert_eq!(count(&script.world, "in 15000 ms"), 60);
    set_record(&mut script, None);
    play(&mut script, "run 25");
    assert_eq!(count(&script.world, "stop ctr"), 0);
    play(&mut script, "run 6");
    assert!(running(&script.world).is_empty());
}

#[test]
fn a_lease_that_is_taken_up_again_does_not_count_from_an_old_confirmation() {
    for voter in ["voter1", "voter2"] {
        let mut script = in_sync();
        confirm_for(&mut script, RECORD, 2);
        set_record(&mut script, None);
        play(&mut script, &format!("voter {voter} down; run 60"));
        assert!(script.world.kill_list.is_empty());
        play(&mut script, &format!("voter {voter} up; run 10"));
        let world = &script.world;
        assert_eq!((count(world, "stop ctr"), count(world, " in 0 ms")), (0, 0), "{voter}");
        play(&mut script, "fail lease 999; run 31");
        assert!(running(&script.world).is_empty(), "{voter}");
    }
}

#[test]
fn a_daemon_that_starts_without_a_leader_renews_only_what_a_standby_confirms() {
    let mut script = in_sync();
    play(&mut script, "fail lease 999; daemon restart; doubt on");
    script.world.kill_list.insert("unknown".to_owned(), Mono(1));
    confirm_for(&mut script, RECORD, 60);
    let world = &script.world;
    assert_eq!(world.kill_list[running(world)[0]], Mono(world.now + 14_000));
    assert_eq!(world.kill_list["unknown"], Mono(1));
}

/// In sorintlab/stolon#514, a restart shows commits that the standby lacks, and a failover loses them.
#[test]
fn a_server_starts_again_only_after_the_withdrawal() {
    let mut script = in_sync();
    play(&mut script, &format!("exit {DB} 1; run 60"));
    assert!(running(&script.world).is_empty());
    assert_eq!(script.world.state.instances[&instance(DB)].status.state, InstanceState::Starting);
    set_record(&mut script, None);
    play(&mut script, "run 1");
    assert_eq!(running(&script.world).len(), 1);
}
