//! Tests of upgrades of data, of the way back, and of their tie to a revision.

use super::sync::SYNC;
use super::{AUTO, Cluster, revision};
use crate::world::{apply_request, data, fault, shop};
use jaco_model::command::{Command, Reply, Rollback};
use jaco_model::entity::{
    CopyKey, DataDirectory, DataPhase, DataUpgrade, DataWork, Desired, InstanceState, RestoredData,
    Role, RolloutState,
};
use jaco_model::spec::{DeploymentSpec, ProjectData};
use jaco_model::{ErrorCode, Fault, Revision};
use jaco_postgres::Major;
use jaco_state::State;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;

const PLAIN: &str = "db volume=data";
const HOSTS: [&str; 3] = ["a", "b", "c"];

/// The image `1` reads the old data, and `2` the new, which it mounts elsewhere.
fn upgraded(spec: &DeploymentSpec) -> DeploymentSpec {
    let mut spec = spec.clone();
    let db = &mut spec.services.get_mut("db").unwrap().container;
    db.image = "2".to_owned();
    db.mounts[0].target = "/above".to_owned();
    spec
}

fn image_of_db(state: &State) -> &str {
    &state.current(&shop()).unwrap().spec.services["db"].container.image
}

fn rollback(to: u64) -> Rollback {
    Rollback { to: Some(Revision(to)), ..jaco_fixtures::rollback_request("shop") }
}

impl Cluster {
    fn upgrade_to(&mut self, spec: DeploymentSpec) -> Result<Reply, Fault> {
        let at =
            |mount: &str, below: &str| DataDirectory { mount: mount.into(), below: below.into() };
        let mut request = apply_request(spec);
        request.upgrade = Some(DataUpgrade {
            service: "db".into(),
            from: Major::new(13),
            to: Major::new(18),
            old: at("/data", ""),
            new: at("/above", "18"),
        });
        self.world.send(Command::Apply(Box::new(request)))
    }

    pub(super) fn upgrade(&mut self) -> Result<Reply, Fault> {
        self.upgrade_to(upgraded(&self.spec))
    }

    fn go_back(&mut self, to: u64, copy: CopyKey) -> Result<Reply, Fault> {
        let restore_data = Some(RestoredData { service: "db".into(), copy });
        self.world.send(Command::Rollback(Rollback { restore_data, ..rollback(to) }))
    }

    fn retired_on_a(&self) -> CopyKey {
        let node = self.world.node_id("a");
        let mut copies = self.world.state.volume_copies.values();
        copies.find(|copy| copy.role == Role::Retired && copy.key.node == node).unwrap().key.clone()
    }

    fn reach(&mut self, phase: DataPhase) {
        while self.last_phase() < phase {
            if self.last_phase() == DataPhase::Stopping {
                self.world.converge();
            } else {
                data::work(&mut self.world, false);
            }
        }
        assert_eq!(self.last_phase(), phase);
    }
}

#[test]
fn the_switch_makes_the_revision_and_the_way_back_undoes_both() {
    let mut cluster = Cluster::started(PLAIN);
    let started = cluster.upgrade().unwrap();
    cluster.reach(DataPhase::Finishing);
    assert_eq!((image_of_db(&cluster.world.state), cluster.world.placed().len()), ("1", 0));
    assert_eq!(cluster.upgrade(), Ok(started), "the same apply joins its upgrade");
    let other = cluster.world.apply(revision("db volume=data env=a:b")).unwrap_err();
    assert_eq!(other.code, ErrorCode::RevisionConflict);

    cluster.wait(0);
    assert_eq!(image_of_db(&cluster.world.state), "2");
    assert_eq!(cluster.copies(), ["a.0 retired", "a.1 primary"]);
    assert_eq!(cluster.data("undo"), "jaco rollback shop --to 1 --restore-data\n");
    cluster.assert_serves_on("a");

    cluster.go_back(1, cluster.retired_on_a()).unwrap();
    assert_eq!(image_of_db(&cluster.world.state), "2");
    cluster.wait(0);
    assert_eq!(image_of_db(&cluster.world.state), "1");
    assert_eq!(cluster.copies(), ["a.0 primary", "a.1 retired"]);
    cluster.assert_serves_on("a");
}

