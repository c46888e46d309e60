//! Golden-file commands for the standby of the deployment `vault`, whose data is on `n2`.

use crate::backups::{fault, group, vault};
use crate::why;
use crate::world::World;
use jaco_model::command::{
    Command, DataChange, DataReport, DataStep, StandbyReport, StandbyStep, SyncReport,
};
use jaco_model::entity::{InstanceState, NodeStatus, OutOfSync, PathTraffic, Role, WritableMount};
use jaco_model::spec::{Failover, StandbySpec};
use jaco_model::view::ProblemKind;
use jaco_model::{WallMs, level};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

impl World {
    pub(crate) fn run_standby_command(&mut self, words: &[&str]) {
        let data_as_of = self.state.cluster_time();
        match *words {
            ["manual"] => self.ask_for_standby(Failover::Manual),
            ["auto"] => self.ask_for_standby(Failover::Auto),
            ["sync"] => self.ask_for_standby(Failover::Sync),
            ["enters"] => {
                let standby = self.state.whole_standby(&group()).unwrap().id;
                let server =
                    self.state.instances_of(&"vault-db-0".into()).next().unwrap().id.clone();
                self.report_sync(SyncReport::Wanted { standby, server });
                self.report_sync(SyncReport::Held { number: self.record_number() });
            }
            ["leaves"] => self.report_sync(SyncReport::Withdrawn {
                number: self.record_number(),
                reason: OutOfSync::SlowStandby,
            }),
            ["voters"] => {
                for node in ["n1", "n2", "n3"] {
                    self.change(node, |node| node.voter = true);
                }
            }
            ["unplaced", code] => self.decide(StandbyStep::Explain { fault: fault(code) }),
            ["on", node] => {
                self.decide(StandbyStep::Place { node: node.into() });
                self.report_standby(StandbyReport::Listed { parts: Vec::new() });
            }
            ["whole"] => self.report_standby(StandbyReport::Whole { data_as_of }),
            ["stale"] => self.report_standby(StandbyReport::Stale { data_as_of }),
            ["current"] => self.report_standby(StandbyReport::Current),
            ["diverged"] => {
                self.report_standby(StandbyReport::Diverged { data_as_of, wal_as_of: None })
            }
            ["hindered", code] => {
                self.report_standby(StandbyReport::Hindered { cause: Some(fault(code)) });
            }
            ["unhindered"] => self.report_standby(StandbyReport::Hindered { cause: None }),
            ["loses", node] => self.change(node, |node| {
                node.status = NodeStatus::Down;
                node.liveness_since = Some(data_as_of);
            }),
            ["promote"] => {
                self.change_data(DataChange::PromoteStandby { group: group(), skips_jobs: false });
            }
            ["settled"] => {
                let open = self.state.open_operation(&group()).unwrap();
                let node = open.node.clone();
                let report = DataReport::Settled {
                    operation: open.id,
                    data_as_of,
                    wal_as_of: None,
                    fingerprint: None,
                    silence: None,
                    anonymous: Vec::new(),
                };
                self.send(Command::ReportData { node, report: Box::new(report) });
            }
            ["discard"] => {
                let mut copies = self.state.volume_copies.values();
                let key = copies.find(|copy| copy.role == Role::Diverged).unwrap().key.clone();
                self.change_data(DataChange::RemoveCopy(key));
            }
            _ => panic!("unknown command: standby {words:?}"),
        }
    }

    fn ask_for_standby(&mut self, failover: Failover) {
        let mut request = vault(false);
        let db = request.spec.services.get_mut("db").unwrap();
        db.standby = Some(StandbySpec::new(failover));
        self.send(Command::Apply(Box::new(request)));
    }

    fn record_number(&self) -> u64 {
        self.state.sync_record(&group()).unwrap().number
    }

    fn report_sync(&mut self, step: SyncReport) {
        let report = DataReport::Sync { group: group(), step };
        self.send(Command::ReportData { node: "n2".into(), report: Box::new(report) });
    }

    fn decide(&mut self, step: StandbyStep) {
        self.take_step(DataStep::Standby { group: group(), step });
    }

    fn report_standby(&mut self, step: StandbyReport) {
        let place = self.state.standbys.get(&group()).unwrap().place.clone().unwrap();
        let report = DataReport::Standby { id: place.id, step };
        self.send(Command::ReportData { node: place.node, report: Box::new(report) });
    }
}

