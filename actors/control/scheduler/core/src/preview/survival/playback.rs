//! Runs the scheduler's passes for several deployments, with nodes that do all their work at once.

use super::settling;
use crate::Settings;
use crate::pass::plan;
use crate::pass::timers::LocalState;
use crate::placement::allocations::Allocations;
use crate::preview::changes::send;
use crate::preview::{nodes, promotions};
use jaco_kit_core::{Mono, Now, Wall};
use jaco_model::command::Command;
use jaco_model::entity::InstanceState;
use jaco_model::{DeploymentName, InstanceId};
use jaco_state::{State, assess_instance};
use std::collections::BTreeSet;
use std::time::Duration;

/// Bounds the passes after a loss, which need a few for each level of `depends_on`.
const PASSES_AFTER_LOSS: usize = 100;
/// Bounds those after a command, which include its rollouts.
const PASSES_AFTER_COMMAND: usize = 2_000;

/// The shortest step of the virtual clock. It outlasts each lease.
const STEP: Duration = Duration::from_mins(1);
/// A wait in cluster time never ends here, so the run does after this many steps without effect.
const IDLE_STEPS_MAX: u32 = 2;

/// A copy of the state on which the scheduler is simulated.
pub(super) struct Playback {
    pub(super) state: State,
    names: Vec<DeploymentName>,
    /// True if standbys are placed and filled, and moves are carried out.
    copies_data: bool,
    /// The instances that fail at present. No simulated node repairs them.
    failing: BTreeSet<InstanceId>,
}

impl Playback {
    pub(super) fn after_loss(state: State, names: &BTreeSet<DeploymentName>) -> Playback {
        let mut failing = BTreeSet::new();
        for instance in names.iter().flat_map(|name| state.instances_in(name)) {
            let (_, verdict) = assess_instance(&state, instance);
            if verdict.obstacle().is_some() {
                failing.insert(instance.id.clone());
            }
        }
        Playback { state, names: names.iter().cloned().collect(), copies_data: false, failing }
    }

    pub(super) fn after_command(state: State, names: &BTreeSet<DeploymentName>) -> Playback {
        Playback { copies_data: true, ..Playback::after_loss(state, names) }
    }

    /// Runs until `is_done`, or until nothing changes any more.
    pub(super) fn run(&mut self, allocations: &mut Allocations, is_done: &dyn Fn(&State) -> bool) {
        let settings = Settings {
            rebalances: false,
            manages_standbys: self.copies_data,
            ..Settings::default()
        };
        let passes_max = if self.copies_data { PASSES_AFTER_COMMAND } else { PASSES_AFTER_LOSS };
        let mut local = LocalState::default();
        let mut now = Now { mono: Mono(0), wall: Wall(0) };
        let mut last_commands = Vec::new();
        let mut idle_steps = 0;
        for _ in 0..passes_max {
            if is_done(&self.state) {
                return;
            }
            allocations.update(&self.state);
            let names = &self.names;
            let plan =
                plan(&self.state, &settings, allocations, &mut local, now, names, usize::MAX);
            let has_decided = !plan.steps.is_empty();
            if has_decided {
                let based_on = self.state.applied_index;
                self.send(Command::Schedule { based_on, steps: plan.steps });
            }
            let commands = self.reports();
            commands.iter().for_each(|command| self.send(command.clone()));
            // Reports that the state ignores come again.
            let has_reported = !commands.is_empty() && commands != last_commands;
            last_commands = commands;
            if has_decided || has_reported {
                idle_steps = 0;
                continue;
            }
            let Some(wake) = plan.unsettled.values().flatten().min() else { return };
            if idle_steps == IDLE_STEPS_MAX {
                return;
            }
            idle_steps += 1;
            now.mono = now.mono.plus(STEP).max(*wake);
        }
    }

    /// A rejected command shows in the outcome, as a service that does not serve.
    fn send(&mut self, command: Command) {
        drop(send(&mut self.state, command));
    }

    fn reports(&self) -> Vec<Command> {
        let mut commands = promotions::marks(&self.state);
        for name in &self.names {
            commands.extend(nodes::reports(&self.state, name));
        }
        commands.retain_mut(|command| {
            let Command::Report { instances, .. } = command else { return true };
            instances.retain(|report| {
                report.state == InstanceState::Stopped || !self.failing.contains(&report.id)
            });
            !instances.is_empty()
        });
        if self.copies_data {
            commands.extend(settling::data_reports(&self.state));
        }
        commands
    }
}
