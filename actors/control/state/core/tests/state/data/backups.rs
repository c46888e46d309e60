//! Tests of backups and restores of volumes: rights, stale reports, and storage. The scripts of the
//! scheduler show whole operations.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness, START};
use jaco_fixtures::data::{self as data, backup_spec, change, group_key, mount, target};
use jaco_fixtures::{self as fixtures, bind};
use jaco_model::access::Rights;
use jaco_model::command::{
    Command, DataChange, DataReport, DataStep, Maintenance, NewPromotion, NewRestore, NewToken,
    Rescue, Step,
};
use jaco_model::entity::{Backup, BackupTarget, CopyKey, DataPhase, InstanceState, Role};
use jaco_model::spec::{DeploymentSpec, Mount, ServiceSpec};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_queries::live_content;
use jaco_reports::{backup_overdue_at, next_backup};
use jaco_state::State;
use std::sync::Arc;

/// Builds a deployment of services with these mounts, and declares their volumes.
pub(crate) fn spec(name: &str, services: &[(&str, Vec<Mount>)]) -> DeploymentSpec {
    let service = |(name, mounts): &(&str, Vec<Mount>)| {
        let mut service = fixture::service(name, 1);
        service.container.mounts.clone_from(mounts);
        service
    };
    let mut spec = fixture::apply_request(name, services.iter().map(service).collect()).spec;
    let keys = spec.services.values().flat_map(ServiceSpec::mounted_volumes);
    spec.volumes = keys.map(|key| (key.to_owned(), data::volume(name, key))).collect();
    spec
}

pub(crate) fn with(
    mut spec: DeploymentSpec,
    service: &str,
    change: impl FnOnce(&mut ServiceSpec),
) -> DeploymentSpec {
    change(spec.services.get_mut(service).unwrap());
    spec
}

/// Builds a deployment whose `db` has one mount and a backup.
pub(crate) fn backed_up(name: &str, mount: Mount, target: &str) -> DeploymentSpec {
    with(spec(name, &[("db", vec![mount])]), "db", |service| {
        service.backup = Some(backup_spec(target))
    })
}

/// A cluster with the targets `offsite` and `other`.
pub(crate) struct World(pub(crate) Harness);

impl World {
    pub(crate) fn new() -> World {
        let mut world = World(Harness::initialised());
        raise_level(&mut world.0, 6);
        for name in ["offsite", "other"] {
            world.local(change(DataChange::StoreTarget(target(name))));
        }
        world
    }

    /// Adds `shop` with `mount` and `blog`, each with a running `db`, and a token.
    pub(crate) fn running(mount: Mount, scope: &str) -> World {
        let mut world = World::new();
        for spec in
            [backed_up("shop", mount, "offsite"), backed_up("blog", data::mount("data"), "other")]
        {
            let name = spec.name.clone();
            world.local(fixtures::apply(spec));
            world.start(name.as_str(), "db", 0);
        }
        let (name, secret_hash, rights) = ("ci".into(), "ab".repeat(32), rights(scope));
        world.local(Command::IssueToken(Box::new(NewToken {
            name,
            secret_hash,
            rights,
            ttl: None,
        })));
        world
    }

    pub(crate) fn state(&self) -> &State {
        &self.0.state
    }

    pub(crate) fn local(&mut self, command: Command) {
        self.0.run(command).unwrap();
    }

    pub(crate) fn start(&mut self, deployment: &str, service: &str, index: u32) {
        let id = format!("{deployment}-{service}-{index}");
        let steps = vec![fixture::add(deployment, service, index), fixture::place(&id, 1, "n1", 1)];
        self.local(fixture::schedule(steps));
        self.local(fixture::report("n1", &[(&format!("{id}.g1"), InstanceState::Running)], 0));
    }

    /// Returns the outcome of the token's command, which leaves no trace.
    pub(crate) fn token(&self, command: Command) -> Result<(), ErrorCode> {
        let mut state = self.state().clone();
        let mut envelope = fixture::envelope(u64::MAX, self.0.clock, command);
        (envelope.token, envelope.identity) = (state.tokens.keys().next().cloned(), "ci".into());
        let index = state.applied_index + 1;
        jaco_state::apply(&mut state, index, &envelope).result.map(drop).map_err(|error| error.code)
    }