#[test]
fn the_alert_of_a_lost_majority_has_the_commands_that_reach_a_standby() {
    let mut world = World::new();
    for line in ["standby manual", "data start", "data volume", "standby on n3"] {
        world.run(line);
    }
    let hint = |world: &World, missing: [&str; 2]| {
        let suspects = BTreeSet::from_iter(missing.into_iter().map(Into::into));
        jaco_why::no_leader(&world.state, "n3", &suspects).hint.unwrap()
    };
    assert!(!hint(&world, ["n1", "n2"]).contains("promote"), "the standby is not whole yet");
    world.run("standby whole");
    let commands = "`sudo jaco cluster recover`, and then `jaco promote --lost n2`";
    assert!(hint(&world, ["n1", "n2"]).contains(commands));
    for missing in [["n1", "n2"], ["n2", "n3"]] {
        let check = "first run `jaco cluster status` on another node";
        assert!(hint(&world, missing).starts_with(check));
    }
    assert!(!hint(&world, ["n2", "n3"]).contains("promote"), "the standby is lost too");

    world.change("n1", |node| node.voter = false);
    world.change("n3", |node| node.voter = false);
    world.change("n2", |node| node.voter = true);
    let alert = jaco_why::no_leader(&world.state, "n3", &BTreeSet::new());
    assert!(alert.hint.unwrap().contains(commands), "the only voter is missing");
}

#[test]
fn the_alert_of_two_diverged_copies_offers_to_promote_neither() {
    let mut world = World::new();
    for line in ["standby manual", "data start", "data volume"] {
        world.run(line);
    }
    for (placement, is_offered) in [("standby on n3", true), ("standby on n1", false)] {
        for line in [placement, "standby whole", "standby diverged"] {
            world.run(line);
        }
        let problems =
            jaco_why::problems(&Arc::new(world.state.clone()), world.state.cluster_time());
        let alert = problems.into_iter().find(|problem| problem.kind == ProblemKind::DataDiverged);
        let hint = alert.unwrap().hint.unwrap();
        assert_eq!(hint.contains("jaco promote"), is_offered, "{hint}");
    }
}

#[test]
fn each_diverged_copy_is_named() {
    let mut world = World::new();
    for line in ["standby manual", "data start", "data volume"] {
        world.run(line);
    }
    let [(_, one), (second, both)] = ["standby on n3", "standby on n1"].map(|placement| {
        for line in [placement, "standby whole", "standby diverged"] {
            world.run(line);
        }
        let problems =
            jaco_why::problems(&Arc::new(world.state.clone()), world.state.cluster_time());
        let problem =
            problems.into_iter().find(|problem| problem.kind == ProblemKind::DataDiverged).unwrap();
        let causes = jaco_why::incident_causes(&world.state, &problem, world.state.cluster_time());
        (problem, causes)
    });
    let state = Arc::new(world.state.clone());
    let listed = jaco_why::diverged_copies(&state, state.cluster_time());
    assert_eq!(listed.len(), 2);
    for copy in ["copy 1 of vault/db on n3", "copy 2 of vault/db on n1"] {
        assert!(second.summary.contains(copy), "{}", second.summary);
        assert!(listed.iter().any(|problem| problem.summary.starts_with(copy)), "{copy}");
    }
    assert!(jaco_why::superseding(&one, &both, Duration::ZERO).is_some());
    assert!(jaco_why::superseding(&both, &both, Duration::ZERO).is_none());
    assert!(jaco_why::superseding(&both, &one, Duration::ZERO).is_none());
}

const FILES_AS_OF: WallMs = WallMs(1_000);
const WAL_AS_OF: WallMs = WallMs(9_000);

fn with_standby(feature_level: u32) -> World {
    let mut world = World::new();
    for line in ["standby manual", "data start", "data volume", "standby on n3", "standby whole"] {
        world.run(line);
    }
    Arc::make_mut(world.state.cluster.as_mut().unwrap()).feature_level = feature_level;
    world
}

fn after_promotion(feature_level: u32, wal_as_of: Option<WallMs>) -> World {
    let mut world = with_standby(feature_level);
    world.run("standby loses n2");
    world.run("standby promote");
    let operation = world.state.open_operation(&group()).unwrap().id;
    let report = DataReport::Settled {
        operation,
        data_as_of: FILES_AS_OF,
        wal_as_of,
        fingerprint: None,
        silence: None,
        anonymous: Vec::new(),
    };
    world.send(Command::ReportData { node: "n3".into(), report: Box::new(report) });
    world.run("data retire");
    world.run("data switch");
    world
}

fn diverged_summary(world: &World) -> String {
    let state = Arc::new(world.state.clone());
    jaco_why::diverged_copies(&state, state.cluster_time()).remove(0).summary
}

