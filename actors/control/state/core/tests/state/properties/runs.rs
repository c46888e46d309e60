//! Mixes the commands of runs and schedules into the random histories, at the newest feature level.

use super::{Choice, choices, pick, play_with};
use crate::fixture::{self, START};
use crate::runs::{change, new_run, place, set, step};
use jaco_model::command::{Command, ExecReport, NewRun, RunChange, RunStep};
use jaco_model::entity::Slot;
use jaco_model::entity::{NodeFacts, NodeStatus, RunState};
use jaco_model::{ErrorCode, Fault, RunId, WallMs, level};
use jaco_state::State;
use proptest::strategy::{Strategy, ValueTree};
use std::collections::BTreeSet;

fn command(choice: Choice, state: &State) -> Command {
    let version = level::first_version(level::NEWEST);
    if state.nodes.values().any(|node| node.facts.version != version) {
        let facts = Box::new(NodeFacts { version, ..fixture::node("n1", "alpha").facts });
        return Command::ReportNode { node: "n1".into(), status: NodeStatus::Ready, facts };
    }
    if state.feature_level() < level::NEWEST {
        return Command::raise_level(level::NEWEST);
    }
    let mut command = match choice.c % 2 {
        0 => of_run(choice, state).unwrap_or_else(|| choice.apply()),
        _ => choice.command(state),
    };
    if let Command::Apply(request) = &mut command {
        let settings =
            [("job", ""), ("schedule", "forbid"), ("schedule", "replace"), ("exec", "x")];
        for (service, by) in request.spec.services.values_mut().zip([choice.a / 4, choice.b]) {
            let (key, value) = pick(&settings, by);
            set(service, key, value);
        }
    }
    command
}

fn of_run(choice: Choice, state: &State) -> Option<Command> {
    let (deployment, service) = choice.subject(state);
    let schedule =
        || Vec::from_iter(state.schedules.keys()).into_iter().cycle().nth(choice.a.into()).cloned();
    let active = Vec::from_iter(state.active_runs().map(|run| run.id.clone()));
    let run = active.iter().cycle().nth(choice.a.into()).cloned().unwrap_or(RunId::from("none"));
    let time = WallMs(START + u64::from(choice.a) * 1_000);
    Some(match choice.kind {
        0..=2 => {
            let revision = state.current(&deployment)?.number;
            change(RunChange::Start(NewRun {
                deployment,
                revision,
                ..new_run(state, service.as_str(), None)
            }))
        }
        3 => change(RunChange::Cancel { run }),
        4 | 5 => change(RunChange::RunSchedule { schedule: schedule()? }),
        6 => change(RunChange::Pause { schedules: vec![schedule()?], paused: choice.b < 64 }),
        7..=11 => {
            let start_by = WallMs(time.0 + 100_000);
            step(RunStep::Record { schedule: schedule()?, time, start_by })
        }
        16 if choice.b < 128 => {
            step(RunStep::Move { run, node: choice.node(), slot: Slot::Index(0) })
        }
        12..=16 => place(run.as_str(), choice.node().as_str()),
        18 if choice.b < 64 => step(RunStep::Reassign { run, instance: choice.instance(state) }),
        17 | 18 => step(RunStep::Assign { run, instance: choice.instance(state) }),
        19 => {
            let code = *pick(&[ErrorCode::RunMissed, ErrorCode::DeadlineExceeded], choice.b);
            step(RunStep::Abort { run, cause: Fault::new(code, "aborted") })
        }
        20 | 21 => {
            let created = ExecReport::Created { exec_id: (choice.b % 3).to_string() };
            let reports = [created, ExecReport::Ended { exit_code: Some(0), fault: None }];
            Command::ReportExec {
                node: choice.node(),
                run,
                report: pick(&reports, choice.b).clone(),
            }
        }
        _ => Command::SetClockBack { to: WallMs(START + u64::from(choice.b) * 1_000) },
    })
}

#[test]
fn histories_with_runs_keep_the_invariants_and_survive_a_snapshot() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut seen = BTreeSet::new();
    for _ in 0..40 {
        let choices = choices().new_tree(&mut runner).unwrap().current();
        let (_, state) = play_with(&choices, command).unwrap();
        let restored = State::from_sections(&state.to_sections()).unwrap();
        assert_eq!((state.hash(), &state.runs), (restored.hash(), &restored.runs));
        restored.check().unwrap();
        seen.extend(state.runs.values().map(|run| run.state.as_str()));
    }
    use RunState::{Failed, Missed, Pending, Running, Skipped, Succeeded};
    for state in [Pending, Running, Succeeded, Failed, Skipped, Missed] {
        assert!(seen.contains(state.as_str()), "{seen:?}");
    }
}
