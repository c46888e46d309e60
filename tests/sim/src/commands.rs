//! Commands in replicas: an engine's execs, and a daemon's steps as in
//! `actors/edge/inspect/src/runs/in_replica.rs`.
//!
//! A daemon prepares a command, and starts it once the state holds its id. A later daemon only waits
//! for it.

use crate::engine::Mode;
use crate::event::HostId;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_model::command::{Command, ExecReport};
use jaco_model::entity::Run;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The exit codes after SIGTERM and SIGKILL.
const TERMINATED: i64 = 143;
const KILLED: i64 = 137;

/// The commands of one engine, by their ids.
#[derive(Debug, Default)]
pub(crate) struct Execs(BTreeMap<String, Exec>);

/// A command in a container.
#[derive(Debug)]
pub(crate) struct Exec {
    /// The run as it was when the command was prepared.
    pub(crate) run: Arc<Run>,
    pub(crate) state: ExecState,
    container: String,
}

/// The progress of an [`Exec`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExecState {
    Prepared,
    Running,
    Exited(i64),
}

impl Execs {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Exec)> {
        self.0.iter()
    }

    pub(crate) fn end(&mut self, id: &str, exit_code: i64) {
        self.end_where(exit_code, |other, _| other == id);
    }

    /// Kills the commands in a container whose own process has ended.
    pub(crate) fn kill_in(&mut self, container: &str) {
        self.end_where(KILLED, |_, exec| exec.container == container);
    }

    fn end_where(&mut self, exit_code: i64, is_meant: impl Fn(&str, &Exec) -> bool) {
        for (id, exec) in &mut self.0 {
            if exec.state == ExecState::Running && is_meant(id, exec) {
                exec.state = ExecState::Exited(exit_code);
            }
        }
    }
}

/// Takes the next step for each command that the daemon's state gives to its node.
pub(crate) fn drive_commands(world: &mut World, host: HostId) {
    let this = world.host(host);
    let Some(process) = this.running() else { return };
    let Some(state) = process.published.clone() else { return };
    if this.paused_until.is_some() || this.engine.mode != Mode::Up {
        return;
    }
    let node = process.me.clone();
    let is_own = |run: &&Arc<Run>| run.in_replica && run.node.as_ref() == Some(&node);
    let own: Vec<&Arc<Run>> = state.active_runs().filter(is_own).collect();
    world.host_mut(host).engine.execs.end_where(TERMINATED, |_, exec| {
        own.iter().all(|run| run.id != exec.run.id || run.stop_cause().is_some())
    });
    // The report about a run that has gone to another node would be rejected for ever.
    world.requests.cancel(|owner| {
        matches!(owner, Owner::Command(reporter, number)
            if reporter == host && own.iter().all(|run| run.number != number))
    });
    for run in own {
        let owner = Owner::Command(host, run.number);
        let is_reporting = world.requests.open().any(|request| request.owner == owner);
        if !is_reporting && let Some(report) = step_command(world, host, &state, run) {
            let command = Command::ReportExec { node: node.clone(), run: run.id.clone(), report };
            start_request(world, owner, RequestKind::Command(command), Some(host));
        }
    }
}

/// Returns the report that the step has to send.
fn step_command(
    world: &mut World,
    host: HostId,
    state: &State,
    run: &Arc<Run>,
) -> Option<ExecReport> {
    let this = world.host_mut(host);
    let own_id = format!("{}-{host}-{}", run.id, this.incarnation);
    let replica = run.instance.as_ref().and_then(|id| state.instances.get(id));
    let container = replica.and_then(|replica| this.engine.by_instance(&replica.id));
    let container = container.filter(|facts| facts.running).map(|facts| facts.id.clone());
    let Some(id) = &run.exec_id else {
        let Some(container) = container else { return Some(without_result()) };
        let exec = Exec { run: run.clone(), state: ExecState::Prepared, container };
        this.engine.execs.0.insert(own_id.clone(), exec);
        return Some(ExecReport::Created { exec_id: own_id });
    };
    let Some(exec) = this.engine.execs.0.get_mut(id) else { return Some(without_result()) };
    let may_start =
        *id == own_id && run.stop_cause().is_none() && container.as_ref() == Some(&exec.container);
    match exec.state {
        ExecState::Prepared if may_start => {
            exec.state = ExecState::Running;
            None
        }
        ExecState::Prepared => Some(without_result()),
        ExecState::Running => None,
        ExecState::Exited(code) => Some(ExecReport::Ended { exit_code: Some(code), fault: None }),
    }
}

fn without_result() -> ExecReport {
    let fault = Fault::new(ErrorCode::DockerError, "the command in the replica has no result");
    ExecReport::Ended { exit_code: None, fault: Some(fault) }
}