#[test]
fn a_diverged_copy_is_described_with_the_time_of_the_wal() {
    let times = format!("the database of {WAL_AS_OF} and the other files of {FILES_AS_OF}");
    let summary = diverged_summary(&after_promotion(level::NEWEST, Some(WAL_AS_OF)));
    assert!(summary.contains(&format!("went on with {times};")), "{summary}");

    let mut world = with_standby(level::NEWEST);
    world.report_standby(StandbyReport::Diverged {
        data_as_of: FILES_AS_OF,
        wal_as_of: Some(WAL_AS_OF),
    });
    let summary = diverged_summary(&world);
    assert!(summary.contains(&format!("has {times},")), "{summary}");
}

#[test]
fn the_time_that_level_7_has_stored_is_a_bound() {
    let summary = diverged_summary(&after_promotion(7, None));
    assert!(summary.contains(&format!("the data of {FILES_AS_OF} or later;")), "{summary}");
}

#[test]
fn a_standby_behind_a_broken_path_is_a_warning() {
    let mut world = with_standby(level::NEWEST);
    assert!(why(&world, "vault").contains("+ standby"));
    world.change("n3", |node| {
        node.paths.broken.insert(("n2".into(), PathTraffic::Control));
    });
    let answer = why(&world, "vault");
    assert!(answer.starts_with("deployment vault: needs attention at"), "{answer}");
    assert!(answer.contains("! standby"), "{answer}");
}

#[test]
fn a_failed_promotion_is_a_warning() {
    let mut world = with_standby(level::NEWEST);
    world.run("standby loses n2");
    world.run("standby promote");
    let operation = world.state.open_operation(&group()).unwrap().id;
    let report = DataReport::Failed { operation, fault: fault("no_space") };
    world.send(Command::ReportData { node: "n3".into(), report: Box::new(report) });
    let answer = why(&world, "vault");
    assert!(answer.contains("! promotion"), "{answer}");
}

#[test]
fn a_mount_that_the_standby_lacks_raises_an_alert_after_a_minute() {
    let mut state = with_standby(level::NEWEST).state;
    let id = state.instances_of(&"vault-db-0".into()).next().unwrap().id.clone();
    let status = &mut Arc::make_mut(state.instances.get_mut(&id).unwrap()).status;
    status.mounts = vec![WritableMount { target: "/new".to_owned(), source: "0abc".to_owned() }];
    status.started_at = Some(WallMs(0));
    let state = Arc::new(state);
    let summary_at = |seconds: u64| {
        let mut problems = jaco_why::problems(&state, WallMs(seconds * 1_000)).into_iter();
        problems.find(|problem| problem.kind == ProblemKind::DataUnprotected).map(|own| own.summary)
    };
    assert_eq!(summary_at(59), None);
    assert_eq!(summary_at(60).unwrap(), "In vault, no standby has /new of db.");
}

#[test]
fn the_alert_of_a_service_that_fails_after_an_unclean_boot_leads_to_the_earlier_data() {
    let mut world = World::new();
    for line in ["standby manual", "data start", "data volume", "standby on n3", "standby whole"] {
        world.run(line);
    }
    let id = world.state.instances_of(&"vault-db-0".into()).next().unwrap().id.clone();
    let status = &mut Arc::make_mut(world.state.instances.get_mut(&id).unwrap()).status;
    status.state = InstanceState::Failed;
    status.fault = Some(fault("container_exited"));
    let hint = |world: &World| {
        let problems =
            jaco_why::problems(&Arc::new(world.state.clone()), world.state.cluster_time());
        let alert = problems.into_iter().find(|problem| problem.kind == ProblemKind::ServiceDown);
        alert.unwrap().hint.unwrap_or_default()
    };
    let boot = |world: &mut World, boot_id: &str| {
        let report = Box::new(DataReport::UncleanBoot { boot_id: boot_id.to_owned() });
        world.send(Command::ReportData { node: "n2".into(), report });
    };
    assert!(!hint(&world).contains("promote"));

    boot(&mut world, "one");
    let to_standby = "`jaco promote vault/db --copy 1 --node n3` returns to the standby's data";
    assert!(hint(&world).contains(to_standby), "{}", hint(&world));
    for boot_id in ["one", "two"] {
        boot(&mut world, boot_id);
        world.report_standby(StandbyReport::Cloned { data_as_of: WallMs(1_000) });
    }
    let to_clones = "`jaco promote vault/db --copy 2 --node n3` returns to the data of \
                     1970-01-01T00:00:01Z; copy 3 on n3 is from before a later crash";
    assert!(hint(&world).contains(to_clones), "{}", hint(&world));
    for subject in ["vault", "vault/db"] {
        let explanation = why(&world, subject);
        assert!(explanation.contains(to_clones), "{explanation}");
    }
}
