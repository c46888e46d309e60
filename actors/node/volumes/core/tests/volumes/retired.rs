//! The work on the volumes of retired deployments, and the order in which a full disk loses them.

use jaco_model::local_backup::Incarnation;
use jaco_model::retired_deployment::{
    RetiredDeployment, RetiredKey, RetiredTask, RetiredVolume, SetAsideVolume,
};
use jaco_model::{NodeId, WallMs};
use jaco_state::State;
use jaco_volumes_core::{Disk, RetiredWork, due_retired_work, is_short_of_space, next_eviction};
use std::sync::Arc;

fn me() -> NodeId {
    NodeId::new("a")
}

/// Returns a volume whose label has the expiry 100.
fn volume(incarnation: u64) -> SetAsideVolume {
    let key = RetiredKey { deployment: "shop".into(), incarnation: Incarnation(incarnation) };
    SetAsideVolume { key, name: "data".into(), expires_at: WallMs(100) }
}

fn record(state: &mut State, volume: &SetAsideVolume, expires_at: u64, task: Option<RetiredTask>) {
    let mut retired = RetiredDeployment::new(volume.key.clone(), WallMs(0), WallMs(expires_at));
    retired.volumes.push(RetiredVolume {
        name: volume.name.clone(),
        node: me(),
        source: volume.name.clone(),
        record: None,
        is_erasing: false,
    });
    retired.pending.extend(task.map(|task| (me(), task.into())));
    state.retired_deployments.insert(volume.key.clone(), Arc::new(retired));
}

#[test]
fn a_volume_expires_by_its_label_only_without_a_record() {
    let mut state = State::default();
    let found = [volume(1)];
    assert!(due_retired_work(&state, &me(), &found, WallMs(99)).is_empty());
    let removal = [RetiredWork::Remove(volume(1))];
    assert_eq!(due_retired_work(&state, &me(), &found, WallMs(100)), removal);
    record(&mut state, &volume(1), 500, None);
    assert!(due_retired_work(&state, &me(), &found, WallMs(100)).is_empty());
}

#[test]
fn a_missing_volume_is_reported_unless_it_has_yet_to_be_set_aside() {
    let mut state = State::default();
    let key = volume(1).key;
    record(&mut state, &volume(1), 500, Some(RetiredTask::SetAside));
    let task = [RetiredWork::Perform(key.clone(), RetiredTask::SetAside)];
    assert_eq!(due_retired_work(&state, &me(), &[], WallMs(0)), task);
    record(&mut state, &volume(1), 500, None);
    let report = [RetiredWork::ReportGone(key, ["data".to_owned()].into())];
    assert_eq!(due_retired_work(&state, &me(), &[], WallMs(0)), report);
}

#[test]
fn a_full_disk_loses_first_what_expires_first_and_nothing_that_returns() {
    let mut state = State::default();
    let found = [volume(1), volume(2), volume(3)];
    record(&mut state, &found[0], 900, None);
    record(&mut state, &found[1], 500, None);
    record(&mut state, &found[2], 200, Some(RetiredTask::Return));
    assert_eq!(next_eviction(&state, Some(&me()), &found), Some(&found[1]));
    assert_eq!(next_eviction(&state, Some(&me()), &found[2..]), None);
}

#[test]
fn a_disk_is_short_of_space_only_just_before_disk_pressure() {
    let disk = |used_gib: u64, available_gib: u64| Disk {
        used: used_gib << 30,
        available: available_gib << 30,
        ..Disk::default()
    };
    assert!(!is_short_of_space(disk(82, 18)));
    assert!(!is_short_of_space(disk(44, 6)));
    assert!(is_short_of_space(disk(90, 10)));
    assert!(!is_short_of_space(disk(980, 20)), "a large disk has room above 90 %");
    assert!(!is_short_of_space(Disk::default()));
    assert!(is_short_of_space(Disk { used_inodes: 96, available_inodes: 4, ..disk(1, 99) }));
}