    pub(crate) fn backup(&self, deployment: &str) -> Backup {
        let parts = self.state().group(&group_key(deployment, "db", 0)).unwrap().parts;
        data::backup(WallMs(START + self.0.clock), parts.into_iter().map(|part| part.0).collect())
    }

    pub(crate) fn new_restore(&self, from: &str, target: &str) -> NewRestore {
        NewRestore {
            group: group_key("shop", "db", 0),
            member: None,
            target: target.to_owned(),
            from: group_key(from, "db", 0),
            backup: self.backup(from),
            node: "n1".into(),
            options: Default::default(),
            replay: None,
        }
    }

    pub(crate) fn restore(&self, from: &str, target: &str) -> Command {
        change(DataChange::Restore(self.new_restore(from, target)))
    }

    pub(crate) fn report(&mut self, report: DataReport) {
        self.local(data::report(&"n1".into(), report));
    }

    pub(crate) fn step(&mut self, change: DataStep) {
        self.local(fixture::schedule(vec![Step::Data { change }]));
    }

    fn phase(&self, id: u64) -> DataPhase {
        self.state().data_operations[&id].phase
    }

    /// Starts the restore with the id 1, and lets it reach `stopping`.
    pub(crate) fn fill(&mut self) {
        self.local(self.restore("shop", "offsite"));
        self.report(DataReport::Filled { operation: 1, anonymous: Vec::new() });
    }
}

fn rights(scope: &str) -> Rights {
    Rights {
        scopes: scope.split(',').map(|deployment| deployment.parse().unwrap()).collect(),
        privileged: false,
    }
}

pub(crate) fn back_up(deployment: &str) -> Command {
    change(DataChange::BackUp { group: group_key(deployment, "db", 0) })
}

pub(crate) fn promote(deployment: &str, number: u32) -> Command {
    let group = group_key(deployment, "db", 0);
    change(DataChange::Promote(NewPromotion { group, number, node: None, skips_jobs: false }))
}

pub(crate) fn copy(number: u32) -> CopyKey {
    CopyKey { name: "jaco_shop_data".to_owned(), node: "n1".into(), number }
}

#[test]
fn a_confined_token_stays_with_its_deployment_and_target() {
    const FORBIDDEN: Result<(), ErrorCode> = Err(ErrorCode::Forbidden);
    let world = World::running(mount("data"), "deploy:shop");
    let apply = |target| fixtures::apply(backed_up("shop", mount("data"), target));
    let mut first = fixtures::apply_request(backed_up("shop", mount("data"), "offsite"));
    first.restores.push(world.new_restore("blog", "offsite"));
    for (command, expected) in [
        (back_up("shop"), Ok(())),
        (world.restore("shop", "offsite"), Ok(())),
        (apply("offsite"), Ok(())),
        (back_up("blog"), FORBIDDEN),
        (change(DataChange::Cancel { group: group_key("blog", "db", 0) }), FORBIDDEN),
        (world.restore("blog", "offsite"), FORBIDDEN),
        (world.restore("shop", "other"), FORBIDDEN),
        (Command::Apply(Box::new(first)), FORBIDDEN),
        // The error does not tell which targets exist.
        (apply("other"), FORBIDDEN),
        (apply("absent"), FORBIDDEN),
        (change(DataChange::StoreTarget(target("own"))), FORBIDDEN),
        (change(DataChange::RemoveTarget { name: "other".to_owned() }), FORBIDDEN),
        (change(DataChange::RemoveCopy(copy(0))), FORBIDDEN),
        (data::report(&"n1".into(), DataReport::Opened { operation: 1 }), FORBIDDEN),
    ] {
        assert_eq!(world.token(command.clone()), expected, "{command:?}");
    }
    let both = World::running(mount("data"), "deploy:shop,deploy:blog");
    assert_eq!(both.token(both.restore("blog", "other")), Ok(()));
}

