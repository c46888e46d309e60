//! Along generated histories, each plan lists exactly what its apply or rollback then does.

use crate::outcome::Outcome;
use crate::world::{NODES, World, shop};
use jaco_api_core::{Options, Requester, Scenario, plan, rollback};
use jaco_endpoints::view::RollbackRequest;
use jaco_fixtures as fixtures;
use jaco_kit_core::hash::splitmix64;
use jaco_model::command::{Command, NodeAction, Reply, Rollback};
use jaco_model::entity::NodeStatus;
use jaco_model::spec::{
    DeploymentSpec, NodeLossAction, Placement, PlacementPolicy, ServiceMode, ServiceSpec,
    UpdateOrder,
};
use jaco_model::{ErrorCode, Fault, Revision};
use std::collections::BTreeSet;

const SEEDS: u64 = 40;
const STEPS: usize = 12;
const SERVICES: [&str; 3] = ["api", "db", "web"];

#[test]
fn a_plan_lists_exactly_what_the_change_then_does() {
    let mut seen = BTreeSet::new();
    for seed in 1..=SEEDS {
        let mut history = History::new(seed);
        history.apply();
        for _ in 0..STEPS {
            history.step();
        }
        seen.extend(history.seen);
    }
    seen.extend(History::there_and_back().seen);
    for verb in ["apply", "rollback"] {
        for case in ["create", "recreate", "move", "remove", "keep", "refused"] {
            assert!(seen.contains(&format!("{verb} {case}")), "no history has {verb} {case}");
        }
    }
}

struct History {
    seed: u64,
    random: u64,
    world: World,
    /// The files, which each apply edits a little.
    spec: DeploymentSpec,
    /// The kinds of outcome that have been compared.
    seen: BTreeSet<String>,
}

impl History {
    fn new(seed: u64) -> History {
        let spec = fixtures::deployment("shop", &[fixtures::service("web", &[])]);
        History { seed, random: seed, world: World::new(), spec, seen: BTreeSet::new() }
    }

    /// Returns a history whose rollback relocates a replica. Chance seldom gives one, because a
    /// rollback is refused while it would exclude the node of `db`.
    fn there_and_back() -> History {
        let mut history = History::new(0);
        for node in &NODES[..2] {
            for service in history.spec.services.values_mut() {
                service.placement.policy = PlacementPolicy::Hosts;
                service.placement.hosts = vec![(*node).into()];
                // A replica follows its placement only when it is replaced.
                service.container.image = format!("web:{node}");
            }
            history.apply_with(Options::default());
        }
        history.roll_back_to(None);
        history
    }

    fn below(&mut self, limit: u64) -> u64 {
        splitmix64(&mut self.random) % limit
    }

