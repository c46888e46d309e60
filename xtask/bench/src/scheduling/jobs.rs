//! The duration of `jaco run` beside `docker compose run`, and the cost of many schedules.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_kit_core::Core;
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{Host, Program};
use jaco_model::WallMs;
use jaco_model::command::{Command, InstanceReport, Step};
use jaco_model::entity::{Desired, InstanceState, RunState};
use jaco_scheduler::{Dirty, Effect, Input};
use serde_json::json;

use super::{Cluster, SERVICES, running};
use crate::measure::{cost_of, median, ms, stopwatch};
use crate::raft::jaco::Jaco;
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "`jaco run` and `docker compose run --rm` run a command that exits \
    at once, on one host in 21 alternating pairs after one to warm up; the figures are medians. \
    For the schedules, the daemon's scheduler and state machine run with 50 simulated nodes and \
    1,000 hourly schedules that are all due at once, for three hours. The clock advances by the \
    real time that both take, and by 5 ms for each commit. A run counts as started when its \
    instance is committed, so the engine's time is not included. Entries are counted from the \
    removal of the last instance to the next time. Those that only release the address blocks of \
    ended runs are counted apart.";

const PAIRS: usize = 21;

const SCHEDULES: usize = 1_000;
const NODES: usize = 50;
const HOURS: usize = 3;
const HOUR_MS: u64 = 3_600_000;
const COMMIT_MS: u64 = 5;

pub(super) fn measure_run(jaco: &Path, hosts: &[Host], reporter: &mut Reporter) -> Result<()> {
    let host = hosts.first().context("a lab without hosts")?;
    let services = json!({ "task": { "image": PROBE_IMAGE, "pull_policy": "never", "scale": 0 } });
    let file = host.data_dir().join("plain.yaml");
    fs::write(&file, json!({ "name": "plain", "services": services }).to_string())?;
    let compose = Program::compose()?;
    let jaco = Jaco::start(jaco, hosts)?;
    jaco.apply("bench", services, true)?;
    let exits = ["job", "0", "0"];
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..=PAIRS {
        let mut command = jaco.command(0, &["run", "--rm", "-T", "bench/task"])?;
        ours.push(ms(cost_of(command.args(exits))?.time));
        let mut command = host.command(compose.path());
        command.arg("--file").arg(&file).args(["run", "--rm", "-T", "task"]);
        theirs.push(ms(cost_of(command.args(exits))?.time));
    }
    let figure = Figure::new("jaco run", median(&mut ours[1..]), "ms", Goal::RatioAtMost(1.2));
    let peer = Some(("docker compose run", median(&mut theirs[1..])));
    reporter.record(&Figure { peer, ..figure })
}

pub(super) fn measure_schedules(reporter: &mut Reporter) -> Result<()> {
    let mut cluster = Cluster::new(NODES)?;
    let service = json!({ "image": "task:1", "x-jaco": { "schedule": "@hourly" } });
    for number in 0..SCHEDULES / SERVICES {
        cluster.apply(&format!("d{number}"), &service)?;
    }
    cluster.run_for(60_000)?;
    let (mut latest_ms, mut between) = (0, Vec::new());
    for _ in 0..HOURS {
        let time = cluster.now().wall.0.next_multiple_of(HOUR_MS);
        between.extend(cluster.run_for(time - 1 - cluster.now().wall.0)?);
        cluster.run_until(|cluster| cluster.state.instances.len() == SCHEDULES)?;
        latest_ms = latest_ms.max(cluster.now().wall.0 - time);
        cluster.report_runs(InstanceState::Running)?;
        cluster.report_runs(InstanceState::Completed)?;
        cluster.report_runs(InstanceState::Stopped)?;
        cluster.run_until(|cluster| cluster.state.instances.is_empty())?;
    }
    let succeeded =
        cluster.state.runs.values().filter(|run| run.state == RunState::Succeeded).count();
    ensure!(succeeded == HOURS * SCHEDULES, "{succeeded} runs have succeeded");
    let releases = between.iter().filter(|command| only_releases_blocks(command)).count();
    let figures = [
        ("latest start after its time", latest_ms as f64, "ms", Goal::AtMost(1_000.0)),
        (
            "raft entries between times",
            (between.len() - releases) as f64,
            "entries",
            Goal::AtMost(0.0),
        ),
        ("raft entries that release blocks", releases as f64, "entries", Goal::None),
    ];
    figures.into_iter().try_for_each(|(name, value, unit, goal)| {
        reporter.record(&Figure::new(format!("{SCHEDULES} schedules, {name}"), value, unit, goal))
    })
}

fn only_releases_blocks(command: &Command) -> bool {
    let is_release = |step| matches!(step, &Step::ReleaseBlock { .. });
    matches!(command, Command::Schedule { steps, .. } if steps.iter().all(is_release))
}

impl Cluster {
    /// Runs the scheduler for that many milliseconds, and returns its commands.
    fn run_for(&mut self, length: u64) -> Result<Vec<Command>> {
        let end = self.now + length;
        let mut commands = self.tick(true)?;
        while self.scheduler.deadline().is_some_and(|deadline| deadline.0 < end) {
            commands.extend(self.tick(false)?);
        }
        self.now = self.now.max(end);
        Ok(commands)
    }

    fn run_until(&mut self, is_done: impl Fn(&Cluster) -> bool) -> Result<()> {
        let end = self.now + HOUR_MS / 2;
        self.tick(true)?;
        while !is_done(self) {
            ensure!(self.now < end, "stuck with {} instances", self.state.instances.len());
            self.tick(false)?;
        }
        Ok(())
    }

    /// Shows the state to the scheduler, or wakes it at its deadline. Then commits its proposals.
    fn tick(&mut self, has_changed: bool) -> Result<Vec<Command>> {
        let mut clock = stopwatch();
        let mut effects = if has_changed {
            self.show_state()
        } else {
            self.now = self.now.max(self.scheduler.deadline().context("no timer runs")?.0);
            self.scheduler.wake(self.now())
        };
        let mut commands = Vec::new();
        while !effects.is_empty() {
            for Effect::Propose { op, command } in std::mem::take(&mut effects) {
                self.send(command.clone())?;
                commands.push(command);
                self.pass_time(clock() + Duration::from_millis(COMMIT_MS));
                clock = stopwatch();
                let done = Input::Proposed { op, result: Ok(()) };
                effects.extend(self.scheduler.step(self.now(), done));
            }
            effects.extend(self.show_state());
        }
        self.pass_time(clock());
        Ok(commands)
    }

    fn pass_time(&mut self, time: Duration) {
        self.now += ms(time).round() as u64;
    }

    fn show_state(&mut self) -> Vec<Effect> {
        let state = Arc::new(self.state.clone());
        let dirty = Dirty::Deployments(std::mem::take(&mut self.changed));
        self.scheduler.step(self.now(), Input::StateChanged { state, dirty })
    }

    /// Reports all instances in that state. Only retired ones are stopped.
    fn report_runs(&mut self, state: InstanceState) -> Result<()> {
        let mut reports: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for instance in self.state.instances.values() {
            let is_stopped = state == InstanceState::Stopped;
            ensure!(is_stopped == (instance.desired == Desired::Stop), "{instance:?}");
            let exit_code = (state != InstanceState::Running).then_some(0);
            let report = running(instance, WallMs(self.now().wall.0));
            let report = InstanceReport { state, exit_code, ..report };
            reports.entry(instance.node.clone()).or_default().push(report);
        }
        reports.into_iter().try_for_each(|(node, instances)| {
            self.send(Command::Report { node, instances, volumes: Vec::new() })
        })
    }
}
