//! Carries out the core's operations in the fake engine and the state machine.

use super::{Scheduled, World};
use crate::engine::retryable_error;
use jaco_kit_core::OpId;
use jaco_model::command::Command;
use jaco_model::request_hold::RunningRequests;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime_core::{
    Connections, Effect, EngineFault, ExecOutcome, Input, PortTrial, Processes, PullFault,
    QuiesceAnswers,
};
use std::collections::BTreeSet;
use std::net::SocketAddr;

impl World {
    pub(super) fn execute(&mut self, effect: Effect, alive: bool) -> Option<Input> {
        if let Effect::Propose { op, command } = effect {
            return Some(self.propose(op, *command, alive));
        }
        if let Effect::RenewLease { op } = effect {
            return Some(Input::LeaseRenewed { op, is_current: !self.fails("lease") });
        }
        match effect {
            Effect::FindProcesses { op, mut containers } => {
                let all = &self.engine.containers;
                containers
                    .retain(|id| all.get(id).is_some_and(|container| container.facts.running));
                let found = Processes { running: containers, is_engine_gone: self.engine_gone };
                Some(Input::ProcessesFound { op, result: Some(found) })
            }
            Effect::Terminate { op, container, by_force } => {
                if by_force || !self.ignores_stop_signal(&container) {
                    self.engine.end(&container, 0);
                }
                Some(Input::Finished { op, result: Ok(()) })
            }
            Effect::EndCommands { op, .. } => Some(Input::Finished { op, result: Ok(()) }),
            Effect::Probe { op, .. } | Effect::PingPostgres { op, .. } => {
                let result = if self.probes_pass { Ok(()) } else { Err("refused".to_owned()) };
                Some(Input::Probed { op, result })
            }
            Effect::TryPorts { op, ports, .. } => Some(self.try_ports(op, ports)),
            Effect::Quiesce { op, .. } => Some(self.count_requests(op)),
            _ if !self.engine_up => None,
            Effect::Observe { op } => {
                let result =
                    self.inject("observe", "observe", "no answer").map(|()| self.engine.observe());
                Some(Input::Observed { op, result })
            }
            Effect::Pull { op, .. } => {
                let reason = self.pull_reason;
                let fault =
                    PullFault { reason, message: "refused".to_owned(), retry_after_ms: None };
                let result = if self.fails("pull") { Err(fault) } else { Ok(()) };
                Some(Input::Pulled { op, result })
            }
            Effect::Create { op, plan } => {
                let result = self
                    .inject("create", "create", "no space left")
                    .and_then(|()| self.engine.create(&plan));
                Some(Input::Created { op, result })
            }
            Effect::ListWriters { op, .. } => {
                let result =
                    self.inject("writers", "list", "no answer").map(|()| self.engine.writers());
                Some(Input::WritersListed { op, result })
            }
            Effect::Inspect { op, container } => {
                let facts = self.engine.containers.get(&container).map(|found| found.facts.clone());
                Some(Input::Inspected { op, result: Ok(facts) })
            }
            Effect::Exec { op, .. } => Some(Input::Executed { op, result: self.run_hook() }),
            Effect::CountConnections { op, .. } => Some(self.count_connections(op)),
            Effect::ListPorts { op, .. } => {
                let result = self
                    .open_ports
                    .clone()
                    .ok_or_else(|| retryable_error("read sockets", "hidepid"));
                Some(Input::PortsListed { op, result })
            }
            other => self.finish(other, alive),
        }
    }

    fn try_ports(&self, op: OpId, mut ports: BTreeSet<u16>) -> Input {
        ports.retain(|port| self.listeners.contains(&SocketAddr::from(([0, 0, 0, 0], *port))));
        let trial = PortTrial { accepted: ports, listeners: Some(self.listeners.clone()) };
        Input::PortsTried { op, trial }
    }

