//! Tests of the wait of a standby for the start of its primary after a boot.

use crate::samples::group;
use jaco_fixtures as fixtures;
use jaco_model::Millis;
use jaco_model::entity::InstanceState;
use jaco_state::State;
use jaco_volumes_core::StartRecord;
use std::sync::Arc;

/// Returns a state in which `db` has one instance, which writes to a volume.
fn state_with(instance_state: InstanceState) -> State {
    let mut database = fixtures::service("db", &[]);
    database.container.mounts.push(fixtures::data::mount("data"));
    let mut shop = fixtures::deployment("shop", &[database]);
    shop.volumes.insert("data".to_owned(), fixtures::data::volume("shop", "data"));
    let steps =
        vec![fixtures::add_replica("shop", "db", 0), fixtures::place("shop-db-0", 1, "me", 1)];
    let commands = [
        fixtures::init("c-1", fixtures::node("me", "me", 1), None),
        fixtures::apply(shop),
        fixtures::schedule(steps),
    ];
    let mut state = State::default();
    for (index, command) in (1..).zip(commands) {
        let envelope = fixtures::envelope(u128::from(index), fixtures::START, "local", command);
        jaco_state::apply(&mut state, index, &envelope).result.expect("the commands are valid");
    }
    let id = state.instances.keys().next().expect("it was placed").clone();
    Arc::make_mut(state.instances.get_mut(&id).expect("it is there")).status.state = instance_state;
    state
}

/// Updates the record as its node does, and returns true if the standby may be refreshed.
fn may_refresh(
    record: &mut StartRecord,
    boot: &str,
    now: InstanceState,
    uptime: Option<u64>,
) -> bool {
    let state = state_with(now);
    let mut group = state.group(&group("db")).expect("it has data");
    group.node = Some("me".into());
    record.update(&state, &group, boot);
    for instance in record.candidates(&state, &group) {
        record.observe(instance, uptime.map(Millis::secs));
    }
    record.check(&group).is_ok()
}

#[test]
fn a_writer_that_ran_before_a_boot_must_start_and_stay_up() {
    let mut record = StartRecord::default();
    assert!(may_refresh(&mut record, "first", InstanceState::Running, Some(1)));
    // The state still shows the process of the first boot.
    assert!(!may_refresh(&mut record, "second", InstanceState::Running, None));
    assert!(!may_refresh(&mut record, "second", InstanceState::Running, Some(1)));
    assert!(!may_refresh(&mut record, "second", InstanceState::Pending, None));
    assert!(!may_refresh(&mut record, "third", InstanceState::Pending, None));
    assert!(may_refresh(&mut record, "third", InstanceState::Running, Some(5)));
    assert!(may_refresh(&mut record, "third", InstanceState::Pending, None));
}

#[test]
fn a_service_that_was_stopped_before_the_boot_is_not_awaited() {
    let mut record = StartRecord::default();
    assert!(may_refresh(&mut record, "first", InstanceState::Running, Some(60)));
    assert!(may_refresh(&mut record, "first", InstanceState::Stopped, None));
    assert!(may_refresh(&mut record, "second", InstanceState::Stopped, None));
}