    fn pick(&mut self, names: &[&'static str]) -> &'static str {
        names[self.below(names.len() as u64) as usize]
    }

    fn step(&mut self) {
        match self.below(10) {
            0..=4 => self.apply(),
            5..=6 => self.roll_back(),
            _ => self.disturb(),
        }
    }

    fn apply(&mut self) {
        for _ in 0..self.below(3) {
            self.edit();
        }
        let mut options = Options { no_rollback: self.below(6) == 0, ..Options::default() };
        if self.world.state.current(&shop()).is_some() && self.below(8) == 0 {
            options.expected_revision = Some(Revision(self.below(3)));
        }
        self.apply_with(options);
    }

    fn apply_with(&mut self, options: Options) {
        let decision = self.world.decide(&self.spec, options);
        let preview = plan(&self.world.state, &decision, &Scenario::default());
        let planned = preview.map(|preview| Outcome::planned(&preview.plan));
        self.compare("apply", planned, Command::Apply(Box::new(decision.command)));
    }

    fn roll_back(&mut self) {
        let to = if self.below(3) == 0 { Some(self.below(6)) } else { None };
        self.roll_back_to(to);
    }

    fn roll_back_to(&mut self, to: Option<u64>) {
        let decision = self.world.decide_rollback(&RollbackRequest { to, ..Default::default() });
        let preview = rollback::plan(&Requester::local(), &decision, &self.world.facts());
        let named = preview.as_ref().ok().map(|(restored, _)| restored.number);
        let planned = preview.map(|(_, preview)| Outcome::planned(&preview.plan));
        let reply = self.compare("rollback", planned, Command::Rollback(decision.command));
        if let Some(Reply::Revised { restored, .. }) = reply {
            assert_eq!(named, restored, "seed {}", self.seed);
        }
    }

    /// Sends the command, lets the scheduler finish, and compares the result with the plan.
    fn compare(
        &mut self,
        verb: &str,
        planned: Result<Outcome, Fault>,
        command: Command,
    ) -> Option<Reply> {
        let before = self.world.state.clone();
        let reply = self.world.send(command);
        self.world.settle();
        let actual = reply.clone().map(|_| Outcome::between(&before, &self.world.state));
        assert_eq!(planned, actual, "{verb} of seed {}", self.seed);
        let Ok(outcome) = actual else {
            self.seen.insert(format!("{verb} refused"));
            return None;
        };
        for line in outcome.replicas.values() {
            self.seen.insert(format!("{verb} {}", line.split(' ').next().unwrap()));
        }
        reply.ok()
    }

    /// Adds, removes or changes a service in the files.
    fn edit(&mut self) {
        let name = self.pick(&SERVICES);
        let Some(mut service) = self.spec.services.remove(name) else {
            let service = self.new_service(name);
            self.spec.services.insert(name.into(), service);
            return;
        };
        match self.below(8) {
            0 if name != "web" => return,
            1 if name != "db" => {
                service.mode = ServiceMode::Replicated { replicas: self.below(5) as u32 };
            }
            2..=4 => {
                service.placement.policy = PlacementPolicy::Hosts;
                service.placement.hosts = vec![self.pick(&NODES).into()];
            }
            5 => service.placement = Placement::default(),
            6 => service.labels = [("edit".to_owned(), self.below(9).to_string())].into(),
            _ => service.container.image = format!("{name}:{}", self.below(3)),
        }
        self.spec.services.insert(name.into(), service);
    }

    /// `db` has a volume.
    fn new_service(&mut self, name: &str) -> ServiceSpec {
        let mut service = fixtures::service(name, &[]);
        if name == "db" {
            service.container.mounts.push(fixtures::data::mount("data"));
            service.on_node_loss.action = NodeLossAction::Wait;
            for policy in [&mut service.update, &mut service.rollback] {
                policy.order = UpdateOrder::StopFirst;
                policy.max_unavailable = 1;
            }
            self.spec.volumes.insert("data".to_owned(), fixtures::data::volume("shop", "data"));
        }
        service
    }

    /// Changes the cluster in another way than by the files. A rejected command changes nothing.
    fn disturb(&mut self) {
        let node = self.pick(&NODES[1..]);
        let services = [self.pick(&SERVICES).into()].into();
        let command = match self.below(7) {
            0 => return self.set_status(node, NodeStatus::Down),
            1 => return self.set_status(node, NodeStatus::Ready),
            2 => Command::ManageNode { node: node.into(), action: NodeAction::Cordon },
            3 => Command::ManageNode { node: node.into(), action: NodeAction::Uncordon },
            4 => Command::Stop { deployment: shop(), services },
            5 => {
                let services = [("web".into(), self.below(5) as u32)].into();
                Command::Scale { deployment: shop(), services }
            }
            _ => Command::Rollback(Rollback {
                cause: Some(Fault::new(ErrorCode::Unhealthy, "the rollout has failed")),
                ..fixtures::rollback_request("shop")
            }),
        };
        let _ = self.world.send(command);
        self.world.settle();
    }

    fn set_status(&mut self, node: &str, status: NodeStatus) {
        self.world.set_status(node, status);
        self.world.settle();
    }
}