#[test]
fn a_failed_rollout_after_the_switch_pauses_and_a_later_one_goes_back_no_further() {
    let fail_new_web = |cluster: &mut Cluster| {
        cluster.world.pass();
        let instances = cluster.world.state.instances.values();
        let web = instances.filter(|own| own.service.as_str() == "web").max_by_key(|own| &own.id);
        let id = web.unwrap().id.clone();
        let exited = Some(fault("container_exited", None));
        cluster.world.report(&id, InstanceState::Failed, exited, 3);
        cluster.wait(0);
    };
    let mut cluster = Cluster::started("db volume=data; web");
    cluster.upgrade_to(upgraded(&revision("db volume=data; web image=2"))).unwrap();
    cluster.reach(DataPhase::Succeeded);
    fail_new_web(&mut cluster);
    let state = &cluster.world.state;
    assert_eq!(state.rollouts[&(shop(), "web".into())].state, RolloutState::Paused);
    assert_eq!(state.deployments[&shop()].revision, Revision(2));

    cluster.world.apply(upgraded(&revision("db volume=data; web image=3"))).unwrap();
    fail_new_web(&mut cluster);
    assert_eq!(image_of_db(&cluster.world.state), "2");
    let automatic = Rollback { cause: Some(fault("unhealthy", None)), ..rollback(1) };
    assert!(cluster.world.send(Command::Rollback(automatic)).is_err());
}

#[test]
fn a_revision_that_is_refused_at_the_switch_leaves_the_old_data_in_use() {
    let mut cluster = Cluster::started(PLAIN);
    let mut next = upgraded(&revision("db volume=data backup=offsite"));
    assert!(cluster.upgrade_to(next.clone()).is_err(), "there is no such target");
    assert_eq!(cluster.world.state.data_operations.len(), 0);

    next = upgraded(&revision("db volume=data; web hosts=b"));
    cluster.upgrade_to(next).unwrap();
    cluster.reach(DataPhase::Finishing);
    cluster.world.remove_node("b");
    cluster.wait(0);
    assert_eq!((cluster.last_phase(), image_of_db(&cluster.world.state)), (DataPhase::Failed, "1"));
    assert_eq!(cluster.copies(), [""; 0]);
    cluster.assert_serves_on("a");
}

#[test]
fn a_host_that_is_lost_before_the_switch_leaves_the_old_revision_on_its_standby() {
    for phase in [DataPhase::Waiting, DataPhase::Stopping, DataPhase::Finishing] {
        let mut cluster = Cluster::protected(AUTO);
        cluster.upgrade().unwrap();
        cluster.reach(phase);
        cluster.lose("a");
        for _ in 0..4 {
            cluster.wait(60);
        }
        assert_eq!(image_of_db(&cluster.world.state), "1", "{phase:?}");
        assert_eq!(cluster.primary(), "b", "{phase:?}");
    }
}

#[test]
fn after_the_switch_the_former_standby_replaces_a_lost_host() {
    for phase in [DataPhase::Switched, DataPhase::Succeeded] {
        let mut cluster = Cluster::protected(AUTO);
        cluster.upgrade().unwrap();
        cluster.reach(phase);
        cluster.lose("a");
        let state = cluster.world.state.clone();
        if let Some(open) = state.open_operations().find(|open| open.as_upgrade().is_some()) {
            let ways = state.way_without_upgraded_data(open).unwrap();
            assert!(ways.ends_with("--copy 1` and then `jaco rollback shop --to 1`"), "{ways}");
        }
        assert_eq!(cluster.data("promote db 1"), "", "{phase:?}");
        cluster.wait(0);
        cluster.world.send(Command::Rollback(rollback(1))).unwrap();
        cluster.wait(60);
        assert_eq!((image_of_db(&cluster.world.state), &*cluster.primary()), ("1", "b"));
        cluster.assert_serves_on("b");
    }
}

