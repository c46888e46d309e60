//! The work and the upkeep of local backups on a node with live deployments.

use jaco_fixtures::data::{backup, change, group_key, mount, volume};
use jaco_fixtures::{self as fixtures, START};
use jaco_model::command::{Command, DataChange};
use jaco_model::entity::InstanceState;
use jaco_model::local_backup::{Incarnation, LocalBackup, RepositoryKey};
use jaco_model::{WallMs, level};
use jaco_state::State;
use jaco_volumes_core::{
    Disk, LocalPlan, LocalPlanner, LocalRecord, LocalStore, LocalWork, Upkeep, next_upkeep,
};
use std::sync::Arc;

const MINUTE: u64 = 60_000;

/// The node `me`, on which `shop` and `blog` have run since [`START`]. Its budget is 2,000 bytes.
struct Host {
    state: State,
    store: LocalStore,
    planner: LocalPlanner,
}

impl Host {
    fn new() -> Host {
        let planner = LocalPlanner::new("UTC".to_owned());
        let mut host = Host { state: State::default(), store: LocalStore::default(), planner };
        host.send(fixtures::init("c", fixtures::node("me", "me", 1), None));
        let cluster = host.state.cluster.as_mut().expect("it was just created");
        Arc::make_mut(cluster).feature_level = level::NEWEST;
        for name in ["shop", "blog"] {
            host.apply(name, "db:1");
            let replica = format!("{name}-db-0");
            let place = fixtures::place(&replica, 1, "me", 1);
            host.send(fixtures::schedule(vec![fixtures::add_replica(name, "db", 0), place]));
            let id = format!("{replica}.g1").parse().expect("it names an instance");
            let mut report = fixtures::instance_report(id, InstanceState::Running, WallMs(START));
            report.started_at = Some(WallMs(START));
            let instances = vec![report];
            host.send(Command::Report { node: "me".into(), instances, volumes: Vec::new() });
        }
        host
    }

    fn send(&mut self, command: Command) {
        let index = self.state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), START, "local", command);
        jaco_state::apply(&mut self.state, index, &envelope).result.expect("it is valid");
    }

    fn apply(&mut self, name: &str, image: &str) {
        let mut db = fixtures::service("db", &[]);
        image.clone_into(&mut db.container.image);
        db.container.mounts.push(mount("data"));
        let mut spec = fixtures::deployment(name, &[db]);
        spec.volumes.insert("data".to_owned(), volume(name, "data"));
        self.send(fixtures::apply(spec));
    }

    /// Returns the number of the request.
    fn deploy(&mut self, name: &str) -> u64 {
        self.apply(name, "db:2");
        self.state.pending_code(&name.into()).expect("it has data").request
    }

    fn key(&self, name: &str) -> RepositoryKey {
        let incarnation = self.state.incarnation_of(&name.into()).unwrap_or(Incarnation(1));
        RepositoryKey { deployment: name.into(), incarnation, node: "me".into() }
    }

    /// Gives a repository one backup for each request, the last of them at [`START`].
    fn stock(&mut self, name: &str, bytes: u64, requests: &[Option<u64>]) -> &mut LocalRecord {
        let key = self.key(name);
        let mut record = LocalRecord::new(key.clone());
        record.bytes = bytes;
        record.began_at = Some(WallMs(START));
        for (request, age) in requests.iter().rev().zip(0..) {
            let backup = backup(WallMs(START - age * 120 * MINUTE), Vec::new());
            record.repository.backups.insert(0, LocalBackup { backup, request: *request });
        }
        self.store.records.entry(key).insert_entry(record).into_mut()
    }

    fn plan(&mut self, running: &[LocalWork], minute: u64) -> LocalPlan {
        let running = running.iter().cloned().collect();
        let now = WallMs(START + minute * MINUTE);
        self.planner.plan(&self.state, &"me".into(), &self.store, &running, now)
    }

    fn upkeep(&self) -> Option<Upkeep> {
        let disk = Disk { used: 3_000, available: 7_000, ..Disk::default() };
        next_upkeep(&self.state, &self.store, disk, |_| false, WallMs(START))
    }
}

#[test]
fn the_first_backups_follow_the_start_one_at_a_time() {
    let mut host = Host::new();
    assert_eq!(host.plan(&[], 4).start, []);
    let started = host.plan(&[], 5).start;
    assert_eq!(started.len(), 1);
    assert_eq!(host.plan(&started, 6), LocalPlan::default());
}

