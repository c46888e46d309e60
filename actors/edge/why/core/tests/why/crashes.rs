//! Golden-file commands for the life of a replica over time, through crashes and replacements.

use crate::world::World;
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, InstanceReport, Step};
use jaco_model::entity::{Instance, InstanceState};
use jaco_model::exit::Exit;
use jaco_model::{ErrorCode, Fault, WallMs};
use std::sync::Arc;

impl World {
    pub(crate) fn run_replica_command(&mut self, replica: &str, words: &[&str]) {
        let exit = |code| Exit::with_code(code).fault(ErrorCode::ContainerExited, "process");
        match *words {
            ["exits", code, count, "times", "after", seconds] => {
                for _ in 0..count.parse().unwrap() {
                    self.run(&format!("later {seconds}"));
                    self.restart(replica, Some(exit(code.parse().unwrap())));
                }
            }
            ["hangs"] => {
                let fault = Fault::new(ErrorCode::Unhealthy, "its healthcheck fails: a secret");
                self.tell(replica, InstanceState::Degraded, Some(fault.clone()));
                self.restart(replica, Some(fault));
            }
            ["restarts"] => self.restart(replica, None),
            ["reboots"] => self.restart(replica, Some(exit(137).interrupted())),
            ["crashes"] => self.tell(replica, InstanceState::Pending, Some(exit(1))),
            ["serves"] => self.tell(replica, InstanceState::Running, None),
            ["completes"] => self.tell(replica, InstanceState::Completed, None),
            ["is", "replaced"] => {
                let old = self.newest(replica);
                self.send(fixtures::schedule(vec![Step::Retire { instance: old.id.clone() }]));
                self.tell(replica, InstanceState::Stopped, None);
                let revision = self.state.deployments[&old.deployment].revision.0;
                let generation = old.id.generation.0 + 1;
                let place = fixtures::place(replica, generation, old.node.as_str(), revision);
                self.send(fixtures::schedule(vec![place]));
            }
            _ => panic!("unknown command for {replica}: {words:?}"),
        }
    }

    fn newest(&self, replica: &str) -> Arc<Instance> {
        self.state.instances_of(&replica.into()).last().unwrap().clone()
    }

    /// A restart without a delay keeps the error, and skips `pending`.
    fn restart(&mut self, replica: &str, fault: Option<Fault>) {
        self.tell(replica, InstanceState::Starting, fault);
        self.tell(replica, InstanceState::Running, None);
    }

    /// The clock of the node is an hour behind, which must not matter.
    fn tell(&mut self, replica: &str, state: InstanceState, fault: Option<Fault>) {
        let instance = self.newest(replica);
        let at = WallMs(self.state.cluster_time().0 - 3_600_000);
        let report = InstanceReport {
            fault,
            container_id: Some("4f".repeat(32)),
            addresses: instance.status.addresses.clone(),
            ..fixtures::instance_report(instance.id.clone(), state, at)
        };
        let node = instance.node.clone();
        self.send(Command::Report { node, instances: vec![report], volumes: Vec::new() });
    }
}
