//! Verdicts on replicas, and what `status` and `wait` make of them.

use InstanceState::{Completed, Failed, Lost, Running, Starting};
use jaco_fixtures::{self as fixtures, START};
use jaco_model::command::{Command, InstanceReport, Step};
use jaco_model::entity::{InstanceState, Node, NodeStatus, Rollout, RolloutState};
use jaco_model::spec::{Condition, Dependency, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, NodeId, WallMs, level};
use jaco_queries::quorum_lost;
use jaco_reports::{Goal, without_leader};
use jaco_state::{DeploymentStatus, State, Verdict, assess, deployment_status};
use jaco_views::WaitFor;
use std::assert_matches;
use std::sync::Arc;

/// The deployment `shop` on one node, with one slot for each service.
struct Shop(State);

impl Shop {
    fn new(services: &[ServiceSpec]) -> Shop {
        let mut shop = Shop(State::default());
        shop.send(fixtures::init("c1", fixtures::node("n1", "n1", 1), None));
        shop.send(fixtures::apply(fixtures::deployment("shop", services)));
        for service in services {
            shop.step(fixtures::add_replica("shop", service.name.as_str(), 0));
            shop.rollout(service.name.as_str(), RolloutState::Completed);
        }
        shop
    }

    /// Creates the deployment with a running `web`.
    fn serving() -> Shop {
        let mut shop = Shop::new(&[service("web")]);
        shop.report("web", Running, |report| report.listening = vec![80]);
        shop
    }

    fn send(&mut self, command: Command) {
        let index = self.0.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), START + index, "ada", command);
        jaco_state::apply(&mut self.0, index, &envelope).result.expect("a valid command");
    }

    fn step(&mut self, step: Step) {
        self.send(fixtures::schedule(vec![step]));
    }

    fn rollout(&mut self, service: &str, state: RolloutState) {
        let rollout = Rollout { service: service.into(), state, ..jaco_fixtures::rollout() };
        self.0.rollouts.insert(("shop".into(), service.into()), Arc::new(rollout));
    }

    /// Reports the first instance of a service, which is placed if need be.
    fn report(&mut self, service: &str, to: InstanceState, edit: impl FnOnce(&mut InstanceReport)) {
        let replica = format!("shop-{service}-0");
        let id = format!("{replica}.g1").parse().expect("an instance id");
        if !self.0.instances.contains_key(&id) {
            self.step(fixtures::place(&replica, 1, "n1", 1));
        }
        let mut report = fixtures::instance_report(id, to, WallMs(START));
        edit(&mut report);
        let (node, instances) = ("n1".into(), vec![report]);
        self.send(Command::Report { node, instances, volumes: Vec::new() });
    }

    fn explain(&mut self, service: &str, fault: Fault) {
        let replica = format!("shop-{service}-0").as_str().into();
        self.step(Step::Explain { replica, waiting: Some(fault) });
    }

    fn change_node(&mut self, change: impl FnOnce(&mut Node)) {
        let mut node = Node::clone(&self.0.nodes["n1"]);
        change(&mut node);
        self.0.nodes.insert(node.id.clone(), Arc::new(node));
    }

    fn verdict(&self, service: &str) -> Verdict {
        assess(&self.0, &self.0.replicas[format!("shop-{service}-0").as_str()]).verdict
    }

    fn status(&self) -> (DeploymentStatus, u32) {
        let summary = deployment_status(&self.0, &self.0.deployments["shop"]);
        (summary.status, summary.running)
    }

    /// Returns `Ok` with whether the goal is reached, or the error that ends the wait.
    fn wait(&self, condition: WaitFor) -> Result<bool, Fault> {
        let goal = Goal { deployment: &DeploymentName::from("shop"), service: None, condition };
        goal.failure(&self.0).map_or(Ok(goal.is_reached(&self.0)), Err)
    }
}

fn service(name: &str) -> ServiceSpec {
    fixtures::service(name, &[])
}

fn after(name: &str, other: &str, condition: Condition) -> ServiceSpec {
    let dependency =
        Dependency { service: other.into(), condition, required: true, restart: false };
    ServiceSpec { depends_on: vec![dependency], ..service(name) }
}