#[test]
fn host_directories_and_privileged_services_need_the_right() {
    const REFUSED: Result<(), ErrorCode> = Err(ErrorCode::PrivilegedRequired);
    let mut world = World::running(bind("/srv/shop"), "deploy");
    let directory = |target| backed_up("shop", bind("/srv/shop"), target);
    let change_backup = |change: fn(&mut jaco_model::spec::BackupSpec)| {
        fixtures::apply(with(directory("offsite"), "db", |service| {
            change(service.backup.as_mut().unwrap())
        }))
    };
    assert_eq!(world.token(back_up("shop")), REFUSED);
    assert_eq!(world.token(world.restore("shop", "offsite")), REFUSED);
    assert_eq!(world.token(fixtures::apply(directory("other"))), REFUSED);
    assert_eq!(
        world.token(change_backup(|backup| backup.before = Some(vec!["sh".into()]))),
        REFUSED
    );
    assert_eq!(world.token(change_backup(|backup| backup.keep.daily = 30)), Ok(()));

    // An unprivileged service would have the directory of its neighbour backed up.
    let read = Mount { read_only: true, ..mount("data") };
    let linked =
        spec("shop", &[("app", vec![read]), ("db", vec![bind("/srv/shop"), mount("data")])]);
    world.local(fixtures::apply(linked.clone()));
    let linked = with(linked, "app", |service| service.backup = Some(backup_spec("offsite")));
    assert_eq!(world.token(fixtures::apply(linked)), REFUSED);

    let socket = vec![mount("data"), bind("/var/run/docker.sock")];
    world.local(fixtures::apply(spec("shop", &[("db", socket)])));
    assert_eq!(world.token(world.restore("shop", "offsite")), REFUSED);
}

#[test]
fn a_token_sees_no_secret_and_no_backups_of_others() {
    let mut world = World::running(mount("data"), "read");
    world.local(back_up("blog"));
    world.local(world.restore("blog", "offsite"));
    let state = Arc::new(world.state().clone());
    assert!(live_content(&state).contains(&target("offsite").secret));
    for scope in ["read", "deploy:shop"] {
        let view = state.visible_to(&rights(scope));
        assert!(!format!("{:?}", view.backup_targets).contains("secret-"), "{scope}");
    }
    let view = state.visible_to(&rights("deploy:shop"));
    assert_eq!(view.groups_of(&"shop".into()), state.groups_of(&"shop".into()));
    let offsite = &view.backup_targets["offsite"];
    assert!(view.owns_target(offsite) && offsite.url.is_empty() && offsite.repositories.is_empty());
    let sizes = [view.backup_targets.len(), view.data_groups.len(), view.data_operations.len()];
    assert_eq!(sizes, [1, 1, 1]);
}

#[test]
fn a_target_keeps_its_place_and_its_repositories() {
    let mut world = World::running(mount("data"), "read");
    world.local(back_up("shop"));
    world.report(DataReport::Opened { operation: 1 });
    world.local(change(DataChange::StoreTarget(target("offsite"))));
    assert!(world.state().backup_targets["offsite"].repositories.contains("shop/db"));
    let moved = BackupTarget { url: "s3://elsewhere".to_owned(), ..target("offsite") };
    let remove = change(DataChange::RemoveTarget { name: "offsite".to_owned() });
    let moved = world.0.run(change(DataChange::StoreTarget(moved)));
    assert_eq!(moved.unwrap_err().code, ErrorCode::AlreadyExists);
    assert_eq!(world.0.run(remove.clone()).unwrap_err().detail("by"), Some("shop/db"));
    world.local(Command::Delete { deployment: "shop".into(), volumes: false, purge: false });
    world.local(remove);
    assert!(!live_content(world.state()).contains(&target("offsite").secret));
}

#[test]
fn a_late_backup_counts_once() {
    let mut world = World::running(mount("data"), "read");
    let key = group_key("shop", "db", 0);
    world.local(back_up("shop"));
    world.report(DataReport::Phase { operation: 1, phase: DataPhase::Uploading });
    for phase in [DataPhase::Capturing, DataPhase::Switched, DataPhase::Succeeded] {
        world.report(DataReport::Phase { operation: 1, phase });
        assert_eq!(world.phase(1), DataPhase::Uploading);
    }
    let fault = Fault::new(ErrorCode::NodeLost, "alpha is down");
    world.step(DataStep::Fail { operation: 1, fault: fault.clone() });
    world.report(DataReport::Failed { operation: 1, fault });
    assert_eq!(world.state().data_groups[&key].failures.as_ref().unwrap().count, 1);

    let maintenance = Maintenance { shrank_from: Some(5_000), ..Maintenance::default() };
    let late = DataReport::BackedUp { operation: 1, backup: world.backup("shop"), maintenance };
    world.report(late.clone());
    let record = &world.state().data_groups[&key];
    assert_eq!((world.phase(1), record.shrank_from), (DataPhase::Failed, Some(5_000)));
    world.local(change(DataChange::Acknowledge { group: key.clone() }));
    world.report(late);
    assert_eq!(world.state().data_groups[&key].shrank_from, None);
}