#[test]
fn the_switch_ends_sync_and_retires_the_standby_and_a_backup_follows() {
    let mut cluster = Cluster::in_sync(SYNC);
    cluster.data("target");
    cluster.upgrade_to(upgraded(&revision(&format!("{SYNC} backup=offsite")))).unwrap();
    let key = cluster.world.state.standbys.keys().next().unwrap().clone();
    cluster.reach(DataPhase::Finishing);
    let state = &cluster.world.state;
    assert!(state.is_in_sync(&key) && state.why_no_sync(&state.group(&key).unwrap()).is_none());
    cluster.reach(DataPhase::Switched);
    assert!(!cluster.world.state.is_in_sync(&key));
    assert!(cluster.copies().contains(&"b.1 retired".to_owned()), "{:?}", cluster.copies());
    cluster.wait(60);
    assert!(cluster.world.state.data_groups[&key].last_backup.is_some());
    assert!(cluster.world.state.whole_standby(&key).is_some());
}

#[test]
fn the_apply_starts_only_the_services_that_were_stopped_before_it() {
    let stop =
        |service: &str| Command::Stop { deployment: shop(), services: [service.into()].into() };
    let mut cluster = Cluster::started("db volume=data; web; worker");
    cluster.world.send(stop("web")).unwrap();
    cluster.upgrade().unwrap();
    let state = &cluster.world.state;
    let status = jaco_state::deployment_status(state, &state.deployments[&shop()]);
    assert_eq!((status.status.as_str(), &*status.details["reason"]), ("updating", "upgrading"));
    cluster.reach(DataPhase::Finishing);
    cluster.world.send(stop("worker")).unwrap();
    cluster.wait(60);
    let state = &cluster.world.state;
    assert_eq!(state.deployments[&shop()].stopped, ["worker".into()].into());
    assert_eq!(image_of_db(state), "2");
}

#[test]
fn in_a_project_only_the_server_stops() {
    let mut cluster = Cluster::started(PLAIN);
    cluster.spec = revision("db volume=data; web volume=uploads");
    let standby = Some(crate::world::standbys::spec("manual"));
    cluster.spec.project_data = Some(Box::new(ProjectData { standby, ..ProjectData::default() }));
    cluster.world.apply(cluster.spec.clone()).unwrap();
    cluster.wait(60);
    cluster.upgrade().unwrap();
    cluster.reach(DataPhase::Finishing);
    let placed = cluster.world.placed();
    assert!(placed.len() == 1 && placed[0].contains("web"), "{placed:?}");
    cluster.wait(60);
    assert_eq!((image_of_db(&cluster.world.state), cluster.world.placed().len()), ("2", 2));
}

#[derive(Clone, Debug)]
enum Event {
    Upgrade,
    GoBack,
    /// An apply of the files of the current revision, with another `web`.
    Edit(u8),
    Data(&'static str),
    Down(usize, bool),
    Nodes,
    Pass,
    Wait(u64),
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => Just(Event::Upgrade),
        4 => Just(Event::GoBack),
        2 => any::<u8>().prop_map(Event::Edit),
        12 => Just(Event::Data("work")),
        1 => prop::sample::select(vec!["cancel db", "fail db"]).prop_map(Event::Data),
        2 => (0..3_usize, any::<bool>()).prop_map(|(node, is_down)| Event::Down(node, is_down)),
        10 => Just(Event::Nodes),
        16 => Just(Event::Pass),
        2 => prop::sample::select(vec![40, 400]).prop_map(Event::Wait),
    ]
}

/// A cluster, and the image that can read each volume copy.
struct History {
    cluster: Cluster,
    formats: BTreeMap<CopyKey, String>,
}