#[test]
fn a_server_that_exited_with_0_is_off_and_a_job_has_finished() {
    let mut shop = Shop::serving();
    shop.report("web", Completed, |report| report.listening = vec![80]);
    assert_eq!(shop.status(), (DeploymentStatus::Degraded, 0));
    for goal in [WaitFor::Active, WaitFor::Healthy] {
        assert_eq!(shop.wait(goal).map_err(|fault| fault.code), Err(ErrorCode::ContainerExited));
    }
    assert_eq!(shop.wait(WaitFor::Completed), Ok(true));

    shop.report("web", Completed, |_| {});
    assert_eq!(
        (shop.status(), shop.wait(WaitFor::Active)),
        ((DeploymentStatus::Active, 1), Ok(true))
    );
}

#[test]
fn a_job_that_is_waited_for_may_listen() {
    let web = after("web", "job", Condition::ServiceCompletedSuccessfully);
    let mut shop = Shop::new(&[service("job"), web]);
    shop.report("job", Completed, |report| report.listening = vec![9090]);
    assert_eq!(shop.verdict("job"), Verdict::Finished);
}

#[test]
fn a_deployment_that_lost_its_only_replica_is_degraded() {
    let losses: [fn(&mut Node); 3] = [
        |node| node.status = NodeStatus::Down,
        |node| node.facts.conditions.push("engine_unavailable".to_owned()),
        |node| node.facts.conditions.push(Node::RUNTIME_FAILING.to_owned()),
    ];
    for loss in losses {
        for rollout in [RolloutState::InProgress, RolloutState::Completed] {
            let mut shop = Shop::serving();
            shop.rollout("web", rollout);
            shop.change_node(loss);
            assert_eq!(shop.status(), (DeploymentStatus::Degraded, 0));
            assert_eq!(
                (shop.wait(WaitFor::Healthy), shop.wait(WaitFor::Active)),
                (Ok(false), Ok(false))
            );
        }
    }
}

#[test]
fn a_wait_ends_on_a_failure_unless_a_rollout_or_a_restart_follows() {
    let mut shop = Shop::serving();
    let fault = Fault::new(ErrorCode::RestartExhausted, "gave up");
    shop.report("web", Failed, |report| report.fault = Some(fault));
    let error = shop.wait(WaitFor::Active).expect_err("a failure");
    assert_eq!(error.to_string(), "restart_exhausted: shop-web-0 has failed: gave up");

    shop.rollout("web", RolloutState::InProgress);
    assert_eq!(shop.wait(WaitFor::Active), Ok(false));
    shop.rollout("web", RolloutState::Completed);
    let target = jaco_model::command::RestartTarget::Deployment { deployment: "shop".into() };
    shop.send(Command::Restart { target, in_place: true });
    assert_eq!(shop.wait(WaitFor::Active), Ok(false));
}

#[test]
fn a_dependent_makes_progress_only_while_its_dependency_does() {
    let web = after("web", "db", Condition::ServiceHealthy);
    let mut shop = Shop::new(&[service("db"), web.clone()]);
    shop.report("db", Starting, |_| {});
    let unmet = jaco_state::dependency_met(&shop.0, &"shop".into(), &web.depends_on[0]);
    shop.explain("web", unmet.expect_err("db is not ready"));
    assert_matches!(shop.verdict("web"), Verdict::Progressing(Some(_)));

    let sick = Fault::new(ErrorCode::Unhealthy, "its healthcheck fails: no curl");
    shop.report("db", Starting, |report| report.fault = Some(sick));
    assert_matches!(shop.verdict("web"), Verdict::Stuck(fault) if fault.message.ends_with("no curl"));
    shop.report("db", Failed, |_| {});
    assert_matches!(shop.verdict("web"), Verdict::Failed(_));
    shop.report("db", Running, |_| {});
    assert_matches!(shop.verdict("web"), Verdict::Progressing(_));
}

#[test]
fn a_rollout_without_a_place_has_a_reason() {
    let mut shop = Shop::serving();
    let mut next = service("web");
    next.container.image = "web:2".to_owned();
    shop.send(fixtures::apply(fixtures::deployment("shop", &[next])));
    let full = Fault::new(ErrorCode::Unschedulable, "0 of 1 nodes fit");
    shop.explain("web", full.with("n1", "insufficient_memory"));
    let summary = deployment_status(&shop.0, &shop.0.deployments["shop"]);
    assert_eq!((summary.status, summary.running), (DeploymentStatus::Updating, 1));
    assert_eq!(summary.details["message"], "0 of 1 nodes fit; n1: insufficient_memory");
}