#[test]
fn stale_steps_neither_switch_nor_place() {
    let mut world = World::running(mount("data"), "read");
    world.fill();
    world.step(DataStep::Switch { operation: 1 });
    assert_eq!(world.phase(1), DataPhase::Stopping, "the instance still runs");
    world.local(fixture::report("n1", &[("shop-db-0.g1", InstanceState::Stopped)], 0));
    world.step(DataStep::Switch { operation: 1 });
    let fault = Fault::new(ErrorCode::NodeLost, "alpha is down");
    world.step(DataStep::Fail { operation: 1, fault: fault.clone() });
    world.report(DataReport::Failed { operation: 1, fault });
    world.report(DataReport::Marked { copy: copy(1), role: Role::Filling });
    world.step(DataStep::Expire(copy(1)));
    assert_eq!(world.phase(1), DataPhase::Switched);
    let place = fixture::schedule(vec![fixture::place("shop-db-0", 2, "n1", 1)]);
    world.local(place.clone());
    assert_eq!(world.state().instances_in(&"shop".into()).count(), 0);
    world.report(DataReport::Marked { copy: copy(1), role: Role::Primary });
    world.local(place);
    assert_eq!(world.state().instances_in(&"shop".into()).count(), 1);
}

#[test]
fn a_rescued_cluster_only_reads_its_targets() {
    let mut world = World::running(mount("data"), "read");
    world.fill();
    let recovery = jaco_fixtures::first_rescue();
    let rescue = Rescue { node: "n1".into(), raft_id: 9, recovery, reachable: [].into() };
    world.local(Command::Rescue(Box::new(rescue)));
    assert_eq!(world.phase(1), DataPhase::Failed);
    assert_eq!(world.state().volume_copies[&copy(1)].role, Role::Removing);
    assert_eq!(world.0.run(back_up("shop")).unwrap_err().code, ErrorCode::TargetNotOwned);
    world.local(change(DataChange::StoreTarget(BackupTarget {
        owned_in: Some(2),
        ..target("offsite")
    })));
    world.local(back_up("shop"));
}

#[test]
fn the_schedule_follows_a_clock_that_is_set_back() {
    const DAY: u64 = 86_400_000;
    let mut world = World::running(mount("data"), "read");
    world.0.clock += 3_650 * DAY;
    world.local(back_up("shop"));
    let (backup, maintenance) = (world.backup("shop"), Maintenance::default());
    world.report(DataReport::BackedUp { operation: 1, backup, maintenance });
    world.local(Command::SetClockBack { to: WallMs(START + DAY) });
    let group = world.state().group(&group_key("shop", "db", 0)).unwrap();
    assert_eq!(next_backup(world.state(), &group), Some(WallMs(START + DAY + DAY / 8)));
    assert!(backup_overdue_at(world.state(), &group) < Some(WallMs(START + 3 * DAY)));
}

#[test]
fn a_snapshot_keeps_all_of_it() {
    let mut world = World::running(mount("data"), "read");
    world.fill();
    let read = State::from_sections(&world.state().to_sections()).unwrap();
    assert_eq!(
        (read.hash(), &read.volume_copies),
        (world.state().hash(), &world.state().volume_copies)
    );
    assert_eq!(
        read.restore_locking_slot(&"shop-db-0".into()).map(|operation| operation.id),
        Some(1)
    );
}

#[test]
fn few_ended_operations_stay_and_no_id_returns() {
    let mut world = World::running(mount("data"), "read");
    for _ in 0..6 {
        world.local(back_up("shop"));
        world.local(change(DataChange::Cancel { group: group_key("shop", "db", 0) }));
    }
    assert_eq!(Vec::from_iter(world.state().data_operations.keys().copied()), [3, 4, 5, 6]);
}