impl History {
    fn format_of(&self, key: &CopyKey) -> &str {
        self.formats.get(key).map_or("1", String::as_str)
    }

    /// Many events are refused, which must change nothing.
    fn perform(&mut self, event: &Event) {
        let state = self.cluster.world.state.clone();
        let current = state.current(&shop()).unwrap();
        match *event {
            Event::Upgrade if image_of_db(&state) == "1" => {
                drop(self.cluster.upgrade_to(upgraded(&current.spec)));
            }
            Event::GoBack => self.go_back(&state),
            Event::Edit(number) => {
                let mut spec = DeploymentSpec::clone(&current.spec);
                spec.services.get_mut("web").unwrap().container.image = number.to_string();
                drop(self.cluster.world.apply(spec));
            }
            Event::Data("fail db") if state.open_operations().next().is_none() => {}
            Event::Data(text) => drop(self.cluster.data(text)),
            Event::Down(node, is_down) => self.cluster.world.set_alive(HOSTS[node], !is_down),
            Event::Nodes => drop(self.cluster.world.simulate_nodes()),
            Event::Pass => drop(self.cluster.world.pass()),
            Event::Wait(seconds) => self.cluster.world.advance(Duration::from_secs(seconds)),
            Event::Upgrade => {}
        }
        self.check();
    }

    /// Chooses the revision and the copy as the API does.
    fn go_back(&mut self, state: &State) {
        let image = |spec: &DeploymentSpec| spec.services["db"].container.image.clone();
        let mut revisions = state.revisions.values().rev();
        let Some(target) = revisions.find(|record| image(&record.spec) != image_of_db(state))
        else {
            return;
        };
        let mut retired = state.volume_copies.values().filter(|copy| copy.role == Role::Retired);
        if let Some(copy) = retired.find(|copy| self.format_of(&copy.key) == image(&target.spec)) {
            drop(self.cluster.go_back(target.number.0, copy.key.clone()));
        }
    }

    /// Checks that no container is meant to run on data that its image cannot read.
    fn check(&mut self) {
        let state = self.cluster.world.state.clone();
        for copy in state.volume_copies.values().filter(|copy| copy.role == Role::Filling) {
            let is_upgraded = state
                .open_operations()
                .any(|open| matches!(&open.work, DataWork::Upgrade(work) if work.copy == copy.key));
            let format = if is_upgraded { "2" } else { image_of_db(&state) };
            self.formats.insert(copy.key.clone(), format.to_owned());
        }
        for instance in state.instances.values().filter(|own| own.service.as_str() == "db") {
            let primary = state.primary_copy("jaco_shop_data", &instance.node);
            let format = primary.map_or("1", |copy| self.format_of(&copy.key));
            let image = &state.spec_of(instance).unwrap().container.image;
            assert!(instance.desired == Desired::Stop || image == format, "{}", instance.id);
        }
        let violation = state.check().err();
        assert_eq!(violation.filter(|violation| ![6, 14].contains(&violation.number)), None);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_history_runs_one_version_on_the_data_of_another(
        has_standby in any::<bool>(),
        events in prop::collection::vec(any_event(), 1..120),
    ) {
        let db = if has_standby { AUTO } else { PLAIN };
        let cluster = Cluster::protected(&format!("{db}; web"));
        prop_assert!(cluster.world.state.volumes_named("jaco_shop_data").next().is_some());
        let mut history = History { cluster, formats: BTreeMap::new() };
        for event in [Event::Upgrade].iter().chain(&events) {
            history.perform(event);
        }
        for node in 0..3 {
            history.perform(&Event::Down(node, false));
        }
        for _ in 0..12 {
            history.cluster.world.converge();
            history.check();
            history.perform(&Event::Data("work"));
        }
        let world = &history.cluster.world;
        prop_assert_eq!(world.state.open_operations().next(), None);
        prop_assert!(world.placed().iter().any(|placed| placed.contains("db")), "{:?}", world.placed());
    }
}