    fn run_hook(&mut self) -> Result<ExecOutcome, EngineFault> {
        if self.hooks_hang() {
            return Err(retryable_error("exec", "timed out"));
        }
        Ok(ExecOutcome { exit_code: i64::from(self.fails("hook")), output: String::new() })
    }

    fn code_after_stop(&mut self, container: &str) -> i64 {
        if self.ignores_stop_signal(container) {
            return 137;
        }
        if self.fails("shutdown") { 1 } else { 143 }
    }

    fn count_connections(&mut self, op: OpId) -> Input {
        self.accepted += u64::from(self.fails("arrivals"));
        let found = Connections { open: self.fails("drain").into(), accepted: self.accepted };
        let result = self.inject("count", "read sockets", "hidepid").map(|()| found);
        Input::Counted { op, result }
    }

    fn count_requests(&mut self, op: OpId) -> Input {
        let running = RunningRequests {
            n_recent: self.fails("recent-request").into(),
            n_slow: self.fails("slow-request").into(),
        };
        let answers = QuiesceAnswers { running, is_complete: !self.fails("silent-node") };
        Input::Quiesced { op, answers }
    }

    /// Fails as the engine's operation `op` while failures of this kind are left.
    fn inject(&mut self, kind: &str, op: &'static str, reason: &str) -> Result<(), EngineFault> {
        if self.fails(kind) { Err(retryable_error(op, reason)) } else { Ok(()) }
    }

    fn finish(&mut self, effect: Effect, alive: bool) -> Option<Input> {
        let mut event = None;
        let mut is_late = false;
        let (op, result) = match effect {
            Effect::Start { op, container, .. } => {
                let failures =
                    [("start", "no such file"), ("connect", "refused"), ("marker", "old")];
                let error = failures.into_iter().find(|(op, _)| self.fails(op));
                let error = error.map(|(op, reason)| retryable_error(op, reason));
                let started = match error {
                    Some(fault) => Err(fault),
                    None => self.engine.start(&container, self.now),
                };
                (op, started.map(|caused| event = caused.map(|caused| (container, caused))))
            }
            Effect::Stop { op, container, .. } => {
                let code = self.code_after_stop(&container);
                event = self.engine.end(&container, code).map(|caused| (container, caused));
                (op, Ok(()))
            }
            Effect::Remove { op, container } => {
                let removed = self.engine.remove(&container);
                is_late = self.fails("late-remove");
                (op, removed.map(|caused| event = caused.map(|caused| (container, caused))))
            }
            Effect::EnsureNetwork { op, plan } => {
                let reason = "all predefined address pools are in use";
                let result = self
                    .inject("network", "create network", reason)
                    .and_then(|()| self.engine.ensure_network(&plan));
                (op, result)
            }
            Effect::EnsureVolume { op, plan } => {
                if !plan.holds_data {
                    self.engine.volumes.insert(plan.name, plan.labels);
                }
                (op, Ok(()))
            }
            Effect::RemoveNetwork { op, name } => (op, self.engine.remove_network(&name)),
            Effect::RemoveVolume { op, name } => {
                self.engine.volumes.remove(&name);
                (op, Ok(()))
            }
            _ => return None,
        };
        if let Some((container, event)) = event {
            self.emit_event(&container, event);
        }
        if is_late && alive {
            self.enqueue(1_000, Scheduled::Deliver(Input::Finished { op, result }));
            return None;
        }
        Some(Input::Finished { op, result })
    }

    fn propose(&mut self, op: OpId, command: Command, alive: bool) -> Input {
        if self.fails("propose") {
            let result = Err(Fault::new(ErrorCode::NoLeader, "election under way"));
            return Input::Proposed { op, result };
        }
        if alive {
            self.write(command);
        } else {
            // Reports of a dead daemon may be stale and dropped.
            self.apply(command);
        }
        // A proposal can time out although it was applied.
        let unknown = self.fails("answer");
        let fault = Fault::new(ErrorCode::WaitTimeout, "no answer in time");
        Input::Proposed { op, result: if unknown { Err(fault) } else { Ok(()) } }
    }
}
