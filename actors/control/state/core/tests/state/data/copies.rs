//! Tests of the copies that restores leave: their numbers, and who may remove which.

use crate::data::backups::{World, backed_up, copy, promote};
use crate::feature_level::raise_level;
use crate::fixture;
use jaco_fixtures::data::{change, mount};
use jaco_fixtures::{self as fixtures, bind};
use jaco_model::command::{
    Command, DataChange, DataReport, DataStep, Maintenance, Step, VolumeReport,
};
use jaco_model::entity::{CopyKey, InstanceState, Role, Rollout, RolloutState};
use jaco_model::spec::{DeploymentSpec, Mount, MountKind};
use jaco_model::{ErrorCode, Fault, Revision, WallMs, level};
use jaco_queries::{missing_volume_fault, missing_volume_fault_of};
use jaco_reports::Goal;
use jaco_views::WaitFor;

impl World {
    /// Runs the `db` of a spec of `shop`, and restores it in place. The copies are unmarked.
    fn switched(spec: DeploymentSpec) -> World {
        let mut world = World::new();
        let volumes = spec.volumes.iter().map(|(key, volume)| VolumeReport {
            name: volume.name.clone(),
            deployment: spec.name.clone(),
            key: key.clone(),
            driver: volume.driver.clone(),
            present: true,
        });
        let volumes = volumes.collect();
        world.local(fixtures::apply(spec));
        world.start("shop", "db", 0);
        world.local(Command::Report { node: "n1".into(), instances: Vec::new(), volumes });
        world.fill();
        world.local(fixture::report("n1", &[("shop-db-0.g1", InstanceState::Stopped)], 0));
        world.step(DataStep::Switch { operation: 1 });
        world
    }

    pub(crate) fn restored(spec: DeploymentSpec) -> World {
        let mut world = World::switched(spec);
        for copy in world.state().volume_copies.clone().values() {
            world.report(DataReport::Marked { copy: copy.key.clone(), role: copy.role });
        }
        world
    }

    pub(crate) fn roles(&self) -> Vec<(u32, Role)> {
        self.state().volume_copies.values().map(|copy| (copy.key.number, copy.role)).collect()
    }

    fn key(&self, number: u32) -> CopyKey {
        let mut keys = self.state().volume_copies.keys();
        keys.find(|key| key.number == number).expect("such a copy").clone()
    }

    fn remove_copy(&mut self, number: u32) -> Result<(), ErrorCode> {
        let command = change(DataChange::RemoveCopy(self.key(number)));
        self.0.run(command).map(drop).map_err(|error| error.code)
    }

    fn delete(&mut self, volumes: bool) {
        self.local(Command::Delete { deployment: "shop".into(), volumes, purge: false });
        let remove = Step::RemoveReplica { replica: "shop-db-0".into() };
        self.local(fixture::schedule(vec![remove, Step::Purge { deployment: "shop".into() }]));
    }
}

pub(crate) fn shop(mount: Mount) -> DeploymentSpec {
    backed_up("shop", mount, "offsite")
}

/// Builds `shop` with a volume that has another name than its own.
fn named(name: &str, is_adopted: bool) -> DeploymentSpec {
    let mut spec = shop(mount("data"));
    let volume = spec.volumes.get_mut("data").expect("a volume");
    volume.name = name.to_owned();
    volume.adopted_from.extend(is_adopted.then(|| "n1".into()));
    spec
}

#[test]
fn the_next_restore_skips_the_names_that_the_node_has_found_taken() {
    let mut world = World::running(mount("data"), "read");
    world.local(world.restore("shop", "offsite"));
    let fault = Fault::new(ErrorCode::RestoreFailed, "taken").with("free_copy", 4);
    world.report(DataReport::Failed { operation: 1, fault });
    world.report(DataReport::Marked { copy: copy(1), role: Role::Removing });
    world.local(world.restore("shop", "offsite"));
    assert_eq!(world.roles(), [(4, Role::Filling)]);
}

#[test]
fn a_retired_copy_that_its_node_does_not_find_is_dropped() {
    let mut world = World::switched(shop(bind("/srv/shop")));
    for number in [0, 1] {
        world.report(DataReport::Marked { copy: world.key(number), role: Role::Removing });
    }
    assert_eq!(world.roles(), [(1, Role::Primary)]);
}

#[test]
fn an_anonymous_primary_can_be_given_up_once_it_is_missing() {
    let mut world = World::restored(shop(Mount { kind: MountKind::Anonymous, ..mount("data") }));
    assert_eq!(world.remove_copy(1), Err(ErrorCode::InUse));
    world.local(fixture::schedule(vec![fixture::place("shop-db-0", 2, "n1", 1)]));
    let mut report = fixture::report("n1", &[("shop-db-0.g2", InstanceState::Pending)], 0);
    if let Command::Report { instances, .. } = &mut report {
        instances[0].fault = Some(missing_volume_fault(&world.key(1).name));
    }
    world.local(report);
    assert_eq!(world.remove_copy(1), Ok(()));
    assert_eq!(world.roles(), [(1, Role::Removing)]);
}

