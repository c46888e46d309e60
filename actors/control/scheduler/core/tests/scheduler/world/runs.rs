//! The script commands for runs, and the description of their steps.

use super::World;
use jaco_kit_core::Core;
use jaco_model::command::{Command, ExecReport, NewRun, Rescue, RunChange, RunStep};
use jaco_model::entity::{ImagePin, ScheduleKey};
use jaco_model::spec::{Concurrency, DeploymentSpec, RunOptions, Schedule};
use jaco_model::{Millis, NodeId, Revision};
use jaco_reports::shown_run;
use jaco_scheduler::Input;
use std::collections::BTreeSet;

/// Runs what follows `runs` in a script:
///
/// - `start <service> [plain] [attached] [node=<host>] [deadline=<seconds>]`
/// - `cron <service> new|replica` adds the yearly schedule `tidy`, and `command <service> <program>`
///   changes its command; `overlap <service>` lets its runs overlap
/// - `now <service>` runs the first schedule of the service
/// - `pause` pauses all schedules, whose timer would keep `settle` from ending
/// - `exec <run> created|ended`: the report of the node that has a command in a replica
/// - `suspects <host>…` and `restarting <host>…` tell the scheduler which nodes are silent
/// - `rescue <host>` rescues the cluster on that node alone
/// - `disable <service>`, `cancel <run>`, `revision <run>`, `list`
pub(crate) fn run(world: &mut World, spec: &mut DeploymentSpec, text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    let change = match words[..] {
        ["start", service, ref options @ ..] => {
            RunChange::Start(new_run(world, spec, service, options))
        }
        ["now", service] => {
            let name = spec.services[service].schedules[0].name.clone();
            let schedule =
                ScheduleKey { deployment: spec.name.clone(), service: service.into(), name };
            RunChange::RunSchedule { schedule }
        }
        ["pause"] => {
            let schedules = world.state.schedules.keys().cloned().collect();
            RunChange::Pause { schedules, paused: true }
        }
        ["cancel", run] => RunChange::Cancel { run: run.into() },
        ["cron", service, place] => {
            spec.services.get_mut(service).unwrap().schedules.push(yearly(place == "replica"));
            return String::new();
        }
        ["overlap", service] => {
            spec.services.get_mut(service).unwrap().schedules[0].concurrency = Concurrency::Allow;
            return String::new();
        }
        ["disable", service] => {
            spec.disabled.extend(spec.services.remove_entry(service));
            return String::new();
        }
        ["command", service, program] => {
            let schedule = &mut spec.services.get_mut(service).unwrap().schedules[0];
            schedule.command = Some(vec![program.to_owned()]);
            return String::new();
        }
        ["exec", run, event] => return report_exec(world, run, event),
        ["suspects", ref hosts @ ..] => return report_silent(world, Input::Suspects, hosts),
        ["restarting", ref hosts @ ..] => return report_silent(world, Input::Restarting, hosts),
        ["rescue", host] => return rescue(world, host),
        ["list"] => return list(world),
        ["revision", run] => return format!("revision {}\n", world.state.runs[run].revision),
        _ => panic!("no such command: {text}"),
    };
    let result = world.send(Command::ChangeRuns { change: Box::new(change) });
    result.err().map(|fault| format!("refused: {fault}\n")).unwrap_or_default()
}

fn report_exec(world: &mut World, run: &str, event: &str) -> String {
    let report = match event {
        "created" => ExecReport::Created { exec_id: run.to_owned() },
        _ => ExecReport::Ended { exit_code: Some(0), fault: None },
    };
    let node = world.state.runs[run].node.clone().unwrap();
    let result = world.send(Command::ReportExec { node, run: run.into(), report });
    result.err().map(|fault| format!("refused: {fault}\n")).unwrap_or_default()
}

fn report_silent(
    world: &mut World,
    input: fn(BTreeSet<NodeId>) -> Input,
    hosts: &[&str],
) -> String {
    let nodes = hosts.iter().map(|host| world.node_id(host)).collect();
    let effects = world.scheduler.step(world.clock(), input(nodes));
    let commands = world.run(effects);
    super::describe(world, &commands)
}

fn rescue(world: &mut World, host: &str) -> String {
    let recovery = jaco_fixtures::first_rescue();
    let rescue = Rescue { node: world.node_id(host), raft_id: 99, recovery, reachable: [].into() };
    let result = world.send(Command::Rescue(Box::new(rescue)));
    result.err().map(|fault| format!("refused: {fault}\n")).unwrap_or_default()
}

fn new_run(world: &World, spec: &DeploymentSpec, service: &str, words: &[&str]) -> NewRun {
    let option = |key| words.iter().find_map(|word| word.strip_prefix(key));
    let command = if words.contains(&"plain") { None } else { Some(vec!["sh".to_owned()]) };
    let is_disabled = spec.disabled.contains_key(service);
    NewRun {
        deployment: spec.name.clone(),
        service: service.into(),
        revision: world.state.current(&spec.name).map_or(Revision(0), |record| record.number),
        image: if is_disabled { Some(ImagePin::registry("tool", "sha256:t")) } else { None },
        options: RunOptions {
            command,
            attached: words.contains(&"attached"),
            ..RunOptions::default()
        },
        node: option("node=").map(|host| world.node_id(host)),
        active_deadline: option("deadline=").map(|seconds| Millis::secs(seconds.parse().unwrap())),
    }
}

fn yearly(in_replica: bool) -> Schedule {
    Schedule {
        name: "tidy".to_owned(),
        expression: "@yearly".to_owned(),
        concurrency: Concurrency::Replace,
        command: Some(vec!["tidy".to_owned()]),
        in_replica,
        ..jaco_fixtures::every_minute()
    }
}

fn list(world: &World) -> String {
    let lines = world.state.runs.values().map(|run| {
        let (state, fault) = shown_run(&world.state, run);
        let reason = fault.map(|fault| format!(": {fault}")).unwrap_or_default();
        format!("{} {}{reason}\n", run.id, state.as_str())
    });
    lines.collect()
}

pub(crate) fn describe_step(world: &World, step: &RunStep) -> String {
    match step {
        RunStep::Record { schedule, time, .. } => format!("record {schedule} for {time}"),
        RunStep::Place { run, node, slot } => {
            format!("place {run} on {} with the data of {slot:?}", world.node_name(node))
        }
        RunStep::Assign { run, instance } => format!("assign {run} to {instance}"),
        RunStep::Move { run, node, .. } => format!("move {run} to {}", world.node_name(node)),
        RunStep::Reassign { run, instance } => format!("reassign {run} to {instance}"),
        RunStep::Explain { run, waiting } => format!("explain {run}: {waiting}"),
        RunStep::Abort { run, cause } => format!("abort {run}: {cause}"),
    }
}