#[test]
fn without_a_leader_only_reachable_replicas_that_need_no_majority_are_running() {
    let fenced = ServiceSpec { partition_grace: Some(Millis::secs(5)), ..service("fenced") };
    let mut shop = Shop::new(&[fenced, service("single"), service("web")]);
    shop.report("fenced", Running, |_| {});
    shop.report("single", Running, |report| report.leased = true);
    shop.report("web", Running, |_| {});
    let states = |suspects: &[&str]| {
        let suspects = suspects.iter().map(|suspect| NodeId::from(*suspect)).collect();
        let shown = without_leader(&shop.0, &quorum_lost(&shop.0, &suspects), &suspects);
        shown.replicas.values().map(|replica| assess(&shown, replica).state).collect::<Vec<_>>()
    };
    assert_eq!(states(&[]), [Lost, Lost, Running]);
    assert_eq!(states(&["n1"]), [Lost; 3]);
}

#[test]
fn a_paused_replica_does_not_count() {
    let mut shop = Shop::serving();
    let pause = Fault::new(ErrorCode::Unhealthy, "its container is paused");
    shop.report("web", Running, |report| report.fault = Some(pause));
    assert_eq!(shop.status(), (DeploymentStatus::Degraded, 0));
    assert_eq!(shop.wait(WaitFor::Healthy), Ok(false));
}

#[test]
fn a_wait_for_data_is_progress_only_while_the_other_writer_leaves() {
    let mut shop = Shop::new(&[service("new"), service("old")]);
    shop.report("old", Running, |_| {});
    let is_progress = |shop: &mut Shop, writer: &str| {
        let fault = Fault::new(ErrorCode::InUse, "another container writes").with("by", writer);
        shop.report("new", Starting, |report| report.fault = Some(fault));
        shop.verdict("new").obstacle().is_none()
    };
    assert!(!is_progress(&mut shop, "compose-db-1"));
    assert!(!is_progress(&mut shop, "shop-old-0.g1"));
    shop.step(Step::Retire { instance: "shop-old-0.g1".parse().expect("an instance id") });
    assert!(is_progress(&mut shop, "shop-old-0.g1"));
}

#[test]
fn a_surplus_replica_does_not_make_a_deployment_with_a_failed_one_active() {
    let mut shop = Shop::serving();
    shop.step(fixtures::add_replica("shop", "web", 1));
    shop.step(fixtures::place("shop-web-1", 1, "n1", 1));
    let id = "shop-web-1.g1".parse().unwrap();
    let instances = vec![fixtures::instance_report(id, Running, WallMs(START))];
    shop.send(Command::Report { node: "n1".into(), instances, volumes: Vec::new() });
    shop.report("web", Failed, |_| {});
    assert_eq!(shop.status(), (DeploymentStatus::Degraded, 1));
    assert!(shop.wait(WaitFor::Healthy).is_err() && shop.wait(WaitFor::Active).is_err());
}

#[test]
fn a_kill_for_memory_is_stored_and_an_event() {
    let mut shop = Shop::serving();
    Arc::make_mut(shop.0.cluster.as_mut().unwrap()).feature_level = level::FLOOR;
    shop.report("web", Running, |report| report.memory_killed_at = Some(WallMs(START)));
    assert!(shop.0.memory_kill_in(shop.0.instances.values().next().unwrap()).is_some());
    let mut events = shop.0.events.values();
    assert!(events.any(|event| event.message.contains("killed for lack of memory")));
    assert_eq!(shop.status(), (DeploymentStatus::Active, 1));
}

#[test]
fn a_dependency_that_is_met_is_no_reason_to_wait() {
    let web = after("web", "db", Condition::ServiceHealthy);
    let mut shop = Shop::new(&[service("db"), web.clone()]);
    let unmet = jaco_state::dependency_met(&shop.0, &"shop".into(), &web.depends_on[0]);
    shop.explain("web", unmet.expect_err("db is not ready"));
    shop.report("db", Running, |_| {});
    assert_eq!(shop.verdict("web"), Verdict::Progressing(None));
}