#[test]
fn the_record_of_a_directory_can_be_dropped_after_its_deployment() {
    let mut world = World::restored(shop(bind("/srv/shop")));
    assert_eq!(world.remove_copy(1), Err(ErrorCode::InUse));
    world.delete(false);
    assert_eq!(world.remove_copy(1), Ok(()));
    assert_eq!(world.roles(), [(0, Role::Retired)]);
}

#[test]
fn the_copies_of_an_adopted_volume_outlast_its_record_and_go_only_by_hand() {
    let mut world = World::restored(named("old_data", true));
    world.delete(false);
    assert_eq!(world.remove_copy(1), Err(ErrorCode::InUse));
    world.local(Command::RemoveVolume { name: "old_data".to_owned(), node: None });
    world.local(fixtures::apply(shop(mount("data"))));
    world.delete(true);
    assert_eq!(world.roles(), [(0, Role::Retired), (1, Role::Primary)]);
    assert_eq!([world.remove_copy(0), world.remove_copy(1)], [Ok(()); 2]);
}

#[test]
fn a_backup_of_another_volume_under_the_same_key_expires_no_copy() {
    let mut world = World::restored(shop(mount("data")));
    world.local(crate::data::backups::back_up("shop"));
    let (backup, maintenance) = (world.backup("shop"), Maintenance::default());
    world.report(DataReport::BackedUp { operation: 2, backup, maintenance });
    let expires = |world: &World| {
        world.state().copy_expires_at(&world.state().volume_copies[&copy(0)]).is_some()
    };
    assert!(expires(&world));
    world.local(fixtures::apply(named("fresh", false)));
    assert!(!expires(&world));
}

impl World {
    /// Ends the rollout of a revision in `state`, with an instance of it in the slot.
    fn end_rollout(&mut self, revision: u64, state: RolloutState) {
        let rollout = Rollout {
            service: "db".into(),
            to: Revision(revision),
            state,
            done: 1,
            started_at: WallMs(0),
            ..jaco_fixtures::rollout()
        };
        let place = fixture::place("shop-db-0", 2, "n1", revision);
        self.local(fixture::schedule(vec![Step::SetRollout { rollout }, place]));
    }

    /// Reports an exit of that instance, and returns the error with which a wait would end.
    fn failure_after_exit(&mut self, restarts: u32) -> Option<Fault> {
        let mut report = fixture::report("n1", &[("shop-db-0.g2", InstanceState::Pending)], 0);
        if let Command::Report { instances, .. } = &mut report {
            let fault = Some(Fault::new(ErrorCode::ContainerExited, "it exited with code 1"));
            (instances[0].fault, instances[0].restarts) = (fault, restarts);
        }
        self.local(report);
        let goal = Goal { deployment: &"shop".into(), service: None, condition: WaitFor::Active };
        goal.failure(self.state())
    }
}

#[test]
fn a_wait_ends_when_a_service_keeps_exiting_soon_after_its_restore() {
    let mut world = World::restored(shop(mount("data")));
    world.end_rollout(1, RolloutState::Completed);
    for (restarts, later_ms, has_failed) in [(1, 0, false), (2, 0, true), (3, 3_600_000, false)] {
        world.0.clock += later_ms;
        assert_eq!(world.failure_after_exit(restarts).is_some(), has_failed, "{restarts}");
    }
}

#[test]
fn a_bad_apply_soon_after_a_restore_is_not_blamed_on_the_restore() {
    let mut world = World::restored(shop(mount("data")));
    world.0.clock += 60_000;
    let mut spec = shop(mount("data"));
    spec.services.values_mut().for_each(|service| service.container.image = "broken".to_owned());
    world.local(fixtures::apply(spec));
    world.end_rollout(2, RolloutState::Aborted);
    assert_eq!(world.failure_after_exit(2), None);
}

#[test]
fn a_missing_volume_with_backups_leads_to_a_restore() {
    let mut world = World::running(mount("data"), "read");
    let names_restore = |world: &World| {
        let instance = world.state().instances_in(&"shop".into()).next().cloned().expect("one");
        let fault = missing_volume_fault_of(world.state(), &instance, "jaco_shop_data");
        assert_eq!(fault.detail("missing_volume"), Some("jaco_shop_data"));
        fault.message.contains("prune; `jaco volume restore shop/db`")
    };
    assert!(!names_restore(&world));
    world.local(crate::data::backups::back_up("shop"));
    world.report(DataReport::Opened { operation: 1 });
    assert!(names_restore(&world));
}

#[test]
fn a_promotion_needs_the_rights_of_a_restore() {
    let mut confined = World::running(mount("data"), "deploy:shop");
    raise_level(&mut confined.0, level::FLOOR);
    assert_eq!(confined.token(promote("shop", 0)), Err(ErrorCode::NotFound));
    assert_eq!(confined.token(promote("blog", 0)), Err(ErrorCode::Forbidden));
    let mut unprivileged = World::running(bind("/srv/shop"), "deploy");
    raise_level(&mut unprivileged.0, level::FLOOR);
    assert_eq!(unprivileged.token(promote("shop", 0)), Err(ErrorCode::PrivilegedRequired));
}
