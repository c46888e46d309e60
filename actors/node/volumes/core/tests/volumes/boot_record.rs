//! Tests of the boots that count as unclean, and of the source's wait after one.

use crate::samples::group;
use crate::standby::state_with_standby;
use jaco_model::command::DataReport;
use jaco_model::entity::{InstanceState, WritableMount};
use jaco_model::{Millis, NodeId, WallMs};
use jaco_runtime_core::ContainerFacts;
use jaco_state::State;
use jaco_volumes_core::{BootRecord, DaemonStop};
use std::sync::Arc;

const TEN_MINUTES: Millis = Millis::secs(600);

fn source() -> NodeId {
    "old".into()
}

fn state_at(level: u32) -> State {
    let mut state = state_with_standby(&[]);
    Arc::make_mut(state.cluster.as_mut().expect("it is a cluster")).feature_level = level;
    state
}

fn writer(exit_code: i64) -> ContainerFacts {
    let mount = WritableMount { target: "/data".to_owned(), source: "data".to_owned() };
    let mounts = Arc::new(vec![mount]);
    ContainerFacts { mounts, exit_code: Some(exit_code), ..ContainerFacts::default() }
}

fn report(boot_id: &str) -> DataReport {
    DataReport::UncleanBoot { boot_id: boot_id.to_owned() }
}

#[test]
fn a_boot_is_clean_only_after_a_stop_of_the_daemon_and_of_all_writers() {
    use DaemonStop::{Alone, WithHost};
    let without_data = ContainerFacts { mounts: Arc::default(), ..writer(255) };
    let restarted = ContainerFacts { running: true, ..writer(0) };
    for (stop, container, has_live_restore, is_clean) in [
        // A service in a crash loop, or one that a user has just stopped, has an exit code.
        (None, writer(1), false, false),
        (None, writer(0), true, false),
        (Some(WithHost), writer(0), false, true),
        (Some(WithHost), writer(137), false, true),
        (Some(WithHost), without_data, false, true),
        (Some(WithHost), writer(255), false, false),
        (Some(WithHost), writer(255), true, true),
        (Some(Alone), writer(143), false, true),
        (Some(Alone), writer(255), true, false),
        (Some(Alone), restarted, false, false),
    ] {
        let running = BootRecord::clean("one");
        let last = stop.map_or(running.clone(), |stop| running.stopped(stop));
        let containers = [writer(0), container];
        let expected = if is_clean { BootRecord::clean("two") } else { BootRecord::unclean("two") };
        assert_eq!(last.next("two", &containers, has_live_restore), expected, "{containers:?}");
        assert_eq!(last.next("one", &containers, has_live_restore), running, "it has not booted");
    }
}

#[test]
fn an_unclean_boot_holds_the_data_until_the_state_has_it_also_after_a_clean_one() {
    let mut state = state_at(10);
    let record = BootRecord::unclean("two").stopped(DaemonStop::WithHost).next("three", &[], false);
    let check =
        |state: &State| record.check((state, &source()), &group("db"), WallMs(0), TEN_MINUTES);
    assert_eq!(record.due_report(&state, &source()), Some(report("two")));
    check(&state).unwrap_err();

    let node = Arc::make_mut(state.nodes.get_mut(&source()).unwrap());
    node.unclean_boot_id = Some("two".to_owned());
    assert_eq!(record.due_report(&state, &source()), None);
    check(&state).unwrap();
    let next = record.next("four", &[], false);
    assert_eq!(next.due_report(&state, &source()), Some(report("four")));
}

#[test]
fn a_cluster_without_clones_holds_the_standby_for_ten_minutes_of_readiness() {
    let mut state = state_at(9);
    let record = BootRecord::unclean("two");
    let ready_at = state.cluster_time();
    let later = ready_at.after(TEN_MINUTES);
    let is_held = |state: &State, now, uptime| {
        let is_held = record.check((state, &source()), &group("db"), now, uptime).is_err();
        let released = record.after_holds((state, &source()), now, uptime);
        assert_eq!(released, (!is_held).then(|| BootRecord::clean("two")));
        is_held
    };
    assert_eq!(record.due_report(&state, &source()), None);
    assert!(is_held(&state, later, TEN_MINUTES), "it has not started");

    let id = state.instances.keys().next().unwrap().clone();
    let status = &mut Arc::make_mut(state.instances.get_mut(&id).unwrap()).status;
    status.state = InstanceState::Running;
    status.since = ready_at;
    assert!(is_held(&state, WallMs(later.0 - 1), TEN_MINUTES));
    assert!(is_held(&state, later, Millis::secs(5)), "the state is from before the boot");
    assert!(!is_held(&state, later, TEN_MINUTES));
}