#[test]
fn a_request_starts_one_backup_and_another_only_after_a_deploy_has_cancelled_it() {
    let mut host = Host::new();
    host.send(change(DataChange::BackUpLocally { group: group_key("shop", "db", 0) }));
    let requested = [LocalWork::Nightly(host.key("shop"))];
    assert_eq!(host.plan(&[], 1).start, requested);
    assert_eq!(host.plan(&[], 1).start, []);

    let before_deploy = host.state.clone();
    host.deploy("blog");
    assert_eq!(host.plan(&requested, 1).cancel, requested);
    host.state = before_deploy;
    assert_eq!(host.plan(&[], 2).start, requested);
}

#[test]
fn a_deploy_cancels_a_short_backup_and_does_not_wait_for_a_lengthy_one() {
    let mut host = Host::new();
    let running = [LocalWork::Nightly(host.key("shop"))];
    let of_shop = host.deploy("shop");
    let of_blog = host.deploy("blog");
    let start = vec![LocalWork::Deploy(host.key("blog"), of_blog)];
    let cancel = running.to_vec();
    let expected = LocalPlan { start: start.clone(), cancel, ..LocalPlan::default() };
    assert_eq!(host.plan(&running, 6), expected);

    host.store.lengthy.insert(host.key("shop"));
    let decline = vec![("shop".into(), of_shop)];
    assert_eq!(host.plan(&running, 6), LocalPlan { start, decline, ..LocalPlan::default() });
}

#[test]
fn the_spool_of_a_killed_agent_is_removed_although_no_backup_follows() {
    let mut host = Host::new();
    host.stock("gone", 0, &[]).spooled_volumes.insert("data".to_owned());
    assert_eq!(host.upkeep(), None);
    assert_eq!(host.plan(&[], 1).start, [LocalWork::Prune(host.key("gone"))]);
    host.stock("gone", 0, &[]);
    assert_eq!(host.upkeep(), Some(Upkeep::Remove(host.key("gone"))));
}

#[test]
fn a_prune_waits_for_a_deploy_unless_its_backup_has_lacked_room() {
    let mut host = Host::new();
    host.stock("wiki", 2_000, &[None]).needs_prune = true;
    assert_eq!(host.plan(&[], 0).start, []);

    let record = host.stock("wiki", 2_000, &[None]);
    record.needs_prune = true;
    record.bytes_wanted = 1;
    assert_eq!(host.plan(&[], 0).start, [LocalWork::Prune(host.key("wiki"))]);
}

#[test]
fn a_prune_that_a_deploy_has_cancelled_begins_again_but_a_failed_one_waits() {
    let mut host = Host::new();
    host.stock("wiki", 2_000, &[None]).needs_prune = true;
    let prune = [LocalWork::Prune(host.key("wiki"))];
    assert_eq!(host.plan(&[], 1).start, prune);

    let before_deploy = host.state.clone();
    host.deploy("blog");
    assert_eq!(host.plan(&prune, 1).cancel, prune);
    host.state = before_deploy;
    assert_eq!(host.plan(&[], 2).start, prune);
    assert_eq!(host.plan(&[], 3).start, []);
}

#[test]
fn the_headroom_costs_deleted_deployments_and_then_one_old_backup_for_each_prune() {
    let mut host = Host::new();
    let request = host.deploy("shop");
    let requests = [Some(request), None, None, None];
    host.stock("shop", 1_500, &requests);
    assert_eq!(host.upkeep(), None);

    let mut kept = host.stock("shop", 1_700, &requests).repository.backups.clone();
    kept.remove(1);
    assert_eq!(host.upkeep(), Some(Upkeep::Keep(host.key("shop"), kept)));
    host.stock("shop", 1_700, &requests).needs_prune = true;
    assert_eq!(host.upkeep(), None);
    host.stock("gone", 1, &[None]);
    assert_eq!(host.upkeep(), Some(Upkeep::Evict(host.key("gone"))));
}

#[test]
fn only_a_need_within_the_fair_share_displaces_another_deployment() {
    let mut host = Host::new();
    host.stock("shop", 1_500, &[None]);
    host.stock("blog", 0, &[]).bytes_wanted = 1_200;
    assert_eq!(host.upkeep(), None);
    host.stock("blog", 0, &[]).bytes_wanted = 800;
    assert_eq!(host.upkeep(), Some(Upkeep::Clear(host.key("shop"))));
}

#[test]
fn a_deploy_backup_stays_while_a_revision_needs_it_or_it_is_the_newest() {
    let mut host = Host::new();
    let request = host.deploy("shop");
    let requests = [Some(request), Some(request + 1), Some(request + 2)];
    let mut kept = host.stock("shop", 10, &requests).repository.backups.clone();
    kept.remove(1);
    assert_eq!(host.upkeep(), Some(Upkeep::Keep(host.key("shop"), kept)));
}
